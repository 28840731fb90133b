//! Which HDFS is meant: the folder of the configuration, and Hadoop's own files.

use super::properties::Properties;
use super::{HdfsConfigError, HdfsOptions};
use crate::binaries::environment::variable;
use anyhow::{Context as _, anyhow, bail};
use std::path::PathBuf;
use url::Url;

/// The default port of a NameNode.
const PORT: u16 = 8020;
/// The default block size.
const BLOCK_BYTES: u64 = 128 * 1024 * 1024;

/// An HDFS and a folder of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Site {
    /// `hdfs://HOST:PORT`, or `hdfs://NAME` of a name service.
    pub(super) url: String,
    /// The folder, without a trailing slash.
    pub(super) folder: String,
    pub(super) service: Option<NameService>,
    /// What `core-site.xml` and `hdfs-site.xml` say.
    pub(super) properties: Properties,
    /// Replicas of new files; `None`: the NameNode's default.
    pub(super) replication: Option<u32>,
    /// Bytes of a block of new files.
    pub(super) block_bytes: u64,
    /// Whether Kerberos is required.
    pub(super) has_kerberos: bool,
}

/// The name of a service, and the id and `HOST:PORT` of each of its NameNodes.
type NameService = (String, Vec<(String, String)>);

impl Site {
    /// Refuses all that the client library would, so that `config check` agrees with the start.
    pub(super) fn find(options: &HdfsOptions) -> Result<Self, HdfsConfigError> {
        let properties = match options.config_dir.clone().or_else(hadoop_config_dir) {
            Some(folder) => Properties::read(&folder, &variable)?,
            None => Properties::default(),
        };
        Self::of(&options.dir, properties).map_err(|error| HdfsConfigError::Dir {
            dir: options.dir.clone(),
            reason: error.to_string(),
        })
    }

    fn of(dir: &str, properties: Properties) -> anyhow::Result<Self> {
        if dir.is_empty() {
            bail!("nothing is set");
        }
        if dir.contains('<') {
            bail!("it has a placeholder of the documentation");
        }
        // Without a host it is a folder of Hadoop's default file system.
        let path = dir.strip_prefix("hdfs://").unwrap_or(dir);
        let dir = if path.starts_with('/') {
            let default = properties.get("fs.defaultFS")?;
            let default =
                default.context("it has no host, and no core-site.xml sets fs.defaultFS")?;
            format!("{}{path}", default.trim_end_matches('/'))
        } else {
            dir.to_owned()
        };
        let place = dir.strip_prefix("hdfs://");
        let place = place.ok_or_else(|| anyhow!("only hdfs:// is supported, not {dir}"))?;
        // Hadoop's paths are not percent-encoded, so only the part before them is a URL.
        let (authority, folder) = place.split_once('/').context("the folder is missing")?;
        let url = Url::parse(&format!("hdfs://{authority}"))?;
        let host = url.host_str().context("the host is missing")?;
        let service = service(authority, &properties)?;
        let folder = folder.trim_matches('/');
        let block = properties.get("dfs.blocksize")?.and_then(size);
        let replication = properties.get("dfs.replication")?;
        let authentication = properties.get("hadoop.security.authentication")?;
        Ok(Self {
            url: match service {
                Some(_) => format!("hdfs://{host}"),
                None => format!("hdfs://{host}:{}", url.port().unwrap_or(PORT)),
            },
            folder: if folder.is_empty() {
                String::new()
            } else {
                format!("/{folder}")
            },
            service,
            replication: replication.and_then(|text| text.parse().ok()),
            block_bytes: block.unwrap_or(BLOCK_BYTES),
            // The client library decides the same way.
            has_kerberos: authentication.is_some_and(|method| method != "simple"),
            properties,
        })
    }
}

/// As Hadoop's own programs find it.
fn hadoop_config_dir() -> Option<PathBuf> {
    let folder = |name| std::env::var_os(name).map(PathBuf::from);
    folder("HADOOP_CONF_DIR").or_else(|| Some(folder("HADOOP_HOME")?.join("etc/hadoop")))
}

