//! Callbacks: keys and settings.

use super::data::texts;
use crate::checks::{Context, path};
use crate::key::{KeyDoc, Kind, key};
use doyen_auth::signature::Signer;
use doyen_core::jobs::callback::RetryPolicy;
use std::net::IpAddr;
use std::path::PathBuf;
use url::{Host, Url};

pub const ALLOWED_HOSTS: &str = "doyen.callbacks.allowed-hosts";
pub const SECRET_FILE: &str = "doyen.callbacks.secret-file";
const TIMEOUT: &str = "doyen.callbacks.timeout";
const ATTEMPTS_MAX: &str = "doyen.callbacks.max-attempts";
const INTERVAL: &str = "doyen.callbacks.retry-interval";
const INTERVAL_MAX: &str = "doyen.callbacks.max-retry-interval";

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        ALLOWED_HOSTS,
        Kind::Any,
        "[\"*\"]",
        "Hosts that a callbackUrl may name: NAME, *.DOMAIN or ADDRESS, each with an optional :PORT, \
         or ADDRESS/BITS. * allows all; an empty list turns callbacks off.",
    ),
    key(
        SECRET_FILE,
        Kind::Path,
        "",
        "File with the secrets that sign callbacks, one per line. Default: they are not signed.",
    ),
    key(
        TIMEOUT,
        Kind::Duration,
        "10s",
        "Limit of one attempt to deliver a callback.",
    ),
    key(
        ATTEMPTS_MAX,
        Kind::Whole(1, 10_000),
        "20",
        "Attempts after which a callback is given up.",
    ),
    key(
        INTERVAL,
        Kind::Duration,
        "10s",
        "Pause after a callback's first failure. It doubles with each further one.",
    ),
    key(
        INTERVAL_MAX,
        Kind::Duration,
        "1h",
        "Longest pause between two attempts of a callback.",
    ),
];

#[derive(Clone, Debug, Default)]
pub struct CallbackSettings {
    pub allowed_hosts: AllowedHosts,
    pub secret_file: Option<PathBuf>,
    pub policy: RetryPolicy,
}

pub(crate) fn read(context: &mut Context<'_>) -> CallbackSettings {
    let mut patterns = Vec::new();
    for text in texts(context, ALLOWED_HOSTS) {
        match Pattern::parse(&text) {
            Some(pattern) => patterns.push(pattern),
            None => context.refuse(
                ALLOWED_HOSTS,
                format!(
                    "found `{text}`, expected a host without scheme or path, e.g. hooks.example.org, \
                     *.example.org:443 or 10.0.0.0/8"
                ),
            ),
        }
    }
    let values = context.values;
    let mut policy = RetryPolicy::default();
    policy.timeout = values.time(TIMEOUT);
    policy.attempts_max = u32::try_from(values.whole(ATTEMPTS_MAX)).unwrap_or(u32::MAX);
    policy.interval = values.time(INTERVAL);
    policy.interval_max = values.time(INTERVAL_MAX);
    if policy.interval > policy.interval_max {
        context.refuse(INTERVAL, format!("it must not exceed {INTERVAL_MAX}"));
    }
    CallbackSettings {
        allowed_hosts: AllowedHosts(patterns),
        secret_file: path(context, SECRET_FILE),
        policy,
    }
}

impl CallbackSettings {
    pub(crate) fn verify(&self, context: &mut Context<'_>) {
        if let Some(Err(why)) = self.secret_file.as_deref().map(Signer::read) {
            context.refuse(SECRET_FILE, why.to_string());
        }
    }
}

/// Where callbacks may go. A name is never resolved for this: it matches by name only, so whoever
/// controls a DNS record cannot get past a list of addresses.
#[derive(Clone, Debug, Default)]
pub struct AllowedHosts(Vec<Pattern>);

impl AllowedHosts {
    pub fn allow(&self, url: &Url) -> bool {
        let (Some(host), port) = (url.host(), url.port_or_known_default()) else {
            return false;
        };
        let matches = |pattern: &Pattern| {
            (pattern.port.is_none() || pattern.port == port) && pattern.hosts.contain(&host)
        };
        self.0.iter().any(matches)
    }
}

#[derive(Clone, Debug)]
struct Pattern {
    hosts: Hosts,
    port: Option<u16>,
}

