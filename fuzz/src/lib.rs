//! One function for each parser and decoder. It takes any bytes, and panics only on a bug.
//!
//! With `cargo install cargo-fuzz`, this runs a target for five minutes, starting from its seeds:
//!
//! ```sh
//! mkdir -p fuzz/corpus/hocon
//! cargo fuzz run --sanitizer none --features libfuzzer hocon fuzz/corpus/hocon fuzz/seeds/hocon \
//!   -- -max_total_time=300
//! ```
//!
//! `cargo run -p doyen-fuzz --bin hocon FILE` replays one input without libFuzzer. Add an input that
//! found a bug to `fuzz/seeds/`: the test of this crate replays all of them.
#![allow(clippy::unwrap_used, reason = "a panic is how a target reports a bug")]

mod cluster;

pub use cluster::core_inputs;
pub use doyen::fuzzing::{
    access_settings, backup, hocon, import_java, import_rest, import_zookeeper, query, shiro_ini,
    store_frames, token_file,
};
pub use doyen_runtime::transport::fuzzing::handshake;

use doyen::config::settings::inspect;
use doyen::engine::keeper::protocol::{Command, Report};
use doyen::storage::binaries::hdfs::HdfsOptions;
use doyen_core::records::{call, cluster as roster, context, job, long_lived, singleton};
use doyen_core::wire::codec::{decode_beat, decode_message, encode_beat, encode_message};
use doyen_sim::schedule::format;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs;

/// Defines the entry point of a target.
#[macro_export]
macro_rules! target {
    ($name:ident) => {
        #[cfg(feature = "libfuzzer")]
        libfuzzer_sys::fuzz_target!(|bytes: &[u8]| $crate::$name(bytes));

        #[cfg(not(feature = "libfuzzer"))]
        fn main() -> std::io::Result<()> {
            for file in std::env::args_os().skip(1) {
                $crate::$name(&std::fs::read(file)?);
            }
            Ok(())
        }
    };
}

/// A configuration file gives settings or says why not, as HOCON and as properties.
pub fn config_file(bytes: &[u8]) {
    if mentions(bytes, &["include"]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let is_properties = bytes.starts_with(b"!");
    let name = if is_properties {
        "a.properties"
    } else {
        "a.conf"
    };
    let file = folder.path().join(name);
    fs::write(&file, bytes).unwrap();
    let (settings, report) = inspect(Some(&file), &[]);
    assert!(settings.is_some() || !report.errors.is_empty());
}

/// Hadoop's XML is read, or refused with a message.
pub fn hadoop_xml(bytes: &[u8]) {
    // Includes and entities stay inside the temporary folder.
    if mentions(bytes, &["\"/", "'/", "..", "file:"]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let files = ["core-site.xml", "hdfs-site.xml", "more.xml"];
    for (name, part) in files.iter().zip(bytes.split(|byte| *byte == b'\x0c')) {
        fs::write(folder.path().join(name), part).unwrap();
    }
    let mut options = HdfsOptions::new("/doyen");
    options.config_dir = Some(folder.path().to_owned());
    if let Err(error) = options.check() {
        assert!(!error.to_string().is_empty());
    }
}

/// Lines between a driver and its keeper survive a round trip.
pub fn keeper(bytes: &[u8]) {
    round_trip::<Command>(bytes);
    round_trip::<Report>(bytes);
}

/// Stored records survive a round trip.
pub fn records(bytes: &[u8]) {
    round_trip::<call::CallRecord>(bytes);
    round_trip::<call::KeyRecord>(bytes);
    round_trip::<context::ContextRecord>(bytes);
    round_trip::<context::LifeRecord>(bytes);
    round_trip::<context::NameRecord>(bytes);
    round_trip::<context::OwnerRecord>(bytes);
    round_trip::<job::BinaryRecord>(bytes);
    round_trip::<job::JobContextRecord>(bytes);
    round_trip::<job::JobRecord>(bytes);
    round_trip::<long_lived::LongLivedRecord>(bytes);
    round_trip::<roster::ClusterRecord>(bytes);
    round_trip::<singleton::ChallengeRecord>(bytes);
    round_trip::<singleton::PulseRecord>(bytes);
    round_trip::<singleton::SingletonRecord>(bytes);
    round_trip::<singleton::SplitRecord>(bytes);
}

/// A schedule that is accepted can be written and read again.
pub fn schedule(bytes: &[u8]) {
    let Ok(schedule) = format::read("fuzz.toml", &String::from_utf8_lossy(bytes)) else {
        return;
    };
    let text = format::write(&schedule).unwrap();
    assert_eq!(format::read("again.toml", &text).unwrap(), schedule);
}

/// Messages and heartbeats from the network survive a round trip.
pub fn wire_decode(bytes: &[u8]) {
    if let Ok(message) = decode_message(bytes) {
        let again = decode_message(&encode_message(&message));
        assert_eq!(again.ok(), Some(message));
    }
    if let Ok(heartbeat) = decode_beat(bytes) {
        let again = decode_beat(&encode_beat(&heartbeat));
        assert_eq!(again.ok(), Some(heartbeat));
    }
}

/// What is read is written in a form that is read as the same.
fn round_trip<T: Serialize + DeserializeOwned>(json: &[u8]) {
    let Ok(value) = serde_json::from_slice::<T>(json) else {
        return;
    };
    let written = serde_json::to_string(&value).unwrap();
    let again: T = serde_json::from_str(&written).unwrap();
    assert_eq!(serde_json::to_string(&again).unwrap(), written);
}

fn mentions(bytes: &[u8], words: &[&str]) -> bool {
    // Without NULs, so that UTF-16 is searched too.
    let text = String::from_utf8_lossy(bytes).replace('\0', "");
    words.iter().any(|word| text.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn every_target_passes_its_seeds() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let targets = [
            ("backup", backup as fn(&[u8])),
            ("access_settings", access_settings),
            ("config_file", config_file),
            ("core_inputs", core_inputs),
            ("hadoop_xml", hadoop_xml),
            ("handshake", handshake),
            ("hocon", hocon),
            ("import_java", import_java),
            ("import_rest", import_rest),
            ("import_zookeeper", import_zookeeper),
            ("keeper", keeper),
            ("query", query),
            ("records", records),
            ("schedule", schedule),
            ("shiro_ini", shiro_ini),
            ("store_frames", store_frames),
            ("token_file", token_file),
            ("wire_decode", wire_decode),
        ];
        let files = |folder: &Path| fs::read_dir(folder).unwrap().map(|it| it.unwrap().path());
        assert_eq!(files(&root.join("fuzz_targets")).count(), targets.len());
        for (name, target) in targets {
            let seeds = files(&root.join("seeds").join(name));
            let passed = seeds.map(|seed| target(&fs::read(seed).unwrap())).count();
            assert!(passed > 0, "{name} has no seeds");
        }
    }
}
