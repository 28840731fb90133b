//! Reads a configuration once, into the one value from which a process takes all its settings.

use super::checks::{self, Context};
use super::features::{
    access, callbacks, cluster_mode, connect, downing, engine_user, isolation, lifecycle, locks,
    observe, quotas, recorder, spares, tls,
};
use super::hocon::{Input, Parsed, parse};
use super::key::Kind;
use super::report::{Report, Source, problem};
use super::stores::{self, hdfs};
use super::subjects::{
    ApiConfig, ClusterConfig, ContextsConfig, JobsConfig, SecurityConfig, SourceConfig,
    StorageConfig,
};
use super::types::{BinaryKind, Http, Jobs, StoreKind};
use super::values::Values;
use super::versioned_defaults::{DefaultsVersion, Exposure};
use super::{context_settings, defaults, keys, protection, spray, times};
use doyen_support::named_file;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// What stands for `infinite`: long enough for any request, short enough for sums of times.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// Paths that need not exist before the first start.
const CREATED: [&str; 3] = [
    "doyen.data-dir",
    "doyen.access.audit-log",
    stores::BINARIES_DIR,
];

/// The settings of a process, by subject.
#[derive(Clone, Debug)]
pub struct Configuration {
    pub source: SourceConfig,
    pub api: ApiConfig,
    pub cluster: ClusterConfig,
    pub storage: StorageConfig,
    pub contexts: ContextsConfig,
    pub jobs: JobsConfig,
    pub security: SecurityConfig,
    pub observe: observe::ObserveSettings,
    pub recorder: recorder::RecorderSettings,
}

/// What is checked of this host, besides the configuration itself.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// This machine is no host of the site, and lacks its files and credentials.
    Nothing,
    /// A driver that reaches the stores through servers. It has no stores and no private key.
    Attempt,
    /// The files and credentials that every process needs to reach the stores.
    Stores,
    /// Also those that only a server needs.
    Server,
}

impl Configuration {
    /// Reads as much as possible. The report has all findings, including errors; an invalid value
    /// is replaced by its default. `variables` override those of the environment.
    pub fn inspect(
        input: Input<'_>,
        overrides: &[String],
        variables: BTreeMap<String, String>,
        scope: Scope,
    ) -> (Option<Self>, Report) {
        let mut environment = defaults::variables();
        environment.extend(variables);
        let file = input.file();
        let mut report = Report::default();
        let Parsed {
            mut document,
            snapshot,
            assignments,
            mut hidden,
        } = match parse(
            input,
            overrides,
            &defaults::text(),
            &environment,
            Some(protection::concerns),
        ) {
            Ok(parsed) => parsed,
            Err((sources, fault)) => {
                let problem = problem(&sources, file.as_deref(), &fault);
                report.errors.push(problem);
                return (None, report);
            }
        };
        for (origin, path) in &document.missing_includes {
            let place = document.sources.place(*origin);
            let shown = path.display();
            let note = format!("{place}: the included file {shown} does not exist");
            report.notes.push(note);
        }
        protection::check(&document, &assignments, &mut report);
        spray::rename(&mut document, &mut report);
        downing::rename(&mut document, &mut report);
        let version = DefaultsVersion::of_document(&document, &mut report);
        version.rearrange(&mut document, &mut hidden, &mut report);
        context_settings::file::keep_hidden(&mut document, hidden, &mut report);
        context_settings::file::check(&document, &mut report);
        let locks = locks::read(&document, &mut report);
        let mut values = Values::read(Some(&document), &mut report);
        let exposure = match scope {
            Scope::Attempt => Exposure::OF_DRIVER,
            Scope::Nothing | Scope::Stores | Scope::Server => Exposure::of(&values),
        };
        version.apply(&mut values, exposure);
        values.describe(&mut report);
        let mut context = Context {
            values: &values,
            report: &mut report,
            is_site_host: scope != Scope::Nothing,
        };
        let source = SourceConfig {
            file,
            overrides: overrides.to_vec(),
            defaults: version,
            newer_defaults: version.differences(&document, &values, exposure),
            environment: document.environment,
            keys: values.sources(),
            snapshot,
        };
        let configuration = build(&mut context, source, scope, locks);
        report.cut();
        (configuration, report)
    }

    /// Whether a server that was refused with this report may start later with the same text: the
    /// text is valid, and names a file or an account that is missing, as before a mount at boot.
    pub fn waits_for_host(&self, report: &Report) -> bool {
        let input = Input::Snapshot(&self.source.snapshot);
        let overrides = &self.source.overrides;
        let (_, alone) = Self::inspect(input, overrides, BTreeMap::new(), Scope::Nothing);
        let mut keys = report
            .errors
            .iter()
            .filter_map(|error| error.key.as_deref());
        alone.errors.is_empty() && keys.any(|key| self.lacks(key, report))
    }

    /// Whether something is missing that the error of this key may be about.
    fn lacks(&self, key: &str, report: &Report) -> bool {
        if key == engine_user::KEY {
            let name = self.security.access.engine_user.as_deref();
            return name.is_some_and(engine_user::is_missing);
        }
        if key == hdfs::DIR {
            let folder = std::env::var_os("HADOOP_CONF_DIR");
            return folder.is_some_and(|folder| !Path::new(&folder).exists());
        }
        // The error about a private key names the key of its certificate.
        let block = |key: &str| key.rsplit_once('.').map(|(block, _)| block.to_owned());
        let mut paths = paths(report).filter(|(other, _)| block(other) == block(key));
        paths.any(|(other, path)| !CREATED.contains(&other) && !path.exists())
    }
}

