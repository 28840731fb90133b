//! The options of `spark-submit` that `doyen run` and `doyen contexts create` share.

use super::args::SettingArgs;
use super::properties_file;
use crate::client::error::Error;
use crate::client::http::Client;
use std::collections::BTreeMap;

impl SettingArgs {
    /// The file's settings, then those of `--conf`, then the options.
    pub(super) fn resolve(
        &self,
        client: &Client,
        given: &[(String, String)],
    ) -> Result<BTreeMap<String, String>, Error> {
        let mut conf = match &self.properties_file {
            None => BTreeMap::new(),
            Some(path) => properties_file::read(client, path)?,
        };
        conf.extend(given.iter().cloned());
        let number = |count: Option<u32>| count.map(|count| count.to_string());
        for (key, value) in [
            ("jars.packages", self.packages.clone()),
            ("jars.excludes", self.exclude_packages.clone()),
            ("jars.repositories", self.repositories.clone()),
            ("master", self.master.clone()),
            ("submit.deployMode", self.deploy_mode.clone()),
            ("driver.memory", self.driver_memory.clone()),
            ("driver.cores", number(self.driver_cores)),
            ("driver.extraJavaOptions", self.driver_java_options.clone()),
            ("driver.extraClassPath", self.driver_class_path.clone()),
            ("driver.extraLibraryPath", self.driver_library_path.clone()),
            ("executor.memory", self.executor_memory.clone()),
            ("executor.cores", number(self.executor_cores)),
            ("executor.instances", number(self.num_executors)),
            ("cores.max", number(self.total_executor_cores)),
            ("yarn.queue", self.queue.clone()),
            ("proxy.user", self.proxy_user.clone()),
        ] {
            conf.extend(value.map(|value| (format!("spark.{key}"), value)));
        }
        Ok(conf)
    }
}
