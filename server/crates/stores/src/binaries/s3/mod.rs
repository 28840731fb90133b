//! Binaries in S3 or a compatible service, through the crate `object_store`.
//!
//! ```text
//! s3://<bucket>/<prefix>/doyen/
//!   objects/<escaped name>   the objects
//!   renewed/<escaped name>   empty; written when an existing object is put again, which resets its age
//!   locks/<escaped name>     held while an object is renewed, or deleted for its age
//!   probe                    written and read by servers, for `/readyz`
//! ```
//!
//! With an endpoint, requests name the bucket in the path. Regions that begin with `cn-` use
//! `amazonaws.com.cn`. No request has a customer's key (SSE-C), an ACL or a tag, or pays as a
//! requester. A bucket with versioning keeps about five times the size of a log that grew slowly.

mod bucket;
mod credentials;
mod dial;
mod encryption;
mod folder;
mod lock;
mod probe;
mod proxy;
mod store;

pub use credentials::Credentials;
pub use encryption::Encryption;
pub use folder::S3Folder;
pub use store::S3Binaries;

use super::environment::variable;
use anyhow::{Context as _, anyhow, bail};
use object_store::path::Path;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// How a bucket is reached. It holds no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct S3Options {
    #[doc(hidden)]
    pub location: Location,
    /// `None` for AWS.
    pub(crate) endpoint: Option<String>,
    pub(crate) region: String,
    pub(crate) credentials: Credentials,
    /// Certificates that are trusted besides the system's; PEM.
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) encryption: Option<Encryption>,
}

impl S3Options {
    #[doc(hidden)]
    pub fn new(
        location: Location,
        endpoint: Option<String>,
        region: String,
        credentials: Credentials,
        ca_file: Option<PathBuf>,
    ) -> Self {
        Self {
            location,
            endpoint: endpoint.or_else(|| endpoint_in_china("s3", &region)),
            region,
            credentials,
            ca_file,
            encryption: None,
        }
    }

    #[doc(hidden)]
    pub fn with_encryption(self, encryption: Option<Encryption>) -> Self {
        Self { encryption, ..self }
    }

    /// The variables with which a driver on this host reaches the bucket as this server does.
    #[doc(hidden)]
    pub fn variables(&self) -> BTreeMap<String, String> {
        let names = self.credentials.variable_names().into_iter();
        values(names.chain(proxy::variable_names()), variable)
    }

    /// The same for another host. Those of a role name a file or an endpoint of this container.
    #[doc(hidden)]
    pub fn variables_for_workers(&self) -> BTreeMap<String, String> {
        let mut variables = self.variables();
        variables.retain(|name, _| credentials::role_variable_names().all(|role| role != name));
        variables
    }
}

/// `object_store` knows only `amazonaws.com`.
fn endpoint_in_china(service: &str, region: &str) -> Option<String> {
    let url = || format!("https://{service}.{region}.amazonaws.com.cn");
    region.starts_with("cn-").then(url)
}

/// The variables that a server has sent, with the worker's own role, and its proxy if it names one.
pub fn variables_on_worker(
    mut sent: BTreeMap<String, String>,
    own: impl Fn(&str) -> Option<String>,
) -> BTreeMap<String, String> {
    let own_proxy = values(proxy::variable_names(), &own);
    if !own_proxy.is_empty() {
        sent.retain(|name, _| proxy::variable_names().all(|proxy| proxy != name));
    }
    sent.extend(own_proxy);
    sent.extend(values(credentials::role_variable_names(), own));
    sent
}

fn values(
    names: impl Iterator<Item = &'static str>,
    variable: impl Fn(&str) -> Option<String>,
) -> BTreeMap<String, String> {
    let with_value = |name: &str| Some((name.to_owned(), variable(name)?));
    names.filter_map(with_value).collect()
}

/// A bucket and a prefix of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Location {
    bucket: String,
    prefix: Path,
}

impl Location {
    /// Whether a URL has the scheme of S3, in any of Hadoop's spellings.
    pub fn is_s3(url: &str) -> bool {
        let scheme = url.split_once("://").map(|(scheme, _)| scheme);
        matches!(scheme, Some("s3" | "s3a" | "s3n"))
    }

    /// Reads `s3://BUCKET/PREFIX`. The error does not quote the URL: old ones hold credentials.
    pub fn parse(url: &str) -> anyhow::Result<Self> {
        const EXPECTED: &str = "expected s3://BUCKET or s3://BUCKET/PREFIX";
        let rest = url.split_once("://").filter(|_| Self::is_s3(url));
        let (_, rest) = rest.context(EXPECTED)?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
        if bucket.is_empty() || !bucket.chars().all(is_allowed) {
            bail!("{EXPECTED}; a host and port belong in doyen.s3.endpoint");
        }
        let prefix = Path::parse(prefix)
            .map_err(|_| anyhow!("{EXPECTED}; no part of the prefix may be empty, `.` or `..`"))?;
        let bucket = bucket.to_owned();
        Ok(Self { bucket, prefix })
    }
}

impl std::fmt::Display for Location {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "s3://{}/{}", self.bucket, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worker_proxy_replaces_the_servers() {
        let sent = BTreeMap::from([("HTTPS_PROXY".to_owned(), "proxy:3128".to_owned())]);
        assert_eq!(variables_on_worker(sent.clone(), |_| None), sent);
        let own = |name: &str| (name == "no_proxy").then(|| "*".to_owned());
        let variables = variables_on_worker(sent, own);
        assert_eq!(variables.keys().collect::<Vec<_>>(), ["no_proxy"]);
    }

    #[test]
    fn location_is_bucket_and_prefix() {
        for (url, shown) in [
            ("s3://jobs", "s3://jobs/"),
            ("s3a://jobs/a b/c/", "s3://jobs/a b/c"),
        ] {
            assert_eq!(Location::parse(url).unwrap().to_string(), shown);
        }
        for url in [
            "jobs",
            "s3://",
            "s3://k:hunter2@b/p",
            "s3://b/../p",
            "gs://b",
        ] {
            let error = Location::parse(url).unwrap_err().to_string();
            assert!(error.contains("s3://BUCKET") && !error.contains("hunter2"));
        }
    }
}
