//! Lists, creates and revokes tokens. Without `all-users`, a caller reaches only their own.

mod checks;
mod files;

pub(super) use checks::start;
pub(super) use files::evidence_of_different_files;

use crate::catalog::transaction_id;
use crate::{Error, Service};
use doyen_auth::caller::Caller;
use doyen_auth::{Logins, Permission, Rejection, Source, tokens};
use doyen_core::jobs::tokens::{
    Selection, TOKENS_MAX, TokenChange, TokenEdit, TokenError, USER_TOKENS_MAX,
};
use doyen_core::records::tokens::TokenRecord;
use doyen_support::task_runner::run_task;
use std::future::ready;

/// The tokens that are not revoked, by user and age.
pub async fn list(
    service: &Service,
    caller: &Caller,
    user: Option<&str>,
) -> Result<Vec<(TokenRecord, Source)>, Error> {
    let selection = selection(caller, None, user)?;
    let Some(logins) = &service.extras.logins else {
        return Ok(Vec::new());
    };
    logins.catch_up().await.map_err(unreadable)?;
    let mut all = logins.all_tokens().await.map_err(unreadable)?;
    all.retain(|(token, _)| selection.includes(token));
    all.sort_by_cached_key(|(token, _)| (token.user.clone(), token.created));
    Ok(all)
}

/// Stores a token, and returns it as it is stored: one that was revoked stays so.
pub async fn add(
    service: &Service,
    caller: &Caller,
    mut token: TokenRecord,
) -> Result<TokenRecord, Error> {
    selection(caller, None, Some(&token.user))?;
    tokens::check(&token).map_err(|error| Error::Invalid(error.to_string()))?;
    if let Some(lacking) = token.permissions.iter().find(|name| !caller.has_all(name)) {
        return Err(Error::NotAllowed(format!(
            "you cannot give a token `{lacking}`, because you do not have all of it yourself"
        )));
    }
    let is_own = |role: &String| caller.roles().any(|own| own == role.as_str());
    if !token.roles.iter().all(is_own) {
        caller.require(Permission::AllUsers)?;
    }
    let logins = with_stored_tokens(service)?;
    let file = logins.file_tokens().await.map_err(unreadable)?;
    // Its record would take the place of the file's line.
    if let Some(line) = file.iter().find(|line| line.sha256 == token.sha256) {
        selection(caller, None, Some(&line.user))?;
        if !line.grants_the_same(&token) {
            return Err(failure(TokenError::Differs));
        }
        token.is_from_file = true;
    }
    let all = logins.all_tokens().await.map_err(unreadable)?;
    if (all.iter()).any(|(old, _)| old.id() == token.id() && old.sha256 != token.sha256) {
        return Err(Error::Invalid("another token has this id".to_owned()));
    }
    let stored = change(service, logins, TokenEdit::Add(token)).await?.pop();
    stored.ok_or_else(|| Error::Internal("the token was not stored".to_owned()))
}

/// Revokes the token of an id, or all of a user, also those in this server's token file. Returns
/// them, with those that were revoked before.
pub async fn revoke(
    service: &Service,
    caller: &Caller,
    id: Option<&str>,
    user: Option<&str>,
) -> Result<Vec<TokenRecord>, Error> {
    let selection = selection(caller, id, user)?;
    if id.or(user).is_none() {
        return Err(Error::Invalid("name a token or a user".to_owned()));
    }
    let revoked = match with_stored_tokens(service) {
        Ok(logins) => {
            let file = logins.file_tokens().await.map_err(unreadable)?;
            change(service, logins, TokenEdit::Revoke { selection, file }).await?
        }
        Err(_) if id.is_none() && list(service, caller, user).await?.is_empty() => Vec::new(),
        Err(error) => return Err(error),
    };
    if (id.is_none() || revoked.is_empty())
        && let Some(doubt) = files::doubt_about_others(service).await?
    {
        let count = revoked.len();
        return Err(Error::Invalid(format!(
            "revoked {count} tokens, but {doubt}"
        )));
    }
    if revoked.is_empty() && id.is_some() {
        // The id is not repeated: it may be the token itself.
        let text = "there is no such token; `doyen token list` shows the ids";
        return Err(Error::not_found(text));
    }
    Ok(revoked)
}

/// The part of these tokens that the caller may reach.
fn selection(caller: &Caller, id: Option<&str>, user: Option<&str>) -> Result<Selection, Error> {
    caller.require(Permission::Tokens)?;
    let own = caller.name().filter(|_| !caller.has(Permission::AllUsers));
    if own.zip(user).is_some_and(|(own, user)| own != user) {
        return Err(Error::Forbidden(Permission::AllUsers));
    }
    Ok(Selection {
        id: id.map(str::to_ascii_lowercase),
        user: user.or(own).map(str::to_owned),
    })
}

fn with_stored_tokens(service: &Service) -> Result<&Logins, Error> {
    let logins = service.extras.logins.as_deref();
    let text = "this server keeps no tokens in the store: set doyen.access.stored-tokens = on, or \
                edit its token file with `doyen token` and --file";
    logins
        .filter(|logins| logins.stored_tokens.is_some())
        .ok_or_else(|| Error::Invalid(text.to_owned()))
}

async fn change(
    service: &Service,
    logins: &Logins,
    edit: TokenEdit,
) -> Result<Vec<TokenRecord>, Error> {
    service.check_ready()?;
    let timeout = service.write_timeout(service.settings.operation_timeout);
    let mut task = TokenChange::new(service.layout()?, edit, transaction_id(service), timeout);
    let tokens = run_task(&mut task, service, ready).await.map_err(failure)?;
    // The change is stored. If this server cannot see it now, it will with its next check.
    let _ = logins.catch_up().await;
    Ok(tokens)
}

fn failure(error: TokenError) -> Error {
    let full = |whose: &str, limit: usize| {
        Error::Invalid(format!(
            "{whose} has {limit} tokens, which is the limit; a token counts until 30 days after its \
             revocation or expiry"
        ))
    };
    match error {
        TokenError::Unavailable(reason) => Error::StoreUnavailable(reason),
        TokenError::InDoubt(reason) => Error::outcome_unknown(
            format!("unknown: the store failed after a write ({reason}); repeat the request"),
            1,
        ),
        TokenError::Differs => Error::Invalid(
            "the site has this token with another user, other rights or another expiry".to_owned(),
        ),
        TokenError::Full => full("the site", TOKENS_MAX),
        TokenError::UserFull => full("this user", USER_TOKENS_MAX),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn unreadable(rejection: Rejection) -> Error {
    Error::unavailable(format!("the tokens cannot be read now: {rejection}"))
}
