//! Has `doyen-sim history` check the responses that the clients got.

use serde_json::{Map, Value};
use std::path::Path;
use std::process::Command;

/// Adds the verdict and the counts to `result`, and returns what is wrong, if anything.
pub(super) fn check(
    simulator: &Path,
    file: &Path,
    result: &mut Map<String, Value>,
) -> Option<String> {
    result.insert("history".to_owned(), "error".into());
    let output = match Command::new(simulator).arg("history").arg(file).output() {
        Ok(output) => output,
        Err(error) => return Some(format!("cannot run {}: {error}", simulator.display())),
    };
    if let Ok(summary) = serde_json::from_slice::<Value>(&output.stdout) {
        result.insert("history".to_owned(), summary["verdict"].clone());
        for count in ["requests", "unknown", "jobs", "runs"] {
            result.insert(format!("history_{count}"), summary[count].clone());
        }
    }
    let passed = output.status.success() && result["history"] == "pass";
    let printed = String::from_utf8_lossy(&output.stderr);
    (!passed).then(|| {
        format!(
            "doyen-sim history ended with {}: {}",
            output.status,
            printed.trim_end()
        )
    })
}
