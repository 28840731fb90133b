//! The checked-in list of surviving mutants, each with the reason why it is harmless.
//!
//! Most are shortcuts or second checks. Their reasons come from a language model's reading of the
//! code; nothing proves them. Lines are keyed by file, function, change and code, so edits
//! elsewhere do not affect them.

use super::mutation::Mutation;
use anyhow::{Context, Result};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const FILE: &str = "core/tests/harmless-mutants.toml";

/// Reasons by file and [`Mutation::name`].
pub(super) struct HarmlessList(BTreeMap<String, BTreeMap<String, String>>);

impl HarmlessList {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let reasons = toml::from_str(text).context(FILE)?;
        Ok(Self(reasons))
    }

    pub(super) fn reason(&self, mutation: &Mutation) -> Option<&str> {
        let reason = self.0.get(&mutation.file)?.get(&mutation.name())?;
        Some(reason.trim()).filter(|reason| !reason.is_empty())
    }

    /// The lines that name none of these mutants: theirs was killed, or its code is gone.
    pub(super) fn stale<'a>(&self, alive: impl Iterator<Item = &'a Mutation>) -> Vec<String> {
        let alive: BTreeSet<_> = alive.map(key).collect();
        let files = self.0.iter();
        let lines = files
            .flat_map(|(file, reasons)| reasons.keys().map(move |name| format!("{file}: {name}")));
        lines.filter(|line| !alive.contains(line)).collect()
    }
}

/// Names a mutant across runs.
pub(super) fn key(mutation: &Mutation) -> String {
    format!("{}: {}", mutation.file, mutation.name())
}

/// The line to add for a mutant, without its reason.
pub(super) fn template(mutation: &Mutation) -> String {
    format!("{} = \"\"", serde_json::Value::from(mutation.name()))
}

#[cfg(test)]
mod tests {
    use super::super::mutation::Survey;
    use super::*;

    const LIST: &str = r#"
        ["a.rs"]
        "f: deleted `g();` #2" = "It is idempotent."
        "f: deleted `gone();`" = "It was needless."
    "#;

    #[test]
    fn line_without_survivor_is_stale() {
        let all = Survey::of("a.rs", r#"fn f() { g(); g(); h("\n"); }"#)
            .unwrap()
            .mutations;
        let harmless = HarmlessList::parse(&format!("{LIST}{}", template(&all[2]))).unwrap();
        let reasons: Vec<_> = all.iter().map(|it| harmless.reason(it)).collect();
        assert_eq!(reasons, [None, Some("It is idempotent."), None]);
        let gone = "a.rs: f: deleted `gone();`";
        assert_eq!(harmless.stale(all.iter()), [gone]);
        let killed = "a.rs: f: deleted `g();` #2";
        assert_eq!(harmless.stale(all.iter().step_by(2)), [killed, gone]);
    }
}
