//! TLS of the HTTP port and of the cluster port: keys and settings.

use crate::checks::{Context, path, shared_file};
use crate::key::Effect::None as NoEffect;
use crate::key::Kind::{Choice, Path, Switch, Text};
use crate::key::{KeyDoc, key, other};
use doyen_support::net::tls::cluster::ClusterTlsSettings;
use doyen_support::net::tls::https::{Https, HttpsSettings};
use doyen_support::net::tls::source::{Identity, Keystore, Trust};

const CERTIFICATE: &str = "doyen.tls.certificate-file";
const KEY: &str = "doyen.tls.key-file";
const CLIENT_CA: &str = "doyen.tls.client-ca-file";
const CLIENT_CERTIFICATE: &str = "doyen.tls.client-certificate";
const SSL: &str = "akka.http.server.ssl-encryption";
const KEYSTORE: &str = "akka.http.server.keystore";
const KEYSTORE_PASSWORD: &str = "akka.http.server.keystorePW";
const TRUSTSTORE: &str = "akka.http.server.truststore";
const TRUSTSTORE_PASSWORD: &str = "akka.http.server.truststorePW";
const MODE: &str = "doyen.cluster-tls.mode";
const CLUSTER_CA: &str = "doyen.cluster-tls.ca-file";
const CLUSTER_CERTIFICATE: &str = "doyen.cluster-tls.certificate-file";
const CLUSTER_KEY: &str = "doyen.cluster-tls.key-file";

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        CERTIFICATE,
        Path,
        "",
        "Certificate chain (PEM) of the HTTP port. Turns TLS on.",
    ),
    key(KEY, Path, "", "Private key (PEM) of that certificate."),
    key(
        CLIENT_CA,
        Path,
        "",
        "CA certificates (PEM) to verify client certificates with.",
    ),
    key(
        CLIENT_CERTIFICATE,
        Choice(&["optional", "required"]),
        "optional",
        "Whether a client without a certificate is refused.",
    ),
    key(
        SSL,
        Switch,
        "off",
        "Turns TLS on, with akka.http.server.keystore.",
    ),
    key(
        KEYSTORE,
        Path,
        "",
        "Certificate and key (PKCS#12) of the HTTP port.",
    ),
    key(KEYSTORE_PASSWORD, Text, "", "Password of the keystore."),
    key(
        TRUSTSTORE,
        Path,
        "",
        "CA certificates (PKCS#12) to verify client certificates with.",
    ),
    key(TRUSTSTORE_PASSWORD, Text, "", "Password of the truststore."),
    other(
        "akka.http.server.keystoreType",
        NoEffect("the file shows its type"),
    ),
    other(
        "akka.http.server.truststore-type",
        NoEffect("the file shows its type"),
    ),
    other(
        "akka.http.server.encryptionType",
        NoEffect("TLS 1.2 and 1.3 are always offered"),
    ),
    other(
        "akka.http.server.provider",
        NoEffect("it names a part of Java"),
    ),
    other(
        "akka.http.server.truststore-provider",
        NoEffect("it names a part of Java"),
    ),
    key(
        MODE,
        Choice(&["off", "optional", "required"]),
        "",
        "Mutual TLS on the cluster port. Use optional while some servers or drivers lack it. Default: \
         required if a file of doyen.cluster-tls is set, else off.",
    ),
    key(
        CLUSTER_CA,
        Path,
        "",
        "CA certificates (PEM) that sign the certificates of all servers.",
    ),
    key(
        CLUSTER_CERTIFICATE,
        Path,
        "",
        "Certificate chain (PEM) of this server, and of its drivers with direct access. It must name the host of the cluster port.",
    ),
    key(
        CLUSTER_KEY,
        Path,
        "",
        "Private key (PEM) of that certificate.",
    ),
];

#[derive(Clone, Debug, Default)]
pub struct TlsSettings {
    pub https: Option<HttpsSettings>,
    pub cluster: Option<ClusterTlsSettings>,
}

impl TlsSettings {
    /// Loads the files, as a starting server does.
    pub(crate) fn verify(&self, context: &mut Context<'_>) {
        if let Some(https) = &self.https
            && let Err(error) = Https::open(https)
        {
            let is_pem = matches!(https.identity, Identity::Pem { .. });
            context.refuse(
                if is_pem { CERTIFICATE } else { KEYSTORE },
                error.to_string(),
            );
        }
        if let Some(Err(error)) = self.cluster.as_ref().map(ClusterTlsSettings::open) {
            context.refuse(CLUSTER_CERTIFICATE, error.to_string());
        }
    }
}

