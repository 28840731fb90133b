//! Requests to a bucket, and their errors in one line with a remedy.

use super::proxy::Proxy;
use super::{Location, S3Options};
use crate::binaries::environment::variable;
use anyhow::anyhow;
use doyen_runtime::store::{BinaryError, Content};
use doyen_support::errors::{has_cause, root_cause};
use doyen_support::net::request;
use futures_util::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::HttpError;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    Certificate, ClientOptions, Error, MultipartId, ObjectMeta, ObjectStore, ObjectStoreExt,
    PutMode, PutPayload, RetryConfig,
};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How long a response, or the next piece of one, may take. A download as a whole has no limit.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// An upload fails if it is slower than this, in bytes a second.
const UPLOAD_RATE_MIN: u64 = 16 * 1024;
/// A smaller body is sent well within [`READ_TIMEOUT`].
const SMALL_BODY_BYTES: usize = 256 * 1024;
/// Callers retry too, for as long as their own deadlines allow.
const RETRIES_MAX: usize = 3;

/// A client for the keys below a prefix.
#[derive(Clone)]
pub(super) struct Bucket {
    pub(super) client: AmazonS3,
    /// Requests encryption. The library would also do so when it aborts an upload.
    pub(super) writer: AmazonS3,
    /// The same without a read timeout, which would also run while a request's body is sent.
    uploader: AmazonS3,
    pub(super) location: Location,
    /// The address of the proxy, for messages.
    proxy: Option<String>,
}

