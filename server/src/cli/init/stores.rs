//! Turns the flags about stores into settings, and the files that these name.

use super::args::StoresArgs;
use anyhow::{Context as _, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use doyen_support::hex::random_secret;
use doyen_support::named_file;
use doyen_support::net::tls::pem;
use serde_json::json;
use std::path::Path;

const PEM_LINE_BYTES: usize = 48;

#[derive(Default)]
pub(super) struct Stores {
    /// Lines of `site.conf`.
    pub(super) lines: Vec<String>,
    /// Files for every host, by name.
    pub(super) files: Vec<(&'static str, String)>,
    /// What the operator still has to see to.
    pub(super) notes: Vec<&'static str>,
    pub(super) is_shared: bool,
}

impl Stores {
    /// No message repeats a URL, which may hold a password.
    pub(super) fn of(args: &StoresArgs) -> anyhow::Result<Self> {
        let mut stores = Self::default();
        match args.store.split_once("://") {
            Some(("postgres" | "postgresql", _)) => stores.postgres(args)?,
            Some(("zookeeper", servers)) => stores.zookeeper(servers, args)?,
            None if args.store == "embedded" => {
                ensure!(
                    args.store_password_file.is_none() && args.store_ca_file.is_none(),
                    "the embedded store has no password and no certificate; name another with --store"
                );
                stores.set("doyen.store", "embedded");
            }
            _ => bail!(
                "--store: expected embedded, postgres://USER@HOST/DATABASE or zookeeper://HOST:PORT"
            ),
        }
        stores.binaries(args)?;
        Ok(stores)
    }

    fn postgres(&mut self, args: &StoresArgs) -> anyhow::Result<()> {
        let (address, query) = args.store.split_once('?').unwrap_or((&args.store, ""));
        let given = query.split('&').filter(|part| !part.is_empty());
        let has = |start: &str| given.clone().any(|part| part.starts_with(start));
        let mut parameters: Vec<_> = given.clone().map(str::to_owned).collect();
        if let Some(file) = &args.store_ca_file {
            ensure!(
                !has("sslrootcert="),
                "give either sslrootcert or --store-ca-file"
            );
            parameters.push(format!("sslrootcert={}", self.authority(file)?));
        }
        if !has("sslmode=") {
            let can_verify = args.store_ca_file.is_some() || has("sslrootcert=");
            let mode = if can_verify { "verify-full" } else { "require" };
            parameters.push(format!("sslmode={mode}"));
        }
        if !parameters
            .iter()
            .any(|part| part.starts_with("sslmode=verify-"))
        {
            self.notes.push(
                "Another host could pose as PostgreSQL. To prevent that, give --store-ca-file, and \
                 no sslmode in the URL.",
            );
        }
        self.set("doyen.store", "postgres");
        self.set(
            "doyen.postgres.url",
            &format!("{address}?{}", parameters.join("&")),
        );
        match &args.store_password_file {
            Some(file) => {
                let path = self.file("postgres-password", read(file)?);
                self.set("doyen.postgres.password-file", &path);
            }
            None => ensure!(
                has("sslcert="),
                "PostgreSQL must ask for a login, because jobs can reach it: give --store-password-file"
            ),
        }
        if args.binaries.is_none() {
            self.set("doyen.binary-store", "postgres");
        }
        self.is_shared = true;
        Ok(())
    }

    fn zookeeper(&mut self, servers: &str, args: &StoresArgs) -> anyhow::Result<()> {
        ensure!(
            args.store_password_file.is_none() && !servers.contains('@'),
            "give no password for ZooKeeper: its login is generated, as common/zookeeper-login"
        );
        self.set("doyen.store", "zookeeper");
        self.set("spark.jobserver.zookeeperdao.connection-string", servers);
        let path = self.file("zookeeper-login", format!("doyen:{}\n", random_secret()?));
        self.set("doyen.zookeeper.login-file", &path);
        match &args.store_ca_file {
            Some(file) => {
                let path = self.authority(file)?;
                self.set("doyen.zookeeper.tls.ca-file", &path);
            }
            None => self.notes.push(
                "ZooKeeper's login and records travel unencrypted. --store-ca-file turns TLS on.",
            ),
        }
        self.is_shared = args.binaries.is_some();
        Ok(())
    }

    fn binaries(&mut self, args: &StoresArgs) -> anyhow::Result<()> {
        match (args.binaries.as_deref(), &args.s3_credentials_file) {
            (Some(url), file) if url.starts_with("s3://") => {
                let file = file.as_deref().context("S3 needs --s3-credentials-file")?;
                let path = self.file("s3-credentials", read(file)?);
                self.set("doyen.s3.url", url);
                self.set("doyen.s3.credentials-file", &path);
                self.set("doyen.s3.region", "us-east-1");
                self.notes.push(
                    "Set doyen.s3.region in common/site.conf, and outside AWS doyen.s3.endpoint.",
                );
            }
            (_, Some(_)) => bail!("--s3-credentials-file needs --binaries s3://BUCKET/PREFIX"),
            (Some(url), None) if url.starts_with("hdfs://") => {
                self.set("doyen.binary-store", "hdfs");
                self.set("spark.jobserver.binarydao.dir", url);
                self.notes.push(
                    "Without Kerberos, any job can change Doyen's files in HDFS. Set \
                     doyen.hdfs.kerberos-principal and kerberos-keytab in common/site.conf.",
                );
            }
            (Some(folder), None) if folder.starts_with('/') => {
                self.set("doyen.binaries-dir", folder);
                self.notes
                    .push("Mount the folder of --binaries on every host, for root alone to write.");
            }
            (Some(_), None) => bail!(
                "--binaries: expected s3://BUCKET/PREFIX, hdfs://HOST:PORT/FOLDER or an absolute path"
            ),
            (None, None) => {}
        }
        Ok(())
    }

    fn set(&mut self, key: &str, value: &str) {
        self.lines.push(format!("{key} = {}", json!(value)));
    }

    /// Adds a file, and returns its path on the hosts.
    fn file(&mut self, name: &'static str, text: String) -> String {
        self.files.push((name, text));
        format!("/etc/doyen/site/{name}")
    }

    /// Copies only certificates: the file may also hold a key.
    fn authority(&mut self, file: &Path) -> anyhow::Result<String> {
        pem::read_roots(file)?;
        let mut text = String::new();
        for certificate in pem::certificates(file)? {
            text.push_str("-----BEGIN CERTIFICATE-----\n");
            for line in certificate.chunks(PEM_LINE_BYTES) {
                STANDARD.encode_string(line, &mut text);
                text.push('\n');
            }
            text.push_str("-----END CERTIFICATE-----\n");
        }
        Ok(self.file("store-ca.crt", text))
    }
}

fn read(file: &Path) -> anyhow::Result<String> {
    let shown = file.display();
    let text = named_file::read_text(file).with_context(|| format!("cannot read {shown}"))?;
    ensure!(!text.trim().is_empty(), "{shown} is empty");
    Ok(text)
}
