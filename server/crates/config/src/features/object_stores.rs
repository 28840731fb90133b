//! Binaries in S3 and PostgreSQL: their keys, and the options of S3.

use crate::checks::{Context, is_loopback, shared_file};
use crate::key::Kind::{Choice, Name, Path, Text};
use crate::key::{KeyDoc, key};
use doyen_stores::binaries::s3::{Credentials, Encryption, Location, S3Options};
use url::Url;

pub(crate) const BINARY_STORE: &str = "doyen.binary-store";
pub(crate) const S3_URL: &str = "doyen.s3.url";
pub(crate) const JDBC_URL: &str = "spark.jobserver.sqldao.jdbc.url";
pub(crate) const JDBC_USER: &str = "spark.jobserver.sqldao.jdbc.user";
pub(crate) const JDBC_PASSWORD: &str = "spark.jobserver.sqldao.jdbc.password";
const ENDPOINT: &str = "doyen.s3.endpoint";
const REGION: &str = "doyen.s3.region";
const CREDENTIALS: &str = "doyen.s3.credentials";
const CREDENTIALS_FILE: &str = "doyen.s3.credentials-file";
const METADATA_ENDPOINT: &str = "doyen.s3.metadata-endpoint";
const PROFILE: &str = "doyen.s3.profile";
const CA_FILE: &str = "doyen.s3.ca-file";
const ENCRYPTION: &str = "doyen.s3.encryption";
const KMS_KEY: &str = "doyen.s3.kms-key-id";

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        BINARY_STORE,
        Choice(&["files", "hdfs", "s3", "postgres"]),
        "",
        "Where binaries and large results are kept. Default: s3 if doyen.s3.url is set, else what \
         binarydao.class selects, else files.",
    ),
    key(
        S3_URL,
        Name,
        "",
        "s3://BUCKET/PREFIX for binaries. One prefix per cluster.",
    ),
    key(
        ENDPOINT,
        Name,
        "",
        "URL of an S3-compatible service, e.g. https://minio.example.org:9000. Unset: AWS.",
    ),
    key(REGION, Name, "us-east-1", "Region of the bucket."),
    key(
        CREDENTIALS,
        Choice(&["file", "environment", "role"]),
        "file",
        "Source of the S3 credentials: doyen.s3.credentials-file, the AWS_ variables, or the IAM \
         role of the pod, task or instance.",
    ),
    key(
        CREDENTIALS_FILE,
        Path,
        "",
        "File with the S3 keys, in the format of ~/.aws/credentials. Read again for each request.",
    ),
    key(
        PROFILE,
        Name,
        "default",
        "Profile in doyen.s3.credentials-file.",
    ),
    key(
        METADATA_ENDPOINT,
        Name,
        "",
        "URL of the instance metadata service for doyen.s3.credentials = role, e.g. \
         http://[fd00:ec2::254]. Unset: its IPv4 address.",
    ),
    key(
        CA_FILE,
        Path,
        "",
        "PEM certificates to trust for the S3 endpoint, besides the system's.",
    ),
    key(
        ENCRYPTION,
        Choice(&["sse-s3", "sse-kms", "dsse-kms"]),
        "",
        "Server-side encryption that each write requests: sse-s3, sse-kms or dsse-kms. Unset: \
         the bucket's default.",
    ),
    key(
        KMS_KEY,
        Name,
        "",
        "ID or ARN of the key for sse-kms or dsse-kms. Unset: the service's own key.",
    ),
    key(
        JDBC_URL,
        Text,
        "",
        "The database of spark-jobserver's SQL classes: PostgreSQL, or an H2 file, which selects the \
         embedded store. If unsure, set doyen.postgres.url instead.",
    ),
    key(JDBC_USER, Text, "", "User for sqldao.jdbc.url."),
    key(
        JDBC_PASSWORD,
        Text,
        "",
        "Password for sqldao.jdbc.url, unless doyen.postgres.password-file is set.",
    ),
];

