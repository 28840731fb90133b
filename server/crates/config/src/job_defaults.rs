//! The part of a server's configuration that jobs get: the paths in `doyen.job-config-roots`.

use super::configuration::Configuration;
use super::features::data::{JobDefaults, ROOTS};
use super::hocon::to_json_text;
use super::hocon::value::{Located, Tree};

impl Configuration {
    /// `None` if no root is listed.
    pub fn job_defaults(&self) -> anyhow::Result<Option<JobDefaults>> {
        if self.jobs.data.roots.is_empty() {
            return Ok(None);
        }
        let mut root = self.source.document()?.root;
        let paths = self
            .jobs
            .data
            .roots
            .iter()
            .map(|path| path.split('.').collect());
        let paths: Vec<Vec<&str>> = paths.collect();
        for path in paths.iter().filter(|path| root.get(path).is_none()) {
            let path = path.join(".");
            tracing::warn!("{ROOTS} lists `{path}`, which the configuration does not set");
        }
        keep(
            &mut root,
            &paths.iter().map(Vec::as_slice).collect::<Vec<_>>(),
        );
        Ok(Some(JobDefaults(to_json_text(&root).into())))
    }
}

/// Removes all that lies outside these paths. Returns whether anything is left.
fn keep(value: &mut Located, paths: &[&[&str]]) -> bool {
    if paths.iter().any(|path| path.is_empty()) {
        return true;
    }
    let Tree::Map(fields) = &mut value.tree else {
        return false;
    };
    fields.retain(|key, field| {
        let below = paths.iter().filter_map(|path| path.split_first());
        let below = below.filter_map(|(first, rest)| (*first == key.as_str()).then_some(rest));
        keep(field, &below.collect::<Vec<_>>())
    });
    !fields.is_empty()
}
