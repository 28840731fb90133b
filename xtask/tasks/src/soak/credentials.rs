//! Tokens and certificates that expire within minutes, and are renewed as an operator does it.

use super::periods::Periods;
use super::team::TEAMS;
use anyhow::Result;
use doyen_tests::certificates::{Authority, CertificateFiles};
use doyen_tests::cluster::Options;
use doyen_tests::running::run;
use serde::Deserialize;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::sleep;

const PERMISSIONS: &str =
    "binaries,contexts,jobs,data,objects,events:read,cluster:read,spark-connect";
/// A server sees a new token within a second.
const SPREAD: Duration = Duration::from_secs(5);
/// Tokens stay in the file for this many days, which is longer than their lifetime.
const GENERATIONS: usize = 6;
const CERTIFICATE: &str = "server";

#[derive(Deserialize)]
struct Token {
    id: String,
    token: String,
}

pub(super) struct Credentials {
    doyen: PathBuf,
    periods: Periods,
    authority: Authority,
    issued: CertificateFiles,
    /// The tokens of all teams for each day, newest first.
    generations: RefCell<VecDeque<Vec<Token>>>,
    folder: TempDir,
}

impl Credentials {
    pub(super) fn new(doyen: &Path, periods: Periods) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let authority = Authority::new(folder.path(), "ca")?;
        let credentials = Self {
            doyen: doyen.to_owned(),
            periods,
            issued: authority.issue(CERTIFICATE)?,
            authority,
            generations: RefCell::default(),
            folder,
        };
        credentials
            .generations
            .borrow_mut()
            .push_front(credentials.renew()?);
        Ok(credentials)
    }

    /// Turns on logins, and TLS for all ports.
    pub(super) fn secure(&self, servers: &mut Options) -> Result<()> {
        let ca_file = self.ca_file();
        let tokens = self.token_file();
        servers.extra += &self.issued.https_settings();
        servers.extra += &self.issued.settings("doyen.cluster-tls");
        servers.extra +=
            &format!("doyen {{ cluster-tls.ca-file = {ca_file:?}, token-file = {tokens:?} }}\n");
        servers.ca_file = Some(ca_file.to_owned());
        let token = self.command(&["create", "operator", "-p", "*"])?;
        servers.authorization = Some(format!("Bearer {}", token.trim()));
        Ok(())
    }

    pub(super) async fn keep_renewing(&self) -> Result<Infallible> {
        loop {
            sleep(self.periods.day - SPREAD).await;
            let tokens = self.renew()?;
            sleep(SPREAD).await;
            let mut generations = self.generations.borrow_mut();
            generations.push_front(tokens);
            for token in generations.remove(GENERATIONS).unwrap_or_default() {
                self.command(&["revoke", &token.id])?;
            }
        }
    }

    pub(super) fn ca_file(&self) -> &Path {
        self.authority.ca_file()
    }

    pub(super) fn token(&self, team: usize) -> String {
        self.generations.borrow()[0][team].token.clone()
    }

    /// A token that has expired and is still in the file, once there is one.
    pub(super) fn expired_token(&self, team: usize) -> Option<String> {
        Some(
            self.generations.borrow().get(GENERATIONS - 1)?[team]
                .token
                .clone(),
        )
    }

    fn renew(&self) -> Result<Vec<Token>> {
        self.authority.renew(CERTIFICATE, self.periods.lifetime())?;
        let expiry = format!("--expires-in={}s", self.periods.lifetime().as_secs());
        let create = |team| {
            let printed = self.command(&["create", team, "--json", "-p", PERMISSIONS, &expiry])?;
            Ok(serde_json::from_str(&printed)?)
        };
        TEAMS.into_iter().map(create).collect()
    }

    fn command(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.doyen);
        run(command
            .arg("token")
            .args(arguments)
            .arg("--file")
            .arg(self.token_file()))
    }

    fn token_file(&self) -> PathBuf {
        self.folder.path().join("tokens")
    }
}
