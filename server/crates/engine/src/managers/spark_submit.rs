//! Submits a driver with this server's `spark-submit`, as YARN and Kubernetes require.

use super::manager::{BOOTSTRAP_CLASS, Submission, SubmitError, Target};
use crate::java_options::kerberos_option;
use crate::kerberos::{is_login_setting, proxy_user};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::io;
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::process::Command;

/// It may upload all of Spark's jars. Hadoop's client alone would retry for 15 minutes.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The longest reason that is reported, in characters.
const REASON_MAX: usize = 1000;
/// With one of these exceptions the request may have arrived, or may succeed later.
const NETWORK_ERRORS: [&str; 7] = [
    "java.net.Connect",
    "java.net.NoRouteToHost",
    "java.net.Socket",
    "java.io.EOFException",
    "java.io.InterruptedIOException",
    "java.util.concurrent.TimeoutException",
    "Failed on local exception",
];

/// Runs `spark-submit` to its end. `resource` is the path or URL of the jar. `properties` go into
/// a private file, so that no command line shows them.
pub(super) async fn run(
    target: &Target,
    submission: &Submission,
    resource: &str,
    properties: &BTreeMap<String, String>,
) -> Result<(), SubmitError> {
    let mut arguments = vec!["--master", &target.master, "--deploy-mode", "cluster"];
    arguments.extend([
        "--class",
        BOOTSTRAP_CLASS,
        resource,
        &submission.staging_url,
    ]);
    execute(
        target,
        properties,
        proxy_user(properties),
        &arguments,
        TIMEOUT,
    )
    .await
}

/// The same with any arguments.
pub(super) async fn execute(
    target: &Target,
    properties: &BTreeMap<String, String>,
    proxy_user: Option<&str>,
    arguments: &[&str],
    timeout: Duration,
) -> Result<(), SubmitError> {
    let program = target.spark_home.join("bin/spark-submit");
    let not_started = |error: io::Error| {
        SubmitError::Refused(format!("cannot run {}: {error}", program.display()))
    };
    let mut properties = properties.clone();
    properties.retain(|key, _| proxy_user.is_none() || !is_login_setting(key));
    // Unlike a keytab in the settings, Spark does not ship one that these variables name.
    let login = proxy_user.and(target.impersonation.as_ref());
    let file = private_file(&properties_text(&properties)).map_err(not_started)?;
    let kerberos = kerberos_option(&target.environment).unwrap_or_default();
    // This JVM lives for seconds, so the optimising compiler only costs time.
    let java_options = format!("-XX:TieredStopAtLevel=1 {kerberos}");
    crate::keeper_client::require_sweep();
    let mut command = Command::new(&program);
    command.arg("--properties-file").arg(file.path());
    command
        .args(proxy_user.iter().flat_map(|user| ["--proxy-user", user]))
        .args(arguments)
        .env_clear()
        .envs(&target.environment)
        .envs(login.iter().flat_map(|login| login.variables()))
        .env("SPARK_HOME", &target.spark_home)
        .env("SPARK_SUBMIT_OPTS", java_options)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    match tokio::time::timeout(timeout, command.output()).await {
        Ok(Ok(output)) if output.status.success() => Ok(()),
        Ok(Ok(output)) => Err(failure(&output)),
        Ok(Err(error)) => Err(not_started(error)),
        Err(_) => Err(SubmitError::Unknown(format!(
            "spark-submit did not finish within {} s",
            timeout.as_secs()
        ))),
    }
}

/// The submission's properties, and those of the target with one of these prefixes. The latter
/// were held back because their names suggest a secret, but the submission needs them.
pub(super) fn properties(
    target: &Target,
    submission: &Submission,
    prefixes: &[&str],
) -> BTreeMap<String, String> {
    let mut properties = target.properties.clone();
    properties.retain(|key, _| prefixes.iter().any(|prefix| key.starts_with(prefix)));
    properties.extend(submission.properties.clone());
    properties
}

/// A temporary file that only this user can read.
pub(super) fn private_file(text: &str) -> io::Result<tempfile::NamedTempFile> {
    let file = tempfile::Builder::new().prefix("doyen-").tempfile()?;
    std::fs::write(file.path(), text)?;
    Ok(file)
}

/// The format of `java.util.Properties`, which Spark reads as UTF-8.
pub(crate) fn properties_text(properties: &BTreeMap<String, String>) -> String {
    let escaped = |text: &str| {
        let mut escaped = String::new();
        for c in text.chars() {
            if c.is_ascii_control() || "\\ =:#!".contains(c) {
                let _ = write!(escaped, "\\u{:04x}", u32::from(c));
            } else {
                escaped.push(c);
            }
        }
        escaped
    };
    let line = |(key, value): (&String, &String)| format!("{}={}\n", escaped(key), escaped(value));
    properties.iter().map(line).collect()
}

/// Whether Spark would trim this value of a properties file, however it is escaped.
pub(crate) fn is_padded(value: &str) -> bool {
    value.trim_matches(|c| c <= ' ' && c != '\r' && c != '\n') != value
}

fn failure(output: &Output) -> SubmitError {
    let log = [output.stdout.as_slice(), output.stderr.as_slice()].concat();
    let log = String::from_utf8_lossy(&log);
    let exception = log.split_once("Exception in thread \"main\" ");
    let is_network_error =
        exception.is_some_and(|(_, trace)| NETWORK_ERRORS.iter().any(|name| trace.contains(name)));
    let reason = format!("spark-submit failed ({}): {}", output.status, reason(&log));
    if is_network_error || output.status.code().is_none_or(|code| code > 128) {
        SubmitError::Unknown(reason)
    } else {
        SubmitError::Refused(reason)
    }
}

/// The exception with its root cause, else Spark's own error line, else the last line.
fn reason(log: &str) -> String {
    let after = |prefix: &'static str| {
        let mut lines = log.lines().rev();
        lines.find_map(move |line| line.strip_prefix(prefix))
    };
    let reason = match (after("Exception in thread \"main\" "), after("Caused by: ")) {
        (Some(exception), Some(cause)) if !exception.contains(cause) => {
            format!("{exception} ({cause})")
        }
        (Some(exception), _) => exception.to_owned(),
        (None, _) => after("Error: ")
            .or_else(|| log.lines().rfind(|line| !line.trim().is_empty()))
            .unwrap_or("no output")
            .to_owned(),
    };
    reason.chars().take(REASON_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    #[test]
    fn a_value_cannot_add_a_property() {
        let properties = [("a b".to_owned(), "é\\\nc=d".to_owned())].into();
        assert_eq!(
            properties_text(&properties),
            "a\\u0020b=é\\u005c\\u000ac\\u003dd\n"
        );
    }

    #[test]
    fn only_clear_refusal_is_definite() {
        let fail = |wait_status, log: &str| {
            failure(&Output {
                status: ExitStatus::from_raw(wait_status),
                stdout: Vec::new(),
                stderr: log.into(),
            })
        };
        let refused = "INFO retry after java.net.ConnectException\n\
                       Exception in thread \"main\" a.B: unknown queue\n\tat x\nINFO Shutdown\n";
        assert!(matches!(fail(256, refused),
            SubmitError::Refused(reason) if reason.ends_with("a.B: unknown queue")));
        let lost = "Exception in thread \"main\" a.B: failed\nCaused by: java.io.EOFException\n";
        assert!(matches!(fail(256, lost),
            SubmitError::Unknown(reason) if reason.ends_with("failed (java.io.EOFException)")));
        assert!(matches!(fail(9, ""), SubmitError::Unknown(_)));
    }
}
