//! Where the servers are and how to log in: flags, the environment and files.

use super::error::Error;
use anyhow::Context as _;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use doyen_support::encoding::Encoding;
use doyen_support::errors::root_cause;
use doyen_support::net::client::{self, Proxy, Trust};
use doyen_support::net::host::has_loopback_host;
use doyen_support::net::tls::pem::{self, authorities};
use doyen_support::{named_file, typed_time};
use reqwest::Identity;
use reqwest::header::HeaderValue;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;
use url::Url;

const URL_DEFAULT: &str = "http://127.0.0.1:8090";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Flags of every command that calls a server.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct ConnectionArgs {
    /// A server's address (default `http://127.0.0.1:8090`); repeat it or use commas to fail over;
    /// or set DOYEN_URL
    #[arg(long, global = true, value_name = "URL")]
    url: Vec<String>,
    /// Keep retrying this long while no server takes a request (default: 60s; 0s for members and
    /// leave)
    #[arg(long, global = true, value_name = "DURATION", value_parser = duration)]
    pub(crate) retry_for: Option<Duration>,
    /// File with a bearer token; or set DOYEN_TOKEN or DOYEN_TOKEN_FILE
    #[arg(long, global = true, value_name = "FILE", conflicts_with = "user")]
    token_file: Option<PathBuf>,
    /// Log in with this name and a password; or set DOYEN_USER
    #[arg(long, global = true, value_name = "NAME")]
    user: Option<String>,
    /// File with the password; or set DOYEN_PASSWORD or DOYEN_PASSWORD_FILE
    #[arg(long, global = true, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Trust these certificates (PEM) instead of the system's; or set DOYEN_CA_FILE
    #[arg(long, global = true, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Client certificate (PEM); or set DOYEN_CERT_FILE
    #[arg(long, global = true, value_name = "FILE")]
    cert_file: Option<PathBuf>,
    /// Its private key (PEM), unless it is in the same file; or set DOYEN_KEY_FILE
    #[arg(long, global = true, value_name = "FILE")]
    key_file: Option<PathBuf>,
}

impl ConnectionArgs {
    /// The servers, in the order in which they are tried. Never empty.
    pub(crate) fn servers(&self) -> Result<Vec<Url>, Error> {
        let (source, list) = match (self.url.as_slice(), variable("DOYEN_URL")?) {
            ([], Some(list)) => ("DOYEN_URL", list),
            ([], None) => ("--url", URL_DEFAULT.to_owned()),
            (urls, _) => ("--url", urls.join(",")),
        };
        let urls = list.split(',').map(|url| server_url(source, url.trim()));
        urls.collect()
    }

    /// Only the servers that `--url` names.
    pub(crate) fn named_servers(&self) -> Result<Vec<Url>, Error> {
        match self.url.is_empty() {
            true => Ok(Vec::new()),
            false => self.servers(),
        }
    }

    /// The `Authorization` header. Flags win over the environment, and there a token over a user.
    pub(crate) fn authorization(&self) -> Result<Option<HeaderValue>, Error> {
        let token = match (&self.user, &self.password_file, &self.token_file) {
            (None, None, _) | (_, _, Some(_)) => secret(self.token_file.as_deref(), "DOYEN_TOKEN")?,
            _ => None,
        };
        let header = match token {
            Some(token) => Some(format!("Bearer {}", token.trim())),
            None => self.basic_login()?,
        };
        let Some(header) = header else {
            return Ok(None);
        };
        let mut header = HeaderValue::from_bytes(header.as_bytes())
            .map_err(|_| Error::Usage("a token must be one line of printable text".to_owned()))?;
        header.set_sensitive(true);
        Ok(Some(header))
    }

    fn basic_login(&self) -> Result<Option<String>, Error> {
        let user = self.user.clone().or(variable("DOYEN_USER")?);
        let password = secret(self.password_file.as_deref(), "DOYEN_PASSWORD")?;
        let problem = match (user, password) {
            (None, None) => return Ok(None),
            (Some(user), _) if user.contains(':') => {
                "a user name has no colon: give the password by --password-file or DOYEN_PASSWORD"
            }
            (Some(user), Some(password)) => {
                let login = STANDARD.encode(format!("{user}:{password}"));
                return Ok(Some(format!("Basic {login}")));
            }
            (Some(_), None) => "a user needs a password: use --password-file or DOYEN_PASSWORD",
            (None, Some(_)) => "a password needs a user: use --user or DOYEN_USER",
        };
        Err(Error::Usage(problem.to_owned()))
    }