/// The NameNodes of a name service; `None` when this is the name of a host.
fn service(name: &str, properties: &Properties) -> anyhow::Result<Option<NameService>> {
    let Some(ids) = properties.get(&format!("dfs.ha.namenodes.{name}"))? else {
        return Ok(None);
    };
    let mut all = Vec::new();
    for id in ids.split(',').map(str::trim) {
        if let Some(address) = properties.get(&format!("dfs.namenode.rpc-address.{name}.{id}"))? {
            all.push((id.to_owned(), address.to_owned()));
        }
    }
    if all.is_empty() {
        bail!("hdfs-site.xml has no dfs.namenode.rpc-address.{name}.ID");
    }
    Ok(Some((name.to_owned(), all)))
}

/// `134217728` or `128m`, as Hadoop writes sizes.
fn size(text: &str) -> Option<u64> {
    let lower = text.to_ascii_lowercase();
    let (number, unit) = match lower.strip_suffix(['k', 'm', 'g']) {
        Some(number) => (number, lower.chars().last()),
        None => (lower.as_str(), None),
    };
    let factor = match unit {
        Some('k') => 1 << 10,
        Some('m') => 1 << 20,
        Some(_) => 1 << 30,
        None => 1,
    };
    number.parse::<u64>().ok()?.checked_mul(factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(dir: &str, properties: &[(&str, &str)]) -> Result<Site, HdfsConfigError> {
        let folder = tempfile::tempdir().unwrap();
        let lines: String = properties
            .iter()
            .map(|(k, v)| format!("<property><name>{k}</name>\n<value> {v} </value></property>"))
            .collect();
        let text = format!("<?xml version=\"1.0\"?><configuration>{lines}</configuration>");
        std::fs::write(folder.path().join("hdfs-site.xml"), text).unwrap();
        let mut options = HdfsOptions::new(dir);
        options.config_dir = Some(folder.path().to_owned());
        Site::find(&options)
    }

    #[test]
    fn location_resolves_as_in_hadoop() {
        let properties = [
            ("fs.defaultFS", "hdfs://nn:9000/"),
            ("dfs.ha.namenodes.ns", "x"),
            ("dfs.namenode.rpc-address.ns.x", "x:1"),
        ];
        for (dir, url, folder) in [
            ("hdfs://nn:9000/a/b/", "hdfs://nn:9000", "/a/b"),
            ("hdfs://nn/a", "hdfs://nn:8020", "/a"),
            ("hdfs://nn:1/", "hdfs://nn:1", ""),
            ("/a", "hdfs://nn:9000", "/a"),
            ("hdfs:///a", "hdfs://nn:9000", "/a"),
            ("hdfs://[::1]/a b", "hdfs://[::1]:8020", "/a b"),
            ("hdfs://ns/a", "hdfs://ns", "/a"),
        ] {
            let found = site(dir, &properties).unwrap();
            assert_eq!((found.url.as_str(), found.folder.as_str()), (url, folder));
        }
    }

    #[test]
    fn name_node_list_allows_blanks() {
        let found = site(
            "hdfs://ns/a",
            &[
                ("dfs.ha.namenodes.ns", "nn1, nn2"),
                ("dfs.namenode.rpc-address.ns.nn1", "a:1"),
                ("dfs.namenode.rpc-address.ns.nn2", "b:2"),
                ("dfs.blocksize", "64m"),
                ("dfs.replication", "2"),
                ("hadoop.security.authentication", "SIMPLE"),
            ],
        )
        .unwrap();
        let (_, all) = found.service.unwrap();
        let wanted = [("nn1", "a:1"), ("nn2", "b:2")].map(|(i, a)| (i.to_owned(), a.to_owned()));
        assert_eq!(all, wanted);
        assert_eq!(found.block_bytes, 64 * 1024 * 1024);
        assert_eq!((found.replication, found.has_kerberos), (Some(2), false));
    }

    #[test]
    fn invalid_location_is_refused() {
        let services = [
            ("dfs.ha.namenodes.ns", "x"),
            ("dfs.ha.namenodes.other", "${none}"),
        ];
        for (dir, reason) in [
            ("s3://bucket/a", "only hdfs://"),
            ("hdfs://nn:9000", "folder is missing"),
            ("hdfs://nn:port/a", "invalid port"),
            ("hdfs://ns/a", "dfs.namenode.rpc-address.ns.ID"),
            ("hdfs://other/a", "${none}"),
            ("/a", "core-site.xml"),
            ("", "nothing is set"),
            ("hdfs://<hadoop-ip>:<hadoop-port>/a", "placeholder"),
        ] {
            let text = site(dir, &services).unwrap_err().to_string();
            assert!(text.contains(reason) && text.contains(dir), "{text}");
        }
    }
}
