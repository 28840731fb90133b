//! Kubernetes' API server with etcd, on loopback. There is no kubelet, scheduler or controller, so
//! a pod stays `Pending` until a test writes its status.

use super::{DetachedServer, conda};
use crate::ports;
use crate::running::ChildProcess;
use anyhow::{Result, anyhow, ensure};
use reqwest::{Certificate, Client, Method};
use serde_json::Value;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const SERVER_PACKAGE: &str = "kubernetes-server=1.34";
const ETCD_PACKAGE: &str = "etcd=3.4";
/// It is ready in four seconds on an idle machine.
const UP_WITHIN: Duration = Duration::from_secs(180);
/// The user who may do everything.
pub const ADMIN: &str = "admin";
/// A user without rights until a test binds a role.
pub const USER: &str = "doyen";

/// The two servers, which end when this is dropped.
#[derive(Debug)]
pub struct Kubernetes {
    admin: Admin,
    api_server: ChildProcess,
    etcd: ChildProcess,
    etcd_url: String,
}

/// Calls the API server as [`ADMIN`].
#[derive(Debug)]
struct Admin {
    url: String,
    folder: PathBuf,
}

/// `etcd` and `kube-apiserver`, installed if necessary.
///
/// # Errors
/// As [`conda::program`].
pub fn programs(say: &mut dyn FnMut(&str)) -> Result<[PathBuf; 2]> {
    Ok([
        conda::program(ETCD_PACKAGE, "etcd", say)?,
        conda::program(SERVER_PACKAGE, "kube-apiserver", say)?,
    ])
}

impl Kubernetes {
    /// Starts both with their data in `folder`, and waits until the namespace `default` exists.
    ///
    /// # Errors
    /// They cannot be installed, or do not come up.
    pub async fn start(folder: &Path, say: &mut dyn FnMut(&str)) -> Result<Self> {
        let [etcd, api_server] = programs(say)?;
        say("starting etcd and the API server");
        write_credentials(folder)?;
        let free = ports::free(3)?;
        let etcd_url = format!("http://127.0.0.1:{}", free[0]);
        let url = format!("https://127.0.0.1:{}", free[2]);
        let file = |flag: &str, name: &str| format!("--{flag}={}", folder.join(name).display());
        let mut command = Command::new(etcd);
        command
            .arg(file("data-dir", "etcd"))
            .arg(format!("--listen-client-urls={etcd_url}"))
            .arg(format!("--advertise-client-urls={etcd_url}"))
            .arg(format!("--listen-peer-urls=http://127.0.0.1:{}", free[1]))
            .process_group(0);
        let etcd = ChildProcess::start(command, folder, "etcd")?;
        let mut command = Command::new(api_server);
        command
            .arg(format!("--etcd-servers={etcd_url}"))
            .arg(format!("--secure-port={}", free[2]))
            .args(["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1"])
            .args(["--endpoint-reconciler-type=none", "--authorization-mode=RBAC"])
            .arg("--service-cluster-ip-range=10.0.0.0/24")
            // No controller creates the service accounts that this plugin looks for.
            .arg("--disable-admission-plugins=ServiceAccount")
            .arg(format!("--service-account-issuer={url}"))
            .arg(file("service-account-key-file", "accounts.pub"))
            .arg(file("service-account-signing-key-file", "accounts.key"))
            .arg(file("token-auth-file", "tokens.csv"))
            .arg(file("cert-dir", "certs"))
            .process_group(0);
        let mut api_server = ChildProcess::start(command, folder, "kube-apiserver")?;
        let folder = folder.to_owned();
        let admin = Admin { url, folder };
        super::serving("the API server", &mut api_server, UP_WITHIN, async || {
            for path in ["/readyz", "/api/v1/namespaces/default"] {
                admin.call(Method::GET, path, None).await?;
            }
            Ok(())
        })
        .await?;
        Ok(Self {
            admin,
            api_server,
            etcd,
            etcd_url,
        })
    }

    /// What `spark.master` is set to.
    #[must_use]
    pub fn master(&self) -> String {
        format!("k8s://{}", self.admin.url)
    }

    /// The certificate that clients must trust.
    #[must_use]
    pub fn ca_file(&self) -> PathBuf {
        self.admin.ca_file()
    }

    /// The file with the token of [`ADMIN`] or [`USER`].
    #[must_use]
    pub fn token_file(&self, user: &str) -> PathBuf {
        token_file(&self.admin.folder, user)
    }

    /// Calls the API as [`ADMIN`]. The body of a `PATCH` is a merge patch.
    ///
    /// # Errors
    /// No answer, or one that is not a success.
    pub async fn call(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        self.admin.call(method, path, body).await
    }

    /// Leaves both running.
    #[must_use]
    pub fn keep(self) -> Vec<DetachedServer> {
        vec![
            DetachedServer::new("kube-apiserver", self.admin.url, self.api_server),
            DetachedServer::new("etcd", self.etcd_url, self.etcd),
        ]
    }
}

impl Admin {
    fn ca_file(&self) -> PathBuf {
        self.folder.join("certs/apiserver.crt")
    }

    async fn call(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        let failed = |error: reqwest::Error| anyhow!("{path}: {error:?}");
        let roots = Certificate::from_pem_bundle(&fs::read(self.ca_file())?).map_err(failed)?;
        let client = Client::builder().no_proxy().tls_certs_only(roots);
        let client = client.timeout(Duration::from_secs(30)).build();
        let mut request = client
            .map_err(failed)?
            .request(method.clone(), format!("{}{path}", self.url))
            .bearer_auth(fs::read_to_string(token_file(&self.folder, ADMIN))?);
        if method == Method::PATCH {
            request = request.header("content-type", "application/merge-patch+json");
        }
        if let Some(body) = body {
            request = request.json(body);
        }
        let response = request.send().await.map_err(failed)?;
        let status = response.status();
        let text = response.text().await.map_err(failed)?;
        ensure!(status.is_success(), "{method} {path}: {status} {text}");
        Ok(serde_json::from_str(&text).unwrap_or_default())
    }
}

fn token_file(folder: &Path, user: &str) -> PathBuf {
    folder.join(format!("{user}.token"))
}

/// The key for service accounts, and a random token for each user.
fn write_credentials(folder: &Path) -> Result<()> {
    let key = rcgen::KeyPair::generate()?;
    fs::write(folder.join("accounts.key"), key.serialize_pem())?;
    fs::write(folder.join("accounts.pub"), key.public_key_pem())?;
    let mut tokens = String::new();
    for (user, group) in [(ADMIN, "system:masters"), (USER, "users")] {
        let token = fs::read_to_string("/proc/sys/kernel/random/uuid")?;
        fs::write(token_file(folder, user), token.trim())?;
        tokens.push_str(&format!("{},{user},{user},{group}\n", token.trim()));
    }
    fs::write(folder.join("tokens.csv"), tokens)?;
    Ok(())
}
