//! The configuration of an HDFS that requires Kerberos.

use anyhow::Result;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

/// The Kerberos identity of all servers of an HDFS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// `NAME/localhost@REALM`.
    pub principal: String,
    /// Its key.
    pub keytab: PathBuf,
    /// Where the realm's centre is: a `krb5.conf`.
    pub config: PathBuf,
    /// A further superuser, without the realm.
    pub superuser: String,
}

impl Identity {
    /// Adds to the files that servers and clients read. All traffic is encrypted, which is the
    /// hardest case for a client.
    pub(super) fn secure(&self, conf: &Path, more: &[(String, String)]) -> Result<()> {
        let principal = &self.principal;
        let keytab = &self.keytab.display().to_string();
        let group = format!("{}=supergroup", self.superuser);
        let mut all = vec![
            ("hadoop.security.authentication", "kerberos"),
            ("hadoop.rpc.protection", "privacy"),
            ("dfs.data.transfer.protection", "privacy"),
            ("dfs.block.access.token.enable", "true"),
            // Else a DataNode must be started by root.
            ("ignore.secure.ports.for.testing", "true"),
            ("hadoop.user.group.static.mapping.overrides", &group),
            ("dfs.namenode.kerberos.principal", principal),
            ("dfs.namenode.keytab.file", keytab),
            ("dfs.datanode.kerberos.principal", principal),
            ("dfs.datanode.keytab.file", keytab),
            ("dfs.web.authentication.kerberos.principal", principal),
            ("dfs.web.authentication.kerberos.keytab", keytab),
        ];
        all.extend(more.iter().map(|(name, value)| (&**name, &**value)));
        // In the other file Hadoop's defaults would win.
        for (file, is_common) in [("core-site.xml", true), ("hdfs-site.xml", false)] {
            let site = conf.join(file);
            let mut text = fs::read_to_string(&site)?.replace("</configuration>\n", "");
            let of_file = |(name, _): &&(&str, &str)| name.starts_with("hadoop.") == is_common;
            for (name, value) in all.iter().filter(of_file) {
                let _ = writeln!(
                    text,
                    "<property><name>{name}</name><value>{value}</value></property>"
                );
            }
            fs::write(site, text + "</configuration>\n")?;
        }
        Ok(())
    }

    /// The JVM's options, which precede the name of its class.
    pub(super) fn of_java(&self) -> String {
        format!("-Djava.security.krb5.conf={}", self.config.display())
    }
}
