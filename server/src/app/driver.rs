//! `doyen driver`: assembles the driver of one context.

use super::DriverArgs;
use super::driver_access::DriverStores;
use super::server::{Signals, start_host};
use doyen_auth::engine_user::EngineUser;
use doyen_config::{BinaryKind, Configuration, is_loopback};
use doyen_core::identity::{ClusterId, ContextId, Role};
use doyen_core::jobs::application::Tag;
use doyen_core::jobs::driver::{DriverLaunch, DriverProcess};
use doyen_core::jobs::relay::AttemptId;
use doyen_core::output::StopReason;
use doyen_core::process::Process;
use doyen_core::records::cluster::Secret;
use doyen_core::records::context::IntentNumber;
use doyen_core::records::layout::Layout;
use doyen_core::records::ownership::UploadPolicy;
use doyen_engine::attempt::take_lock;
use doyen_engine::driver_launcher::{DriverLauncher, DriverSetup, EngineDefaults, KeeperCommand};
use doyen_engine::environment::{self, DATA_FILES, PROGRAM, UI_ADDRESS};
use doyen_engine::files::data_files::{DataFiles, FileCheck};
use doyen_engine::files::fetch::{Fetcher, Results};
use doyen_engine::files::url::Downloader;
use doyen_engine::lock::DriverLock;
use doyen_engine::managers::executors::Succession;
use doyen_engine::observed::{ObservedLauncher, Publication};
use doyen_engine::paths::DriverFolder;
use doyen_engine::process_table::process_id_of_self;
use doyen_engine::spark::tables::Spread;
use doyen_engine::target::TargetPolicy;
use doyen_relay::driver::RoutedDriver;
use doyen_runtime::host::HostParts;
use doyen_stores::binaries::cache::{BinaryCache, CACHE_BYTES_MAX};
use doyen_stores::binaries::hdfs::HdfsOptions;
use doyen_stores::logs::SharedStores;
use doyen_support::exit;
use doyen_support::exit::Failure;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) async fn run(
    config: Configuration,
    args: DriverArgs,
    secret: Option<Secret>,
    policy: Option<TargetPolicy>,
) -> Result<u8, Failure> {
    let context = ContextId::new(args.context.clone());
    // E2: the lock first, then the record, then the engine.
    let (folder, lock) = locked_folder(&args, &context)?;
    let cluster = ClusterId::new(args.cluster.clone());
    let attempt = AttemptId::new(context.clone(), IntentNumber(args.intent), args.incarnation);
    let mut stores = DriverStores::open(&config, &args, &attempt, secret.clone())?;
    let publication = Publication {
        stores: SharedStores::new(Layout::new(&cluster), &stores.metadata, &stores.binaries),
        attempt: IntentNumber(args.intent),
        log_bytes_max: config.observe.log_bytes_max,
        spark_ui: config.api.spark_ui.clone(),
        relay: super::connect::relay(&config, &args, secret)?,
        folder: folder.clone(),
        context: context.clone(),
    };
    let launcher = launcher(&config, &args, &folder, lock, &stores)?;
    launcher.set_target_policy(policy.unwrap_or_else(|| TargetPolicy::of_driver(&config)));
    let launcher = ObservedLauncher::new(launcher, publication);

    let process = process_id_of_self().map_err(Failure::failed)?;
    let core = config.cluster.core.clone();
    let servers = args.servers;
    let make = move |identity, now| {
        let launch = DriverLaunch {
            identity,
            cluster: cluster.clone(),
            context: context.clone(),
            intent: IntentNumber(args.intent),
            process: process.clone(),
            servers: servers.clone(),
        };
        RoutedDriver {
            process: Process::Driver(Box::new(DriverProcess::new(core.clone(), launch, now))),
            store: stores.relayed.clone(),
        }
    };
    let parts = HostParts {
        make: Box::new(make),
        address: attempt.identity().address,
        incarnation: Some(args.incarnation),
        role: Role::Driver,
        cluster_name: config.cluster.member.name.clone(),
        metadata: stores.metadata,
        launcher: Arc::new(launcher.clone()),
        store_call: stores.timeout,
    };
    let (handle, mut stopped) = start_host(parts, &config, stores.part).await?;
    let mut signals = Signals::new()?;
    let reason = loop {
        tokio::select! {
            biased;
            reason = &mut stopped => break reason,
            reason = &mut stores.rolled_back => return Err(Failure::failed(reason)),
            again = signals.next() => {
                if again {
                    return Err(Failure::failed("stopped by a second signal"));
                }
                handle.leave();
            }
        }
    };
    let died = |error| Failure::failed(format!("the process host died: {error}"));
    if let StopReason::DriverFenced { what } = reason.map_err(died)? {
        tracing::warn!("{what}");
    }
    launcher.finish().await;
    Ok(exit::STOPPED)
}