/// The report has its errors in the order of these reads.
fn build(
    context: &mut Context<'_>,
    mut source: SourceConfig,
    scope: Scope,
    locks: locks::Locks,
) -> Option<Configuration> {
    let values = context.values;
    let data_dir = checks::data_dir(context);
    let member = checks::cluster(context);
    let http = http(values);
    checks::http(context, &http, &member);
    let stores = match scope {
        Scope::Attempt => (StoreKind::Embedded, BinaryKind::Files),
        Scope::Nothing | Scope::Stores | Scope::Server => stores::stores(context, &member),
    };
    checks::features(context);
    let strategy = downing::read(context, member.seeds.len());
    let access = access::read(context);
    let quotas = quotas::read(context, &access);
    let callbacks = callbacks::read(context);
    let cluster_mode = cluster_mode::read(context, &locks);
    let connect = connect::read(context);
    let jobs = JobsConfig::read(context, jobs(values), callbacks);
    let api = ApiConfig::read(context, http, connect);
    let observe = observe::read(context);
    let recorder = recorder::read(context);
    let spares = spares::read(context);
    let stops_drivers = lifecycle::stops_drivers(context);
    let mut security = SecurityConfig {
        access,
        isolation: isolation::read(context),
        quotas,
        tls: match scope {
            Scope::Attempt => tls::read_for_attempt(context),
            Scope::Nothing | Scope::Stores | Scope::Server => tls::read(context),
        },
        token_file: None,
    };
    if scope == Scope::Server {
        jobs.verify(context);
        security.verify(context);
        locks.verify(&security.access, context.report);
        refuse_pipes_of_drivers(context);
    }
    let core = times::core(context, &member.seeds, api.http.request_timeout)?;
    security.token_file = checks::path(context, "doyen.token-file");
    let storage = StorageConfig::read(context, data_dir, stores)?;
    if let BinaryKind::S3(options) = &storage.binaries {
        source.environment.extend(options.variables());
    }
    let version = source.defaults;
    Some(Configuration {
        source,
        api,
        cluster: ClusterConfig {
            member,
            core: core.with_strategy(strategy),
            stable_after: values.time("custom-downing.stable-after"),
        },
        storage,
        contexts: ContextsConfig::new(values, version, locks, spares, cluster_mode, stops_drivers),
        jobs,
        security,
        observe,
        recorder,
    })
}

fn http(values: &Values) -> Http {
    let time = |key| values.maybe_time(key).unwrap_or(FOREVER);
    Http {
        bind: values.text("spark.jobserver.bind-address"),
        port: values.port("spark.jobserver.port"),
        request_timeout: time("akka.http.server.request-timeout"),
        idle_timeout: time("akka.http.server.idle-timeout"),
        max_content_length: values.size("akka.http.server.parsing.max-content-length"),
        allowed_origins: values.names("doyen.allowed-origins"),
        host_names: values.names("doyen.host-names"),
    }
}

fn jobs(values: &Values) -> Jobs {
    let max = values.whole("spark.jobserver.max-jobs-per-context");
    Jobs {
        max_jobs_per_context: u32::try_from(max).unwrap_or(u32::MAX),
        short_timeout: values.time("spark.jobserver.short-timeout"),
        context_creation_timeout: values.time("spark.jobserver.context-creation-timeout"),
        context_deletion_timeout: values.time("spark.jobserver.context-deletion-timeout"),
        forked_jvm_init_timeout: values.time("spark.context-settings.forked-jvm-init-timeout"),
        context_init_timeout: values.time("spark.context-settings.context-init-timeout"),
        dao_cleanup_after: values.time("spark.jobserver.dao-cleanup-after"),
    }
}

/// Refuses files that only this process can read, where drivers must read them too.
fn refuse_pipes_of_drivers(context: &mut Context<'_>) {
    let is_own = |path: &Path| {
        let own = ["/dev/fd", "/dev/stdin", "/proc/self"];
        named_file::is_pipe(path) || own.iter().any(|start| path.starts_with(start))
    };
    let keys: Vec<String> = paths(context.report)
        .filter(|(key, path)| cluster_mode::is_for_drivers(key) && is_own(path))
        .map(|(key, _)| key.to_owned())
        .collect();
    for key in keys {
        let message = "drivers read this file too, so it cannot be a pipe or a descriptor of the \
                       server: name a regular file";
        context.refuse(&key, message);
    }
}

/// The keys that are set to a path.
fn paths(report: &Report) -> impl Iterator<Item = (&str, &Path)> {
    let is_path = |key: &str| keys::row(key).is_some_and(|row| row.kind == Kind::Path);
    let rows = report.understood.iter();
    rows.filter(move |row| row.source != Source::Default && is_path(&row.key))
        .map(|row| {
            let path = row.value.strip_prefix("file:").unwrap_or(&row.value);
            (row.key.as_str(), Path::new(path))
        })
}
