//! Keeps this server's list of stored tokens up to date.

use crate::catalog::transaction_id;
use crate::{Error, Service};
use doyen_auth::StoredTokens;
use doyen_core::jobs::tokens::{CHECK_INTERVAL, TokenCheck, TokenList};
use doyen_core::records::tokens::TokenRecord;
use doyen_support::task_runner::run_task;
use doyen_support::time::since_boot;
use std::future::ready;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Anybody can cause a check, with an unknown token.
const PAUSE_MIN: Duration = Duration::from_millis(20);

pub(crate) fn start(service: &Arc<Service>) {
    let logins = service.extras.logins.as_ref();
    if let Some(stored) = logins.and_then(|logins| logins.stored_tokens.clone()) {
        let memory = RevocationFile::open(service.extras.revocations_file.clone());
        let task = keep_checking(Arc::downgrade(service), stored, memory);
        service.extras.tasks.spawn("the check of tokens", task);
    }
}

async fn keep_checking(
    service: Weak<Service>,
    stored: Arc<StoredTokens>,
    mut memory: RevocationFile,
) {
    let mut known = Arc::new(TokenList::remembering(memory.revoked.clone()));
    while let Some(service) = service.upgrade() {
        let began = since_boot();
        match check(&service, &known, &stored).await {
            Ok(list) => {
                stored.report(began, Some(Arc::clone(&list)));
                if !Arc::ptr_eq(&list, &known) {
                    log_news(&known, &list);
                    memory.save(&list).await;
                }
                known = list;
            }
            // Logins wait for a server that has just started, like its requests.
            Err(_) if service.is_starting() => {
                sleep(PAUSE_MIN).await;
                continue;
            }
            Err(error) => {
                tracing::debug!(%error, "cannot check the stored tokens");
                stored.report(began, None);
            }
        }
        drop(service);
        sleep(PAUSE_MIN).await;
        let _ = timeout(CHECK_INTERVAL - PAUSE_MIN, stored.check_is_wanted()).await;
    }
}

async fn check(
    service: &Service,
    known: &Arc<TokenList>,
    stored: &StoredTokens,
) -> Result<Arc<TokenList>, Error> {
    let known = Arc::clone(known);
    let first = stored.first.clone();
    let mut task = TokenCheck::new(service.layout()?, known, first, transaction_id(service));
    let checked = run_task(&mut task, service, ready).await;
    checked.map_err(Error::StoreUnavailable)
}

fn log_news(before: &TokenList, list: &TokenList) {
    let lost = list.lost_revocations();
    let damaged = list.damaged();
    if lost > before.lost_revocations() {
        tracing::warn!(
            lost,
            "the store has lost revocations of tokens; this server stores them again"
        );
    }
    if damaged > before.damaged() {
        tracing::error!(
            damaged,
            "records of tokens are damaged, and these tokens log nobody in"
        );
    }
}

/// The revocations that this server has seen, in a file that outlasts a store which goes back (T4).
struct RevocationFile {
    file: Option<PathBuf>,
    revoked: Vec<TokenRecord>,
}

impl RevocationFile {
    fn open(file: Option<PathBuf>) -> Self {
        let revoked = file.as_deref().and_then(|file| {
            let read = std::fs::read(file).and_then(|text| Ok(serde_json::from_slice(&text)?));
            if let Err(error) = &read
                && error.kind() != ErrorKind::NotFound
            {
                tracing::warn!(
                    "cannot read {}, so this server cannot tell whether the store has lost \
                     revocations of tokens: {error}",
                    file.display()
                );
            }
            read.ok()
        });
        Self {
            file,
            revoked: revoked.unwrap_or_default(),
        }
    }

    async fn save(&mut self, list: &TokenList) {
        let is_changed = !list.revoked().eq(&self.revoked);
        let Some(file) = self.file.clone().filter(|_| is_changed) else {
            return;
        };
        self.revoked = list.revoked().cloned().collect();
        let revoked = self.revoked.clone();
        let written = tokio::task::spawn_blocking(move || {
            if let Err(error) = write(&file, &revoked) {
                tracing::warn!("cannot write {}: {error}", file.display());
            }
        });
        // A disk that hangs must not stop the checks.
        let _ = timeout(CHECK_INTERVAL, written).await;
    }
}

fn write(file: &Path, revoked: &[TokenRecord]) -> io::Result<()> {
    let folder = file.parent().unwrap_or(file);
    let mut new = tempfile::NamedTempFile::with_prefix_in(".revoked-tokens-", folder)?;
    new.write_all(&serde_json::to_vec(revoked)?)?;
    new.as_file().sync_all()?;
    new.persist(file)?;
    Ok(())
}
