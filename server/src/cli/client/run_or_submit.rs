//! Hints for a user who has mixed up `doyen run`, for applications, and `doyen submit`, for job
//! classes. For a JVM class without `main`, the driver gives the hint.

use crate::client::connection::read_bounded;
use crate::client::error::Error;
use clap::error::ErrorKind;
use doyen_jobs::description::shell_word;
use std::fs::File;
use std::path::Path;

const SCRIPT_BYTES_MAX: u64 = 1 << 20;
const USE_RUN: &str = "`doyen submit` takes a job class of an uploaded binary; for a script or a \
    class with main, use `doyen run FILE`";
const USE_DASHES: &str = "if the option is the application's, put -- before its arguments";

/// For a local script that only defines a job class. It is a guess, so the script runs all the same.
pub(super) fn for_script(file: &str) -> Option<String> {
    let path = Path::new(file.strip_prefix("file:").unwrap_or(file));
    let module = path.file_name()?.to_str()?.strip_suffix(".py")?;
    let source = read_bounded(File::open(path), path, SCRIPT_BYTES_MAX).ok()?;
    let class = unused_job_class(&source)?;
    let words = [path.to_str()?, module, &format!("{module}.{class}")].map(shell_word);
    let [file, binary, main_class] = words;
    Some(format!(
        "warning: {file} defines the job class {class}, which `doyen run` does not call. Use: \
         doyen upload {file} && doyen submit {binary} {main_class} --wait"
    ))
}

/// Adds the hint to the refusals that an application gets. Their texts are spark-jobserver's, and
/// have no error codes of their own.
pub(super) fn with_hint(error: Error, class_path: &str, class: &str) -> Error {
    let Error::Failed(text) = &error else {
        return error;
    };
    let is_likely = text.starts_with(&format!("classPath {class} not found"))
        || text.starts_with("Invalid job type")
        || (text.contains(&format!("{class_path} not found")) && is_application(class_path));
    match is_likely {
        true => Error::Failed(format!("{text}\ndoyen: {USE_RUN}")),
        false => error,
    }
}

/// For a command line that cannot be parsed, such as `doyen submit --class Main app.jar`.
pub(crate) fn for_usage_error(kind: ErrorKind) -> Option<&'static str> {
    let mut words = std::env::args_os().skip(1);
    match words.next()?.to_str()? {
        "run" if kind == ErrorKind::UnknownArgument => Some(USE_DASHES),
        "submit" if words.any(|word| is_application(&word.to_string_lossy())) => Some(USE_RUN),
        _ => None,
    }
}

fn is_application(file: &str) -> bool {
    file.ends_with(".py") || file.ends_with(".jar")
}

/// The last class with `run_job`, unless the script has a main part or calls a job itself.
fn unused_job_class(source: &str) -> Option<&str> {
    let mut class = None;
    let mut job_class = None;
    for line in source.lines() {
        let code = line.split('#').next().unwrap_or_default();
        if let Some(rest) = code.strip_prefix("class ") {
            class = rest.split(['(', ':']).next().map(str::trim);
        } else if code.contains("def run_job(") && !code.starts_with("def") {
            job_class = class;
        } else if code.contains("__main__")
            || (code.contains(".run_job(") && !code.contains("super("))
        {
            return None;
        }
    }
    job_class
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_only_for_unused_job_class() {
        let page = include_str!("../../../../docs/src/jobs/classes.md");
        let job = page
            .split("```")
            .find_map(|block| block.strip_prefix("python"));
        let job = job.unwrap();
        for (rest, expected) in [
            ("", Some("Load")),
            ("class Helper:\n  pass # no __main__", Some("Load")),
            (
                "class B(Load):\n  def run_job(*a): super().run_job(*a)",
                Some("B"),
            ),
            ("if __name__ == '__main__':\n  main()", None),
            ("Load().run_job(spark, None, 'a')", None),
        ] {
            assert_eq!(
                unused_job_class(&format!("{job}{rest}")),
                expected,
                "{rest}"
            );
        }
        assert_eq!(unused_job_class("class A: pass\ndef run_job(): pass"), None);
    }
}
