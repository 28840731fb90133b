//! A delayed change of a binary does not hit the next binary of its name (rule O2).

use super::{Dao, committed, random, refused};
use doyen_core::identity::ClusterId;
use doyen_core::jobs::catalog::{Change, Edit};
use doyen_core::jobs::task::{Reply, Step, Task};
use doyen_core::records::job::{BinaryType, BinaryVersion};
use doyen_core::records::layout::Layout;
use doyen_core::store::transaction::{Transaction, TransactionId};
use doyen_core::time::{Stamp, Time};
use std::time::Duration;

pub(super) async fn check_late_commits(dao: &Dao) {
    let layout = Layout::new(&ClusterId::new(format!("conformance-{:016x}", random())));
    committed(dao, prepare(dao, &layout, upload()).await).await;
    for edit in [upload(), deletion()] {
        let late = prepare(dao, &layout, edit).await;
        committed(dao, prepare(dao, &layout, deletion()).await).await;
        committed(dao, prepare(dao, &layout, upload()).await).await;
        refused(dao, late, 0).await;
    }
}

fn upload() -> Edit {
    let version = BinaryVersion {
        hash: "content".to_owned(),
        binary_type: BinaryType::Jar,
        uploaded: Stamp(0),
        bytes: 1,
    };
    Edit::upload_binary("b".to_owned(), version)
}

fn deletion() -> Edit {
    Edit::delete_binary("b".to_owned())
}

/// Runs an edit up to its commit.
async fn prepare(dao: &Dao, layout: &Layout, edit: Edit) -> Transaction {
    let id = TransactionId(format!("{:016x}", random()));
    let mut change = Change::new(layout.clone(), edit, id, Duration::ZERO);
    let mut reply = Reply::Resumed;
    loop {
        reply = match change.next(Time::ZERO, reply) {
            Step::Read(query) => Reply::Read(dao.read(query).await),
            Step::Commit(transaction) => return transaction,
            other => panic!("{other:?} instead of a commit"),
        };
    }
}
