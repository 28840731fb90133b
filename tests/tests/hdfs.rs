//! Binaries in HDFS, on real servers: what the store promises, and what it does when they fail.

#[path = "hdfs/faults.rs"]
mod faults;
#[path = "hdfs/kerberos.rs"]
mod kerberos;
#[path = "hdfs/limits.rs"]
mod limits;
#[path = "hdfs/support.rs"]
mod support;
#[path = "hdfs/whole.rs"]
mod whole;

use doyen_runtime::store::conformance::check_binaries;
use std::sync::Arc;
use support::{servers, store};

#[needs(Java)]
#[tokio::test]
async fn passes_the_conformance_suite() {
    let servers = servers(2, false).await;
    check_binaries(|| Arc::new(store(&servers, "/promises"))).await;
}