#[derive(Clone, Debug)]
enum Hosts {
    All,
    Name(String),
    /// Names with this ending, which begins with a dot.
    Below(String),
    /// Addresses that share this many leading bits with this one.
    Network(IpAddr, u32),
}

impl Pattern {
    fn parse(text: &str) -> Option<Self> {
        if let Some((address, bits)) = text.split_once('/') {
            let address = address.parse().ok()?;
            let bits = bits.parse().ok()?;
            let hosts = Hosts::Network(address, bits);
            let port = None;
            return (bits <= bits_of(address).1).then_some(Self { hosts, port });
        }
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !text.ends_with(']') => (host, Some(port.parse().ok()?)),
            _ => (text, None),
        };
        let domain = host.strip_prefix("*.");
        let hosts = match (Host::parse(domain.unwrap_or(host)), domain) {
            _ if host == "*" => Hosts::All,
            (Ok(Host::Domain(name)), _) if name.contains('*') => return None,
            (Ok(Host::Domain(name)), Some(_)) => Hosts::Below(format!(".{name}")),
            (Ok(Host::Domain(name)), None) => Hosts::Name(name),
            (Ok(Host::Ipv4(address)), None) => Hosts::Network(address.into(), 32),
            (Ok(Host::Ipv6(address)), None) => Hosts::Network(address.into(), 128),
            _ => return None,
        };
        Some(Self { hosts, port })
    }
}

impl Hosts {
    fn contain(&self, host: &Host<&str>) -> bool {
        let address = match *host {
            Host::Domain(_) => None,
            Host::Ipv4(address) => Some(IpAddr::from(address)),
            Host::Ipv6(address) => Some(address.to_canonical()),
        };
        match (self, host) {
            (Self::All, _) => true,
            (Self::Name(allowed), Host::Domain(name)) => allowed == name,
            (Self::Below(ending), Host::Domain(name)) => name.ends_with(ending.as_str()),
            (Self::Network(network, bits), _) => address.is_some_and(|address| {
                let (network, width) = bits_of(*network);
                let (address, own) = bits_of(address);
                width == own && (network ^ address).checked_shr(width - bits).unwrap_or(0) == 0
            }),
            (Self::Name(_) | Self::Below(_), _) => false,
        }
    }
}

/// An address as a number, and how many bits it has.
fn bits_of(address: IpAddr) -> (u128, u32) {
    match address {
        IpAddr::V4(address) => (address.to_bits().into(), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_matches_by_host_and_port() {
        for (pattern, url, is_allowed) in [
            ("*", "http://localhost/", true),
            ("*:443", "https://localhost/", true),
            ("*:443", "http://localhost/", false),
            ("LocalHost", "http://localhost:81/x", true),
            ("localhost:81", "http://localhost:82/", false),
            ("a.localhost", "http://a.localhost@localhost/", false),
            ("*.a.localhost", "http://b.c.a.localhost/", true),
            ("*.a.localhost", "http://a.localhost/", false),
            ("*.a.localhost", "http://ba.localhost/", false),
            ("127.0.0.1", "http://127.0.0.2/", false),
            ("127.0.0.0/24", "http://127.0.0.255/", true),
            ("127.0.0.0/24", "http://127.0.1.0/", false),
            ("127.0.0.0/8", "http://localhost/", false),
            ("127.0.0.0/8", "http://[::ffff:127.0.0.1]/", true),
            ("0.0.0.0/0", "http://[::1]/", false),
            ("::/0", "http://[::1]/", true),
            ("[::1]", "http://[::1]:81/", true),
            ("[::1]:81", "http://[::1]/", false),
        ] {
            let allowed = AllowedHosts(vec![Pattern::parse(pattern).unwrap()]);
            let found = allowed.allow(&Url::parse(url).unwrap());
            assert_eq!(found, is_allowed, "{pattern} {url}");
        }
    }

    #[test]
    fn invalid_pattern_is_refused() {
        for text in [
            "",
            "http://localhost",
            "a*b",
            "a:x",
            "127.0.0.0/33",
            "a/8",
            "*.127.0.0.1",
        ] {
            assert!(Pattern::parse(text).is_none(), "{text}");
        }
    }
}
