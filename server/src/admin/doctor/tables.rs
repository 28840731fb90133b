//! Checks where contexts would keep their tables.

use crate::admin::finding::Finding;
use doyen_config::{Settings, StoreKind};
use doyen_core::jobs::application::is_cluster_mode;
use doyen_engine::environment;
use doyen_engine::spark::Installation;
use doyen_engine::spark::tables::{Place, Places, Spread};
use serde_json::Value;

const CHECK: &str = "tables";
const REMEDY: &str = "give Spark a shared metastore, and set spark.sql.warehouse.dir to shared \
                      storage (see Tables in the manual)";

pub(super) fn check(server: &Settings, spark: &Installation) -> Vec<Finding> {
    let cluster = &server.cluster;
    let spread = match Spread::of(cluster.seeds.iter().chain([&cluster.address])) {
        Spread::OneHost if matches!(server.store, StoreKind::Embedded) => Spread::OneServer,
        spread => spread,
    };
    let defaults = &server.context_defaults;
    let mut findings = vec![judge("by default", defaults, spread, spark)];
    for (name, own) in &server.contexts {
        let mut settings = defaults.clone();
        overlay(&mut settings, own);
        if settings["doyen"]["engine"] != "process" {
            let subject = format!("in the context {name}");
            findings.push(judge(&subject, &settings, spread, spark));
        }
    }
    findings
}

fn overlay(below: &mut Value, above: &Value) {
    match (below, above) {
        (Value::Object(below), Value::Object(above)) => {
            for (key, value) in above {
                overlay(below.entry(key).or_insert(Value::Null), value);
            }
        }
        (below, above) => *below = above.clone(),
    }
}

fn judge(subject: &str, settings: &Value, spread: Spread, spark: &Installation) -> Finding {
    let settings = settings.to_string();
    let Places { catalog, files } = match Places::predict(&settings, spark, &environment::allowed())
    {
        Ok(places) => places,
        Err(error) => return Finding::warning(CHECK, format!("{error:#}"), "correct that file"),
    };
    let places = format!(
        "the catalog is in {}, and the files are in {}",
        title(catalog),
        title(files)
    );
    let can_lose = |place| match place {
        Place::Memory | Place::DriverFolder => true,
        Place::DataDirectory => spread != Spread::OneServer,
        Place::LocalPath => spread == Spread::Hosts || is_cluster_mode(&settings),
        Place::Shared => false,
    };
    match can_lose(catalog) || can_lose(files) {
        true => {
            let evidence = format!("{subject}, tables can be lost: {places}");
            Finding::warning(CHECK, evidence, REMEDY)
        }
        false => Finding::ok(CHECK, format!("{subject}, {places}")),
    }
}

const fn title(place: Place) -> &'static str {
    match place {
        Place::Memory => "the driver's memory",
        Place::DriverFolder => "the driver's folder",
        Place::DataDirectory => "one server's data directory",
        Place::LocalPath => "one host's folder (unless all hosts mount it)",
        Place::Shared => "shared storage",
    }
}