/// The options of the bucket whose URL is the value of `url_key`. Makes no request.
pub(crate) fn s3(context: &mut Context<'_>, url_key: &str) -> S3Options {
    let url = context.values.maybe_text(url_key).unwrap_or_default();
    let location = Location::parse(&url).unwrap_or_else(|reason| {
        context.refuse(url_key, reason.to_string());
        Location::default()
    });
    let region = context.values.text(REGION);
    if !region
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    {
        let message = format!("found `{region}`, expected a region such as eu-west-1");
        context.refuse(REGION, message);
    }
    let endpoint = service_url(context, ENDPOINT);
    if let Some(url) = endpoint.as_ref().filter(|url| url.scheme() == "http") {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        if !is_loopback(host) {
            context.note(ENDPOINT, "binaries and results are sent unencrypted");
        }
    }
    let endpoint = endpoint.map(String::from);
    let options = S3Options::new(
        location,
        endpoint,
        region,
        credentials(context),
        shared_file(context, CA_FILE),
    )
    .with_encryption(encryption(context));
    if let Err(reason) = options.certificates() {
        context.refuse_on_host(CA_FILE, reason.to_string());
    }
    if let Err(reason) = options.check_proxy() {
        context.refuse_on_host(url_key, reason.to_string());
    }
    options
}

fn encryption(context: &mut Context<'_>) -> Option<Encryption> {
    let key_id = context.values.maybe_text(KMS_KEY);
    if key_id
        .iter()
        .flat_map(|id| id.chars())
        .any(|c| !c.is_ascii_graphic())
    {
        context.refuse(KMS_KEY, "expected the ID or the ARN of a key");
    }
    match context.values.maybe_text(ENCRYPTION).as_deref() {
        Some("sse-kms") => Some(Encryption::Kms { key_id }),
        Some("dsse-kms") => Some(Encryption::DualLayerKms { key_id }),
        other => {
            if key_id.is_some() {
                context.refuse(KMS_KEY, format!("needs {ENCRYPTION} = sse-kms or dsse-kms"));
            }
            other.map(|_| Encryption::S3)
        }
    }
}

fn service_url(context: &mut Context<'_>, key: &str) -> Option<Url> {
    let url = Url::parse(&context.values.maybe_text(key)?).ok();
    let url = url.filter(|url| {
        let is_plain = url.username().is_empty() && url.query().is_none();
        matches!(url.scheme(), "http" | "https") && is_plain && url.fragment().is_none()
    });
    if url.is_none() {
        context.refuse(key, "expected https://HOST[:PORT] or http://HOST[:PORT]");
    }
    url
}

fn credentials(context: &mut Context<'_>) -> Credentials {
    let source = context.values.text(CREDENTIALS);
    let has_file = context.values.maybe_text(CREDENTIALS_FILE).is_some();
    if source != "file" && has_file {
        let message = format!("has no effect, since {CREDENTIALS} is {source}: remove it");
        context.refuse(CREDENTIALS_FILE, message);
    }
    let metadata_endpoint = service_url(context, METADATA_ENDPOINT).map(String::from);
    if source != "role" && metadata_endpoint.is_some() {
        let message = format!("has no effect, since {CREDENTIALS} is {source}: remove it");
        context.refuse(METADATA_ENDPOINT, message);
    }
    let (key, credentials) = match source.as_str() {
        "role" => (CREDENTIALS, Credentials::Role { metadata_endpoint }),
        "environment" => (CREDENTIALS, Credentials::Environment),
        _ => {
            let path = shared_file(context, CREDENTIALS_FILE).unwrap_or_default();
            let profile = context.values.text(PROFILE);
            (CREDENTIALS_FILE, Credentials::File { path, profile })
        }
    };
    if source == "file" && !has_file {
        let message = format!(
            "S3 needs credentials: set this key, or `{CREDENTIALS} = environment` for \
             AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or `{CREDENTIALS} = role` for the IAM \
             role of the pod, task or instance"
        );
        context.refuse(CREDENTIALS_FILE, message);
    } else if let Err(reason) = credentials.check() {
        context.refuse_on_host(key, reason.to_string());
    }
    credentials
}
