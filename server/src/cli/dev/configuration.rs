//! The settings of the server of `doyen dev`.

use super::folder::{self, DevFolder};
use super::ports::Ports;
use super::report;
use doyen_config::{ConfigArgs, Configuration, Input, Scope, StoreKind};
use doyen_engine::environment;
use doyen_engine::spark::{Installation, site_files};
use doyen_support::exit::Failure;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::Path;

const FOR_A_SITE: &str = "use `doyen server` for that";
/// The keys that the user's settings must leave alone, each with what to do instead.
const FIXED: [(&str, &str); 7] = [
    ("doyen.data-dir", "use --data-dir"),
    ("spark.jobserver.port", "use --port"),
    ("spark.jobserver.bind-address", FOR_A_SITE),
    ("spark.jobserver.ha.masters", FOR_A_SITE),
    ("akka.remote.netty.tcp.hostname", FOR_A_SITE),
    ("akka.remote.netty.tcp.port", FOR_A_SITE),
    ("doyen.stop-drivers", FOR_A_SITE),
];

/// Writes the server's file, and reads it with the user's settings on top.
pub(super) fn write(
    folder: &DevFolder,
    ports: Ports,
    user: &ConfigArgs,
) -> Result<Configuration, Failure> {
    let mut text = text(folder.path(), ports);
    let file = folder.configuration();
    if let Some(named) = &user.config {
        let unusable = |why: &dyn std::fmt::Display| {
            Failure::usage(format!("--config {}: {why}", named.display()))
        };
        let found = fs::canonicalize(named).map_err(|error| unusable(&error))?;
        if found == file {
            return Err(unusable(
                &"each start replaces this file: put your settings into another",
            ));
        }
        let _ = writeln!(text, "include required(file({}))", quoted(&found));
    }
    folder::write(&file, &text)?;
    read(&file, &user.set)
}

fn text(data_dir: &Path, ports: Ports) -> String {
    let Ports {
        http,
        cluster,
        connect,
    } = ports;
    format!(
        "# Each start of `doyen dev` replaces this file. Add settings with --config or --set.\n\
         doyen.defaults = \"0.6\"\n\
         doyen.data-dir = {}\n\
         doyen.stop-drivers = true\n\
         doyen.spares.warm {{ applications = 1, wait = on }}\n\
         spark.jobserver.port = {http}\n\
         akka.remote.netty.tcp.port = {cluster}\n\
         doyen.connect.port = {connect}\n",
        quoted(data_dir)
    )
}

fn read(file: &Path, overrides: &[String]) -> Result<Configuration, Failure> {
    let input = Input::File(Some(file));
    let (config, found) = Configuration::inspect(input, overrides, BTreeMap::new(), Scope::Server);
    let Some(config) = config.filter(|_| found.errors.is_empty()) else {
        let errors: Vec<String> = found.errors.iter().map(ToString::to_string).collect();
        return Err(Failure::usage(errors.join("\ndoyen: ")));
    };
    let own = format!("{}:", file.display());
    for (key, remedy) in FIXED {
        let place = config.source.keys.get(key).and_then(|it| it.place());
        if let Some(place) = place.filter(|place| !place.starts_with(&own)) {
            let message = format!("{place}: `doyen dev` chooses {key} itself; {remedy}");
            return Err(Failure::usage(message));
        }
    }
    if config.security.tls.https.is_some() || !matches!(config.storage.store, StoreKind::Embedded) {
        let message = format!("`doyen dev` has neither HTTPS nor another store; {FOR_A_SITE}");
        return Err(Failure::usage(message));
    }
    for warning in found.warnings() {
        report::warn(&warning);
    }
    Ok(config)
}

/// Has Spark log only warnings from its first line on, which `spark.log.level` cannot. Spark's own
/// files win if they say anything about that.
pub(super) fn write_logging(folder: &DevFolder, spark: &Installation) -> Result<(), Failure> {
    const KEY: &str = "spark.driver.defaultJavaOptions";
    let variables = environment::allowed();
    if site_files::configure_logging(&spark.home, &variables) {
        return Ok(());
    }
    let logging = folder.path().join("log4j2.properties");
    folder::write(&logging, include_str!("log4j2.properties"))?;
    // Spark splits the options at spaces, and a URL has none.
    let url = url::Url::from_file_path(&logging)
        .map_err(|()| Failure::failed("--data-dir is no absolute path"))?;
    // Log4j prefers the spelling `log4j2.`, so with this one a run's own file wins in both.
    let own = site_files::setting(&spark.home, &variables, KEY).unwrap_or_default();
    let option = Value::from(format!("\"-Dlog4j.configurationFile={url}\" {own}").trim_end());
    let file = folder.configuration();
    let text = fs::read_to_string(&file).map_err(folder::unwritable(&file))?;
    // Before the user's settings, which may replace it.
    let setting = format!("\nspark.context-settings.{KEY} = {option}\n");
    folder::write(&file, &text.replacen('\n', &setting, 1))
}

fn quoted(path: &Path) -> Value {
    path.to_string_lossy().into()
}
