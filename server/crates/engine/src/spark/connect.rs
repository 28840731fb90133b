//! Spark Connect's service in a context's JVM, and the jar that Spark 3.5 needs for it.

use super::command::ConnectSetup;
use super::installation::Installation;
use doyen_support::net::tunnel::Offer;
use serde::Deserialize;
use std::path::Path;

const JAR_PREFIX: &str = "spark-connect_2.12-";

/// The SHA-256 of the jar by the patch level of Spark 3.5, ascending.
const CHECKSUMS: [(u32, &str); 5] = [
    (
        0,
        "776948361a17cc1f02094dfc0ab50a9fd9b40e815b30f4d8d17a21a9cecbfdd2",
    ),
    (
        1,
        "d03cdc650a969c72065823875fc7efe1063e35ce01acf4230369e274ae668a6c",
    ),
    (
        4,
        "cc57dc35cc66a2a362ec179e2f83f0d904217521c600cff947d7d05c34c5afef",
    ),
    (
        5,
        "ad64f1d0ab7ca629ff47e208cb122a3cea8a24d96c85e0873c355112315f6668",
    ),
    (
        7,
        "15366e21273a874c760b51fa00743a2acb8fa78642cc35d7a076a3ade0c5eef6",
    ),
];

/// The running service. No `Debug`: it holds a secret.
#[derive(Clone, Deserialize)]
pub(crate) struct ConnectService {
    /// On loopback.
    pub(crate) port: u16,
    #[serde(flatten)]
    pub(crate) offer: Offer,
}

/// `python` runs the UDFs of clients.
pub(super) fn setup(spark: &Installation, jar: Option<&Path>, python: String) -> ConnectSetup {
    let remedy = match pinned_jar(spark) {
        Some(_) => "run `doyen jvm install --connect` on every server",
        None => "put the jar spark-connect of this Spark on the context's class path",
    };
    let version = &spark.version;
    ConnectSetup {
        jar: jar.map(Path::to_owned),
        python,
        remedy: format!(
            "Spark {version} lacks the service's jar: {remedy}, then create the context again"
        ),
    }
}

/// The name of the jar for exactly this version of Spark.
pub(super) fn jar_name(version: &str) -> String {
    format!("{JAR_PREFIX}{version}.jar")
}

pub(super) fn is_connect_jar(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| name.starts_with(JAR_PREFIX))
}

/// The path at Maven Central and the checksum of the newest known jar that is not newer than this Spark.
pub(super) fn pinned_jar(spark: &Installation) -> Option<(String, &'static str)> {
    if spark.line() != (3, 5) || spark.scala != "2.12" {
        return None;
    }
    let patch = spark.version.split(|c: char| !c.is_ascii_digit()).nth(2)?;
    let patch: u32 = patch.parse().ok()?;
    let (patch, sha256) = CHECKSUMS.into_iter().rfind(|(known, _)| *known <= patch)?;
    let version = format!("3.5.{patch}");
    let name = jar_name(&version);
    let path = format!("org/apache/spark/spark-connect_2.12/{version}/{name}");
    Some((path, sha256))
}