    /// An HTTP client for these servers. It uses no proxy and follows no redirect, so a login goes
    /// nowhere else.
    pub(crate) fn http_client(&self, servers: &[Url]) -> Result<reqwest::Client, Error> {
        let is_plain = servers.iter().all(|server| server.scheme() == "http");
        let trust = match file(self.ca_file.as_deref(), "DOYEN_CA_FILE") {
            _ if is_plain => Trust::Nobody,
            Some(path) => {
                Trust::Only(authorities(&path).map_err(|error| Error::Usage(error.to_string()))?)
            }
            None => Trust::SystemAnd(Vec::new()),
        };
        let mut builder = client::builder(trust, Proxy::Never)
            .user_agent(client::USER_AGENT)
            .connect_timeout(CONNECT_TIMEOUT);
        if !is_plain && let Some(identity) = self.identity()? {
            builder = builder.identity(identity);
        }
        builder.build().map_err(|error| {
            let cause = root_cause(&error);
            Error::Usage(format!(
                "cannot set up TLS: {cause}; check --ca-file, --cert-file and --key-file"
            ))
        })
    }

    fn identity(&self) -> Result<Option<Identity>, Error> {
        let key = file(self.key_file.as_deref(), "DOYEN_KEY_FILE");
        let Some(certificate) = file(self.cert_file.as_deref(), "DOYEN_CERT_FILE") else {
            return match key {
                Some(_) => Err(Error::Usage("--key-file needs --cert-file".to_owned())),
                None => Ok(None),
            };
        };
        let identity = pem::identity(&certificate, key.as_deref());
        let usage = |why| Error::Usage(format!("{why}; check --cert-file and --key-file"));
        identity.map(Some).map_err(usage)
    }
}

/// Whether what is sent to this server can be read on the network.
pub(crate) fn is_exposed(server: &Url) -> bool {
    server.scheme() == "http" && !has_loopback_host(server)
}

/// Reads a duration such as `30s`.
pub(crate) fn duration(text: &str) -> anyhow::Result<Duration> {
    typed_time::duration(text).context("expected a duration with its unit, e.g. 30s or 5m")
}

fn server_url(source: &str, text: &str) -> Result<Url, Error> {
    if text.contains('@') {
        return Err(Error::Usage(format!(
            "{source}: a URL must not hold a login: use --user and --password-file"
        )));
    }
    let is_server = |url: &Url| {
        matches!(url.scheme(), "http" | "https") && url.query().or(url.fragment()).is_none()
    };
    Url::parse(text).ok().filter(is_server).ok_or_else(|| {
        Error::Usage(format!(
            "{source} {text}: expected http://HOST:PORT or https://HOST:PORT"
        ))
    })
}

/// A secret from the flag's file, else from the variable, else from the file in `<variable>_FILE`.
fn secret(flag: Option<&Path>, name: &str) -> Result<Option<String>, Error> {
    if flag.is_none()
        && let Some(value) = variable(name)?
    {
        return Ok(Some(value));
    }
    let Some(path) = file(flag, &format!("{name}_FILE")) else {
        return Ok(None);
    };
    let text = named_file::read_text(&path);
    let text =
        text.map_err(|error| Error::Usage(format!("cannot read {}: {error}", path.display())))?;
    // Blank lines after it are dropped. Spaces on its own line may belong to a password.
    let end = text.trim_end().len();
    let end = text[end..].find('\n').map_or(text.len(), |at| end + at);
    match &text[..end] {
        "" => Err(Error::Usage(format!("{} is empty", path.display()))),
        secret => Ok(Some(secret.to_owned())),
    }
}

fn file(flag: Option<&Path>, name: &str) -> Option<PathBuf> {
    let from_environment = std::env::var_os(name).filter(|path| !path.is_empty());
    flag.map(Path::to_path_buf)
        .or(from_environment.map(PathBuf::from))
}

/// An empty variable counts as unset.
fn variable(name: &str) -> Result<Option<String>, Error> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty());
    value
        .map(|value| value.into_string())
        .transpose()
        .map_err(|_| Error::Usage(format!("{name} is not valid UTF-8")))
}

/// Reads text of at most `limit` bytes, in UTF-8 or UTF-16.
pub(crate) fn read_bounded(
    source: std::io::Result<impl Read>,
    name: &Path,
    limit: u64,
) -> Result<String, Error> {
    let name = name.display();
    let mut bytes = Vec::new();
    source
        .and_then(|source| source.take(limit + 1).read_to_end(&mut bytes))
        .map_err(|error| Error::Usage(format!("cannot read {name}: {error}")))?;
    if bytes.len() as u64 > limit {
        return Err(Error::Usage(format!("{name} has more than {limit} bytes")));
    }
    Ok(Encoding::of_file(&bytes).decode(&bytes))
}
