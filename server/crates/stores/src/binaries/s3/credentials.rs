//! Where the credentials for S3 come from.
//!
//! A client of `object_store` that is given none asks the cloud's instance metadata service. Only
//! [`Credentials::Role`] allows that: every other source installs its own provider.

use crate::binaries::environment::variable;
use anyhow::anyhow;
use async_trait::async_trait;
use doyen_support::encoding::trimmed_lines;
use doyen_support::named_file;
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
const TOKEN: &str = "AWS_SESSION_TOKEN";
const ROLE_ARN: &str = "AWS_ROLE_ARN";
const IDENTITY_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const AUTHORIZATION_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

/// The variables by which EKS and ECS give a role to a container.
const ROLE_VARIABLES: [(&str, AmazonS3ConfigKey); 7] = [
    ("AWS_ENDPOINT_URL_STS", AmazonS3ConfigKey::StsEndpoint),
    (ROLE_ARN, AmazonS3ConfigKey::RoleArn),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
    (IDENTITY_FILE, AmazonS3ConfigKey::WebIdentityTokenFile),
    (
        RELATIVE_URI,
        AmazonS3ConfigKey::ContainerCredentialsRelativeUri,
    ),
    (FULL_URI, AmazonS3ConfigKey::ContainerCredentialsFullUri),
    (
        AUTHORIZATION_FILE,
        AmazonS3ConfigKey::ContainerAuthorizationTokenFile,
    ),
];

/// A source of credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// A profile of a file in the format of `~/.aws/credentials`. It is read for each request, so
    /// keys can be rotated without a restart.
    File { path: PathBuf, profile: String },
    /// `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN`.
    Environment,
    /// The IAM role of the pod, task or instance.
    Role {
        /// The instance metadata service, if it is not at its usual address.
        metadata_endpoint: Option<String>,
    },
}

impl Credentials {
    /// Whether keys can be read now. Makes no request.
    pub fn check(&self) -> anyhow::Result<()> {
        match self {
            Self::File { path, profile } => from_file(path, profile).map(drop),
            Self::Environment => from_environment().map(drop),
            Self::Role { .. } => check_role(role_variable),
        }
    }

    /// The variables that a driver needs to get the same credentials.
    pub(super) fn variable_names(&self) -> Vec<&'static str> {
        match self {
            Self::File { .. } => Vec::new(),
            Self::Environment => vec![KEY_ID, SECRET, TOKEN],
            Self::Role { .. } => role_variable_names().collect(),
        }
    }

    /// The hosts that give out a role's keys, which no proxy may stand before.
    pub(super) fn hosts(&self) -> Vec<String> {
        let Self::Role { metadata_endpoint } = self else {
            return Vec::new();
        };
        let urls = role_variable(FULL_URI)
            .into_iter()
            .chain(metadata_endpoint.clone());
        let host = |url: String| {
            Some(
                url::Url::parse(&url)
                    .ok()?
                    .host_str()?
                    .replace(['[', ']'], ""),
            )
        };
        urls.filter_map(host).collect()
    }

    pub(super) fn apply(&self, mut builder: AmazonS3Builder) -> AmazonS3Builder {
        let file = match self {
            Self::File { path, profile } => Some((path.clone(), profile.clone())),
            Self::Environment => None,
            Self::Role { metadata_endpoint } => {
                if let Some(endpoint) = metadata_endpoint {
                    builder = builder.with_metadata_endpoint(endpoint.trim_end_matches('/'));
                }
                return with_role(builder, role_variable);
            }
        };
        builder.with_credentials(Arc::new(Keys { file }))
    }
}

fn with_role(
    mut builder: AmazonS3Builder,
    variable: impl Fn(&str) -> Option<String>,
) -> AmazonS3Builder {
    let region = builder.get_config_value(&AmazonS3ConfigKey::Region);
    if let Some(url) = super::endpoint_in_china("sts", &region.unwrap_or_default()) {
        builder = builder.with_config(AmazonS3ConfigKey::StsEndpoint, url);
    }
    for (name, key) in ROLE_VARIABLES {
        if let Some(value) = variable(name) {
            builder = builder.with_config(key, value);
        }
    }
    builder
}

pub(super) fn role_variable_names() -> impl Iterator<Item = &'static str> {
    ROLE_VARIABLES.into_iter().map(|(name, _)| name)
}

fn role_variable(name: &str) -> Option<String> {
    variable(name).filter(|value| !value.is_empty())
}

