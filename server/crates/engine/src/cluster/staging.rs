//! The staging port, from which a worker fetches what a driver needs (rule M5).
//!
//! | path below `/<tag>` | content | token |
//! |---|---|---|
//! | `doyen-host.jar`, `doyen-launch.jar` | Doyen's classes, which a standalone worker fetches itself | no |
//! | `doyen?os=&arch=` | the program | yes |
//! | `package` | the encrypted package, once | yes |
//! | other names | libraries | yes |
//! | `POST failure` | why the driver cannot start | yes |
//!
//! # Rules
//!
//! **M5** The submitting server serves a launch from its staging port, and only until a driver has
//! taken the context or the launch is over. An application that comes later exits. The *package*
//! holds the configuration, the files that it names, and secret settings. It is served once,
//! encrypted with AES-256-GCM under a key for this submission alone, which the manager passes in
//! the JVM's environment.
//!
//! The port has no TLS, so a worker checks program and libraries before it runs them. The manager
//! passes the program's SHA-256 in the environment too, and the package has those of the libraries.
//! The jar that makes this check does not cross the port, except on a standalone cluster without a
//! shared directory.

use super::jar_dir::SharedJars;
use super::package::sha256_of;
use super::tag_jar;
use crate::held;
use crate::managers::manager::{HOST_JAR, Tag};
use anyhow::anyhow;
use axum::Router;
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use doyen_core::identity::Address;
use doyen_runtime::own_name::listen_addresses;
use doyen_support::net::{dial, port};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use subtle::ConstantTimeEq;
use tokio_util::io::ReaderStream;

pub(super) const PACKAGE: &str = "package";
pub(super) const FAILURE: &str = "failure";
const PROGRAM: &str = "doyen";
/// This path still leads to the running release if the file was replaced since the start.
const OWN_PROGRAM: &str = doyen_support::own_program::RUNNING;
const FAILURE_BYTES_MAX: usize = 32 * 1024;
const CHUNK_BYTES: usize = 256 * 1024;

/// An open staging port.
pub(super) struct Staging {
    address: Address,
    shared: Arc<Shared>,
}

struct Shared {
    programs_dir: Option<PathBuf>,
    launches: Mutex<BTreeMap<Tag, StagedLaunch>>,
}

/// The files that are served for one launch.
pub(super) struct StagedLaunch {
    pub(super) token: String,
    /// By name, with [`HOST_JAR`].
    pub(super) files: BTreeMap<String, PathBuf>,
    /// Gone once it was fetched: a JVM that Spark starts again gets no driver.
    pub(super) package: Option<Vec<u8>>,
    pub(super) failure: Option<String>,
}

/// Withdraws a launch when it is dropped.
pub(super) struct Offer {
    pub(super) url: String,
    /// Set if the worker is to take the jars from there, and not from this port.
    pub(super) jars: Option<SharedJars>,
    tag: Tag,
    shared: Arc<Shared>,
}

/// A worker as its JVM names it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Platform {
    os: String,
    arch: String,
}

impl Staging {
    pub(super) async fn open(
        host: &str,
        port: u16,
        programs_dir: Option<PathBuf>,
    ) -> anyhow::Result<Self> {
        let cannot = |error: std::io::Error| {
            anyhow!(
                "cannot listen on {host}:{port} for workers: {error}; check \
                 doyen.cluster-mode.staging-port"
            )
        };
        let found = dial::look_up(host, port).await;
        let targets = listen_addresses(host, found.map_err(|error| cannot(error.into()))?);
        let listener = port::listen(&*targets).await.map_err(cannot)?;
        let address = Address::new(host, listener.local_addr().map_err(cannot)?.port());
        let shared = Arc::new(Shared {
            programs_dir,
            launches: Mutex::default(),
        });
        let router = Router::new()
            .route("/{tag}/{name}", get(fetch).post(fail))
            .layer(DefaultBodyLimit::max(FAILURE_BYTES_MAX))
            .with_state(Arc::clone(&shared));
        tracing::info!(%address, "the staging port for workers is open");
        tokio::spawn(async move { axum::serve(listener, router).await });
        Ok(Self { address, shared })
    }

    pub(super) fn offer(&self, tag: Tag, staged: StagedLaunch) -> Offer {
        held(&self.shared.launches).insert(tag, staged);
        Offer {
            url: format!("http://{}/{tag}", self.address),
            jars: None,
            tag,
            shared: Arc::clone(&self.shared),
        }
    }
}

/// The SHA-256 of each program that the port may serve, with commas.
pub(super) async fn program_checksums(programs_dir: Option<PathBuf>) -> std::io::Result<String> {
    let hashed = tokio::task::spawn_blocking(move || {
        let mut checksums = vec![sha256_of(OWN_PROGRAM.as_ref())?];
        let entries = programs_dir.map(std::fs::read_dir).transpose()?;
        for entry in entries.into_iter().flatten() {
            let entry = entry?;
            let is_build = entry.file_name().to_string_lossy().starts_with("doyen-");
            if is_build && entry.path().is_file() {
                checksums.push(sha256_of(&entry.path())?);
            }
        }
        Ok(checksums.join(","))
    });
    hashed.await?
}

impl Offer {
    /// Where a standalone worker finds the host jar.
    pub(super) fn jar_url(&self) -> String {
        let shared = self.jars.as_ref().map(|jars| jars.host_url.clone());
        shared.unwrap_or_else(|| format!("{}/{HOST_JAR}", self.url))
    }

