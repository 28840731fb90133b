//! Downloads a small public file for a command of an operator, with the network settings of the shell.

use super::client::{self, BodyError, Proxy, Trust};
use super::request::{RequestFailure, send_proxied};
use super::tls::verifier::Verifier;
use super::tls::{pem, provider};
use anyhow::{anyhow, bail};
use reqwest::{StatusCode, redirect};
use rustls::{ClientConfig, RootCertStore};
use std::sync::Arc;
use std::time::Duration;
use url::Url;

const READ_TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(300);
const BYTES_MAX: usize = 64 * 1024 * 1024;
/// Names more authorities to trust. `SSL_CERT_FILE` and `SSL_CERT_DIR` replace the system's.
const CA_BUNDLE: &str = "CURL_CA_BUNDLE";

/// The content of an `http:`, `https:` or `file:` URL. The caller verifies its checksum.
pub async fn download(url: &Url) -> anyhow::Result<Vec<u8>> {
    match url.scheme() {
        "http" | "https" => get(url, proxy()).await,
        "file" => {
            let path = url
                .to_file_path()
                .map_err(|()| anyhow!("expected file:///PATH"))?;
            Ok(tokio::fs::read(path).await?)
        }
        _ => Err(anyhow!("expected an https:, http: or file: URL")),
    }
}

/// The URL for messages: without its user and password.
pub fn without_login(url: &Url) -> Url {
    let mut shown = url.clone();
    // These fail only for a URL that cannot have a login.
    let _ = (shown.set_password(None), shown.set_username(""));
    shown
}

/// reqwest applies `*` to names only, and not to addresses.
fn proxy() -> Proxy {
    let excepts_all = |name| std::env::var(name).is_ok_and(|hosts| hosts.trim() == "*");
    match ["no_proxy", "NO_PROXY"].into_iter().any(excepts_all) {
        true => Proxy::Never,
        false => Proxy::FromEnvironment,
    }
}

/// The system's authorities, and the bundle if it is needed.
fn trust(reads_bundle: bool) -> anyhow::Result<Trust> {
    let mut trusted = rustls_native_certs::load_native_certs().certs;
    if let Some(file) = std::env::var_os(CA_BUNDLE).filter(|file| reads_bundle && !file.is_empty())
    {
        trusted
            .extend(pem::certificates(file.as_ref()).map_err(|why| anyhow!("{CA_BUNDLE}: {why}"))?);
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let verifier = Verifier {
        roots: Some(roots),
        checks_name: true,
        self_signed: trusted,
    };
    let config =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let config = config?.dangerous();
    let config = config.with_custom_certificate_verifier(Arc::new(verifier));
    Ok(Trust::Custom(Box::new(config.with_no_client_auth())))
}

async fn get(url: &Url, proxy: Proxy) -> anyhow::Result<Vec<u8>> {
    let failed = |error: RequestFailure| {
        anyhow!(client::describe_with(
            &error,
            "the file that SSL_CERT_FILE names"
        ))
    };
    let trust = trust(url.scheme() == "https")?;
    let client = client::builder(trust, proxy).user_agent(client::USER_AGENT);
    let client = client.redirect(redirect::Policy::default()).referer(false);
    let client = client.read_timeout(READ_TIMEOUT).timeout(TIMEOUT);
    let request = client
        .build()
        .map_err(|error| failed(error.into()))?
        .get(url.clone());
    let mut response = send_proxied(request).await.map_err(failed)?;
    if response.status() != StatusCode::OK {
        bail!("the server answers {}", response.status());
    }
    let body = client::read_body(&mut response, BYTES_MAX).await;
    body.map_err(|error| match error {
        BodyError::Transport(error) => failed(error),
        BodyError::TooLarge(_) => anyhow!("{error}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::testing::server;

    #[tokio::test]
    async fn follows_redirects_and_reports_failures() {
        let fetch = async |answer: &str| get(&server(answer).parse().unwrap(), Proxy::Never).await;
        let target = server("HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\njar");
        let moved =
            format!("HTTP/1.1 302 Found\r\nlocation: {target}\r\ncontent-length: 0\r\n\r\n");
        assert_eq!(fetch(&moved).await.unwrap(), b"jar");
        let missing = fetch("HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n").await;
        assert!(missing.unwrap_err().to_string().contains("404"));
        let truncated = fetch("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\njar").await;
        assert!(truncated.is_err());
    }

    #[tokio::test]
    async fn a_file_url_is_read() {
        let file = tempfile::NamedTempFile::with_suffix(" a.jar").unwrap();
        std::fs::write(file.path(), "jar").unwrap();
        let url = Url::from_file_path(file.path()).unwrap();
        assert_eq!(download(&url).await.unwrap(), b"jar");
    }

    #[test]
    fn a_login_is_not_shown() {
        let url = "https://me:secret@mirror/a".parse().unwrap();
        assert_eq!(without_login(&url).as_str(), "https://mirror/a");
    }
}
