//! The size limit of an application's files.

use crate::checks::Context;
use crate::key::Kind::Size;
use crate::key::{KeyDoc, key};
use crate::report::Source;

pub const KEY: &str = "doyen.max-application-file-size";
/// spark-jobserver's limit of all uploads. An operator who has set it means these files too.
const OLDER_KEY: &str = "akka.http.server.parsing.max-content-length";
/// Far above a packed Python environment. Each file passes through the disks of a server and a driver.
const DEFAULT_BYTES: u64 = 2 << 30;

pub(super) const KEYS: &[KeyDoc] = &[key(
    KEY,
    Size,
    "2g",
    "Max size of each file of an application. If only akka.http.server.parsing.max-content-length \
     is set, that limits their uploads.",
)];

/// The limits of one file, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileLimits {
    /// For a file that a client uploads.
    pub uploaded: u64,
    /// The key that `uploaded` comes from.
    pub uploaded_key: &'static str,
    /// For a file that Livy's API copies from the server's disk, which is in no request's body.
    pub local: u64,
}

impl Default for FileLimits {
    fn default() -> Self {
        Self {
            uploaded: DEFAULT_BYTES,
            uploaded_key: KEY,
            local: DEFAULT_BYTES,
        }
    }
}

pub(crate) fn read(context: &mut Context<'_>) -> FileLimits {
    let values = context.values;
    let is_set = |key| *values.source(key) != Source::Default;
    let uploaded_key = match is_set(OLDER_KEY) && !is_set(KEY) {
        true => OLDER_KEY,
        false => KEY,
    };
    let local = values.size(KEY);
    if local == 0 {
        context.refuse(KEY, "found 0, expected a size such as 2g");
    }
    FileLimits {
        uploaded: values.size(uploaded_key),
        uploaded_key,
        local,
    }
}
