//! `doyen jvm`: the part of Doyen that runs inside Spark's JVM.

use anyhow::anyhow;
use clap::{Args, Subcommand};
use doyen_config::ConfigArgs;
use doyen_config::Settings;
use doyen_config::features::connect;
use doyen_engine::environment;
use doyen_engine::request_settings::RequestSettings;
use doyen_engine::spark::class_archive::{self, Urgency};
use doyen_engine::spark::{Installation, JvmFolders, default_python, fetch_libraries};
use doyen_support::exit;
use doyen_support::text;
use std::path::PathBuf;
use std::process::ExitCode;

pub(super) const EXAMPLES: &str = "\
Examples:
  doyen jvm install                           for the Spark of SPARK_HOME, or PySpark
  doyen jvm install --config site.conf        into the data folder of that server
  doyen jvm install --spark-home /opt/spark4  for a second Spark
  javac -cp \"$(doyen jvm classpath)\" MyJob.java

The packages carry the libraries and need no network. Otherwise, without a
network: run `doyen jvm install --libraries-only --dir jvm` on another machine,
and copy that folder to DATA-DIR/jvm.";

#[derive(Debug, Subcommand)]
pub(crate) enum JvmVerb {
    /// Prepare this host: compile the API of Scala and Java jobs, and archive Spark's classes
    #[command(after_help = EXAMPLES)]
    Install {
        #[command(flatten)]
        common: JvmArgs,
        /// Only fetch the libraries into --dir, for all Scala versions; needs no Spark or Java
        #[arg(long, requires = "dir", conflicts_with = "spark_home")]
        libraries_only: bool,
        /// Also fetch Spark Connect's jar for Spark 3.5 [default: if doyen.connect.port is set]
        #[arg(long, conflicts_with = "libraries_only")]
        connect: bool,
    },
    /// Print the jars to compile a job against, joined by `:`; installs first if needed
    #[command(after_help = EXAMPLES)]
    Classpath {
        #[command(flatten)]
        common: JvmArgs,
        /// Leave out Spark's own jars, for a build that declares Spark itself
        #[arg(long)]
        without_spark: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct JvmArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// The Spark to build for [default: spark.home, SPARK_HOME, or PySpark]
    #[arg(long, value_name = "FOLDER")]
    spark_home: Option<PathBuf>,
    /// Where the jars go [default: the context setting doyen.jvm-dir, or DATA-DIR/jvm]
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
}

impl JvmVerb {
    pub(super) const fn arguments(&self) -> &JvmArgs {
        match self {
            Self::Install { common, .. } | Self::Classpath { common, .. } => common,
        }
    }
}

pub(super) fn run(verb: &JvmVerb, server: &Settings) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let outcome = runtime.map_err(anyhow::Error::from);
    match outcome.and_then(|runtime| runtime.block_on(output(verb, server))) {
        Ok(line) => {
            text::line(&line);
            ExitCode::SUCCESS
        }
        Err(error) => text::fail(exit::FAILED, &format!("{error:#}")),
    }
}

/// Looks for Spark and for the jars exactly as the driver of a context with default settings does.
async fn output(verb: &JvmVerb, server: &Settings) -> anyhow::Result<String> {
    let arguments = verb.arguments();
    let progress = |step: &str| text::error(&format!("doyen: {step}"));
    if let JvmVerb::Install {
        libraries_only: true,
        ..
    } = verb
        && let Some(folder) = &arguments.dir
    {
        let fetched = fetch_libraries(folder, &progress).await;
        fetched.map_err(anyhow::Error::msg)?;
        return Ok(format!("The libraries are in {}", folder.display()));
    }
    let mut defaults = server.context_defaults.clone();
    for (key, path) in [
        ("spark.home", &arguments.spark_home),
        ("doyen.jvm-dir", &arguments.dir),
    ] {
        if let Some(path) = path {
            let path = std::path::absolute(path)?;
            defaults[key] = path.to_string_lossy().into();
        }
    }
    let context =
        RequestSettings::of_operator(&defaults.to_string()).map_err(anyhow::Error::msg)?;
    let environment = environment::allowed();
    let spark = Installation::find(&context, &default_python(server), &environment).await;
    let spark = spark.map_err(anyhow::Error::msg)?;
    let folders = JvmFolders::new(&context, &server.data_dir, &spark, &environment);
    if let JvmVerb::Install { connect, .. } = verb
        && (*connect || server.is_set(connect::PORT))
    {
        let fetched = folders.install_connect(&progress).await;
        fetched.map_err(|error| anyhow!("cannot install Spark Connect: {error}"))?;
    }
    let part = folders.install(&progress).await;
    let part = part.map_err(|error| anyhow!("cannot install the job API: {error}"))?;
    let JvmVerb::Classpath { without_spark, .. } = verb else {
        let version = &spark.version;
        let scala = &spark.scala;
        let jar = part.jar.display();
        let installed =
            format!("The job API for Spark {version} (Scala {scala}) is installed: {jar}");
        if !class_archive::is_on(&context) {
            return Ok(installed);
        }
        let urgency = Urgency::Foreground;
        let archive = class_archive::ensure(&spark, &part, &environment, urgency, &progress);
        return Ok(match archive.await {
            Ok(file) => format!("{installed}\nThe class data archive is {}", file.display()),
            Err(why) => format!(
                "{installed}\nThere is no class data archive, so contexts start more slowly: {why}"
            ),
        });
    };
    let of_spark = if *without_spark {
        Vec::new()
    } else {
        let provided = spark.provided_jars(&environment).await;
        [spark.jars(), provided.unwrap_or_default()].concat()
    };
    let jars = [vec![part.jar], part.libraries, of_spark].concat();
    let joined = std::env::join_paths(jars)?;
    Ok(joined.to_string_lossy().into_owned())
}
