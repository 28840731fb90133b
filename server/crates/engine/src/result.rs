//! Jobs' results: checked, then kept in the record or in the binary store (rule J4).

use super::driver_setup::ResultStore;
use super::job::{JobControl, JobFiles, raised};
use super::store_wait::{Output, StoreWait};
use anyhow::{Context, anyhow, bail};
use bytes::Bytes;
use doyen_core::identity::JobId;
use doyen_core::records::job::{INLINE_BYTES_MAX, Payload};
use doyen_stores::binaries::checked::name_of;
use std::fs;
use std::io;
use std::path::Path;
use tokio::sync::watch;

/// The max size of a job's result. A driver holds it in memory, and released servers relay no more.
pub(super) const RESULT_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// How deep a job's result may be nested. Parsers of JSON stop at 128 levels, and a response adds some.
const RESULT_DEPTH_MAX: usize = 100;

/// Stores the result that is in a file: in the record if it is small, else in the binary store
/// (J4). While that store is unavailable, the result waits in its file and not in memory. `None` if
/// a kill came first.
///
/// # Errors
/// What is wrong with the result, or why the store keeps refusing it.
pub(super) async fn keep_result(
    job: &JobId,
    files: &JobFiles,
    results: &dyn ResultStore,
    spooled: &watch::Sender<usize>,
    control: &mut JobControl,
) -> anyhow::Result<Option<Payload>> {
    let mut wait = StoreWait::new(Output::Result, files);
    let mut waits = false;
    let kept = loop {
        let path = files.result.clone();
        let what = format!("result-{job}");
        let read = tokio::task::spawn_blocking(move || {
            let text = read_result(&path)?;
            let name = (text.len() > INLINE_BYTES_MAX).then(|| name_of(&what, text.as_bytes()));
            anyhow::Ok((name, text))
        });
        let (name, text) = match read.await.unwrap_or_else(|e| Err(e.into())) {
            Ok((None, text)) => break Ok(Some(Payload::Inline(text))),
            Ok((Some(name), text)) => (name, text),
            Err(why) => break Err(why),
        };
        let Err(error) = results.put(&name, Bytes::from(text)).await else {
            break Ok(Some(Payload::Object(name)));
        };
        tracing::warn!("the result of job {job} cannot be stored yet: {error}");
        let pause = match wait.pause_after(&error) {
            Ok(pause) => pause,
            Err(why) => break Err(why),
        };
        if !waits {
            waits = true;
            spooled.send_modify(|count| *count += 1);
        }
        tokio::select! {
            biased;
            () = raised(&mut control.kill) => break Ok(None),
            () = tokio::time::sleep(pause) => {}
        }
    };
    if waits {
        spooled.send_modify(|count| *count = count.saturating_sub(1));
    }
    kept
}

/// Reads a result file and checks that it is JSON; an empty file is `null`.
fn read_result(path: &Path) -> anyhow::Result<String> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(e) => return Err(e).context("its result cannot be read"),
    };
    if bytes.len() as u64 > RESULT_BYTES_MAX {
        bail!(too_large(bytes.len() as u64));
    }
    let text = String::from_utf8(bytes).context("its result is not UTF-8")?;
    let trimmed = text.trim();
    if trimmed.is_empty() {
        return Ok("null".into());
    }
    serde_json::from_str::<serde::de::IgnoredAny>(trimmed).map_err(|e| {
        anyhow!(
            "its result is not JSON: {e}; it begins `{}`",
            begin_of(trimmed)
        )
    })?;
    let depth = depth_of(trimmed);
    if depth > RESULT_DEPTH_MAX {
        bail!("its result is nested {depth} levels; at most {RESULT_DEPTH_MAX} are kept");
    }
    Ok(trimmed.to_owned())
}

/// The nesting depth of JSON. The syntax check accepts any depth, but readers only 128 levels.
fn depth_of(json: &str) -> usize {
    let mut depth = 0_usize;
    let mut deepest = 0;
    let mut in_text = false;
    let mut escaped = false;
    for byte in json.bytes() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_text => escaped = true,
            b'"' => in_text = !in_text,
            b'[' | b'{' if !in_text => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b']' | b'}' if !in_text => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}

pub(super) fn too_large(bytes: u64) -> String {
    let size = if bytes == u64::MAX {
        "cannot be kept (the disk is full, or it was cut off)".to_owned()
    } else {
        format!("has {bytes} bytes")
    };
    format!(
        "its result {size}; at most {RESULT_BYTES_MAX} bytes are kept: write large results to \
         storage and return their place"
    )
}

fn begin_of(text: &str) -> String {
    text.chars().take(80).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_json_is_a_result() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("result");
        assert_eq!(read_result(&path).unwrap(), "null");
        for (text, result) in [("", "null"), (" \n", "null"), ("[1,\"a\"]\n", "[1,\"a\"]")] {
            fs::write(&path, text).unwrap();
            assert_eq!(read_result(&path).unwrap(), result);
        }
        for (bytes, part) in [
            (&b"hello"[..], "not JSON"),
            (b"NaN", "not JSON"),
            (b"{} {}", "not JSON"),
            (b"\"\xff\"", "not UTF-8"),
        ] {
            fs::write(&path, bytes).unwrap();
            assert!(format!("{:#}", read_result(&path).unwrap_err()).contains(part));
        }
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        fs::write(&path, deep).unwrap();
        let refused = read_result(&path).unwrap_err().to_string();
        assert!(refused.contains("nested 100000 levels"), "{refused}");
        assert_eq!(depth_of(r#"{"a[\"[":[1,[2]],"b":{}}"#), 3);
    }
}
