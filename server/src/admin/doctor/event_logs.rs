//! Checks `doyen.spark-ui.event-log-dir`, if it is a local folder. Spark does not create it.

use crate::admin::finding::Finding;
use std::path::Path;

pub(super) fn check(folder: Option<&str>) -> Option<Finding> {
    let folder = folder?;
    let path = Path::new(folder.strip_prefix("file:").unwrap_or(folder));
    let remedy = "create it, or correct doyen.spark-ui.event-log-dir: no context starts without it. \
                  A folder in HDFS is written hdfs:///PATH";
    path.is_absolute().then(|| match path.is_dir() {
        true => Finding::ok("events", format!("{folder} exists")),
        false => Finding::warning(
            "events",
            format!("{folder} is no folder of this host"),
            remedy,
        ),
    })
}