/// Given half of a container's variables, `object_store` would take the role of its host instead.
fn check_role(variable: impl Fn(&str) -> Option<String>) -> anyhow::Result<()> {
    let is_set = |name| variable(name).is_some();
    let pairs = [(IDENTITY_FILE, ROLE_ARN), (FULL_URI, AUTHORIZATION_FILE)];
    let has_role = is_set(RELATIVE_URI) || pairs.iter().any(|&(a, b)| is_set(a) && is_set(b));
    match pairs.into_iter().find(|&(first, _)| is_set(first)) {
        Some((first, second)) if !has_role => Err(anyhow!(
            "the variable {first} is set without {second}: set both, or neither for the role of \
             the instance"
        )),
        _ => Ok(()),
    }
}

/// Provides the keys of a file's profile, or else of the environment.
#[derive(Debug)]
struct Keys {
    file: Option<(PathBuf, String)>,
}

#[async_trait]
impl CredentialProvider for Keys {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let keys = match &self.file {
            Some((path, profile)) => from_file(path, profile),
            None => from_environment(),
        };
        keys.map(Arc::new)
            .map_err(|reason| object_store::Error::Generic {
                store: "S3",
                source: reason.into(),
            })
    }
}

fn from_environment() -> anyhow::Result<AwsCredential> {
    keys(variable).map_err(|name| anyhow!("the variable {name} is not set to a key"))
}

fn from_file(path: &Path, profile: &str) -> anyhow::Result<AwsCredential> {
    let shown = path.display();
    let text =
        named_file::read_text(path).map_err(|error| anyhow!("cannot read {shown}: {error}"))?;
    let values = section(&text, profile);
    keys(|name| values.get(name).cloned()).map_err(|name| {
        let name = name.to_lowercase();
        anyhow!("{shown} has no line `{name} = KEY` under [{profile}]")
    })
}

/// The error is the name of a value that is missing, or cannot be sent in a header.
fn keys(value: impl Fn(&str) -> Option<String>) -> Result<AwsCredential, &'static str> {
    let optional = |name: &'static str| match value(name).as_deref().map(str::trim) {
        None | Some("") => Ok(None),
        Some(text) if name == SECRET || text.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Ok(Some(text.to_owned()))
        }
        Some(_) => Err(name),
    };
    Ok(AwsCredential {
        key_id: optional(KEY_ID)?.ok_or(KEY_ID)?,
        secret_key: optional(SECRET)?.ok_or(SECRET)?,
        token: optional(TOKEN)?,
    })
}

/// The values of a profile, by their names in upper case. Lines before any heading are `default`'s.
fn section(text: &str, profile: &str) -> BTreeMap<String, String> {
    let mut current = "default";
    let mut values = BTreeMap::new();
    for line in trimmed_lines(text) {
        if let Some((heading, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            current = heading.trim();
        } else if let Some((name, value)) = line.split_once('=')
            && current == profile
        {
            values.insert(name.trim().to_uppercase(), value.to_owned());
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No client is built.
    #[test]
    fn sts_follows_variable_or_region() {
        let own = Some("https://sts.test");
        let in_china = Some("https://sts.cn-north-1.amazonaws.com.cn");
        for (region, set, expected) in [
            ("eu-west-1", None, None),
            ("cn-north-1", None, in_china),
            ("cn-north-1", own, own),
        ] {
            let variable = |name: &str| {
                set.filter(|_| name == "AWS_ENDPOINT_URL_STS")
                    .map(str::to_owned)
            };
            let builder = with_role(AmazonS3Builder::new().with_region(region), variable);
            let found = builder.get_config_value(&AmazonS3ConfigKey::StsEndpoint);
            assert_eq!(found.as_deref(), expected);
        }
    }

    /// It must not fall back to the role of the host.
    #[test]
    fn partial_container_role_is_refused() {
        let check = |set: &[&str]| check_role(|name| set.contains(&name).then(String::new));
        check(&[]).unwrap();
        check(&[IDENTITY_FILE, ROLE_ARN]).unwrap();
        check(&[FULL_URI, RELATIVE_URI]).unwrap();
        let error = |set: &[&str]| check(set).unwrap_err().to_string();
        assert!(error(&[IDENTITY_FILE]).contains(ROLE_ARN));
        assert!(error(&[FULL_URI]).contains(AUTHORIZATION_FILE));
    }

    #[test]
    fn profile_is_read_without_leaking_secrets() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "\u{feff}[default]\r\naws_access_key_id=A\r\naws_secret_access_key = s=1\r\n\
                    # aws_session_token = old\r\n[other]\r\naws_secret_access_key = hunter2\r\n";
        std::fs::write(file.path(), text).unwrap();
        let keys = from_file(file.path(), "default").unwrap();
        let found = (&*keys.key_id, &*keys.secret_key, keys.token.as_deref());
        assert_eq!(found, ("A", "s=1", None));
        let error = from_file(file.path(), "other").unwrap_err().to_string();
        assert!(error.contains("`aws_access_key_id = KEY` under [other]"));
        assert!(!error.contains("hunter2"));
    }
}
