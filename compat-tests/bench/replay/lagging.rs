//! Many consumers that catch up, each on some or all partitions of a topic, with the fetch sizes of the Java client.
//!
//! Unless they read everything, each begins at another place. A response is taken apart as it arrives and is never
//! kept: 500 of them at once would fill the memory of the machine.

use std::io::{self, BufRead, BufReader, Read};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use super::{Cursor, Fields, Options, Outcome, Peer, ends, fetch_body, frame, said, together, until_led};

/// Of a batch: its fields up to the last offset delta.
const BATCH_HEAD: i64 = 27;

pub fn lagging(options: &Options) -> Outcome<String> {
    let broker = options.text("broker", None)?;
    let topic = options.text("topic", None)?;
    let partitions = options.number("partitions", None)?;
    let connections = options.number("connections", None)?.max(1);
    let records = options.number("records", Some(i64::MAX as u64))? as i64;
    let width = options.number("width", Some(partitions))?;
    until_led(&broker, &topic, partitions)?;
    let ends = ends(&mut Peer::connect(&broker)?, &topic, partitions)?;
    let shortest = ends.iter().map(|end| end.offset).min().unwrap_or(0);
    let records = records.min(shortest);
    let done = Arc::new(AtomicU64::new(0));
    let run = together(connections, |number| {
        let offset = (shortest - records) * number as i64 / connections as i64;
        let own = (0..width).map(|index| ((number * width + index) % partitions) as i32);
        let mut cursors: Vec<Cursor> = own.map(|partition| Cursor { partition, offset }).collect();
        let mut peer = Peer::connect(&broker)?;
        let topic = topic.clone();
        let done = done.clone();
        Ok(move |_: Instant| {
            let mut latencies = Vec::new();
            while !cursors.is_empty() {
                let at = Instant::now();
                peer.send(&mut frame(1, 11, &fetch_body(&topic, &cursors, 500, 1, 50 << 20, 1 << 20)), 0)?;
                done.fetch_add(Arriving(&mut peer.input).fetched(&mut cursors)?, Ordering::Relaxed);
                latencies.push(at.elapsed().as_micros() as u32);
                cursors.retain(|cursor| cursor.offset < offset + records);
            }
            Ok(latencies)
        })
    })?;
    Ok(run.report(done.load(Ordering::Relaxed)))
}

/// A response that is still in its socket.
struct Arriving<'a>(&'a mut BufReader<TcpStream>);

impl Arriving<'_> {
    /// Reads a whole fetch response. Partitions with records move on and go last, as in the Java client.
    fn fetched(&mut self, cursors: &mut Vec<Cursor>) -> Outcome<u64> {
        self.skip(12)?;
        self.no_error()?;
        self.skip(4)?;
        let mut bytes = 0;
        for _ in 0..self.number(4)? {
            let name = self.number(2)?;
            self.skip(name)?;
            for _ in 0..self.number(4)? {
                let partition = self.number(4)?;
                self.no_error()?;
                // Three offsets, no aborted transactions, the preferred replica.
                self.skip(32)?;
                let length = self.number(4)?;
                if length > 0 {
                    let index = cursors.iter().position(|cursor| i64::from(cursor.partition) == partition);
                    let mut cursor = cursors.remove(index.ok_or("a partition that nobody asked for")?);
                    self.batches(length, &mut cursor)?;
                    cursors.push(cursor);
                    bytes += length as u64;
                }
            }
        }
        Ok(bytes)
    }

    /// Reads `left` bytes of batches, of which the last may be incomplete.
    fn batches(&mut self, mut left: i64, cursor: &mut Cursor) -> Outcome<()> {
        while left >= BATCH_HEAD {
            let base = self.number(8)?;
            let rest = self.number(4)? + 12 - BATCH_HEAD;
            self.skip(11)?;
            let next = base + self.number(4)? + 1;
            left -= BATCH_HEAD;
            if rest > left {
                break;
            }
            if next <= cursor.offset || base > cursor.offset {
                return Err(format!("batch {base} to {next} came for offset {}", cursor.offset));
            }
            cursor.offset = next;
            self.skip(rest)?;
            left -= rest;
        }
        self.skip(left)
    }

    fn no_error(&mut self) -> Outcome<()> {
        match self.number(2)? {
            0 => Ok(()),
            code => Err(format!("fetch: error {code}")),
        }
    }

    fn number(&mut self, bytes: usize) -> Outcome<i64> {
        let mut field = [0; 8];
        self.0.read_exact(&mut field[..bytes]).map_err(said("receive"))?;
        Fields(&field).number(bytes)
    }

    fn skip(&mut self, mut bytes: i64) -> Outcome<()> {
        while bytes > 0 {
            let there = self.0.fill_buf().map_err(said("receive"))?.len().min(bytes as usize);
            if there == 0 {
                return Err(said("receive")(io::ErrorKind::UnexpectedEof.into()));
            }
            self.0.consume(there);
            bytes -= there as i64;
        }
        Ok(())
    }
}
