//! How a context's JVM is started: the call of `spark-submit`, and the first message to the host.

use super::class_archive::Sharing;
use super::command::Start;
use super::conf::SparkConf;
use super::context_files;
use super::installation::Installation;
use super::jvm_part::JvmPart;
use super::python::Python;
use super::secrets::{REDACTION, check_in_client_mode, is_file_system_secret, is_late};
use super::site_files::SiteDefaults;
use super::{JAR, adjustments, context_config, current_user, failed, is_for_application, tables};
use crate::base::EngineBase;
use crate::environment::{DATA_FILES, POD, PROGRAM};
use crate::java_options::{java_property, kerberos_option};
use crate::keeper::protocol::{AnswerChannel, ChildInput, ChildOutput, ChildSpec};
use crate::managers::spark_submit::{is_padded, properties_text};
use crate::result::RESULT_BYTES_MAX;
use doyen_auth::engine_user::{Access, share};
use doyen_config::context_settings::HIVE;
use doyen_core::records::job::{BinaryType, ClassPathEntry, JobError};
use doyen_core::records::server_state::ClassPathItem;
use doyen_jobs::context_files::{LINK_FILES, StoredFile};
use serde_json::json;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::{NamedTempFile, TempPath};

pub(super) const DRIVER_CLASS_PATH: &str = "spark.driver.extraClassPath";
const NAMED_OBJECT_TIMEOUT: &str = "doyen.named-object-creation-timeout";
/// The package of the factories whose contexts run Python jobs only.
pub(super) const PYTHON_FACTORIES: &str = "spark.jobserver.python.";
/// After a real `OutOfMemoryError` any of Spark's threads may be dead, so the JVM ends. The JVM's
/// own caches refer softly to the classes of a replaced jar, by default for a quarter of an hour.
pub(super) const JAVA_OPTIONS: &str =
    "-XX:-UsePerfData -XX:+ExitOnOutOfMemoryError -XX:SoftRefLRUPolicyMSPerMB=20";

/// For the JVM that only prints the command line of the real one.
pub(super) const LAUNCHER_OPTIONS: &str = "-XX:TieredStopAtLevel=1 -XX:-UsePerfData";

/// Everything that the start of one JVM depends on.
pub(super) struct Submission<'a> {
    pub(super) base: &'a EngineBase,
    pub(super) spark: &'a Installation,
    pub(super) part: &'a JvmPart,
    pub(super) conf: &'a SparkConf,
    pub(super) python: &'a Python,
}

