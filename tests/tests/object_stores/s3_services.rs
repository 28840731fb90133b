//! Mocks of services and bucket policies that differ from MinIO. They store nothing.

use super::{content, selected};
use bytes::Bytes;
use doyen::config::{BinaryKind, Settings};
use doyen::storage::binaries::s3::S3Binaries;
use doyen_runtime::store::{BinaryDao, BinaryError, Reach};
use doyen_support::health::{self, Cause};
use doyen_tests::fixtures::SOON;
use doyen_tests::wait;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tempfile::NamedTempFile;
use tokio::net::TcpListener;

/// The status and the body with which a service refuses a request.
type Refusal = Option<(u16, &'static str)>;

async fn bucket(
    name: &str,
    settings: &str,
    refusal: impl Fn(&Parts) -> Refusal + Copy + Send + Sync + 'static,
) -> (S3Binaries, NamedTempFile) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let service = service_fn(move |request: Request<Incoming>| async move {
        let (head, body) = request.into_parts();
        body.collect().await?;
        let (status, body) = refusal(&head).unwrap_or(match head.method.as_str() {
            "HEAD" | "GET" => (404, ""),
            _ => (200, "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>"),
        });
        let response = Response::builder().status(status).header("etag", "1");
        Ok::<_, hyper::Error>(response.body(Full::new(Bytes::from(body))).unwrap())
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    });
    let keys = NamedTempFile::new().unwrap();
    std::fs::write(&keys, "aws_access_key_id=a\naws_secret_access_key=a").unwrap();
    let BinaryKind::S3(options) = selected(&format!(
        "doyen.s3 {{ url = \"s3://{name}\", endpoint = \"http://{address}\"\n\
         credentials-file = {:?}\n{settings} }}",
        keys.path()
    )) else {
        panic!("doyen.s3.url does not select S3");
    };
    (S3Binaries::open(&options).unwrap(), keys)
}

/// Probes until the store is reached, or is not for a reason with these words.
async fn probe(store: &S3Binaries, failure: Option<&str>) {
    store.keep_probing();
    let probed = wait::until("the probe", SOON, async || match (store.reach(), failure) {
        (Reach::Reached, None) => Ok(()),
        (Reach::NotYet(why), Some(words)) if why.contains(words) => Ok(()),
        (other, _) => Err(format!("{other:?}")),
    });
    probed.await.unwrap();
}

fn conditions(if_none_match: u16, if_match: u16) -> impl Fn(&Parts) -> Refusal + Copy {
    move |head| {
        let with = |header: &str, status| head.headers.get(header).map(|_| (status, ""));
        with("if-none-match", if_none_match).or(with("if-match", if_match))
    }
}

/// A service that refuses them makes a server not ready, and one that ignores them is reported.
#[tokio::test]
async fn refused_or_ignored_conditions() {
    let refuses = async {
        let (store, _keys) = bucket("refuses", "", conditions(501, 501)).await;
        let probed = probe(&store, Some("must support conditional writes"));
        let (put, ()) = tokio::join!(store.put("a", content("x")), probed);
        assert!(matches!(
            store.get("a").await,
            Err(BinaryError::NotFound(_))
        ));
        assert_ne!(store.reach(), Reach::Reached);
        let is_transient = doyen_stores::binaries::is_transient;
        assert!(matches!(put, Err(BinaryError::Backend(error)) if !is_transient(error.kind())));
    };
    let works = async |if_none_match, if_match, is_unsafe| {
        let name = format!("answers-{if_none_match}-{if_match}");
        let (store, _keys) = bucket(&name, "", conditions(if_none_match, if_match)).await;
        probe(&store, None).await;
        let mut problems = health::reported().into_iter();
        let is_reported =
            problems.any(|it| it.cause == Cause::BucketUnsafe && it.evidence.contains(&name));
        assert_eq!(is_reported, is_unsafe, "{name}");
    };
    tokio::join!(
        refuses,
        works(412, 412, false),
        works(200, 200, true),
        works(412, 200, true),
        works(412, 501, true)
    );
}

/// Demands these headers where an object is created, and takes them nowhere else.
fn policy(kind: &'static str, key: Option<&'static str>) -> impl Fn(&Parts) -> Refusal + Copy {
    move |head| {
        let header = |end| {
            let value = head
                .headers
                .get(format!("x-amz-server-side-encryption{end}"));
            value?.to_str().ok()
        };
        let creates = matches!(head.method.as_str(), "PUT" | "POST")
            && !head.uri.query().unwrap_or_default().contains("uploadId");
        let expected = if creates {
            (Some(kind), key)
        } else {
            (None, None)
        };
        ((header(""), header("-aws-kms-key-id")) != expected)
            .then_some((403, "<Error><Code>AccessDenied</Code></Error>"))
    }
}

#[tokio::test]
async fn every_write_requests_encryption() {
    let (store, _keys) = bucket("jobs", "", policy("AES256", None)).await;
    probe(&store, Some("set doyen.s3.encryption")).await;
    let no_reads = |head: &Parts| (head.method == "GET").then_some((403, ""));
    let (store, _keys) = bucket("jobs", "", no_reads).await;
    probe(&store, Some("kms:Decrypt")).await;
    // Each size takes another way.
    for (settings, policy, bytes) in [
        ("sse-s3", policy("AES256", None), 1),
        ("dsse-kms", policy("aws:kms:dsse", None), 300_000),
        (
            "sse-kms, kms-key-id = \"arn:a/b\"",
            policy("aws:kms", Some("arn:a/b")),
            8 << 20,
        ),
    ] {
        let (store, _keys) = bucket("jobs", &format!("encryption = {settings}"), policy).await;
        probe(&store, None).await;
        let body = stream::iter([Ok(vec![7; bytes].into())]);
        store.put("a", body.boxed()).await.unwrap();
        store.delete("a").await.unwrap();
    }
    let alone = ["doyen.s3.url=\"s3://jobs\"", "doyen.s3.kms-key-id=a"].map(str::to_owned);
    let error = Settings::load_with(None, &alone).err().unwrap().to_string();
    assert!(error.contains("needs doyen.s3.encryption"), "{error}");
}
