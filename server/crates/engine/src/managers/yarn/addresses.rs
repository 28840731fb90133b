//! Finds the web addresses of the ResourceManagers in Hadoop's configuration.

use crate::managers::manager::Target;
use anyhow::{anyhow, bail};
use doyen_stores::binaries::hdfs::yarn_properties;
use std::collections::BTreeMap;
use std::path::Path;

const PREFIX: &str = "yarn.resourcemanager.";

/// URLs without a path. As in Spark, `spark.hadoop.*` overrides the files.
pub(super) fn of(target: &Target) -> anyhow::Result<Vec<String>> {
    let variable = |name: &str| target.environment.get(name).cloned();
    let folders = ["HADOOP_CONF_DIR", "YARN_CONF_DIR"].map(variable);
    let folders: Vec<String> = folders.into_iter().flatten().collect();
    if folders.is_empty() {
        bail!(
            "spark.master is yarn, but neither HADOOP_CONF_DIR nor YARN_CONF_DIR is set: start \
             the server with one of them naming the directory of yarn-site.xml"
        );
    }
    // Both are on Spark's class path, where the first file of a name wins.
    let mut folders = folders.iter().map(Path::new);
    let mut values = match folders.find(|folder| folder.join("yarn-site.xml").is_file()) {
        Some(folder) => yarn_properties(folder, &variable).map_err(|error| anyhow!("{error}"))?,
        None => BTreeMap::new(),
    };
    for (key, value) in &target.properties {
        if let Some(key) = key.strip_prefix("spark.hadoop.") {
            values.insert(key.to_owned(), value.clone());
        }
    }
    addresses(&values)
}

fn addresses(values: &BTreeMap<String, String>) -> anyhow::Result<Vec<String>> {
    let get = |key: &str| values.get(&format!("{PREFIX}{key}")).map(String::as_str);
    let policy = values.get("yarn.http.policy");
    let (scheme, key, port) = if policy.is_some_and(|p| p.eq_ignore_ascii_case("HTTPS_ONLY")) {
        ("https", "webapp.https.address", 8090)
    } else {
        ("http", "webapp.address", 8088)
    };
    let address = |suffix: &str| {
        let address = get(&format!("{key}{suffix}")).map(str::to_owned);
        let host = get(&format!("hostname{suffix}"));
        match address.or_else(|| Some(format!("{}:{port}", host?))) {
            Some(address) if address.contains("${") => Err(anyhow!(
                "the address of YARN's ResourceManager is `{address}`, with an undefined variable"
            )),
            Some(address) => Ok(format!("{scheme}://{address}")),
            None => Err(anyhow!(
                "yarn-site.xml in HADOOP_CONF_DIR or YARN_CONF_DIR sets neither \
                 {PREFIX}{key}{suffix} nor {PREFIX}hostname{suffix}"
            )),
        }
    };
    let is_ha = get("ha.enabled").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    match get("ha.rm-ids").filter(|_| is_ha) {
        Some(ids) => ids
            .split(',')
            .map(|id| address(&format!(".{}", id.trim())))
            .collect(),
        None => Ok(vec![address("")?]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(lines: &str) -> anyhow::Result<String> {
        let pairs = lines.split(';').filter_map(|line| line.split_once('='));
        let values = pairs.map(|(key, value)| (key.replace("rm.", PREFIX), value.to_owned()));
        addresses(&values.collect()).map(|found| found.join(" "))
    }

    #[test]
    fn addresses_follow_hadoops_rules() {
        for (lines, expected) in [
            ("rm.hostname=a", "http://a:8088"),
            ("rm.hostname=a;rm.webapp.address=b:1", "http://b:1"),
            (
                "rm.hostname=a;yarn.http.policy=HTTPS_ONLY",
                "https://a:8090",
            ),
            ("rm.hostname=a;rm.ha.rm-ids=x,y", "http://a:8088"),
            (
                "rm.ha.enabled=true;rm.ha.rm-ids=x, y;rm.hostname.x=a;rm.webapp.address.y=b:1",
                "http://a:8088 http://b:1",
            ),
        ] {
            assert_eq!(find(lines).unwrap(), expected);
        }
    }

    #[test]
    fn a_missing_address_names_its_keys() {
        let error = find("rm.ha.enabled=true;rm.ha.rm-ids=x")
            .unwrap_err()
            .to_string();
        assert!(error.contains("yarn.resourcemanager.hostname.x"), "{error}");
        assert!(
            find("rm.hostname=${x}")
                .unwrap_err()
                .to_string()
                .contains("variable")
        );
    }
}
