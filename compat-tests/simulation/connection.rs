//! One connection to a broker: frames, headers, a timeout for every request.
//!
//! Invariants: answers are read in the order of the requests. Whatever goes wrong ends the connection, and the
//! client learns that there is no answer, never why: the fate of the request is unknown. An answer that cannot be
//! read is a broken invariant.

use std::marker::PhantomData;
use std::rc::Rc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use turmoil::net::TcpStream;

use crate::run_state::RunState;

/// The longest answer that is believed.
const FRAME_BYTES_MAX: usize = 16 << 20;
/// How long to wait before the broker is tried again.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(40);

/// A connection that is opened when it is needed, and again after a failure.
pub struct Connection {
    client_id: String,
    run: Rc<RunState>,
    address: (&'static str, u16),
    correlation_id: i32,
    stream: Option<TcpStream>,
}

/// A request that was sent and is not answered.
pub struct SentRequest<R> {
    correlation_id: i32,
    version: i16,
    request: PhantomData<R>,
}

impl Connection {
    pub fn new(client_id: &str, run: &Rc<RunState>, address: (&'static str, u16)) -> Connection {
        Connection { client_id: client_id.to_owned(), run: run.clone(), address, correlation_id: 0, stream: None }
    }

    /// Sends `request` and waits for the answer, both within `timeout`.
    pub async fn ask<R: Request>(&mut self, version: i16, request: R, timeout: Duration) -> Option<R::Response> {
        let answered = tokio::time::timeout(timeout, async {
            let sent = self.send_now(version, &request).await?;
            self.receive_now(&sent).await
        });
        let response = answered.await.ok().flatten();
        if response.is_none() {
            self.hang_up().await;
        }
        response
    }

    /// Sends `request`, on a new connection if need be.
    pub async fn send<R: Request>(&mut self, version: i16, request: &R, timeout: Duration) -> Option<SentRequest<R>> {
        let sent = tokio::time::timeout(timeout, self.send_now(version, request)).await.ok().flatten();
        if sent.is_none() {
            self.hang_up().await;
        }
        sent
    }

    /// Waits for the answer to the oldest request.
    pub async fn receive<R: Request>(&mut self, sent: SentRequest<R>, timeout: Duration) -> Option<R::Response> {
        let response = tokio::time::timeout(timeout, self.receive_now(&sent)).await.ok().flatten();
        if response.is_none() {
            self.hang_up().await;
        }
        response
    }

    /// Ends the connection, and rests a little so that a broker that is down is not asked all the time.
    pub async fn hang_up(&mut self) {
        self.stream = None;
        tokio::time::sleep(RECONNECT_BACKOFF).await;
    }

    async fn send_now<R: Request>(&mut self, version: i16, request: &R) -> Option<SentRequest<R>> {
        if self.stream.is_none() {
            self.stream = Some(TcpStream::connect(self.address).await.ok()?);
        }
        self.correlation_id += 1;
        let frame = frame(&self.client_id, self.correlation_id, version, request);
        let stream = self.stream.as_mut()?;
        stream.write_all(&frame).await.ok()?;
        Some(SentRequest { correlation_id: self.correlation_id, version, request: PhantomData })
    }

    async fn receive_now<R: Request>(&mut self, sent: &SentRequest<R>) -> Option<R::Response> {
        let stream = self.stream.as_mut()?;
        let size = usize::try_from(stream.read_i32().await.ok()?).ok().filter(|&size| size <= FRAME_BYTES_MAX);
        let Some(size) = size else {
            self.run.judge(&self.client_id, Err("a frame of an impossible size was answered".into()));
            return None;
        };
        let mut frame = vec![0; size];
        stream.read_exact(&mut frame).await.ok()?;
        match decode(frame.into(), sent) {
            Ok(response) => Some(response),
            Err(reason) => {
                let key = R::KEY;
                let verdict = Err(format!("the answer to api {key} v{} cannot be read: {reason}", sent.version));
                self.run.judge(&self.client_id, verdict);
                None
            }
        }
    }
}

fn frame<R: Request>(client_id: &str, correlation_id: i32, version: i16, request: &R) -> Bytes {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(StrBytes::from_string(client_id.to_owned())));
    let mut frame = BytesMut::new();
    frame.put_i32(0);
    header.encode(&mut frame, R::header_version(version)).expect("a header can be encoded");
    request.encode(&mut frame, version).expect("the workload asks what can be encoded");
    let size = i32::try_from(frame.len() - 4).expect("the workload asks little");
    frame[..4].copy_from_slice(&size.to_be_bytes());
    frame.freeze()
}

fn decode<R: Request>(mut frame: Bytes, sent: &SentRequest<R>) -> Result<R::Response, String> {
    let header_version = <R::Response as HeaderVersion>::header_version(sent.version);
    let header = ResponseHeader::decode(&mut frame, header_version).map_err(|error| error.to_string())?;
    if header.correlation_id != sent.correlation_id {
        return Err(format!("it has correlation id {} instead of {}", header.correlation_id, sent.correlation_id));
    }
    let response = R::Response::decode(&mut frame, sent.version).map_err(|error| error.to_string())?;
    if frame.is_empty() { Ok(response) } else { Err(format!("{} bytes are left over", frame.len())) }
}
