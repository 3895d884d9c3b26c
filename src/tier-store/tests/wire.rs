//! Tests for the HTTP requests on the wire, against a scripted server on an in-memory network.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::http::request::Parts;
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;

use super::{assert_fails, config};
use crate::{Bucket, BucketError};
use ottla_base::env::Env;
use ottla_base::env::memory::MemoryNetwork;

const S3: &str = "url=s3://b/p credentials=keys access.key.id=id secret.access.key=secret";
/// The status of a response that never comes.
const NEVER: u16 = 0;
const NO_KEY: (u16, &str) = (404, "<Error><Code>NoSuchKey</Code></Error>");

#[derive(Default)]
struct ScriptedStore {
    responses: Mutex<Vec<(u16, Bytes)>>,
    requests: Mutex<Vec<Parts>>,
    connections: AtomicUsize,
}

impl ScriptedStore {
    /// A bucket with these settings, whose every address leads to a server with these responses.
    async fn start(words: &str, responses: &[(u16, &str)]) -> (Bucket, Arc<ScriptedStore>) {
        let env = Env::simulated(1, 0, MemoryNetwork::new().host("store"));
        let responses = responses.iter().rev().map(|(status, body)| (*status, body.to_string().into())).collect();
        let store = Arc::new(ScriptedStore { responses: Mutex::new(responses), ..ScriptedStore::default() });
        let listener = env.net().bind("store", 80).await.unwrap();
        let server = Arc::clone(&store);
        let tasks = env.clone();
        env.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                server.connections.fetch_add(1, Ordering::Relaxed);
                let server = Arc::clone(&server);
                let service = service_fn(move |request| Arc::clone(&server).respond(request));
                tasks.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        let config = config(&format!("endpoint=http://store credentials.endpoint=http://store {words}"));
        (Bucket::open(&env, &config).unwrap().unwrap(), store)
    }

    async fn respond(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
        let (head, body) = request.into_parts();
        body.collect().await.unwrap();
        self.requests.lock().push(head);
        let (status, body) = self.responses.lock().pop().unwrap();
        if status == NEVER {
            std::future::pending::<()>().await;
        }
        let head = Response::builder().status(status).header("etag", "\"1\"").header("content-length", body.len());
        let head = head.header("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT").header("content-range", "bytes 0-3/9");
        Ok(head.body(Full::new(body)).unwrap())
    }

