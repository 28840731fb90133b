//! Binaries that a job names by an `http:`, `https:` or `hdfs:` URI. The driver fetches them again
//! for each job, since the content may change.
//!
//! No proxy is used. The system's certificate authorities are trusted, and those in
//! `doyen.http-client.ca-file`. HDFS is read with the files in `HADOOP_CONF_DIR`, as the server's
//! user and not as the submitter: with the Kerberos settings of the binary store if that is in
//! HDFS, and else with the ticket cache. For Spark, a path that ends in `.jar` is a jar, and any
//! other a Python package. The URIs of a context's own class path are fetched by Spark.

use bytes::Bytes;
use doyen_stores::binaries::hdfs::{HdfsConfigError, HdfsOptions, read_file};
use doyen_support::hex::hex;
use doyen_support::net::client::{LazyClient, describe};
use doyen_support::net::request::{self, RequestFailure};
use futures_util::{Stream, StreamExt};
use reqwest::StatusCode;
use reqwest::redirect::{Action, Attempt, Policy};
use sha2::{Digest, Sha256};
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

/// The max size of one binary. It is far above that of an upload, and only stops an endless response.
const BYTES_MAX: u64 = 16 << 30;
/// How long a web server may send nothing. The submitter is waiting, and should get the cause.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Shorter than that, so that an error names its step. It includes the look-up after a redirect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
const REDIRECTS_MAX: usize = 5;

pub struct Downloader {
    client: LazyClient,
    /// The login for HDFS. The folder in these settings is not used.
    hdfs: HdfsOptions,
}

impl Downloader {
    pub fn new(ca_file: Option<PathBuf>, hdfs: HdfsOptions) -> Self {
        let client = LazyClient::new(ca_file, CONNECT_TIMEOUT, |client| {
            client
                .redirect(Policy::custom(redirect))
                .referer(false)
                .read_timeout(SILENCE_MAX)
        });
        Self { client, hdfs }
    }

    /// Whether this is a URI of a scheme that it fetches.
    pub(crate) fn takes(uri: &str) -> bool {
        let scheme = uri.split_once(':').map_or("", |(scheme, _)| scheme);
        matches!(&*scheme.to_ascii_lowercase(), "http" | "https" | "hdfs")
    }

    /// Fetches it into a file of this folder; there is one for each content.
    ///
    /// # Errors
    /// No server answers, or not with the binary, or it is too large; the folder cannot be written into.
    pub(crate) async fn download(&self, uri: &str, folder: &Path) -> io::Result<PathBuf> {
        if let Some(options) = self.in_hdfs(uri) {
            check_login(&options)?;
            return save(read_file(options), folder).await;
        }
        let failed = |error: RequestFailure| io::Error::other(describe(error));
        let client = self.client.get().await.map_err(io::Error::other)?;
        let response = request::send_for_user(client.get(uri))
            .await
            .map_err(failed)?;
        if response.status() != StatusCode::OK {
            let text = format!("the server answers {}", response.status());
            return Err(io::Error::other(text));
        }
        let content = response
            .bytes_stream()
            .map(|piece| piece.map_err(|error| failed(error.into())));
        save(content, folder).await
    }

    /// Why this URI names no file on any server, if that is so.
    pub(crate) fn why_malformed(&self, uri: &str) -> Option<String> {
        match self.in_hdfs(uri).map(|options| options.check()) {
            Some(Err(HdfsConfigError::Dir { reason, .. })) => Some(reason),
            Some(_) => None,
            None => url::Url::parse(uri).err().map(|error| error.to_string()),
        }
    }

    fn in_hdfs(&self, uri: &str) -> Option<HdfsOptions> {
        let (scheme, place) = uri.split_once(':')?;
        // `hdfs:/path` is short for `hdfs:///path`.
        let place = place.strip_prefix("//").unwrap_or(place);
        let mut options = self.hdfs.clone();
        options.dir = format!("hdfs://{place}");
        scheme.eq_ignore_ascii_case("hdfs").then_some(options)
    }
}

/// With `doyen.engine-user`, a job's URI is read only with a Kerberos login that the job has too.
fn check_login(options: &HdfsOptions) -> io::Result<()> {
    let account = doyen_auth::engine_user::current();
    let Some(account) = account.filter(|_| options.has_kerberos()) else {
        return Ok(());
    };
    let cache = std::env::var("KRB5CCNAME").unwrap_or_default();
    let cache = Path::new(cache.strip_prefix("FILE:").unwrap_or(&cache));
    match account.open(options.kerberos_keytab.as_deref().unwrap_or(cache)) {
        Ok(_) => Ok(()),
        Err(_) => Err(io::Error::other(
            "that needs the server's Kerberos login, which doyen.engine-user may not read: upload \
             the file instead",
        )),
    }
}

/// Artifact repositories redirect to their storage. A redirect from HTTPS must stay on HTTPS.
fn redirect(attempt: Attempt<'_>) -> Action {
    let was_secure = attempt.previous().iter().any(|url| url.scheme() == "https");
    if was_secure && attempt.url().scheme() != "https" {
        attempt.error("it leads from https: to a URL without TLS")
    } else if attempt.previous().len() > REDIRECTS_MAX {
        attempt.error(format!("there are more than {REDIRECTS_MAX}"))
    } else {
        attempt.follow()
    }
}

async fn save(
    content: impl Stream<Item = io::Result<Bytes>>,
    folder: &Path,
) -> io::Result<PathBuf> {
    let temporary = tempfile::NamedTempFile::new_in(folder)?;
    let mut file = tokio::fs::File::from_std(temporary.reopen()?);
    let mut content = pin!(content);
    let mut length = 0;
    let mut digest = Sha256::new();
    while let Some(piece) = content.next().await {
        let piece = piece?;
        length += piece.len() as u64;
        if length > BYTES_MAX {
            let text = format!("it is larger than {BYTES_MAX} bytes");
            return Err(io::Error::other(text));
        }
        digest.update(&piece);
        file.write_all(&piece).await?;
    }
    file.flush().await?;
    let path = folder.join(hex(&digest.finalize()));
    temporary.persist(&path).map_err(|failed| failed.error)?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_support::net::testing::server;
    use std::net::TcpListener;

    #[tokio::test]
    async fn download_is_all_or_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let downloader = Downloader::new(None, HdfsOptions::new(""));
        let download = async |url: &str, folder: &Path| downloader.download(url, folder).await;
        let whole = server("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nwheel");
        let path = download(&whole, folder.path()).await.unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"wheel");
        std::fs::remove_file(path).unwrap();
        for (answer, part) in [
            ("HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n", "404"),
            ("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nwheel", ""),
        ] {
            let error = download(&server(answer), folder.path()).await.unwrap_err();
            assert!(error.to_string().contains(part), "{error}");
        }
        let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr();
        let nobody = download(&format!("http://{}/x", closed.unwrap()), folder.path()).await;
        let error = nobody.unwrap_err().to_string();
        assert!(error.contains("refused"), "{error}");
        let left = std::fs::read_dir(folder.path()).unwrap().count();
        assert_eq!(left, 0, "half of one is left");
    }
}