impl Bucket {
    /// Makes no request yet.
    pub(super) fn open(options: &S3Options) -> anyhow::Result<Self> {
        let endpoint = options.endpoint.as_deref();
        let mut client = ClientOptions::new()
            .with_dns_resolver(Arc::new(super::dial::Names))
            .with_timeout_disabled()
            .with_allow_http(endpoint.is_some_and(|url| url.starts_with("http://")));
        for certificate in options.certificates()? {
            client = client.with_root_certificate(certificate);
        }
        let proxy = Proxy::of(endpoint, variable)?;
        if let Some(proxy) = &proxy {
            let mut excludes = options.credentials.hosts();
            excludes.push(proxy.excludes.clone());
            client = client
                .with_proxy_url(proxy.url())
                .with_proxy_excludes(excludes.join(","));
        } else {
            // Only a proxy of our own keeps the client from following `HTTP_PROXY` to the plain
            // endpoints that give out credentials. This one applies to no host.
            client = client
                .with_proxy_url("http://unused.invalid")
                .with_proxy_excludes("*,0.0.0.0/0,::/0");
        }
        let proxy = proxy.map(|proxy| proxy.address().to_owned());
        let name = &options.location.bucket;
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(name)
            .with_region(&options.region)
            // AWS's wildcard certificate does not cover a name with dots.
            .with_virtual_hosted_style_request(endpoint.is_none() && !name.contains('.'))
            // Not every compatible service has it.
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig {
                max_retries: RETRIES_MAX,
                retry_timeout: READ_TIMEOUT,
                ..RetryConfig::default()
            });
        if let Some(endpoint) = endpoint {
            builder = builder.with_endpoint(endpoint);
        }
        let location = options.location.clone();
        let failed = |error| anyhow!("cannot create a client for {location}: {error}");
        let timed = client.clone().with_read_timeout(READ_TIMEOUT);
        let reader = builder.clone().with_client_options(timed.clone());
        let reader = options.credentials.apply(reader).build().map_err(failed)?;
        builder = builder.with_credentials(reader.credentials().clone());
        let mut writer = reader.clone();
        if let Some(encryption) = &options.encryption {
            builder = encryption.apply(builder).map_err(failed)?;
            let encrypting = builder.clone().with_client_options(timed);
            writer = encrypting.build().map_err(failed)?;
        }
        let uploader = builder.with_client_options(client);
        Ok(Self {
            client: reader,
            writer,
            uploader: uploader.build().map_err(failed)?,
            location,
            proxy,
        })
    }

    /// The key of a path below the prefix.
    pub(super) fn key(&self, path: &str) -> Result<Path, BinaryError> {
        Path::parse(format!("{}/{path}", self.location.prefix))
            .map_err(|error| BinaryError::Content(error.to_string()))
    }

    pub(super) async fn head(&self, key: &Path) -> Result<Option<ObjectMeta>, BinaryError> {
        self.found(self.client.head(key).await)
    }

    pub(super) async fn get(&self, key: &Path) -> Result<Option<Content>, BinaryError> {
        let response = self.found(self.client.get(key).await)?;
        Ok(response.map(|response| {
            let bucket = self.clone();
            let pieces = response.into_stream();
            pieces.map_err(move |error| bucket.failure(&error)).boxed()
        }))
    }

    /// Returns whether the condition of `mode` held, so that the object was written.
    pub(super) async fn put(
        &self,
        key: &Path,
        payload: PutPayload,
        mode: PutMode,
    ) -> Result<bool, BinaryError> {
        let bytes = payload.content_length();
        let put = self.client_for(bytes).put_opts(key, payload, mode.into());
        match self.send(bytes, put).await? {
            Ok(_) => Ok(true),
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(false),
            Err(error) => Err(self.failure(&error)),
        }
    }

    pub(super) async fn put_part(
        &self,
        key: &Path,
        upload: &MultipartId,
        index: usize,
        part: Vec<u8>,
    ) -> Result<PartId, BinaryError> {
        let bytes = part.len();
        let put = self
            .client_for(bytes)
            .put_part(key, upload, index, part.into());
        self.send(bytes, put)
            .await?
            .map_err(|error| self.failure(&error))
    }

    const fn client_for(&self, body_bytes: usize) -> &AmazonS3 {
        match body_bytes {
            ..=SMALL_BODY_BYTES => &self.writer,
            _ => &self.uploader,
        }
    }

    /// Waits for a request with a body. The client does not report its progress, so other requests
    /// tell a slow connection from a service that hangs.
    async fn send<T>(
        &self,
        bytes: usize,
        request: impl Future<Output = T>,
    ) -> Result<T, BinaryError> {
        // Not the upload's own key, which MinIO locks during a conditional write.
        let probe = self.key(super::probe::PROBE)?;
        let outage = async {
            loop {
                sleep(READ_TIMEOUT / 6).await;
                if let Err(error) = self.head(&probe).await {
                    return error;
                }
            }
        };
        let seconds = 2 * READ_TIMEOUT.as_secs() + bytes as u64 / UPLOAD_RATE_MIN;
        tokio::select! {
            biased;
            response = request => Ok(response),
            error = outage, if bytes > SMALL_BODY_BYTES => Err(error),
            () = sleep(Duration::from_secs(seconds)) => {
                let text = format!(
                    "{}: {bytes} bytes were not stored within {seconds} s; check the bandwidth to it",
                    self.location
                );
                Err(io::Error::new(ErrorKind::ConnectionAborted, text).into())
            }
        }
    }

    pub(super) async fn delete(&self, key: &Path) -> Result<(), BinaryError> {
        self.found(self.client.delete(key).await).map(drop)
    }

    /// `None` for a missing key. A missing bucket is an error.
    fn found<T>(&self, outcome: Result<T, Error>) -> Result<Option<T>, BinaryError> {
        match outcome {
            Ok(value) => Ok(Some(value)),
            Err(error @ Error::NotFound { .. })
                if element(&error.to_string(), "Code") != Some("NoSuchBucket") =>
            {
                Ok(None)
            }
            Err(error) => Err(self.failure(&error)),
        }
    }

    /// Callers retry the kind `ConnectionAborted`, and report the others at once.
    pub(super) fn failure(&self, error: &Error) -> BinaryError {
        let text = error.to_string();
        let is_network = has_cause(error, |_: &HttpError| true);
        let cause = root_cause(error);
        // Of a response only these two are shown: the rest may repeat the session token.
        let reason = match element(&text, "Code") {
            Some(code) => {
                let message = element(&text, "Message").unwrap_or_default();
                format!("{code}: {}{}", message.trim_end_matches('.'), remedy(code))
            }
            None if matches!(error, Error::PermissionDenied { .. }) => {
                format!("access denied{}", remedy("AccessDenied"))
            }
            None if is_network => {
                let cause = request::describe(error, "the service");
                let proxy = self.proxy.as_ref().map(|at| format!(", the proxy {at}"));
                let proxy = proxy.unwrap_or_default();
                format!("{cause}; check doyen.s3.endpoint{proxy} and, for TLS, doyen.s3.ca-file")
            }
            None if kind_of_response(&text) == ErrorKind::Unsupported => {
                format!("not implemented{}", remedy("NotImplemented"))
            }
            None => cause.lines().next().unwrap_or_default().to_owned(),
        };
        let kind = match is_network {
            true => ErrorKind::ConnectionAborted,
            false => kind_of_response(&text),
        };
        io::Error::new(kind, format!("{}: {reason}", self.location)).into()
    }
}

