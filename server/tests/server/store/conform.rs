//! The conformance suite on the embedded store.

use super::support::{Data, commit_at_last, until};
use doyen_runtime::store::conformance::{check_faults, check_metadata};
use rustix::process::Signal;
use std::sync::Arc;
use std::time::Duration;

#[tokio::test]
async fn passes_the_conformance_suite() {
    let data = Data::new();
    check_metadata(|| Arc::new(data.patient())).await;
}

#[tokio::test]
async fn passes_the_check_of_faults() {
    let data = Data::new();
    // The check begins with a store that serves.
    commit_at_last(&data.patient(), "a").await;
    let disturb = async {
        for signal in [Signal::KILL, Signal::STOP, Signal::KILL] {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let victim = data.signal(signal);
            until("another process serves", Duration::from_secs(20), || {
                data.pid() != Some(victim)
            })
            .await;
        }
    };
    check_faults(|| Arc::new(data.hasty_client()), disturb).await;
}
