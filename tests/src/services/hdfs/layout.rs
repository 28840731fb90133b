//! The files of an HDFS: its configuration, and a name space that was formatted once.

use crate::program;
use crate::running::ChildProcess;
use crate::services::hadoop::{LOG4J, site};
use anyhow::{Result, bail};
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The name service of a pair of NameNodes.
pub(super) const NAME_SERVICE: &str = "doyen";
/// Formatting takes two seconds, on a busy machine more.
const FORMATTED_WITHIN: Duration = Duration::from_secs(60);

/// The ports of one NameNode.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ports {
    pub(super) rpc: u16,
    pub(super) http: u16,
}

/// Writes `core-site.xml`, `hdfs-site.xml` and what a server looks for on its class path.
pub(super) fn configure(
    folder: &Path,
    host: Ipv4Addr,
    names: &[Ports],
    journal: u16,
    replication: usize,
) -> Result<()> {
    // The jar of Maven Central has no pages; a server insists on the folders.
    for page in ["hdfs", "datanode", "journal", "static"] {
        fs::create_dir_all(folder.join("webapps").join(page))?;
    }
    fs::write(folder.join("log4j.properties"), LOG4J)?;
    let file_system = match names {
        [one] => format!("hdfs://{host}:{}", one.rpc),
        _ => format!("hdfs://{NAME_SERVICE}"),
    };
    // Hadoop's servers and Doyen must agree on an include and a variable.
    fs::write(folder.join("site.xml"), site(&[("site.fs", &file_system)]))?;
    let include = "<configuration>\n\
        <xi:include xmlns:xi=\"http://www.w3.org/2001/XInclude\" href=\"site.xml\"/>";
    let core = site(&[("fs.defaultFS", "${site.fs}")]).replace("<configuration>", include);
    fs::write(folder.join("core-site.xml"), core)?;
    let replication = replication.to_string();
    let mut all = vec![
        ("dfs.replication".to_owned(), replication.as_str()),
        // By default a restart waits for half a minute, and a DataNode is declared dead after ten
        // minutes.
        ("dfs.namenode.safemode.extension".to_owned(), "0"),
        ("dfs.heartbeat.interval".to_owned(), "1"),
        ("dfs.namenode.heartbeat.recheck-interval".to_owned(), "1000"),
        // Without it a file takes half a second to close.
        (
            "dfs.namenode.file.close.num-committed-allowed".to_owned(),
            "1",
        ),
        (
            "dfs.namenode.datanode.registration.ip-hostname-check".to_owned(),
            "false",
        ),
        ("dfs.namenode.fs-limits.min-block-size".to_owned(), "65536"),
    ];
    let addresses: Vec<[String; 2]> = names
        .iter()
        .map(|ports| [ports.rpc, ports.http].map(|port| format!("{host}:{port}")))
        .collect();
    let shared = format!("qjournal://{host}:{journal}/{NAME_SERVICE}");
    if let [[rpc, http]] = addresses.as_slice() {
        all.push(("dfs.namenode.rpc-address".to_owned(), rpc));
        all.push(("dfs.namenode.http-address".to_owned(), http));
    } else {
        for (index, [rpc, http]) in addresses.iter().enumerate() {
            let id = format!("{NAME_SERVICE}.nn{}", index + 1);
            all.push((format!("dfs.namenode.rpc-address.{id}"), rpc));
            all.push((format!("dfs.namenode.http-address.{id}"), http));
        }
        let provider = "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider";
        all.extend([
            ("dfs.nameservices".to_owned(), NAME_SERVICE),
            (format!("dfs.ha.namenodes.{NAME_SERVICE}"), "nn1, nn2"),
            (
                format!("dfs.client.failover.proxy.provider.{NAME_SERVICE}"),
                provider,
            ),
            ("dfs.namenode.shared.edits.dir".to_owned(), shared.as_str()),
            ("dfs.ha.fencing.methods".to_owned(), "shell(/bin/true)"),
            ("dfs.ha.tail-edits.period".to_owned(), "1s"),
        ]);
    }
    fs::write(folder.join("hdfs-site.xml"), site(&all))?;
    Ok(())
}

/// Copies a name space that was formatted before into `to`, since formatting takes a JVM two
/// seconds. The copies share their ids, but never meet.
pub(super) async fn name_space(
    version: &str,
    to: &Path,
    format: impl Fn(&Path) -> Command,
) -> Result<()> {
    let kept = program::target().join(format!("services/hdfs-{version}-formatted"));
    if !kept.is_dir() {
        let parent = kept.parent().unwrap_or(&kept);
        fs::create_dir_all(parent)?;
        let temporary = tempfile::Builder::new()
            .prefix(".hdfs-")
            .tempdir_in(parent)?;
        let folder = temporary.path().join("name");
        let mut run = ChildProcess::start(format(&folder), temporary.path(), "format")?;
        let ended = run.wait(FORMATTED_WITHIN).await?;
        if !ended.success() {
            let words = crate::running::tail(&run.stderr(), 12);
            bail!("HDFS was not formatted: {ended}\n{words}");
        }
        // Another process may have stored the same content first.
        if let Err(error) = fs::rename(&folder, &kept)
            && !kept.is_dir()
        {
            return Err(error.into());
        }
    }
    copy(&kept, to)
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// The empty journal of a name space, as `-format` makes it in a JournalNode that runs.
pub(super) fn journal_space(name_space: &Path, journal: &Path) -> Result<()> {
    let version = fs::read_to_string(name_space.join("current/VERSION"))?;
    let lines: Vec<&str> = version
        .lines()
        .filter(|line| !line.starts_with("blockpoolID="))
        .map(|line| match line {
            "storageType=NAME_NODE" => "storageType=JOURNAL_NODE",
            other => other,
        })
        .collect();
    let current = journal.join(NAME_SERVICE).join("current");
    fs::create_dir_all(current.join("paxos"))?;
    fs::write(current.join("VERSION"), lines.join("\n") + "\n")?;
    Ok(())
}