impl S3Options {
    /// Whether the variable that names the proxy, if any, can be understood.
    #[doc(hidden)]
    pub fn check_proxy(&self) -> anyhow::Result<()> {
        Proxy::of(self.endpoint.as_deref(), variable).map(drop)
    }

    /// The certificates of `doyen.s3.ca-file`.
    #[doc(hidden)]
    pub fn certificates(&self) -> anyhow::Result<Vec<Certificate>> {
        let Some(file) = &self.ca_file else {
            return Ok(Vec::new());
        };
        let found = doyen_support::net::tls::pem::certificates(file)?;
        let converted = found.iter().map(|der| Certificate::from_der(der));
        converted
            .collect::<Result<_, _>>()
            .map_err(|error| anyhow!("{} has an invalid certificate: {error}", file.display()))
    }
}

fn kind_of_response(text: &str) -> ErrorKind {
    let has_status = |status| text.contains(&format!("status code: {status}"));
    let timed_out = element(text, "Code") == Some("RequestTimeout");
    if has_status("507") {
        ErrorKind::StorageFull
    } else if has_status("501") || has_status("505") {
        ErrorKind::Unsupported
    } else if timed_out || ["5", "408", "429"].into_iter().any(has_status) {
        ErrorKind::ConnectionAborted
    } else {
        ErrorKind::Other
    }
}

/// The text of an element of S3's XML error response.
fn element<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    rest.split_once('<').map(|(content, _)| content)
}

fn remedy(code: &str) -> &'static str {
    match code {
        "NoSuchBucket" => "; create the bucket, or correct doyen.s3.url",
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "ExpiredToken" | "InvalidToken" => {
            "; check the credentials (doyen.s3.credentials)"
        }
        "AccessDenied" => {
            "; check the credentials, which need s3:ListBucket, s3:GetObject, s3:PutObject, \
             s3:DeleteObject and s3:AbortMultipartUpload, and for a KMS key kms:GenerateDataKey and \
             kms:Decrypt; if the bucket's policy demands encryption, set doyen.s3.encryption"
        }
        "NotImplemented" => {
            "; the service must support conditional writes, and doyen.s3.encryption if that is set"
        }
        _ if code.starts_with("KMS.") => "; check doyen.s3.kms-key-id, or the bucket's own key",
        "AuthorizationHeaderMalformed" | "PermanentRedirect" => "; check doyen.s3.region",
        "RequestTimeTooSkewed" => "; set this host's clock",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_is_outage_full_is_not() {
        for (response, kind) in [
            ("507 Insufficient Storage", ErrorKind::StorageFull),
            ("501 Not Implemented", ErrorKind::Unsupported),
            ("503 Service Unavailable", ErrorKind::ConnectionAborted),
            (
                "400 <Code>RequestTimeout</Code>",
                ErrorKind::ConnectionAborted,
            ),
            ("400 <Code>InvalidArgument</Code>", ErrorKind::Other),
        ] {
            assert_eq!(kind_of_response(&format!("status code: {response}")), kind);
        }
    }
}
