//! The account that engines run under: its key.

use crate::checks::Context;
use crate::key::Kind::Name;
use crate::key::{KeyDoc, key};
use doyen_auth::engine_user::EngineUser;

pub const KEY: &str = "doyen.engine-user";

pub(super) const KEYS: &[KeyDoc] = &[key(
    KEY,
    Name,
    "",
    "Account that Spark and jobs run under, so that they cannot read the server's secrets. The \
     server must run as root. Unset: the server's own account.",
)];

pub(super) fn read(context: &mut Context<'_>) -> Option<String> {
    let name = context.values.maybe_text(KEY)?;
    if context.values.text("spark.submit.deployMode") == "cluster" {
        let message =
            "in cluster mode the cluster manager chooses the account; remove one of the two";
        context.refuse(KEY, message);
    }
    Some(name)
}

/// Looks the account up, as a starting server does.
pub(crate) fn verify(name: Option<&str>, context: &mut Context<'_>) {
    if let Some(Err(error)) = name.map(EngineUser::find) {
        context.refuse(KEY, error.to_string());
    }
}

/// Whether this host knows no such account now. A directory service may come up later.
pub(crate) fn is_missing(name: &str) -> bool {
    matches!(EngineUser::look_up(name), Ok(None))
}
