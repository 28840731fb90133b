//! What substitutions in a configuration file can name besides its own keys and the environment.
//!
//! spark-jobserver resolves its file over the JVM's system properties and its default file. These
//! values serve substitutions only: a key that the file does not set still counts as not set.

use super::keys::all;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

/// Defaults of spark-jobserver 0.11 for keys that have none in the table of keys.
const SPARK_JOBSERVER: &str = r#"
spark.webUrlPort = 8080
spark.jobserver {
  context-per-jvm = false
  cache-on-upload = true
  dao-timeout = 6s
  kill-context-on-supervisor-down = false
  manager-initialization-timeout = 40s
  named-object-creation-timeout = 60 s
  network-address-resolver = akka
  yarn-context-creation-timeout = 40 s
}
spark.context-settings {
  python.paths = []
  streaming { batch_interval = 1000, stopGracefully = true, stopSparkContext = true }
  launcher.spark.driver.memory = 1g
}
akka.remote.netty.tcp {
  send-buffer-size = 20 MiB
  receive-buffer-size = 20 MiB
  maximum-frame-size = 10 MiB
}
akka.cluster {
  failure-detector { acceptable-heartbeat-pause = 3s, threshold = 12.0 }
  singleton { singleton-name = context-supervisor, role = supervisor }
  singleton-proxy { singleton-name = context-supervisor, role = supervisor }
}
custom-downing.down-removal-margin = 1s
"#;

/// All defaults, as HOCON.
pub(super) fn text() -> String {
    let mut text = SPARK_JOBSERVER.to_owned();
    for row in all() {
        if let Some(default) = row.default {
            let _ = writeln!(text, "{} = {default}", row.key);
        }
    }
    text
}

/// The environment, and the system properties of a JVM that do not describe Java itself.
pub(super) fn variables() -> BTreeMap<String, String> {
    let mut variables: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    let text = |path: &Path| path.to_str().map(str::to_owned);
    let fixed = |value: &str| Some(value.to_owned());
    for (name, value) in [
        ("user.name", whoami::username().ok()),
        ("user.home", std::env::home_dir().as_deref().and_then(text)),
        (
            "user.dir",
            std::env::current_dir().ok().as_deref().and_then(text),
        ),
        ("java.io.tmpdir", fixed("/tmp")),
        ("file.separator", fixed("/")),
        ("path.separator", fixed(":")),
        ("line.separator", fixed("\n")),
    ] {
        variables.extend(value.map(|value| (name.to_owned(), value)));
    }
    variables
}
