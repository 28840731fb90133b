//! Kerberos: a key distribution centre of MIT's with a realm of its own, on loopback.

use super::debian::{Tool, tool};
use crate::fixtures::Builder;
use crate::ports;
use crate::running::{ChildProcess, Fault, run};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// It is up in a tenth of a second.
const UP_WITHIN: Duration = Duration::from_secs(60);
const REALM: &str = "DOYEN.TEST";
/// Debian's package of the programs below; it brings that of the server.
const PACKAGE: &str = "krb5-admin-server";

/// The centre, which ends when this is dropped.
#[derive(Debug)]
pub struct Kerberos {
    /// Next to it lie the other programs.
    kdc: Tool,
    address: SocketAddr,
    running: Option<ChildProcess>,
    folder: TempDir,
}

/// The centre's program: the installed one, else its packages are fetched once. `say` reports a
/// fetch.
///
/// # Errors
/// It is not installed and cannot be fetched.
pub fn kdc(say: &mut dyn FnMut(&str)) -> Result<Tool> {
    tool(PACKAGE, "kadmin.local", say)?;
    tool(PACKAGE, "krb5kdc", say)
}

/// A Python of the version of `python3` with the bindings to Kerberos, of which PyPI has only sources.
///
/// # Errors
/// It cannot be installed from conda-forge.
pub fn python(say: &mut dyn FnMut(&str)) -> Result<PathBuf> {
    let ask = "import sysconfig; print(sysconfig.get_python_version())";
    let version = run(Command::new("python3").args(["-c", ask]))?;
    let packages = format!("python={} python-gssapi pykrb5", version.trim());
    super::conda::program(&packages, "python", say)
}

impl Kerberos {
    /// Makes a realm and starts its centre.
    ///
    /// # Errors
    /// It cannot be installed, or does not come up; the error shows its last output.
    pub async fn start(say: &mut dyn FnMut(&str)) -> Result<Self> {
        let mut kerberos = Self {
            kdc: kdc(say)?,
            address: (Ipv4Addr::LOCALHOST, ports::free(1)?[0]).into(),
            running: None,
            folder: tempfile::Builder::new().prefix("doyen-krb-").tempdir()?,
        };
        kerberos.configure()?;
        run(kerberos
            .command("kdb5_util")?
            .args(["create", "-s", "-P", "doyen"]))?;
        let mut kdc = kerberos.command("krb5kdc")?;
        kdc.arg("-n");
        let mut running = ChildProcess::start(kdc, kerberos.folder.path(), "krb5kdc")?;
        let address = kerberos.address;
        super::serving("Kerberos", &mut running, UP_WITHIN, async || {
            super::listens(address).await
        })
        .await?;
        kerberos.running = Some(running);
        Ok(kerberos)
    }

    fn configure(&self) -> Result<()> {
        let address = self.address;
        let folder = self.folder.path().display();
        // Host names are not canonicalised, so the machine's DNS has no effect. Only TCP is used,
        // so that one port is enough.
        let client = format!(
            "[libdefaults]\n default_realm = {REALM}\n dns_lookup_kdc = false\n \
             dns_lookup_realm = false\n dns_canonicalize_hostname = false\n rdns = false\n \
             qualify_shortname = \"\"\n udp_preference_limit = 1\n\
             [realms]\n {REALM} = {{\n  kdc = {address}\n }}\n\
             [domain_realm]\n localhost = {REALM}\n"
        );
        fs::write(self.config(), client)?;
        let modules = self
            .kdc
            .environment()
            .map_or_else(String::new, |(_, libraries)| {
                let modules = libraries.join("krb5/plugins/kdb");
                format!("[dbmodules]\n db_module_dir = {}\n", modules.display())
            });
        let server = format!(
            "[kdcdefaults]\n kdc_listen = {address}\n kdc_tcp_listen = {address}\n\
             [realms]\n {REALM} = {{\n  database_name = {folder}/principal\n  \
             key_stash_file = {folder}/stash\n  acl_file = {folder}/acl\n }}\n\
             [logging]\n kdc = STDERR\n{modules}"
        );
        fs::write(self.folder.path().join("kdc.conf"), server)?;
        Ok(())
    }

    /// The file for `KRB5_CONFIG`, and for Java's `java.security.krb5.conf`.
    #[must_use]
    pub fn config(&self) -> PathBuf {
        self.folder.path().join("krb5.conf")
    }

    /// The full principal of a name in this realm.
    #[must_use]
    pub fn principal(&self, name: &str) -> String {
        format!("{name}@{REALM}")
    }

    /// Creates a principal whose tickets have this lifetime, and returns its keytab.
    ///
    /// # Errors
    /// The principal exists already.
    pub fn keytab(&self, name: &str, lifetime: Duration) -> Result<PathBuf> {
        let file = self.folder.path().join(name.replace('/', "-") + ".keytab");
        let lifetime = format!("{} seconds", lifetime.as_secs());
        let make = ["addprinc", "-randkey", "-maxlife", &lifetime, name];
        run(self.command("kadmin.local")?.args(make))?;
        let mut export = self.command("kadmin.local")?;
        run(export.args(["ktadd", "-k"]).arg(&file).arg(name))?;
        ensure!(file.is_file(), "Kerberos gave no key of {name}");
        Ok(file)
    }

    /// Logs a principal in, and returns the ticket's file, for `KRB5CCNAME`.
    ///
    /// # Errors
    /// The key is wrong, or the centre is unavailable.
    pub fn ticket(&self, name: &str, keytab: &Path) -> Result<PathBuf> {
        let cache = self.folder.path().join(name.replace('/', "-") + ".ticket");
        let mut kinit = self.command("kinit")?;
        kinit.arg("-c").arg(&cache).arg("-kt").arg(keytab).arg(name);
        run(&mut kinit)?;
        Ok(cache)
    }

    /// Makes servers accept this realm's tickets for `localhost`. Returns their keytab with the
    /// builder.
    ///
    /// # Errors
    /// It was called before.
    pub fn require_logins(&self, builder: Builder) -> Result<(Builder, PathBuf)> {
        let keytab = self.keytab("HTTP/localhost", Duration::from_secs(3600))?;
        let builder = builder
            .settings(format!("doyen.access.spnego-keytab = {keytab:?}"))
            .env("KRB5_CONFIG", self.config())
            .env("KRB5RCACHEDIR", self.folder.path());
        Ok((builder, keytab))
    }

    /// Signals the centre.
    ///
    /// # Errors
    /// It does not run.
    pub fn fault(&mut self, fault: Fault) -> Result<()> {
        let running = self.running.as_mut();
        let running = running.context("Kerberos does not run")?;
        running.send(fault)
    }

    fn command(&self, program: &str) -> Result<Command> {
        let mut command = tool(PACKAGE, program, &mut |_| ())?.command();
        command
            .env("KRB5_CONFIG", self.config())
            .env("KRB5_KDC_PROFILE", self.folder.path().join("kdc.conf"))
            .current_dir(self.folder.path());
        Ok(command)
    }
}
