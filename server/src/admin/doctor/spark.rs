//! Checks Spark, Java and Python, as the driver of a context with default settings finds them.

use crate::admin::finding::{Finding, Verdict};
use anyhow::anyhow;
use doyen_config::PYTHON_KEY;
use doyen_config::Settings;
use doyen_core::jobs::application::is_cluster_mode;
use doyen_engine::environment;
use doyen_engine::request_settings::RequestSettings;
use doyen_engine::spark::class_archive::{Sharing, Unusable};
use doyen_engine::spark::{Installation, JvmFolders, default_python, site_files};
use doyen_support::text::cut;
use std::path::Path;
use std::process::Stdio;
use tokio::process::Command;

const PYTHON_VERSION: &str = "import sys\n\
                              print('Python', sys.version.split()[0])\n\
                              sys.exit(sys.version_info < (3, 8))";

pub(super) async fn spark(server: &Settings, is_default: bool, has_connect: bool) -> Vec<Finding> {
    // With another default engine, only contexts that ask for Spark need it.
    let verdict = if is_default {
        Verdict::Fail
    } else {
        Verdict::Warn
    };
    let context = match RequestSettings::of_operator(&server.context_defaults.to_string()) {
        Ok(context) => context,
        Err(why) => {
            return vec![Finding::failed(
                "spark",
                why,
                "correct spark.context-settings",
            )];
        }
    };
    let environment = environment::allowed();
    let spark = match Installation::find(&context, &default_python(server), &environment).await {
        Ok(spark) => spark,
        Err(error) => {
            let default = "set SPARK_HOME to an installation of Spark 3.5 or later";
            let remedy = error.remedy.as_deref().unwrap_or(default);
            return vec![Finding::new(verdict, "spark", error.problem, remedy)];
        }
    };
    let version = &spark.version;
    let scala = &spark.scala;
    let home = spark.home.display();
    let evidence = format!("Spark {version} for Scala {scala} in {home}");
    let mut findings = vec![Finding::ok("spark", evidence)];
    findings.extend(obstacles(has_connect, &spark, verdict).await);
    for warning in spark.warnings() {
        let remedy = "use Spark 3.5, 4.1 or 4.3 with Java 17";
        findings.push(Finding::warning("spark", warning, remedy));
    }
    let python = first_line(Path::new(&default_python(server)), &["--version"]).await;
    // The check `python` reports one that does not work.
    if let Some(warning) = python.ok().and_then(|it| spark.python_warning(&it)) {
        let remedy = format!("set {PYTHON_KEY} to one of those");
        findings.push(Finding::warning("python", warning, &remedy));
    }
    for warning in site_files::warnings(&spark.home, &environment) {
        let remedy = "save it as UTF-8 without a byte order mark, with LF line ends";
        findings.push(Finding::warning("spark", warning, remedy));
    }
    findings.push(match first_line(&spark.java, &["-version"]).await {
        Ok(version) => Finding::ok("java", version),
        Err(why) => Finding::new(verdict, "java", why, "install Java 17 and set JAVA_HOME"),
    });
    let folders = JvmFolders::new(&context, &server.data_dir, &spark, &environment);
    findings.push(if folders.has_libraries() {
        Finding::ok(
            "job-api",
            "the libraries of Scala and Java jobs are installed",
        )
    } else {
        let evidence =
            "the API of Scala and Java jobs is not installed; Python jobs do not need it";
        Finding::warning(
            "job-api",
            evidence,
            "start the server, which fetches it, or run `doyen jvm install` with this --config",
        )
    });
    if !is_cluster_mode(&server.context_defaults.to_string()) {
        let found = Sharing::find(&context, &spark, folders.all(), &environment);
        findings.push(class_archive(found));
    }
    findings.extend(super::tables::check(server, &spark));
    findings
}

/// What cannot work, although Spark and Java are there.
async fn obstacles(has_connect: bool, spark: &Installation, verdict: Verdict) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Err(error) = spark.provided_jars(&environment::allowed()).await {
        let remedy = error.remedy.as_deref().unwrap_or("install bash");
        findings.push(Finding::new(verdict, "spark", error.problem, remedy));
    }
    if has_connect && !spark.has_working_arrow() {
        let evidence = format!(
            "Spark Connect cannot return rows on Spark {} with Java 21 or later",
            spark.version
        );
        let remedy = "install Java 17 and set JAVA_HOME, or use Spark 4";
        findings.push(Finding::failed("java", evidence, remedy));
    }
    findings
}

pub(super) async fn python(server: &Settings) -> Vec<Finding> {
    const OF_DRIVER: &str = "PYSPARK_DRIVER_PYTHON";
    let python = default_python(server);
    let mut findings = vec![
        match first_line(Path::new(&python), &["-c", PYTHON_VERSION]).await {
            Ok(version) => Finding::ok("python", version),
            Err(why) => {
                let remedy = format!("for Python jobs, set {PYTHON_KEY} to Python 3.8 or later");
                Finding::warning("python", why, &remedy)
            }
        },
    ];
    // Profiles of shells often set it to `jupyter`.
    if let Some(driver) = environment::allowed().get(OF_DRIVER)
        && let Err(why) = first_line(Path::new(driver), &["-c", PYTHON_VERSION]).await
    {
        let remedy = format!("unset {OF_DRIVER}: while it is set, that program runs all scripts");
        findings.push(Finding::warning("python", why, &remedy));
    }
    findings
}

/// Contexts work without an archive, so only one that is there and cannot be used is a warning.
fn class_archive(found: Result<Sharing, Unusable>) -> Finding {
    const CHECK: &str = "class-data";
    let why = match found {
        Ok(Sharing { file, .. }) => {
            return Finding::ok(CHECK, format!("contexts start from {}", file.display()));
        }
        Err(why) => why,
    };
    let evidence = format!("not in use, so contexts start more slowly: {why}");
    match why {
        Unusable::Off | Unusable::Unsupported | Unusable::Conflict(_) => {
            Finding::ok(CHECK, evidence)
        }
        Unusable::Missing => {
            let makers = "a server makes one after its first context, or `doyen jvm install` now";
            Finding::ok(CHECK, format!("{evidence}; {makers}"))
        }
        Unusable::Damaged(_) => Finding::warning(
            CHECK,
            evidence,
            "run `doyen jvm install` with this --config",
        ),
        Unusable::Untrusted(_) => {
            let remedy = "let only the server's user or root own and write it, then run \
                          `doyen jvm install` with this --config";
            Finding::warning(CHECK, evidence, remedy)
        }
    }
}

/// Runs a program in a driver's environment, and returns its name with the first line it prints.
async fn first_line(program: &Path, arguments: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env_clear()
        .envs(environment::allowed());
    let output = command
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await;
    let name = program.display();
    let output = output.map_err(|error| anyhow!("cannot run {name}: {error}"))?;
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    let line = cut(printed.lines().next().unwrap_or_default(), 200);
    match output.status.success() {
        true => Ok(format!("{name}: {line}")),
        false => Err(anyhow!("{name}: {line} ({})", output.status)),
    }
}
