//! Alternatives to the embedded store, local files and the machine's Python.

use super::Options;
use crate::services::hdfs::Hdfs;
use crate::services::spark;
use anyhow::Result;
use std::path::Path;

impl Options {
    /// Keeps binaries in this HDFS.
    pub fn use_hdfs(&mut self, hdfs: &Hdfs) {
        // core-site.xml names the HDFS.
        self.extra.push_str(
            "\nspark.jobserver.binarydao { class = spark.jobserver.io.HdfsBinaryDAO\n\
             dir = \"/jobserver/binaries\" }\n",
        );
        let folder = hdfs.config_dir().display().to_string();
        self.environment
            .push(("HADOOP_CONF_DIR".to_owned(), folder));
    }

    /// Runs Spark with this Python and its PySpark, in place of any other Spark of the user's.
    ///
    /// # Errors
    /// There is no PySpark.
    pub fn use_spark(&mut self, python: &Path) -> Result<()> {
        let home = spark::home(python)?.display().to_string();
        self.environment.push(("SPARK_HOME".to_owned(), home));
        self.python = Some(python.to_owned());
        Ok(())
    }

    /// Keeps records in ZooKeeper, at these `HOST:PORT` with commas.
    pub fn use_zookeeper(&mut self, servers: &str) {
        self.extra.push_str(&format!(
            "\ndoyen.store = zookeeper\n\
             spark.jobserver.zookeeperdao.connection-string = \"{servers}\"\n"
        ));
    }

    /// Keeps records in PostgreSQL, at this URL.
    pub fn use_postgres(&mut self, url: &str) {
        self.extra.push_str(&format!(
            "doyen {{ store = postgres, postgres.url = \"{url}\" }}\n"
        ));
    }
}
