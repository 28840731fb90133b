//! Binaries in MinIO, with explicit keys and a loopback endpoint.

use super::gate::{Cut, Gate};
use super::harness::{Role, Site, check};
use super::operations::Objects;
use super::protocol::Protocol;
use crate::object_stores::selected;
use doyen::config::BinaryKind;
use doyen_stores::binaries::s3::S3Binaries;
use doyen_tests::services::minio::{BUCKET, Minio};
use std::time::Duration;

impl Site for Minio {
    type Client = Objects;
    /// A name's lock expires after 20 s. MinIO's own, during a conditional write, after 30 s.
    const RIVAL_WAIT: Duration = Duration::from_secs(30);

    fn open(&self, gate: &mut Gate, _: Role, subject: &str) -> Objects {
        let BinaryKind::S3(options) = selected(&format!(
            "doyen.s3 {{ url = \"s3://{BUCKET}\", endpoint = \"http://{}\", credentials-file = {:?} }}",
            gate.tcp(self.address, Protocol::Http),
            self.credentials_file()
        )) else {
            panic!("doyen.s3.url does not select S3");
        };
        Objects::new(S3Binaries::open(&options).unwrap(), subject, 8 << 20)
    }

    /// MinIO waits 30 s, several times, for the rest of a body.
    fn closes_within(&self, _: &Cut) -> Option<Duration> {
        Some(Duration::from_secs(120))
    }
}

#[needs(Heavy, Minio)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
pub(super) async fn every_operation() {
    check("S3", &Minio::start().await.unwrap()).await;
}
