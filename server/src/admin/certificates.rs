//! Whether others will accept the certificates of this server's ports.
//!
//! A server starts with any certificate that it can load, since a site may work in part with it, and
//! only logs these flaws. `doyen config check` and `doyen doctor` fail on those of the cluster port.
//!
//! A certificate needs a subject alternative name for its host, a chain without SHA-1, and no
//! `CA:TRUE`. An extended key usage must have `serverAuth`, and on the cluster port also
//! `clientAuth`. A key usage must have `digitalSignature` on the HTTP port. There the name is
//! checked only against `doyen.host-names` and `doyen.console-url`. The further rules of single
//! clients are not checked; `openssl verify -x509_strict` applies those of Python 3.13.

use doyen_config::{Configuration, Problem};
use doyen_support::net::tls::flaw::Flaw;
use doyen_support::net::tls::self_check;
use doyen_support::net::tls::source::{Identity, Trust};

/// The certificate of one port.
pub(crate) struct Certificate {
    key: &'static str,
    pub(crate) identity: Identity,
    /// Known only for the cluster port.
    pub(crate) trust: Option<Trust>,
    pub(crate) flaws: Vec<Flaw>,
}

pub(crate) fn examine(configuration: &Configuration) -> Vec<Certificate> {
    let tls = &configuration.security.tls;
    // The files have changed since the configuration was read.
    let unreadable = |error: anyhow::Error| vec![Flaw::Other(format!("{error:#}"))];
    let mut found = Vec::new();
    if let Some(https) = &tls.https {
        let flaws = self_check::of_web_server(&https.identity, &web_names(configuration));
        found.push(Certificate {
            key: match https.identity {
                Identity::Pem { .. } => "doyen.tls.certificate-file",
                Identity::Keystore(_) => "akka.http.server.keystore",
            },
            identity: https.identity.clone(),
            trust: None,
            flaws: flaws.unwrap_or_else(unreadable),
        });
    }
    if let Some(cluster) = &tls.cluster
        && let Some(identity) = &cluster.identity
    {
        let host = configuration.cluster.member.address.host();
        found.push(Certificate {
            key: "doyen.cluster-tls.certificate-file",
            identity: identity.clone(),
            trust: Some(cluster.trust.clone()),
            flaws: self_check::of_member(identity, &cluster.trust, host).unwrap_or_else(unreadable),
        });
    }
    found
}

/// The names by which clients or a proxy may call; none if the configuration does not say.
fn web_names(configuration: &Configuration) -> Vec<&str> {
    let api = &configuration.api;
    let mut names: Vec<&str> = api.http.host_names.iter().map(String::as_str).collect();
    names.extend(api.console_url.as_ref().and_then(url::Url::host_str));
    if !names.is_empty() {
        names.extend([
            configuration.cluster.member.address.host(),
            api.http.bind.as_str(),
        ]);
    }
    names
}

pub(crate) fn log_flaws(configuration: &Configuration) {
    for problem in examine(configuration)
        .iter()
        .flat_map(Certificate::problems)
    {
        tracing::warn!("{problem}");
    }
}

impl Certificate {
    /// All peers of the cluster port refuse a flaw. On the HTTP port, a proxy or curl may not.
    pub(crate) const fn is_of_cluster(&self) -> bool {
        self.trust.is_some()
    }

    pub(crate) fn title(&self) -> String {
        let port = if self.is_of_cluster() {
            "cluster"
        } else {
            "HTTP"
        };
        format!(
            "the {port} port's certificate in {}",
            self.identity.certificate_file().display()
        )
    }

    pub(crate) fn problems(&self) -> Vec<Problem> {
        let problem = |flaw: &Flaw| Problem {
            place: None,
            key: Some(self.key.to_owned()),
            message: format!("{} {flaw}; {}", self.title(), flaw.remedy()),
        };
        self.flaws.iter().map(problem).collect()
    }
}