    /// The same for the tag's jar.
    pub(super) fn tag_jar_url(&self) -> String {
        let shared = self.jars.as_ref().map(|jars| jars.tag_url.clone());
        shared.unwrap_or_else(|| format!("{}/{}", self.url, tag_jar::NAME))
    }

    /// Why the worker cannot start the driver, if it has reported that.
    pub(super) fn failure(&self) -> Option<String> {
        held(&self.shared.launches).get(&self.tag)?.failure.clone()
    }

    pub(super) fn was_fetched(&self) -> bool {
        let launches = held(&self.shared.launches);
        launches
            .get(&self.tag)
            .is_some_and(|staged| staged.package.is_none())
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        held(&self.shared.launches).remove(&self.tag);
    }
}

impl StagedLaunch {
    fn admits(&self, headers: &HeaderMap) -> bool {
        let shown = headers
            .get(header::AUTHORIZATION)
            .map(|value| value.as_bytes());
        let expected = format!("Bearer {}", self.token);
        shown.is_some_and(|shown| shown.ct_eq(expected.as_bytes()).into())
    }
}

impl Shared {
    fn program(&self, platform: &Platform) -> anyhow::Result<PathBuf> {
        let Platform { os, arch } = platform;
        let arch = if arch == "amd64" { "x86_64" } else { arch };
        let own = std::env::consts::ARCH;
        let is_name = arch.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        let folder = self.programs_dir.as_ref().filter(|_| is_name);
        let built = folder.map(|folder| folder.join(format!("doyen-{arch}")));
        match built.filter(|file| file.is_file()) {
            _ if os != "Linux" => Err(anyhow!("the worker runs {os}, and drivers need Linux")),
            Some(file) => Ok(file),
            None if arch == own => Ok(OWN_PROGRAM.into()),
            None => Err(anyhow!(
                "the worker's architecture is {arch}, and this server's is {own}: put a build for \
                 it, named doyen-{arch}, into doyen.cluster-mode.programs-dir"
            )),
        }
    }
}

async fn fetch(
    State(shared): State<Arc<Shared>>,
    Path((tag, name)): Path<(String, String)>,
    Query(platform): Query<Platform>,
    headers: HeaderMap,
) -> Response {
    let file = {
        let mut launches = held(&shared.launches);
        let found = tag.parse().ok();
        let Some((tag, staged)) = found.and_then(|tag| Some((tag, launches.get_mut(&tag)?))) else {
            return (StatusCode::GONE, "this launch is over").into_response();
        };
        match name.as_str() {
            tag_jar::NAME => return tag_jar::of(tag).into_response(),
            HOST_JAR => staged.files.get(HOST_JAR).cloned(),
            _ if !staged.admits(&headers) => return StatusCode::UNAUTHORIZED.into_response(),
            PACKAGE => {
                return staged
                    .package
                    .take()
                    .ok_or(StatusCode::GONE)
                    .into_response();
            }
            PROGRAM => match shared.program(&platform) {
                Ok(file) => Some(file),
                Err(why) => return (StatusCode::CONFLICT, format!("{why:#}")).into_response(),
            },
            name => staged.files.get(name).cloned(),
        }
    };
    let Some(file) = file else {
        return StatusCode::NOT_FOUND.into_response();
    };
    match tokio::fs::File::open(&file).await {
        Ok(file) => {
            Body::from_stream(ReaderStream::with_capacity(file, CHUNK_BYTES)).into_response()
        }
        Err(error) => {
            let why = format!("the server cannot read {}: {error}", file.display());
            (StatusCode::INTERNAL_SERVER_ERROR, why).into_response()
        }
    }
}

async fn fail(
    State(shared): State<Arc<Shared>>,
    Path((tag, name)): Path<(String, String)>,
    headers: HeaderMap,
    why: String,
) -> StatusCode {
    let mut launches = held(&shared.launches);
    match tag
        .parse::<Tag>()
        .ok()
        .and_then(|tag| launches.get_mut(&tag))
    {
        None => StatusCode::GONE,
        Some(staged) if !staged.admits(&headers) => StatusCode::UNAUTHORIZED,
        Some(_) if name != FAILURE => StatusCode::NOT_FOUND,
        Some(staged) => {
            staged.failure.get_or_insert(why);
            StatusCode::NO_CONTENT
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_support::net::client::{self, Proxy, Trust};

    /// A package is served once to its worker while it is offered.
    #[tokio::test]
    async fn package_is_served_once() {
        let staging = Staging::open("127.0.0.1", 0, None).await.unwrap();
        let staged = StagedLaunch {
            token: "right".into(),
            files: BTreeMap::new(),
            package: Some(vec![1]),
            failure: None,
        };
        let offer = staging.offer("doyen_1_2_3_4".parse().unwrap(), staged);
        let url = offer.url.clone();
        let client = client::builder(Trust::Nobody, Proxy::Never).build();
        let client = client.unwrap();
        let status = async |name: &str, token: &str| {
            let request = client.get(format!("{url}/{name}")).bearer_auth(token);
            request.send().await.unwrap().status().as_u16()
        };
        assert_eq!(status(PACKAGE, "wrong").await, 401);
        assert_eq!(status(PACKAGE, "right").await, 200);
        assert_eq!(status(PACKAGE, "right").await, 410);
        assert_eq!(status("doyen?os=Linux&arch=sparc", "right").await, 409);
        assert_eq!(status(tag_jar::NAME, "").await, 200);
        drop(offer);
        assert_eq!(status(tag_jar::NAME, "").await, 410);
    }
}