impl Submission<'_> {
    /// A private properties file with the secrets that `spark-submit` itself needs, if there are any.
    pub(super) fn secrets_file(&self) -> Result<Option<TempPath>, JobError> {
        let secrets: Vec<_> = self
            .conf
            .explicit
            .iter()
            .filter(|(key, explicit)| is_file_system_secret(key, &explicit.value))
            .map(|(key, explicit)| (key.clone(), explicit.value.clone()))
            .collect();
        if secrets.is_empty() {
            return Ok(None);
        }
        // Spark reads it instead of `spark-defaults.conf`.
        let site = SiteDefaults::read(&self.spark.home, &self.base.environment);
        let mut properties = site.map_err(failed)?.properties;
        properties.extend(secrets);
        let write = || -> io::Result<TempPath> {
            let mut file = NamedTempFile::new_in(self.base.folder.temporary())?;
            file.write_all(properties_text(&properties).as_bytes())?;
            share(file.path(), Access::Use)?;
            Ok(file.into_temp_path())
        };
        let file =
            write().map_err(|error| failed(format!("cannot write Spark's settings: {error}")));
        file.map(Some)
    }

    /// The JVM as a child of the keeper. `address` is the file with the driver's address.
    pub(super) fn child(
        &self,
        address: &Path,
        secrets: Option<&Path>,
    ) -> Result<ChildSpec, JobError> {
        let base = self.base;
        let conf = self.conf;
        if let Some(mode) = conf
            .get("spark.submit.deployMode")
            .filter(|m| *m != "client")
        {
            return Err(failed(format!(
                "the setting spark.submit.deployMode is {mode}: expected client or cluster"
            )));
        }
        let mut arguments = ["--class", "doyen.host.Main", "--deploy-mode", "client"]
            .map(str::to_owned)
            .to_vec();
        arguments.extend(secrets.map(|file| format!("--properties-file={}", file.display())));
        // Spark reports a file that cannot be read.
        let site = SiteDefaults::read(&self.spark.home, &base.environment).unwrap_or_default();
        let site_master = site
            .properties
            .get("spark.master")
            .map_or("", String::as_str);
        let master = conf.get("spark.master").unwrap_or(site_master);
        for (key, explicit) in &conf.explicit {
            // A context that an older release started must still restart.
            if base.context.attempt() == 1 {
                check_in_client_mode(key, &explicit.value, master).map_err(failed)?;
            }
            if !is_late(key, &explicit.value) {
                arguments.extend(["--conf".to_owned(), format!("{key}={}", explicit.value)]);
            }
        }
        if let Some(user) = conf.proxy_user() {
            arguments.extend(["--proxy-user".to_owned(), user.to_owned()]);
        }
        let sharing = self.sharing();
        if let Some(class_path) = sharing.as_ref().and_then(|it| it.class_path.as_ref()) {
            // `doyen.host.SparkSettings` removes it again.
            arguments.extend([
                "--conf".to_owned(),
                format!("{DRIVER_CLASS_PATH}={class_path}"),
            ]);
        }
        arguments.extend([text_of(&self.part.jar), text_of(address)]);
        let mut environment = self.python.environment_of_jvm(&base.environment);
        environment.insert("SPARK_HOME".into(), text_of(&self.spark.home));
        // The options of Spark's settings come later on the command line, so they win.
        let temporary = java_property("java.io.tmpdir", &base.folder.temporary());
        let kerberos = kerberos_option(&environment).unwrap_or_default();
        let archive = sharing.map(|it| it.java_options()).unwrap_or_default();
        let options = format!("{temporary} {JAVA_OPTIONS} {kerberos} {archive}");
        environment.insert("SPARK_SUBMIT_OPTS".into(), options);
        environment.insert("SPARK_LAUNCHER_OPTS".into(), LAUNCHER_OPTIONS.into());
        let program = self.spark.home.join("bin/spark-submit");
        Ok(ChildSpec {
            environment,
            ..engine_child(base, program, arguments)
        })
    }

    /// The class data archive, if there is one that fits.
    pub(super) fn sharing(&self) -> Option<Sharing> {
        let Self { base, part, .. } = self;
        Sharing::find(&base.settings, self.spark, &part.folders, &base.environment)
            .inspect_err(|why| tracing::debug!("no class data sharing: {why}"))
            .ok()
    }

    /// What `doyen.host.Main` makes the context from.
    pub(super) async fn start_message(&self) -> Result<Start, JobError> {
        let base = self.base;
        let conf = self.conf;
        let settings = &base.settings;
        let late: BTreeMap<_, _> = conf
            .explicit
            .iter()
            .filter(|(key, explicit)| is_late(key, &explicit.value) || is_padded(&explicit.value))
            .map(|(key, explicit)| (key.clone(), explicit.value.clone()))
            .collect();
        let is_application = is_for_application(settings);
        // The job API's libraries would hide an application's own versions.
        let libraries = self.part.libraries.iter().filter(|_| !is_application);
        let mut class_path: Vec<String> = libraries.map(|l| text_of(l)).collect();
        class_path.extend(self.class_path().await?);
        let hive = settings.switch(HIVE);
        let missing = "Scala and Java jobs need the job API, which is not installed on this host \
                       for this Spark: run `doyen jvm install` there, then create the context again";
        Ok(Start {
            name: base.context.name.clone(),
            application: is_application,
            proxies_ui: base.view.proxies_ui(),
            spare: base.context.is_spare(),
            tag: base.succession.map(|succession| succession.tag.to_string()),
            settings: base.context.settings.clone(),
            context_config: context_config::of(&base.context, settings),
            explicit: conf.explicit.keys().cloned().collect(),
            late_conf: late,
            defaults: self.defaults(),
            adjustments: adjustments::of(base),
            default_master: conf
                .get("spark.master")
                .is_none()
                .then(|| conf.default_master(settings)),
            class_path,
            files: context_files::fetch(base).await?,
            factory: settings.factory(),
            factory_is_default: settings.state().is_defaulted("context-factory"),
            job_api_missing: self.part.libraries.is_empty().then_some(missing),
            hive: (hive || settings.has(HIVE)).then_some(hive),
            hive_is_default: hive && !settings.has(HIVE),
            has_logins: current_user::is_login(base),
            restarts: base.context.restart_policy().is_some(),
            keeps_caches: settings.flag("doyen.sql.keep-caches"),
            packages: base.folder.packages(),
            work: base.folder.work(),
            temporary: base.folder.temporary(),
            link_folder: settings.flag(LINK_FILES).then(|| base.folder.work()),
            program: base.environment.get(PROGRAM).cloned(),
            data_files: base.environment.get(DATA_FILES).cloned(),
            warehouse: tables::warehouse(&base.folder, &base.context, settings)?,
            named_timeout_ms: self.named_object_timeout()?.as_millis(),
            result_bytes_max: RESULT_BYTES_MAX,
        })
    }

    /// Not `spark.local.dir`, which Spark warns of. Without it Spark uses `java.io.tmpdir`.
    pub(super) fn defaults(&self) -> BTreeMap<String, String> {
        let factory = self.base.settings.factory();
        let runs_python = factory.is_none_or(|factory| factory.starts_with(PYTHON_FACTORIES));
        let has_pyspark = self.spark.home.join("python/lib/pyspark.zip").is_file();
        let mut defaults = vec![("spark.ui.port", "0"), ("spark.redaction.regex", REDACTION)];
        if self.base.view.proxies_ui() {
            // With it, every viewer could force full garbage collections.
            defaults.push(("spark.ui.heapHistogramEnabled", "false"));
        }
        if let Some(folder) = self.base.view.event_log_dir() {
            defaults.extend([
                ("spark.eventLog.enabled", "true"),
                ("spark.eventLog.dir", folder),
            ]);
        }
        let is_shared = !is_for_application(&self.base.settings);
        if is_shared {
            // Else the tasks of Spark 4's SQL do not get the jars and files of jobs.
            defaults.push(("spark.sql.artifact.isolation.enabled", "false"));
        }
        if is_shared && self.base.settings.switch(HIVE) {
            defaults.push((HIVE, "true"));
        }
        if is_shared && runs_python && has_pyspark {
            // As for an application that PySpark starts.
            defaults.extend([
                ("spark.yarn.isPython", "true"),
                ("spark.rdd.compress", "true"),
            ]);
        }
        // It then owns the executors' pods, which must be in its namespace. This cannot be a setting
        // of the context, because a context may start on any server.
        let pod = self.base.environment.get(POD);
        if let Some((namespace, name)) = pod.and_then(|pod| pod.split_once('/'))
            && self.conf.get("spark.kubernetes.namespace") == Some(namespace)
        {
            defaults.push(("spark.kubernetes.driver.pod.name", name));
        }
        let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
        let defaults = defaults.into_iter().map(owned);
        defaults.chain(self.conf.defaults.clone()).collect()
    }

    fn named_object_timeout(&self) -> Result<Duration, JobError> {
        let Some(text) = self.base.settings.for_jobs().text(NAMED_OBJECT_TIMEOUT) else {
            return Ok(Duration::from_secs(60));
        };
        doyen_config::duration(&text).ok_or_else(|| {
            failed(format!(
                "the setting {NAMED_OBJECT_TIMEOUT} is `{text}`: expected a time, as `60 s`"
            ))
        })
    }

    /// The context's class path, which the server fixed when the context was created: URIs as they
    /// are, and copies of uploaded jars.
    pub(super) async fn class_path(&self) -> Result<Vec<String>, JobError> {
        let entries = &self.base.settings.state().class_path;
        let mut jars = Vec::new();
        for entry in entries
            .iter()
            .filter(|entry| StoredFile::of(entry).is_none())
        {
            jars.push(match entry {
                ClassPathItem::Uri(uri) => uri.clone(),
                ClassPathItem::Stored { name, hash, .. } => self.uploaded(name, hash).await?,
                _ => {
                    return Err(failed(format!(
                        "{} is not an entry of a class path",
                        json!(entry)
                    )));
                }
            });
        }
        Ok(jars)
    }

    async fn uploaded(&self, name: &str, hash: &str) -> Result<String, JobError> {
        let base = self.base;
        let entry = ClassPathEntry {
            name: name.to_owned(),
            binary_type: BinaryType::Jar,
            hash: Some(hash.to_owned()),
        };
        let fetched = base.setup.binaries.fetch(&entry).await?;
        let copy = base
            .copies
            .of(fetched, &entry, base.context.id.as_str(), &JAR);
        Ok(text_of(&copy.await?.keep()))
    }
}

fn text_of(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// The keeper's child that is a context's JVM, or stands for it.
pub(super) fn engine_child(
    base: &EngineBase,
    program: PathBuf,
    arguments: Vec<String>,
) -> ChildSpec {
    ChildSpec {
        child: "engine".to_owned(),
        program,
        arguments,
        environment: base.environment.clone(),
        directory: base.folder.work(),
        input: ChildInput::File("/dev/null".into()),
        output: ChildOutput::Both,
        log: base.folder.engine_log(),
        answer: AnswerChannel::None,
        shares_lock: true,
    }
}
