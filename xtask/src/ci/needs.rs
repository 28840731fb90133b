//! What tests need beside Rust. Without it they pass, and say so where nobody looks: here it is fetched
//! if it can be, and what cannot be had is told.

use crate::chromium;
use crate::say::{self, Step};
use doyen_tests::hosts::Network;
use doyen_tests::running::run;
use doyen_tests::services::debian::tool;
use doyen_tests::services::{conda, java, kerberos, postgres};
use doyen_tests::{Outcome, trouble};
use std::process::Command;

/// Which tests will be skipped, each with the reason and the remedy.
pub(super) fn skipped() -> Vec<String> {
    let chromium = chromium::install();
    let step = Step::begin("what other tests need");
    let mut say = |text: &str| step.progress(text);
    let found = [
        ("pages in a browser", chromium),
        ("several hosts", namespaces()),
        ("ZooKeeper and HDFS", has_java()),
        ("PostgreSQL", postgres::initdb(&mut say).map(drop)),
        (
            "PgBouncer",
            tool("pgbouncer", "pgbouncer", &mut say).map(drop),
        ),
        ("Kerberos", kerberos::kdc(&mut say).map(drop)),
        ("HAProxy", tool("haproxy", "haproxy", &mut say).map(drop)),
        (
            "promtool",
            tool("prometheus", "promtool", &mut say).map(drop),
        ),
        ("OpenLDAP", tool("slapd", "slapd", &mut say).map(drop)),
        ("monit", tool("monit", "monit", &mut say).map(drop)),
        ("Kubernetes and MinIO", conda::has_micromamba()),
        ("the unit of systemd", has_systemd()),
        ("a full disk", may_mount()),
    ];
    step.done("");
    let lacks = found.into_iter().filter_map(|(what, found)| {
        let why = found.err()?.to_string().replace('\n', " ");
        Some(format!("!! SKIPPED: the tests with {what}: {why}"))
    });
    let lacks: Vec<String> = lacks.collect();
    for text in &lacks {
        say::note(text);
    }
    lacks
}

fn namespaces() -> Outcome<()> {
    Network::create(1).map(drop).map_err(|error| {
        trouble(format!(
            "{error}; remedy: be root where `ip netns add` works (Debian: iproute2)"
        ))
    })
}

fn has_java() -> Outcome<()> {
    let remedy = "no Java; remedy: apt-get install openjdk-17-jre-headless, or set JAVA_HOME";
    java().map(drop).ok_or_else(|| trouble(remedy))
}

fn may_mount() -> Outcome<()> {
    let folder = tempfile::tempdir()?;
    let mount = |verb: &str, more: &[&str]| run(Command::new(verb).args(more).arg(folder.path()));
    mount("mount", &["-t", "tmpfs", "tmpfs"])
        .and_then(|_| mount("umount", &[]))
        .map(drop)
        .map_err(|error| {
            trouble(format!(
                "{error}; remedy: be root where tmpfs may be mounted"
            ))
        })
}

fn has_systemd() -> Outcome<()> {
    let version = run(Command::new("systemd-analyze").arg("--version"));
    version
        .map(drop)
        .map_err(|error| trouble(format!("{error}; remedy: apt-get install systemd")))
}
