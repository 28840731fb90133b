//! OpenLDAP with the suffix `dc=example,dc=org`, over plain LDAP and over TLS.

use super::debian::tool;
use crate::certificates::CertificateFiles;
use crate::ports;
use crate::running::{ChildProcess, run};
use anyhow::Result;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

const UP_WITHIN: Duration = Duration::from_secs(60);

/// The server, which ends when this is dropped.
#[derive(Debug)]
pub struct OpenLdap {
    /// `ldap://HOST:PORT`.
    pub url: String,
    /// `ldaps://HOST:PORT`.
    pub secure_url: String,
    /// Its process, for faults.
    pub running: ChildProcess,
}

impl OpenLdap {
    /// Starts it with these entries (LDIF) in an empty folder. Like Active Directory, it accepts a
    /// bind with a name and an empty password as an anonymous one.
    ///
    /// # Errors
    /// It cannot be fetched, or refuses the entries.
    pub async fn start(
        folder: &Path,
        entries: &str,
        certificate: &CertificateFiles,
    ) -> Result<Self> {
        let slapd = tool("slapd", "slapd", &mut |text| eprintln!("{text}"))?;
        // The program is `ROOT/usr/sbin/slapd`.
        let root = slapd.program().ancestors().nth(3).unwrap_or(Path::new("/"));
        let config = folder.join("slapd.conf");
        let ldif = folder.join("entries.ldif");
        fs::create_dir_all(folder.join("ldap"))?;
        fs::write(&ldif, entries)?;
        let text = format!(
            "include {root}/etc/ldap/schema/core.schema\n\
             include {root}/etc/ldap/schema/cosine.schema\n\
             include {root}/etc/ldap/schema/nis.schema\n\
             attributetype ( 1.2.840.113556.1.4.221 NAME 'sAMAccountName' SUP name )\n\
             modulepath {root}/usr/lib/ldap\n\
             moduleload back_mdb\n\
             allow bind_anon_dn\n\
             TLSCertificateFile {}\n\
             TLSCertificateKeyFile {}\n\
             database mdb\n\
             suffix dc=example,dc=org\n\
             directory {}/ldap\n",
            certificate.certificate_file.display(),
            certificate.key_file.display(),
            folder.display(),
            root = root.display(),
        );
        fs::write(&config, text)?;
        let mut load = slapd.command();
        run(load
            .args(["-T", "add", "-f"])
            .arg(&config)
            .arg("-l")
            .arg(&ldif))?;
        let free = ports::free(2)?;
        let [plain, secure] =
            [0, 1].map(|index| SocketAddr::from((Ipv4Addr::LOCALHOST, free[index])));
        let url = format!("ldap://{plain}");
        let secure_url = format!("ldaps://{secure}");
        let mut command = slapd.command();
        command
            .args(["-d", "0", "-h", &format!("{url} {secure_url}"), "-f"])
            .arg(&config);
        let mut running = ChildProcess::start(command, folder, "slapd")?;
        super::serving("OpenLDAP", &mut running, UP_WITHIN, async || {
            super::listens(secure).await
        })
        .await?;
        Ok(Self {
            url,
            secure_url,
            running,
        })
    }
}
