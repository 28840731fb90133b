//! An HDFS whose limits are small.

use super::support::{absent, keep, kept, servers, store};
use anyhow::bail;
use doyen_runtime::store::BinaryDao;
use doyen_runtime::store::conformance::check_binaries;
use doyen_tests::services::hdfs::{Hdfs, Node};
use doyen_tests::wait;
use std::sync::Arc;
use std::time::Duration;

async fn with_small_folders() -> Hdfs {
    let mut hdfs = servers(1, false).await;
    hdfs.kill(Node::Name(0)).unwrap();
    let limit = "dfs.namenode.fs-limits.max-directory-items=40";
    hdfs.restart_with(Node::Name(0), &[limit]).unwrap();
    hdfs.wait_ready().await.unwrap();
    // Between its registration and its first heartbeat, a DataNode has no room.
    let room = wait::until(
        "HDFS has room",
        Duration::from_secs(60),
        async || match hdfs.free_bytes().await? {
            0 => bail!("no byte is free"),
            _ => Ok(()),
        },
    );
    room.await.unwrap();
    hdfs
}

#[needs(Heavy, Java)]
#[tokio::test]
async fn more_objects_than_a_folder_holds() {
    let hdfs = with_small_folders().await;
    let first = store(&hdfs, "/full");
    let other = store(&hdfs, "/full");
    let names: Vec<String> = (10..70).map(|number| format!("object-{number}")).collect();
    for name in &names {
        keep(&first, name).await;
    }
    let exists = async |path| hdfs.files(&["-test", "-e", path]).await.unwrap();
    exists("/full/doyen/objects/object-49").await;
    exists("/full/doyen/overflow").await;

    // The room that this makes does not lead to a second copy.
    first.delete("object-10").await.unwrap();
    keep(&first, "object-69").await;
    let mut listed = other.list().await.unwrap();
    listed.sort();
    assert_eq!(listed, names[1..]);

    let hour = Duration::from_secs(3_600);
    assert!(!first.delete_older("object-60", hour).await.unwrap());
    assert!(
        first
            .delete_older("object-61", Duration::ZERO)
            .await
            .unwrap()
    );
    first.delete("object-62").await.unwrap();
    kept(&other, &["object-11", "object-60"]).await;
    absent(&other, "object-61").await;
    absent(&other, "object-62").await;
    check_binaries(|| Arc::new(store(&hdfs, "/promises"))).await;
}
