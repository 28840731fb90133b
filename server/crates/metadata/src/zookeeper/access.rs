//! Authentication to ZooKeeper, and verification of its certificate.
//!
//! Only the paths of files are kept. They are read again for each connection, so that a changed
//! password or certificate needs no restart.
//!
//! With the scheme `digest`, a node's ACL holds a hash of the password, so a new password is a new
//! identity. To change it, the file lists both for a while: we then log in with both, and new nodes
//! admit both.

use super::{ZooKeeperError, ZooKeeperOptions};
use doyen_support::encoding::trimmed_lines;
use doyen_support::named_file;
use doyen_support::net::dial::{self, DialError, Step};
use doyen_support::net::tls::pem;
use std::path::{Path, PathBuf};
use zookeeper_client::{Client, Connector, Error, SaslOptions, TlsOptions};

/// How a user and password are presented to ZooKeeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// ZooKeeper's scheme `digest`: the user and password together are the identity.
    Digest,
    /// SASL's DIGEST-MD5: the server has a list of users.
    Sasl,
}

/// The client's identity. Only this identity may access the nodes that it creates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Login {
    /// A user with a password.
    Password {
        /// The authentication scheme.
        scheme: Scheme,
        /// The file that holds `user:password`. With [`Scheme::Digest`] it may have several lines.
        file: PathBuf,
    },
    /// The principal of our Kerberos tickets. Needs the feature `kerberos`.
    Kerberos,
    /// The subject of our TLS certificate: ZooKeeper's scheme `x509`.
    Certificate,
}

/// TLS 1.2 or 1.3, with the server's name checked against its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The PEM file of certificates and revocation lists that the server's certificate is checked
    /// against.
    pub ca: PathBuf,
    /// The PEM files of our certificate and its key, if the server requires one.
    pub identity: Option<(PathBuf, PathBuf)>,
}

impl ZooKeeperOptions {
    /// Opens a session with our login and TLS settings.
    #[doc(hidden)]
    pub async fn connect(&self, mut connector: Connector) -> anyhow::Result<Client> {
        if let Some(login) = &self.login {
            connector = login.apply(connector).map_err(anyhow::Error::msg)?;
        }
        if let Some(tls) = &self.tls {
            connector = connector.with_tls(tls.options().map_err(anyhow::Error::msg)?);
        }
        self.dial(&connector).await
    }

    /// The message for when no server accepted a session. The crate does not say why a reachable
    /// server refused.
    pub(super) fn nobody(&self, failures: &[DialError]) -> String {
        let servers = &self.servers;
        let tls = self.tls.as_ref().map(|tls| {
            let file = tls.ca.display();
            let ours = match &tls.identity {
                Some((ours, _)) => {
                    format!("do not trust the client certificate `{}`", ours.display())
                }
                None => "require a client certificate (`doyen.zookeeper.tls.certificate-file`)"
                    .to_owned(),
            };
            format!(", or `{file}` does not verify their certificate, or they {ours}")
        });
        let ticket = if self.login == Some(Login::Kerberos) {
            ", or there is no Kerberos ticket for them (`klist`; KRB5_CLIENT_KTNAME names a keytab)"
        } else {
            ""
        };
        let causes = match failures.iter().any(|error| error.step() == Step::Response) {
            true => format!(
                "; they hang or have no quorum{}{ticket}",
                tls.unwrap_or_default()
            ),
            false => String::new(),
        };
        format!(
            "no ZooKeeper server of {servers} accepts a session: {}{causes}; see \
             `spark.jobserver.zookeeperdao.connection-string`",
            dial::describe_all(failures)
        )
    }
}

impl Login {
    /// Validates the login without contacting ZooKeeper.
    ///
    /// # Errors
    ///
    /// The file is unreadable or malformed, or this build has no Kerberos. Errors never include the
    /// file's content.
    pub fn check(&self) -> Result<(), ZooKeeperError> {
        self.apply(Client::connector()).map(drop)
    }

    pub(super) fn apply(&self, connector: Connector) -> Result<Connector, ZooKeeperError> {
        let (scheme, file) = match self {
            Self::Password { scheme, file } => (scheme, file),
            Self::Kerberos => return with_kerberos(connector, None),
            // The server takes the identity from the TLS handshake.
            Self::Certificate => return Ok(connector),
        };
        match (scheme, users(file)?.as_slice()) {
            (Scheme::Digest, users) => {
                Ok(users.iter().fold(connector, |connector, (user, password)| {
                    connector.with_auth("digest", format!("{user}:{password}").as_bytes())
                }))
            }
            (Scheme::Sasl, [(user, password)]) => {
                Ok(connector.with_sasl(SaslOptions::digest_md5(user.clone(), password.clone())))
            }
            (Scheme::Sasl, _) => Err(ZooKeeperError::Login { file: file.clone() }),
        }
    }

