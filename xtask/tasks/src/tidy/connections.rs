//! The list of outgoing connections is closed: only these files connect, each for a row of the book.

use super::source::code;
use super::{Complaint, Source};

const PAGE: &str = "docs/src/reference/limits.md";

/// Calls that look up or connect without `doyen_support::net`.
const RAW: [&str; 8] = [
    "TcpStream::connect",
    "TcpSocket::",
    "lookup_host",
    "to_socket_addrs",
    "Client::builder(",
    "reqwest::Client::new",
    "reqwest::get",
    "HttpConnector",
];

/// The shared code, and a driver's connections to its own JVM on loopback.
const MAY_BE_RAW: [&str; 4] = [
    "runtime/src/platform/",
    "runtime/src/transport/socket.rs",
    "support/src/net/",
    "engine/src/observed/relay.rs",
];

/// Calls that open a connection, or create a client that does.
const CONNECTS: [&str; 12] = [
    "dial::connect",
    "connect_to(",
    "tunnel::dial(",
    "client::builder",
    "LazyClient::new(",
    ".http_client(",
    "net::download",
    "Client::connect",
    "ClientBuilder::new(",
    "AmazonS3Builder::",
    "LdapConnAsync::",
    "connect_raw(",
];

/// A part of a path, and the start of its row in [`PAGE`].
const LISTED: [(&str, &str); 18] = [
    ("service/src/driver_port.rs", "a driver's port"),
    ("metadata/src/zookeeper/", "ZooKeeper"),
    ("metadata/src/postgres/", "PostgreSQL"),
    ("stores/src/binaries/hdfs/", "HDFS"),
    ("stores/src/binaries/s3/bucket.rs", "S3"),
    ("managers/standalone/mod.rs", "Spark standalone"),
    ("managers/yarn/mod.rs", "YARN"),
    ("managers/kubernetes/client.rs", "Kubernetes"),
    ("cluster/sidecar/install.rs", "the staging port"),
    ("auth/src/shiro/ldap.rs", "LDAP"),
    ("auth/src/outbound.rs", "OIDC"),
    ("tasks/callbacks/mod.rs", "callbacks"),
    ("engine/src/files/url.rs", "a job's URL"),
    ("engine/src/spark/jvm_part.rs", "downloads"),
    ("server/src/admin/doctor/", "`doctor`"),
    ("server/src/admin/stores/zookeeper.rs", "`doctor`"),
    ("server/src/admin/import/", "`import`"),
    ("server/src/client/", "the command line"),
];

pub(super) fn check(source: &Source) -> Vec<Complaint> {
    let path = source.path.as_str();
    if path == PAGE {
        let lacks = |row: &&str| !source.text.contains(&format!("\n| {row}"));
        let missing = LISTED.iter().map(|(_, row)| *row).filter(lacks);
        return missing
            .map(|row| Complaint::new(path, 0, format!("no row for {row}")))
            .collect();
    }
    let is_product = ["runtime/src/", "server/src/", "server/crates/"]
        .iter()
        .any(|start| path.starts_with(start));
    let is_exempt = path.contains("tests") || MAY_BE_RAW.iter().any(|part| path.contains(part));
    if !is_product || is_exempt || !path.ends_with(".rs") {
        return Vec::new();
    }
    let is_listed = LISTED.iter().any(|(part, _)| path.contains(part));
    let lines = source
        .text
        .lines()
        .take_while(|line| !line.ends_with("mod tests {"));
    let mut complaints = Vec::new();
    for (line, number) in lines.map(code).zip(1..) {
        if let Some(call) = RAW.iter().find(|call| line.contains(**call)) {
            let text = format!("`{call}`: use `dial` or `client` of `doyen_support::net`");
            complaints.push(Complaint::new(path, number, text));
        } else if !is_listed && CONNECTS.iter().any(|call| line.contains(call)) {
            let text = format!(
                "an unlisted connection: add it to tests/tests/reference/timeouts.txt, \
                 tests/tests/connections/list.rs and {}",
                file!()
            );
            complaints.push(Complaint::new(path, number, text));
        }
    }
    complaints
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    #[test]
    fn each_violation_is_found() {
        let listed = "server/src/admin/doctor/a.rs";
        for (path, text, count) in [
            (listed, "dial::connect(a)", 0),
            (listed, "TcpStream::connect(a)", 1),
            (listed, "mod tests {\nTcpStream::connect(a)", 0),
            ("server/src/app/a.rs", "dial::connect(a)", 1),
            (PAGE, "\n| LDAP |", LISTED.len() - 1),
        ] {
            assert_eq!(check(&source(path, text)).len(), count, "{path}: {text}");
        }
    }
}
