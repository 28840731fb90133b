//! The proxy through which a bucket is reached, as the usual variables name it.
//!
//! A driver is given these variables privately, since a proxy's URL may hold a password. So the
//! HTTP client cannot find them by itself.
//!
//! Jobs do not get them. In cluster mode, if the worker sets any of them, its variables replace all
//! of the server's. The metadata service and a container's credential endpoint are reached
//! directly.

use anyhow::anyhow;
use url::Url;

const HTTP: [&str; 2] = ["HTTP_PROXY", "http_proxy"];
const HTTPS: [&str; 2] = ["HTTPS_PROXY", "https_proxy"];
const ALL: [&str; 2] = ["ALL_PROXY", "all_proxy"];
const NONE: [&str; 2] = ["NO_PROXY", "no_proxy"];
/// Link-local services give out the credentials of whoever connects, which would be the proxy.
const ALWAYS_DIRECT: &str = "169.254.0.0/16";

/// No `Debug`: the URL may hold a password.
pub(super) struct Proxy {
    url: Url,
    /// The hosts that are reached directly, with commas.
    pub(super) excludes: String,
}

pub(super) fn variable_names() -> impl Iterator<Item = &'static str> {
    [HTTP, HTTPS, ALL, NONE].into_iter().flatten()
}

impl Proxy {
    /// That for an endpoint, or for AWS. The error does not quote the variable's value.
    pub(super) fn of(
        endpoint: Option<&str>,
        variable: impl Fn(&str) -> Option<String>,
    ) -> anyhow::Result<Option<Self>> {
        let first = |names: [&'static str; 2]| {
            let (name, value) = names.into_iter().find_map(|n| Some((n, variable(n)?)))?;
            (!value.is_empty()).then_some((name, value))
        };
        let is_plain = endpoint.is_some_and(|url| url.starts_with("http://"));
        let named = first(if is_plain { HTTP } else { HTTPS }).or_else(|| first(ALL));
        let Some((name, value)) = named else {
            return Ok(None);
        };
        let scheme = if value.contains("://") { "" } else { "http://" };
        let url = Url::parse(&format!("{scheme}{value}")).map_err(|_| {
            anyhow!("the variable {name} is no URL: expected http://[USER:PASSWORD@]HOST:PORT")
        })?;
        let own = first(NONE).map(|(_, hosts)| hosts).unwrap_or_default();
        let excludes = format!("{ALWAYS_DIRECT},{own}");
        Ok(Some(Self { url, excludes }))
    }

    /// With the login.
    pub(super) fn url(&self) -> &str {
        self.url.as_str()
    }

    /// For messages.
    pub(super) fn address(&self) -> &str {
        &self.url[url::Position::BeforeHost..url::Position::AfterPort]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No message has the proxy's password.
    #[test]
    fn endpoint_scheme_selects_proxy() {
        let variable = |name: &str| match name {
            "https_proxy" => Some("anna:hunter2@secure:3128".to_owned()),
            "ALL_PROXY" => Some("http://anna:hunter2@other:port".to_owned()),
            "no_proxy" => Some(".corp".to_owned()),
            _ => None,
        };
        let proxy = Proxy::of(None, variable).unwrap().unwrap();
        assert_eq!(proxy.url(), "http://anna:hunter2@secure:3128/");
        assert_eq!(proxy.address(), "secure:3128");
        assert!(proxy.excludes.starts_with("169.254.") && proxy.excludes.ends_with(",.corp"));
        let error = Proxy::of(Some("http://minio"), variable).err().unwrap();
        let error = format!("{error:#}");
        assert!(error.contains("ALL_PROXY") && !error.contains("hunter2"));
        assert!(Proxy::of(None, |_| None).unwrap().is_none());
    }
}
