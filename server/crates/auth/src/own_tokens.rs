//! Doyen's own tokens, from the token file and the store together. The store decides about every
//! token that it has a record of (rule T2).

use super::settings::StoredTokenSettings;
use super::stored_tokens::StoredTokens;
use super::tokens::Tokens;
use super::watched::WatchedFile;
use super::{Logins, Rejection, Verdict, tokens};
use anyhow::{anyhow, ensure};
use doyen_core::jobs::tokens::FIRST_TOKENS_MAX;
use doyen_core::records::tokens::TokenRecord;
use doyen_support::hex::hex;
use doyen_support::time::now;
use sha2::{Digest, Sha256};
use std::path::Path;
use time::OffsetDateTime;

/// Where a token is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Store,
    File,
}

pub(super) fn open_file(file: &Path) -> anyhow::Result<WatchedFile<Tokens>> {
    let hint = match file.exists() {
        true => "",
        false => "; `doyen token create` makes it",
    };
    WatchedFile::open(file, Tokens::parse).map_err(|error| anyhow!("{error}{hint}"))
}

pub(super) fn open_stored(settings: &StoredTokenSettings) -> anyhow::Result<StoredTokens> {
    let first = settings.first_file.as_deref().map(tokens::list);
    let first = first.transpose()?.unwrap_or_default();
    ensure!(
        first.len() <= FIRST_TOKENS_MAX,
        "it has more than {FIRST_TOKENS_MAX} tokens; store the others with `doyen token import`"
    );
    let first = first.iter().map(tokens::Entry::record);
    let first = first.collect::<Result<_, _>>()?;
    Ok(StoredTokens::new(first, settings.max_age))
}

impl Logins {
    pub(super) const fn takes_own_tokens(&self) -> bool {
        self.tokens.is_some() || self.stored_tokens.is_some()
    }

    pub(super) async fn own_token(&self, token: &str) -> Verdict {
        let sha256 = tokens::hash(token);
        let Some(stored) = &self.stored_tokens else {
            let verdict = self.in_file(&sha256).await?;
            return verdict.unwrap_or(Err(Rejection::Invalid("unknown token")));
        };
        let recent = stored.recent().await;
        if recent.list.has(&sha256) {
            return recent.verify(&sha256);
        }
        let in_file = self.in_file(&sha256).await;
        if let Ok(Some(verdict)) = in_file {
            return recent.require_a_check().and(verdict);
        }
        // A token works at every server as soon as it is created.
        let latest = stored.latest().await;
        match in_file {
            Err(invalid_file) if !latest.list.has(&sha256) => Err(invalid_file),
            _ => latest.verify(&sha256),
        }
    }

    /// `None` for a token that the file does not have.
    async fn in_file(&self, sha256: &str) -> Result<Option<Verdict>, Rejection> {
        let Some(file) = &self.tokens else {
            return Ok(None);
        };
        Ok(match file.recent().await?.verify(sha256) {
            None => file.latest().await?.verify(sha256),
            found => found,
        })
    }

    /// The tokens of the token file, as it is now.
    pub async fn file_tokens(&self) -> Result<Vec<TokenRecord>, Rejection> {
        Ok(match &self.tokens {
            Some(file) => self.in_time(file.latest()).await?.all().cloned().collect(),
            None => Vec::new(),
        })
    }

    /// Returns once this server follows all changes of stored tokens that were made so far.
    pub async fn catch_up(&self) -> Result<(), Rejection> {
        let Some(stored) = &self.stored_tokens else {
            return Ok(());
        };
        let latest = self.in_time(async { stored.latest().await.if_fresh() });
        latest.await.map(drop)
    }

    /// The tokens that are not revoked. Those of the store are as of this server's last check.
    pub async fn all_tokens(&self) -> Result<Vec<(TokenRecord, Source)>, Rejection> {
        let file = self.file_tokens().await?;
        let mut all = Vec::new();
        self.visit_tokens(&file, |token, source| all.push((token.clone(), source)));
        Ok(all)
    }

    /// When the next valid token expires.
    pub async fn next_token_expiry(&self) -> Option<OffsetDateTime> {
        let file = self.file_tokens().await.unwrap_or_default();
        let now = now();
        let mut expiries = Vec::new();
        self.visit_tokens(&file, |token, _| expiries.extend(token.expires));
        let next = expiries.into_iter().filter(|at| *at > now).min()?;
        OffsetDateTime::from_unix_timestamp(i64::try_from(next.0 / 1_000).ok()?).ok()
    }

    /// Equal at servers that admit the same tokens. `None` without tokens, or with an invalid file.
    pub async fn token_file_digest(&self) -> Option<String> {
        if !self.takes_own_tokens() {
            return None;
        }
        let mut digest = Sha256::new_with_prefix([u8::from(self.stored_tokens.is_some())]);
        for token in self.file_tokens().await.ok()? {
            let rights = (token.user, token.permissions, token.roles, token.expires);
            digest.update(serde_json::json!([token.sha256, rights]).to_string());
        }
        Some(hex(&digest.finalize()))
    }

    /// Visits each token once, unless it is revoked.
    pub(super) fn visit_tokens<'a>(
        &self,
        file: impl IntoIterator<Item = &'a TokenRecord>,
        mut visit: impl FnMut(&TokenRecord, Source),
    ) {
        let stored = self.stored_tokens.as_deref().and_then(StoredTokens::last);
        let stored = stored.unwrap_or_default();
        for token in stored.tokens().filter(|token| token.revoked.is_none()) {
            visit(token, Source::Store);
        }
        for token in file.into_iter().filter(|token| !stored.has(&token.sha256)) {
            visit(token, Source::File);
        }
    }
}
