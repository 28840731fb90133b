//! The server that most tests of logins use, and checks of it.

use doyen_tests::api::Api;
use doyen_tests::cli::Run;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Builder, Fixture, SOON, TokenFile};
use doyen_tests::program::root;
use doyen_tests::wait;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// One server of the `process` engine that logs everything, so that a test can search for leaks.
fn traced(settings: &str) -> Builder {
    Fixture::servers(1)
        .settings("doyen.engine = process")
        .settings(settings)
        .env("DOYEN_LOG", "info,doyen=trace")
}

pub(crate) async fn start_server(settings: &str) -> Fixture {
    traced(settings).start_first().await
}

/// The same with an empty token file.
pub(crate) async fn start_with_tokens(settings: &str) -> Fixture {
    traced(settings)
        .tokens(TokenFile::new())
        .start_first()
        .await
}

/// The output of the command line or of the Python client, which must succeed at this server.
pub(super) fn client_output(
    server: &Cluster,
    token: &str,
    program: impl AsRef<OsStr>,
    arguments: &[&str],
) -> String {
    let mut command = Command::new(program);
    command.args(arguments).env("DOYEN_URL", server.url(0));
    command.env("PYTHONPATH", root().join("server/clients/python"));
    let ended = command.env("DOYEN_TOKEN", token).run();
    ended.ok();
    ended.stdout
}

/// Searches the logs and the store for secrets.
#[track_caller]
pub(super) fn assert_nowhere(server: &Cluster, secrets: &[&str]) {
    let mut files = vec![server.path().join("server-0.err")];
    collect(&server.data_dir(), &mut files);
    for file in files {
        let bytes = fs::read(&file).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        for secret in secrets {
            assert!(!text.contains(secret), "{secret} is in {}", file.display());
        }
    }
}

fn collect(folder: &Path, files: &mut Vec<PathBuf>) {
    for path in fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
    {
        if path.is_dir() {
            collect(&path, files);
        } else if path.is_file() {
            files.push(path);
        }
    }
}

/// The status of `GET /jobs`.
pub(super) async fn status(api: &Api) -> u16 {
    api.get("/jobs").await.unwrap().status
}

pub(super) async fn wait_for_status(api: &Api, expected: u16) {
    let what = format!("status {expected}");
    let reached = wait::until(&what, SOON, async || {
        let status = status(api).await;
        (status == expected).then_some(()).ok_or(status.to_string())
    });
    reached.await.unwrap();
}

pub(super) fn shiro_settings(file: &Path) -> String {
    format!(
        "access-control {{ provider = spark.jobserver.auth.ShiroAccessControl, \
         shiro.config.path = {file:?} }}\n"
    )
}
