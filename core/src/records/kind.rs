//! The kinds of records. A kind is the first part of a key below the cluster's folder.
//!
//! Every key is built from a kind, so a new kind of record does not compile until quotas say what
//! its writes demand, and flight recordings whether they contain it.

use super::layout::Layout;
use crate::store::key::Key;

macro_rules! kinds {
    ($($kind:ident $name:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum RecordKind {
            $($kind,)*
        }

        impl RecordKind {
            /// The stored form.
            pub(crate) const fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                }
            }

            pub(crate) fn named(name: &str) -> Option<Self> {
                match name {
                    $($name => Some(Self::$kind),)*
                    _ => None,
                }
            }
        }
    };
}

kinds! {
    Singleton "singleton",
    StoreHeartbeat "pulse",
    Challenge "challenge",
    Split "split",
    Call "call",
    Settled "settled",
    Key "key",
    Context "context",
    Ended "ended",
    ContextName "context-name",
    ContextLast "context-last",
    ContextGrants "context-grants",
    Owner "owner",
    DriverStatus "life",
    SilentDrivers "silent-drivers",
    Job "job",
    Done "done",
    JobContext "job-context",
    LongLived "long-lived",
    Callback "callback",
    Binary "binary",
    BinaryDeletions "binary-deletions",
    Data "data",
    DataIndex "data-index",
    Uploads "uploads",
    Imported "imported",
    LivyCounter "livy-counter",
    LivyBatch "livy-batch",
    LivySession "livy-session",
    LivyName "livy-name",
    LivyStatement "livy-statement",
    Quota "quota",
    Observe "observe",
    Drains "drains",
    Token "token",
    TokenChanges "token-changes",
    TokenFiles "token-files",
}

impl Layout {
    /// The folder of a kind's records, or its only record.
    pub(crate) fn key_of(&self, kind: RecordKind) -> Key {
        self.root().child(kind.name())
    }

    /// `None` for a key outside this cluster, or of a kind that this release does not know.
    pub(crate) fn kind_of(&self, key: &Key) -> Option<RecordKind> {
        RecordKind::named(self.path_of(key)?.split('/').next()?)
    }

    /// A key relative to the folder of its cluster.
    pub(crate) fn path_of<'a>(&self, key: &'a Key) -> Option<&'a str> {
        let path = key.as_str().strip_prefix(self.root().as_str())?;
        path.strip_prefix('/')
    }
}
