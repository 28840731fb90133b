//! Checks in ZooKeeper's transaction log that only the singleton holder wrote the holder's records.
//!
//! The log is a sequence of jute records, big-endian: a header of 16 bytes, then for each transaction a
//! checksum, a length, the transaction and `B`; zeros fill the file.

use anyhow::{Context, Result};
use doyen_core::records::singleton::SingletonRecord;
use std::fs;
use std::path::Path;

const HEADER_BYTES: usize = 16;
/// A transaction's own header: session, number, zxid, time, type.
const BEFORE_TYPE_BYTES: usize = 8 + 4 + 8 + 8;
const MULTI: i32 = 14;
const ERROR: i32 = -1;
const SET_DATA: i32 = 5;
/// The operations that create nodes: persistent, with their state, containers, and with a time to
/// live.
const CREATES: [i32; 4] = [1, 15, 19, 21];

/// A node that was created or written.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Write {
    path: String,
    data: String,
}

/// Epochs that do not rise, and contexts that were written by others than the holder of that time,
/// by the log in this data folder of a ZooKeeper server.
///
/// # Errors
/// The log cannot be read.
pub(super) fn intruders(data: &Path) -> Result<Vec<String>> {
    let mut logs = Vec::new();
    for entry in fs::read_dir(data.join("version-2"))? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        // The zxid of its first transaction, hexadecimal.
        let first = name.and_then(|name| name.strip_prefix("log."));
        if let Some(first) = first.and_then(|first| u64::from_str_radix(first, 16).ok()) {
            logs.push((first, path));
        }
    }
    logs.sort();
    let mut all = Vec::new();
    for (_, path) in logs {
        all.extend(transactions(&fs::read(path)?)?);
    }
    Ok(judge(&all))
}

fn judge(transactions: &[Vec<Write>]) -> Vec<String> {
    let mut singleton: Option<SingletonRecord> = None;
    let mut wrong = Vec::new();
    for writes in transactions {
        for Write { path, data } in writes {
            let Some((by, record)) = record(data) else {
                continue;
            };
            let holder = singleton.as_ref().map(|singleton| &singleton.holder);
            let holds = holder.is_some_and(|holder| holder.to_string() == by);
            if path.contains("/context/=") && !holds {
                wrong.push(format!(
                    "{by} wrote {path}, and {holder:?} held the singleton"
                ));
            }
            if path.ends_with("/=singleton")
                && let Ok(next) = serde_json::from_str::<SingletonRecord>(record)
            {
                let last = singleton.as_ref().map(|singleton| singleton.epoch);
                if last.is_some_and(|last| next.epoch <= last) {
                    wrong.push(format!("{by} took epoch {:?} after {last:?}", next.epoch));
                }
                singleton = Some(next);
            }
        }
    }
    wrong
}

/// Who wrote a record, and its text: `doyen1 <identity>/<number>`, then the record.
fn record(data: &str) -> Option<(&str, &str)> {
    let (first, text) = data.strip_prefix("doyen1 ")?.split_once('\n')?;
    let (by, _) = first.rsplit_once('/')?;
    Some((by, text))
}

/// The writes of each transaction in a log.
fn transactions(log: &[u8]) -> Result<Vec<Vec<Write>>> {
    let mut all = Vec::new();
    let mut rest = Jute(log.get(HEADER_BYTES..).unwrap_or_default());
    while rest.0.len() > 12 {
        rest.skip(8)?;
        let transaction = rest.buffer()?;
        if transaction.is_empty() {
            break;
        }
        rest.skip(1)?;
        let mut inner = Jute(transaction);
        inner.skip(BEFORE_TYPE_BYTES)?;
        let kind = inner.int()?;
        let mut writes = Vec::new();
        if kind == MULTI {
            let mut failed = false;
            for _ in 0..inner.int()? {
                let kind = inner.int()?;
                failed |= kind == ERROR;
                writes.extend(write(kind, Jute(inner.buffer()?))?);
            }
            if failed {
                // The operations before a failed one are logged, but not applied.
                writes.clear();
            }
        } else {
            writes.extend(write(kind, inner)?);
        }
        all.push(writes);
    }
    Ok(all)
}

fn write(kind: i32, mut body: Jute<'_>) -> Result<Option<Write>> {
    if kind != SET_DATA && !CREATES.contains(&kind) {
        return Ok(None);
    }
    let path = String::from_utf8_lossy(body.buffer()?).into_owned();
    let data = String::from_utf8_lossy(body.buffer()?).into_owned();
    Ok(Some(Write { path, data }))
}

/// The unread rest of a jute record.
struct Jute<'a>(&'a [u8]);

impl<'a> Jute<'a> {
    fn skip(&mut self, count: usize) -> Result<&'a [u8]> {
        let split = self.0.split_at_checked(count);
        let (taken, rest) = split.context("ZooKeeper's log ends in a transaction")?;
        self.0 = rest;
        Ok(taken)
    }

    fn int(&mut self) -> Result<i32> {
        let bytes = self.skip(4)?.try_into();
        Ok(i32::from_be_bytes(bytes.unwrap_or_default()))
    }

    /// Bytes after their length; -1 stands for none.
    fn buffer(&mut self) -> Result<&'a [u8]> {
        let length = self.int()?;
        self.skip(usize::try_from(length).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(path: &str, by: &str, text: &str) -> Write {
        Write {
            path: format!("/doyen/c/1/{path}"),
            data: format!("doyen1 {by}/7\n{text}"),
        }
    }

    fn take_over(epoch: u64, holder: &str) -> Write {
        let (address, incarnation) = holder.split_once('#').unwrap();
        let holds = serde_json::json!({"address": address, "incarnation": incarnation});
        let text = serde_json::json!({"epoch": epoch, "holder": holds});
        write("=singleton", holder, &text.to_string())
    }

    #[test]
    fn single_writer_and_rising_epochs() {
        let a = "a:1#000000000000000a";
        let b = "a:1#000000000000000b";
        let context = |by| write("context/=1", by, "{}");
        let good = [
            vec![take_over(1, a)],
            vec![context(a)],
            vec![take_over(2, b)],
            vec![context(b)],
        ];
        assert_eq!(judge(&good), [""; 0]);
        for (bad, part) in [
            (
                [vec![take_over(1, a)], vec![context(b)]],
                "held the singleton",
            ),
            ([vec![take_over(2, a)], vec![take_over(2, b)]], "took epoch"),
        ] {
            let found = judge(&bad);
            assert_eq!(found.len(), 1, "{found:?}");
            assert!(found[0].contains(part), "{found:?}");
        }
    }
}