fn locked_folder(
    args: &DriverArgs,
    context: &ContextId,
) -> Result<(DriverFolder, DriverLock), Failure> {
    let folder = DriverFolder::new(&args.data_dir, context).map_err(Failure::failed)?;
    folder.make().map_err(Failure::failed)?;
    let lock = take_lock(&args.data_dir, &folder, args.incarnation).map_err(Failure::failed)?;
    Ok((folder, lock))
}

/// What the configuration adds to the environment of jobs.
fn job_variables(config: &Configuration) -> BTreeMap<String, String> {
    let mut variables = environment::named(&config.security.isolation.job_environment);
    if let BinaryKind::Hdfs(options) = &config.storage.binaries {
        variables.extend(options.environment_of_jobs());
    }
    variables
}

fn succession(config: &Configuration, args: &DriverArgs) -> Succession {
    let cluster = ClusterId::new(args.cluster.clone());
    let context = ContextId::new(args.context.clone());
    Succession {
        tag: Tag::new(
            &cluster,
            &context,
            IntentNumber(args.intent),
            args.incarnation,
        ),
        start_timeout: config.cluster.core.times().context_init,
    }
}

/// Seed nodes count also while they are down. A single one may be only the default.
fn spread(config: &Configuration, args: &DriverArgs) -> Spread {
    let seeds = &config.cluster.member.seeds;
    Spread::of(
        seeds
            .iter()
            .filter(|_| seeds.len() > 1)
            .chain(&args.servers),
    )
    .in_data_dir(&args.data_dir)
}

fn file_check(config: &Configuration, stores: &DriverStores, context: &ContextId) -> FileCheck {
    match config.security.access.uploads {
        _ if stores.relayed.is_some() => FileCheck::Server,
        UploadPolicy::Private => FileCheck::Driver(context.clone()),
        UploadPolicy::Shared | UploadPolicy::Protected => FileCheck::Nobody,
    }
}

/// What carries out this driver's effects: its engine under a keeper.
fn launcher(
    config: &Configuration,
    args: &DriverArgs,
    folder: &DriverFolder,
    lock: DriverLock,
    stores: &DriverStores,
) -> Result<DriverLauncher, Failure> {
    let cache =
        BinaryCache::open(&config.storage.cache_dir, CACHE_BYTES_MAX).map_err(Failure::failed)?;
    let hdfs = match &config.storage.binaries {
        BinaryKind::Hdfs(options) => options.clone(),
        _ => HdfsOptions::new(""),
    };
    let downloader = Downloader::new(config.jobs.data.ca_file.clone(), hdfs);
    let user = config
        .security
        .access
        .engine_user
        .as_deref()
        .map(EngineUser::find);
    let user = user.transpose().map_err(Failure::usage)?;
    let keeper = KeeperCommand {
        program: doyen_support::own_program::path().map_err(Failure::failed)?,
        arguments: vec!["keeper".to_owned()],
        environment: user.map(EngineUser::adopt).unwrap_or_default(),
    };
    let setup = DriverSetup {
        data_dir: args.data_dir.clone(),
        context: ContextId::new(args.context.clone()),
        incarnation: args.incarnation,
        lock,
        keeper,
        binaries: Arc::new(Fetcher::new(
            Arc::clone(&stores.binaries),
            cache,
            folder.temporary(),
            downloader,
        )),
        results: Arc::new(Results(Arc::clone(&stores.binaries))),
        defaults: EngineDefaults {
            python: config.contexts.python.clone(),
            spark_master: match config.source.is_set("spark.master") {
                true => config.contexts.spark_master.clone(),
                false => String::new(),
            },
        },
    };
    let mut variables = job_variables(config);
    variables.extend(spread(config, args).variable());
    let data_files = DataFiles::new(
        Layout::new(&ClusterId::new(args.cluster.clone())),
        Arc::clone(&stores.metadata),
        Arc::clone(&setup.binaries),
        folder.data_files(),
        file_check(config, stores, &setup.context),
    );
    let address = data_files
        .serve()
        .map_err(|error| Failure::failed(format!("cannot serve data files to jobs: {error}")))?;
    if is_loopback(&config.api.http.bind) {
        variables.insert(UI_ADDRESS.into(), "127.0.0.1".into());
    }
    variables.insert(DATA_FILES.into(), address);
    variables.insert(PROGRAM.into(), folder.program().display().to_string());
    let launcher = DriverLauncher::with_variables(setup, variables).map_err(Failure::failed)?;
    launcher.set_succession(succession(config, args));
    launcher.set_project_settings(config.jobs.projects.clone());
    launcher.set_context_defaults(&config.contexts.defaults.to_string());
    if let Some(defaults) = config.job_defaults().map_err(Failure::usage)? {
        launcher.set_job_defaults(defaults.0);
    }
    Ok(launcher)
}
