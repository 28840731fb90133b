//! No client can hold what all need: each kind of store, and the relay, with a client that falls
//! silent. `harness.rs` has the method, and each store's file its limits.

mod embedded;
mod faulty;
mod files;
mod gate;
mod harness;
mod hdfs;
mod operations;
mod postgres;
mod protocol;
mod relay;
mod s3;
mod zookeeper;

use doyen::config::{BinaryKind, StoreKind};

// A new kind of store does not compile until it names its test.
const _: fn(&StoreKind) -> fn() = |kind| match kind {
    StoreKind::Embedded => local_stores_and_the_relay,
    StoreKind::ZooKeeper(_) => zookeeper::every_operation,
    StoreKind::Postgres(_) => postgres::every_operation,
};
const _: fn(&BinaryKind) -> fn() = |kind| match kind {
    BinaryKind::Files => local_stores_and_the_relay,
    BinaryKind::Hdfs(_) => hdfs::every_operation,
    BinaryKind::S3(_) => s3::every_operation,
    BinaryKind::Postgres(_) => postgres::every_operation,
};

/// One test, so that they wait for their timeouts together.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_stores_and_the_relay() {
    tokio::join!(
        Box::pin(embedded::check_small_operations()),
        Box::pin(files::check_all()),
        Box::pin(relay::check_records()),
    );
}
