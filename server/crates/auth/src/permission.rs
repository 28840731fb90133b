//! Permissions, and the names and patterns that grant them.

use std::ops::{BitOr, BitOrAssign};

use anyhow::anyhow;

/// The right to do one kind of thing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    BinariesRead,
    BinariesUpload,
    BinariesDelete,
    ContextsRead,
    ContextsStart,
    ContextsDelete,
    ContextsReset,
    ContextsLog,
    JobsRead,
    JobsStart,
    JobsDelete,
    JobsLog,
    DataRead,
    DataUpload,
    DataDelete,
    DataReset,
    ObjectsRead,
    ObjectsDelete,
    EventsRead,
    MetricsRead,
    ClusterRead,
    ClusterLeave,
    /// It runs any code, so it is in no group: a grant of `contexts` or `*:read` does not imply it.
    SparkConnect,
    /// It restarts the contexts of all users, so it is in no group either.
    Drain,
    /// List, create and revoke tokens. It is in no group, so that no wildcard of Shiro implies it.
    Tokens,
    /// Extends the other permissions to the objects of every user.
    AllUsers,
}

/// In the order of the variants.
const NAMES: [&str; Permission::AllUsers as usize + 1] = [
    "binaries:read",
    "binaries:upload",
    "binaries:delete",
    "contexts:read",
    "contexts:start",
    "contexts:delete",
    "contexts:reset",
    "contexts:log",
    "jobs:read",
    "jobs:start",
    "jobs:delete",
    "jobs:log",
    "data:read",
    "data:upload",
    "data:delete",
    "data:reset",
    "objects:read",
    "objects:delete",
    "events:read",
    "metrics:read",
    "cluster:read",
    "cluster:leave",
    "spark-connect",
    "drain",
    "tokens",
    "all-users",
];

impl Permission {
    pub const fn name(self) -> &'static str {
        NAMES[self as usize]
    }
}

/// A set of permissions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Permissions(u32);

impl Permissions {
    /// What `*`, a group such as `jobs`, or the name of one permission grants. Any other text grants nothing.
    pub fn named(text: &str) -> Self {
        Self::matching(|name| text == "*" || text == name || name.split(':').next() == Some(text))
    }

    /// The same for a name that a person typed.
    ///
    /// # Errors
    /// The name grants nothing.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        Some(Self::named(text))
            .filter(|found| !found.is_empty())
            .ok_or_else(|| {
                anyhow!(
                    "`{text}` is not a permission; expected *, a group such as jobs, or one of {}",
                    NAMES.join(", ")
                )
            })
    }

    /// What one of Shiro's wildcard permissions implies, such as `jobs:*`, `*:read` or `jobs:read,start`.
    pub(crate) fn of_wildcard(pattern: &str) -> Self {
        Self::matching(|name| {
            let mut wanted = name.split(':');
            pattern.split(':').all(|part| {
                let wanted = wanted.next().unwrap_or("*");
                let mut choices = part.split(',').map(str::trim);
                choices.any(|choice| choice == "*" || choice.eq_ignore_ascii_case(wanted))
            })
        })
    }

    /// Whether every choice in a wildcard permission grants something.
    pub(super) fn is_known_wildcard(pattern: &str) -> bool {
        let mut parts = pattern.split(':');
        let groups = parts.next().unwrap_or_default();
        let actions = parts.next().unwrap_or("*");
        let grants = |pattern: &str| !Self::of_wildcard(pattern).is_empty();
        grants(pattern)
            && groups.split(',').all(grants)
            && actions
                .split(',')
                .all(|action| grants(&format!("*:{action}")))
    }

    /// The permission or group that a misspelt name probably means.
    pub(super) fn nearest(text: &str) -> Option<&'static str> {
        let groups = NAMES.iter().filter_map(|name| name.split(':').next());
        let names = NAMES.into_iter().chain(groups);
        let mut candidates = names.filter(|name| name.len().abs_diff(text.len()) <= 1);
        candidates.find(|name| strsim::osa_distance(name, &text.to_lowercase()) <= 1)
    }

    fn matching(is_granted: impl Fn(&str) -> bool) -> Self {
        let granted = (0..).zip(NAMES).filter(|(_, name)| is_granted(name));
        granted.map(|(bit, _)| Self(1_u32 << bit)).collect()
    }

    pub(crate) const fn has(self, permission: Permission) -> bool {
        self.0 & (1 << permission as u32) != 0
    }

    pub(crate) const fn includes(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    pub(crate) const fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl BitOr for Permissions {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitOrAssign for Permissions {
    fn bitor_assign(&mut self, other: Self) {
        *self = *self | other;
    }
}

impl FromIterator<Self> for Permissions {
    fn from_iter<I: IntoIterator<Item = Self>>(sets: I) -> Self {
        sets.into_iter().fold(Self::default(), Self::bitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(set: Permissions) -> String {
        let held = (0..).zip(NAMES).filter(|(bit, _)| set.0 & (1 << bit) != 0);
        held.map(|(_, name)| name).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn name_grants_itself_or_group() {
        for (text, granted) in [
            ("jobs:read", "jobs:read"),
            ("jobs", "jobs:read jobs:start jobs:delete jobs:log"),
            ("all-users", "all-users"),
            ("job", ""),
            ("jobs:*", ""),
            ("admin", ""),
            ("", ""),
        ] {
            assert_eq!(names(Permissions::named(text)), granted, "{text}");
        }
        assert_eq!(names(Permissions::named("*")), NAMES.join(" "));
    }

    #[test]
    fn wildcards_match_shiro() {
        for (pattern, granted) in [
            ("Jobs:read, start", "jobs:read jobs:start"),
            ("cluster:*", "cluster:read cluster:leave"),
            ("*:reset", "contexts:reset data:reset"),
            ("*:start", "contexts:start jobs:start"),
            ("spark-connect:*", "spark-connect"),
            ("jobs:read:*", "jobs:read"),
            ("jobs:read:42", ""),
            ("jobs:", ""),
            ("", ""),
        ] {
            assert_eq!(
                names(Permissions::of_wildcard(pattern)),
                granted,
                "{pattern}"
            );
        }
    }
}
