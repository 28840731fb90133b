//! All tokens of the store, and how they are read and written (rule T1).

use crate::jobs::sequence::Host;
use crate::jobs::task::Task;
use crate::records::Rest;
use crate::records::cluster::ClusterRecord;
use crate::records::layout::{Layout, cluster_key};
use crate::records::tokens::TokenRecord;
use crate::store::own::encode;
use crate::store::transaction::{Query, Stored, Transaction, TransactionId, Version};
use crate::time::Stamp;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of tokens that one transaction writes or deletes (W6).
pub(super) const BATCH_MAX: usize = 16;
const PAGE_RECORDS: usize = 500;

/// The tokens that a server knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenList {
    /// By hash.
    pub(super) tokens: BTreeMap<String, TokenRecord>,
    /// The hashes whose records cannot be read.
    pub(super) damaged: BTreeSet<String>,
    /// The write of `token-changes` that was read before the tokens.
    pub(super) last_change: Option<Arc<Stored>>,
    /// How many of its revocations the store lacked.
    pub(super) lost_revocations: usize,
}

impl TokenList {
    /// What a starting server remembers: the result of [`Self::revoked`] before it stopped.
    #[must_use]
    pub fn remembering(revoked: Vec<TokenRecord>) -> Self {
        let tokens = revoked
            .into_iter()
            .map(|token| (token.sha256.clone(), token));
        Self {
            tokens: tokens.collect(),
            ..Self::default()
        }
    }

    /// The token with this hash, also if it is revoked or has expired.
    #[must_use]
    pub fn get(&self, sha256: &str) -> Option<&TokenRecord> {
        self.tokens.get(sha256)
    }

    /// Whether the store decides about this hash, and not a token file.
    #[must_use]
    pub fn has(&self, sha256: &str) -> bool {
        self.tokens.contains_key(sha256) || self.damaged.contains(sha256)
    }

    /// In the order of their hashes.
    pub fn tokens(&self) -> impl Iterator<Item = &TokenRecord> {
        self.tokens.values()
    }

    /// Those that are revoked.
    pub fn revoked(&self) -> impl Iterator<Item = &TokenRecord> {
        self.tokens().filter(|token| token.revoked.is_some())
    }

    /// How many records cannot be read. Their tokens log nobody in.
    #[must_use]
    pub fn damaged(&self) -> usize {
        self.damaged.len()
    }

    /// How many revocations the store had lost. The list has them all the same (T4).
    #[must_use]
    pub const fn lost_revocations(&self) -> usize {
        self.lost_revocations
    }
}

/// What is read before the tokens, and guards a change of them.
pub(super) struct Head {
    layout: Layout,
    cluster: Version,
    pub(super) last_change: Option<Arc<Stored>>,
    pub(super) now: Stamp,
}

impl Head {
    /// Fails once the site has another cluster id, whose tokens lie elsewhere.
    pub(super) async fn read<T: Task>(host: &Host<T>, layout: &Layout) -> Result<Self, String> {
        let query = Query::keys([cluster_key(), layout.token_changes()]);
        let found = host.read(query).await?;
        let cluster = found.records.get(&cluster_key()).filter(|stored| {
            let record = stored.value.read::<ClusterRecord>();
            record.is_ok_and(|record| Layout::new(&record.id) == *layout)
        });
        let cluster = cluster.ok_or("the store no longer holds this server's cluster")?;
        Ok(Self {
            layout: layout.clone(),
            cluster: cluster.version,
            last_change: found.records.get(&layout.token_changes()).cloned(),
            now: found.stamp,
        })
    }

    /// The list has at least all changes up to this head.
    pub(super) async fn read_list<T: Task>(&self, host: &Host<T>) -> Result<TokenList, String> {
        let folder = self.layout.tokens();
        let mut list = TokenList {
            last_change: self.last_change.clone(),
            ..TokenList::default()
        };
        let mut next = Some(Query::default().with_page(folder.clone(), PAGE_RECORDS));
        while let Some(query) = next {
            let found = host.read(query.clone()).await?;
            for (key, stored) in found.in_folder(&folder) {
                let sha256 = key.name().to_owned();
                match stored.value.read::<TokenRecord>() {
                    Ok(token) if token.sha256 == sha256 => drop(list.tokens.insert(sha256, token)),
                    _ => drop(list.damaged.insert(sha256)),
                }
            }
            next = query.next_pages(&found);
        }
        Ok(list)
    }

    /// Writes these tokens, unless any token has changed since this head. `list` was read after it.
    pub(super) fn write(
        &self,
        list: &TokenList,
        id: TransactionId,
        tokens: &[TokenRecord],
    ) -> Transaction {
        let key = self.layout.token_changes();
        let empty = encode(&Rest::new());
        let transaction = Transaction::new(id).check(cluster_key(), self.cluster);
        let transaction = match &self.last_change {
            Some(stored) => transaction.put(key, stored.value.clone(), stored.version),
            None => transaction.create(key, empty),
        };
        tokens.iter().fold(transaction, |transaction, token| {
            let key = self.layout.tokens().child(&token.sha256);
            match list.has(&token.sha256) {
                true => transaction.put_any(key, encode(token)),
                false => transaction.create(key, encode(token)),
            }
        })
    }
}