    /// What the file of a `digest` login holds now; `None` for other logins and for a bad file.
    pub(super) fn digest_users(&self) -> Option<Vec<(String, String)>> {
        match self {
            Self::Password {
                scheme: Scheme::Digest,
                file,
            } => users(file).ok(),
            Self::Password { .. } | Self::Kerberos | Self::Certificate => None,
        }
    }
}

/// `host` is that of the server's principal, if the crate dials another.
#[cfg(feature = "kerberos")]
#[expect(clippy::unnecessary_wraps, reason = "a build without it fails")]
pub(super) fn with_kerberos(
    connector: Connector,
    host: Option<&str>,
) -> Result<Connector, ZooKeeperError> {
    Ok(connector.with_sasl(match host {
        Some(host) => SaslOptions::gssapi().with_hostname(host.to_owned()),
        None => SaslOptions::gssapi(),
    }))
}

#[cfg(not(feature = "kerberos"))]
pub(super) fn with_kerberos(
    _connector: Connector,
    _host: Option<&str>,
) -> Result<Connector, ZooKeeperError> {
    Err(ZooKeeperError::NoKerberos)
}

/// The user and the password of each line of a file; at least one.
fn users(file: &Path) -> Result<Vec<(String, String)>, ZooKeeperError> {
    let text = named_file::read_text(file).map_err(unreadable(file))?;
    let lines = trimmed_lines(&text);
    let user = |line: &str| {
        let (user, password) = line.split_once(':')?;
        let is_whole = !user.is_empty() && !password.is_empty();
        is_whole.then(|| (user.to_owned(), password.to_owned()))
    };
    let users: Option<Vec<_>> = lines.filter(|line| !line.is_empty()).map(user).collect();
    let file = file.to_owned();
    users
        .filter(|users| !users.is_empty())
        .ok_or(ZooKeeperError::Login { file })
}

impl Tls {
    /// Reads the certificates.
    ///
    /// # Errors
    ///
    /// A file is unreadable or malformed.
    pub fn check(&self) -> Result<(), ZooKeeperError> {
        self.options().map(drop)
    }

    pub(super) fn options(&self) -> Result<TlsOptions, ZooKeeperError> {
        let bad = |file: &Path| {
            let file = file.to_owned();
            move |error: Error| ZooKeeperError::Certificate {
                file,
                reason: error.to_string(),
            }
        };
        let read = |file: &Path| {
            let bytes = named_file::read(file).map_err(unreadable(file));
            bytes.map(|bytes| pem::decode(&bytes))
        };
        let mut options = TlsOptions::new()
            .with_pem_ca(&read(&self.ca)?)
            .map_err(bad(&self.ca))?;
        if let Some((certificate, key)) = &self.identity {
            options = options
                .with_pem_identity(&read(certificate)?, &read(key)?)
                .map_err(bad(key))?;
        }
        Ok(options)
    }
}

fn unreadable(file: &Path) -> impl FnOnce(std::io::Error) -> ZooKeeperError {
    let file = file.to_owned();
    |source| ZooKeeperError::File { file, source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn login_is_parsed_and_never_shown() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("login");
        let missing = users(&file).unwrap_err().to_string();
        assert!(missing.contains("login"), "{missing}");
        fs::write(&file, " doyen:se:cret\n").unwrap();
        let read = users(&file).unwrap();
        assert_eq!(read, [("doyen".to_owned(), "se:cret".to_owned())]);
        fs::write(&file, "doyen:old\r\n\r\ndoyen:new\r\n").unwrap();
        assert_eq!(users(&file).unwrap()[1].1, "new");
        let login = |scheme| Login::Password {
            scheme,
            file: file.clone(),
        };
        assert!(login(Scheme::Digest).check().is_ok() && login(Scheme::Sasl).check().is_err());
        for bad in ["", "cret", ":cret", "cret:", "a:b\ncret"] {
            fs::write(&file, bad).unwrap();
            let said = users(&file).unwrap_err().to_string();
            assert!(
                said.contains("user:password") && !said.contains("cret"),
                "{said}"
            );
        }
    }

    #[cfg(not(feature = "kerberos"))]
    #[test]
    fn missing_kerberos_names_the_remedy() {
        let said = Login::Kerberos.check().unwrap_err().to_string();
        assert!(said.contains("--features kerberos"), "{said}");
    }

    #[test]
    fn invalid_certificates_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let ca = folder.path().join("ca.pem");
        fs::write(&ca, "no certificate").unwrap();
        let said = Tls { ca, identity: None }.check().unwrap_err().to_string();
        assert!(said.contains("ca.pem") && said.contains("PEM"), "{said}");
    }
}