pub(crate) fn read(context: &mut Context<'_>) -> TlsSettings {
    TlsSettings {
        https: https(context),
        cluster: cluster(context),
    }
}

/// A driver with the credential of its attempt only verifies the servers.
pub(crate) fn read_for_attempt(context: &mut Context<'_>) -> TlsSettings {
    let mode = context.values.maybe_text(MODE);
    let is_on = mode.as_deref() != Some("off");
    let ca = is_on.then(|| shared_file(context, CLUSTER_CA)).flatten();
    let cluster = ca.map(|ca| ClusterTlsSettings {
        identity: None,
        trust: Trust::Pem(ca),
        is_required: mode.as_deref() != Some("optional"),
    });
    TlsSettings {
        https: None,
        cluster,
    }
}

fn https(context: &mut Context<'_>) -> Option<HttpsSettings> {
    let is_set = |key: &&str| context.values.maybe_text(key).is_some();
    let requires_client_certificate = context.values.text(CLIENT_CERTIFICATE) == "required";
    let given = [CERTIFICATE, KEY, CLIENT_CA].into_iter().find(is_set);
    let given = given.or(requires_client_certificate.then_some(CLIENT_CERTIFICATE));
    let has_keystore = is_set(&KEYSTORE);
    let is_on = context.values.switch(SSL);
    let identity = match (path(context, CERTIFICATE), path(context, KEY)) {
        (Some(certificate), Some(key)) => Identity::Pem { certificate, key },
        (None, None) if is_on && has_keystore => {
            Identity::Keystore(keystore(context, KEYSTORE, KEYSTORE_PASSWORD)?)
        }
        _ => {
            if let Some(key) = given.or(is_on.then_some(SSL)) {
                context.refuse(
                    key,
                    format!("TLS needs both {CERTIFICATE} and {KEY}, or {KEYSTORE}"),
                );
            } else if has_keystore {
                context.note(KEYSTORE, &format!("not used, because {SSL} is off"));
            } else if context.values.maybe_text(TRUSTSTORE).is_some() {
                context.note(TRUSTSTORE, &format!("not used, because {SSL} is off"));
            }
            return None;
        }
    };
    let clients = match path(context, CLIENT_CA) {
        Some(file) => Some(Trust::Pem(file)),
        None => keystore(context, TRUSTSTORE, TRUSTSTORE_PASSWORD).map(Trust::Keystore),
    };
    if requires_client_certificate && clients.is_none() {
        context.refuse(
            CLIENT_CERTIFICATE,
            format!("set {CLIENT_CA} to verify them with"),
        );
    }
    Some(HttpsSettings {
        identity,
        clients,
        requires_client_certificate,
    })
}

fn keystore(context: &mut Context<'_>, key: &str, password: &str) -> Option<Keystore> {
    let file = path(context, key)?;
    let Some(password) = context.values.maybe_text(password) else {
        context.refuse(key, format!("set {password} too"));
        return None;
    };
    Some(Keystore { file, password })
}

fn cluster(context: &mut Context<'_>) -> Option<ClusterTlsSettings> {
    let keys = [CLUSTER_CA, CLUSTER_CERTIFICATE, CLUSTER_KEY];
    let (set, unset): (Vec<_>, Vec<_>) = keys
        .into_iter()
        .partition(|key| context.values.maybe_text(key).is_some());
    let mode = context.values.maybe_text(MODE);
    if mode.as_deref().map_or(set.is_empty(), |mode| mode == "off") {
        return None;
    }
    if !unset.is_empty() {
        context.refuse(
            set.first().unwrap_or(&MODE),
            format!("set {} too", unset.join(" and ")),
        );
    }
    let [ca, certificate, key] = keys.map(|key| shared_file(context, key));
    Some(ClusterTlsSettings {
        identity: Some(Identity::Pem {
            certificate: certificate?,
            key: key?,
        }),
        trust: Trust::Pem(ca?),
        is_required: mode.as_deref() != Some("optional"),
    })
}