    fn headers(&self, name: &str) -> Vec<String> {
        let all = |head: &Parts| head.headers.get_all(name).iter().map(|one| one.to_str().unwrap()).collect::<String>();
        self.requests.lock().iter().map(all).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn refusals_are_told_apart_and_not_repeated() {
    let no_bucket = (404, "<Error><Code>NoSuchBucket</Code></Error>");
    let denied = "<Code>SignatureDoesNotMatch</Code><Message>No.</Message><CanonicalRequest>hush</CanonicalRequest>";
    let responses = [NO_KEY, no_bucket, NO_KEY, no_bucket, no_bucket, (412, ""), (403, denied)];
    let (bucket, store) = ScriptedStore::start(S3, &responses).await;
    assert_eq!(bucket.get("a").await, Err(BucketError::NotFound));
    assert_fails(bucket.get("a").await, "create the bucket");
    assert_eq!(bucket.delete("a").await, Ok(()));
    assert_fails(bucket.delete("a").await, "create the bucket");
    assert_fails(bucket.list("a").await, "404");
    assert_eq!(bucket.create("a", "x".into()).await, Err(BucketError::Exists));
    let said = "cannot read s3://b/p/a: HTTP 403 Forbidden: SignatureDoesNotMatch: No; check ottla.tier.";
    assert_fails(bucket.get("a").await, said);
    assert_eq!((store.requests.lock().len(), store.connections.load(Ordering::Relaxed)), (responses.len(), 1));
}

#[tokio::test(start_paused = true)]
async fn transient_failures_are_repeated_up_to_three_times() {
    let racing = (409, "<Code>ConditionalRequestConflict</Code>");
    let responses = [&[(503, ""), (500, ""), (429, ""), (200, "x"), racing, (412, "")][..], &[(503, ""); 4]].concat();
    let (bucket, store) = ScriptedStore::start(S3, &responses).await;
    assert_eq!(bucket.get("a").await.unwrap(), "x");
    assert_eq!(bucket.create("a", "x".into()).await, Err(BucketError::Exists));
    assert_fails(bucket.put("a", vec![]).await, "503");
    assert_eq!((store.requests.lock().len(), bucket.requests().failed), (responses.len(), 8));
}

#[tokio::test(start_paused = true)]
async fn a_404_of_a_gateway_is_not_a_missing_object() {
    let gateway = (404, "404 page not found");
    let (bucket, _) = ScriptedStore::start(S3, &[&[gateway, (200, "x")][..], &[gateway; 8]].concat()).await;
    assert_eq!(bucket.get("a").await.unwrap(), "x");
    assert_fails(bucket.get("a").await, "404");
    assert_fails(bucket.delete("a").await, "404");
}

#[tokio::test(start_paused = true)]
async fn a_scan_outlasts_throttling_and_requests_without_a_response() {
    let responses = [&[(503, ""); 6][..], &[(NEVER, ""), (200, "x")], &[(503, ""); 8]].concat();
    let (bucket, _) = ScriptedStore::start(S3, &responses).await;
    assert_eq!(bucket.patient().get("a").await.unwrap(), "x");
    assert_fails(bucket.patient().get("a").await, "503");
}

#[tokio::test(start_paused = true)]
async fn only_the_store_can_say_that_it_keeps_no_versions() {
    let azure = "url=az://b/p azure.account=a credentials=keys secret.access.key=c2VjcmV0";
    let denied = (403, "<Code>AccessDenied</Code>");
    let suspended = (200, "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>");
    let first = (200, "<ListVersionsResult><IsTruncated>true</IsTruncated><NextKeyMarker>k</NextKeyMarker></L>");
    let unversioned = (200, "<ListVersionsResult><Version><VersionId>null</VersionId></Version></L>");
    let marker = (200, "<ListVersionsResult><DeleteMarker><VersionId>null</VersionId></DeleteMarker></L>");
    let blobs = (200, "<EnumerationResults><NextMarker>m</NextMarker></EnumerationResults>");
    let cases = [
        (S3, vec![(200, "<VersioningConfiguration/>")], Some(false)),
        (S3, vec![suspended], Some(true)),
        (S3, vec![denied, first, unversioned], Some(false)),
        (S3, vec![denied, first, marker], Some(true)),
        (S3, vec![denied, first, first], None),
        (S3, vec![(200, "<ListBucketResult/>"), denied], None),
        (azure, vec![blobs, (200, "<EnumerationResults><NextMarker/></EnumerationResults>")], Some(false)),
        (azure, vec![blobs, (200, "<EnumerationResults><Blob><VersionId>1</VersionId></Blob></E>")], Some(true)),
        ("url=gs://b credentials=instance", vec![], None),
    ];
    for (words, responses, expected) in cases {
        let (bucket, store) = ScriptedStore::start(words, &responses).await;
        assert_eq!(bucket.keeps_versions().await.ok(), expected, "{responses:?}");
        assert_eq!(store.headers("authorization").iter().filter(|it| !it.is_empty()).count(), responses.len());
    }
}

#[tokio::test(start_paused = true)]
async fn a_listing_continues_after_a_failed_page() {
    let page = |name: &str, more: &str| {
        let object = format!("<Key>p/a/{name}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>");
        format!("<ListBucketResult><Contents>{object}</Contents>{more}</ListBucketResult>")
    };
    let more = "<NextContinuationToken>t</NextContinuationToken>";
    let pages = [page("1", more), page("2", more), page("3", "")];
    let responses = [(200, &*pages[0]), (503, ""), (200, &pages[1]), (NEVER, ""), (200, &pages[2])];
    let (bucket, store) = ScriptedStore::start(S3, &responses).await;
    let names: Vec<_> = bucket.list("a").await.unwrap().into_iter().map(|object| object.name).collect();
    assert_eq!(names, ["1", "2", "3"]);
    assert!(store.requests.lock()[4].uri.query().unwrap().contains("start-after=p%2Fa%2F2"));
}

#[tokio::test(start_paused = true)]
async fn uploads_to_s3_have_the_headers_that_policies_require() {
    let (bucket, store) = ScriptedStore::start(&format!("{S3} sse.kms.key.id=key"), &[(200, "")]).await;
    bucket.put("a", vec!["abc".into()]).await.unwrap();
    let names = ["content-md5", "x-amz-server-side-encryption", "x-amz-server-side-encryption-aws-kms-key-id"];
    assert_eq!(names.map(|name| store.headers(name).concat()), ["kAFQmDzST7DWlj99KOF/cg==", "aws:kms", "key"]);
}

#[tokio::test(start_paused = true)]
async fn answers_are_bounded_in_length_and_time() {
    let large = "x".repeat(17 << 20);
    let wrong = [(206, "abc"), (206, "abcde"), (200, "abcdefghi")].map(|response| [response; 4]).concat();
    let responses = [&[(206, "abcd")][..], &wrong, &[(200, &*large); 5]].concat();
    let (bucket, _) =
        ScriptedStore::start(S3, &[&responses[..], &[(NEVER, ""), (NEVER, ""), (200, "")]].concat()).await;
    assert_eq!(bucket.get_range("a", 0..4).await.unwrap(), "abcd");
    assert_fails(bucket.get_range("a", 0..4).await, "3 bytes, expected 4");
    assert_fails(bucket.get_range("a", 0..4).await, "5 bytes, expected 4");
    assert_fails(bucket.get_range("a", 0..4).await, "non-partial");
    assert_eq!(bucket.get("a").await.unwrap().len(), large.len());
    assert_fails(bucket.list("a").await, "length limit exceeded");
    assert_fails(bucket.get("a").await, "no response within 15 s");
    assert_fails(bucket.put("a", vec![vec![0; 1 << 20].into()]).await, "no response within 17 s");
    bucket.put("a", vec![]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_file_of_keys_is_read_for_every_request() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("keys");
    let words = format!("url=s3://b credentials=file credentials.file={}", file.display());
    let (bucket, store) = ScriptedStore::start(&words, &[(200, ""); 2]).await;
    assert_fails(bucket.get("a").await, &format!("cannot use the credentials in {}", file.display()));
    for token in ["first", "second"] {
        std::fs::write(&file, format!("AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\nAWS_SESSION_TOKEN={token}"))
            .unwrap();
        bucket.put("a", vec!["x".into()]).await.unwrap();
    }
    assert_eq!(store.headers("x-amz-security-token"), ["first", "second"]);
    assert!(store.headers("x-amz-content-sha256")[0].starts_with("2d711642"));
}

#[tokio::test(start_paused = true)]
async fn uploads_to_google_and_azure_have_a_checksum_and_the_token_of_the_instance() {
    let token = (200, r#"{"access_token": "t", "expires_in": 3000, "expires_on": "9000000000"}"#);
    for (url, path) in [("gs://b", "/computeMetadata/v1/instance/"), ("az://b", "/metadata/identity/oauth2/token")] {
        let words = format!("url={url} azure.account=a credentials=instance");
        let (bucket, store) = ScriptedStore::start(&words, &[token, (200, ""), (200, "")]).await;
        for _ in 0..2 {
            bucket.put("a", vec!["a".into(), "bc".into()]).await.unwrap();
        }
        assert!(store.requests.lock()[0].uri.path().starts_with(path));
        assert_eq!(store.headers("authorization"), ["", "Bearer t", "Bearer t"]);
        assert_eq!(store.headers("content-md5")[1], "kAFQmDzST7DWlj99KOF/cg==");
    }
}
