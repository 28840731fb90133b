//! Finds the servers whose token files differ (rule T5).
//!
//! # Rules
//!
//! **T5** A server with other members keeps a digest of its token file in `token-files`, under its
//! incarnation. It reports the members with another digest. A revocation of all of a user's tokens
//! compares them again, and fails unless every reachable member has reported the same.

use crate::identity::Identity;
use crate::jobs::sequence::{Host, Sequence};
use crate::records::Rest;
use crate::records::layout::Layout;
use crate::store::own::encode;
use crate::store::transaction::{Query, Transaction, TransactionId};
use serde::{Deserialize, Serialize};
use std::convert::Infallible;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct FilesRecord {
    /// A restarted server may have another file, or be of a release that reports none.
    digests: Vec<(Identity, String)>,
    #[serde(flatten)]
    rest: Rest,
}

/// The other servers that may admit tokens which this one does not know.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct OtherFiles {
    /// They have reported another digest.
    pub differing: Vec<Identity>,
    /// They have reported none: they have just started, or are of a release without reports.
    pub unreported: Vec<Identity>,
}

/// Stores this server's digest, and compares it with those of the others.
pub type FileComparison = Sequence<Infallible, Infallible, Result<OtherFiles, String>>;

impl FileComparison {
    /// `others` are the other servers among the members. `id` must be unique.
    #[must_use]
    pub fn new(
        layout: Layout,
        own: (Identity, String),
        others: Vec<Identity>,
        id: TransactionId,
    ) -> Self {
        Self::of(|host| compare(host, layout, own, others, id))
    }
}

async fn compare(
    host: Host<FileComparison>,
    layout: Layout,
    own: (Identity, String),
    others: Vec<Identity>,
    id: TransactionId,
) -> Result<OtherFiles, String> {
    if others.is_empty() {
        return Ok(OtherFiles::default());
    }
    let key = layout.token_files();
    let found = host.read(Query::keys([key.clone()])).await?;
    let stored = found.records.get(&key);
    // Each server writes its digest again into a record that was damaged.
    let record = stored.and_then(|stored| stored.value.read::<FilesRecord>().ok());
    let mut record = record.unwrap_or_default();
    let is_reported = record.digests.contains(&own);
    record.digests.retain(|(server, _)| others.contains(server));
    let mut files = OtherFiles::default();
    for other in others {
        match record.digests.iter().find(|(server, _)| *server == other) {
            None => files.unreported.push(other),
            Some((_, digest)) if *digest != own.1 => files.differing.push(other),
            Some(_) => {}
        }
    }
    if !is_reported {
        record.digests.push(own);
        let transaction = Transaction::new(id);
        let value = encode(&record);
        // The next comparison finds out whether it was committed.
        host.commit(match stored {
            Some(stored) => transaction.put(key, value, stored.version),
            None => transaction.create(key, value),
        })
        .await;
    }
    Ok(files)
}
