//! The environment variables that binary stores are opened with.

use std::collections::BTreeMap;
use std::sync::OnceLock;

/// Variables that count as part of this process's environment.
static GIVEN: OnceLock<BTreeMap<String, String>> = OnceLock::new();

/// A driver does not inherit the server's environment; it is given the variables that it needs.
pub fn extend_environment(variables: &BTreeMap<String, String>) {
    GIVEN.get_or_init(|| variables.clone());
}

pub(super) fn variable(name: &str) -> Option<String> {
    let given = GIVEN.get().and_then(|given| given.get(name).cloned());
    given.or_else(|| std::env::var(name).ok())
}
