//! Flight recordings: of simulated servers under faults, and golden ones of real servers.

use doyen_core::cluster::Founding;
use doyen_core::config::ValidConfig;
use doyen_core::identity::{ClusterId, Identity, Role};
use doyen_core::input::Input;
use doyen_core::jobs::server::ServerProcess;
use doyen_core::output::Output;
use doyen_core::recording::{Encoder, Ending, Replay, Step};
use doyen_core::records::cluster::{ClusterRecord, Secret};
use doyen_core::store::transaction::Operation;
use doyen_core::time::Time;
use doyen_sim::backend::direct::Direct;
use doyen_sim::run::suite::{Suite, read_schedule};
use doyen_sim::run::trial::recorded;
use doyen_sim::schedule::generate::generate;
use doyen_sim::schedule::model::Schedule;
use doyen_sim::schedule::settings::config_of;
use doyen_sim::trace::observation::{NodeId, Observation, Sink};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::Path;
use std::process::Command;

/// Recordings of format 1, from the failover of real servers in `tests/tests/recorder.rs`.
const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/recordings");
/// What `doyen-sim replay` prints of them.
const DECISIONS: &str = include_str!("../../lab/recordings/decisions.txt");
/// A recording of release 0.1.0. It is never recorded again.
const RELEASED: &[u8] = include_bytes!("../../lab/released-recordings/successor.recording.gz");
/// The secret of every simulated cluster.
const SECRET: &str = "simulated";

/// What one incarnation of a simulated server was given.
struct Incarnation {
    name: String,
    identity: Identity,
    began: Time,
    start: Option<Time>,
    cluster: Option<ClusterId>,
    inputs: Vec<(Time, Input)>,
}

#[derive(Default)]
struct Incarnations {
    all: Vec<Incarnation>,
    current: BTreeMap<NodeId, usize>,
}

impl Sink for Incarnations {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        match *observation {
            Observation::Began {
                node,
                name,
                identity,
                role: Role::Server,
            } => {
                self.current.insert(node, self.all.len());
                self.all.push(Incarnation {
                    name: name.to_owned(),
                    identity: identity.clone(),
                    began: at,
                    start: None,
                    cluster: None,
                    inputs: Vec::new(),
                });
            }
            Observation::Input { node, clock, input } if self.current.contains_key(&node) => {
                let server = &mut self.all[self.current[&node]];
                server
                    .start
                    .get_or_insert(clock.before(at.since(server.began)));
                server.inputs.push((clock, input.clone()));
            }
            Observation::Output {
                node,
                output: Output::Commit { transaction, .. },
            } if self.current.contains_key(&node) => {
                for operation in &transaction.operations {
                    if let Operation::Create { value, .. } = operation
                        && let Ok(cluster) = value.read::<ClusterRecord>()
                    {
                        self.all[self.current[&node]].cluster = Some(cluster.id);
                    }
                }
            }
            _ => {}
        }
    }

    fn is_settled(&self) -> bool {
        true
    }
}

/// Gives the inputs to a server as they are, and records it. Returns the number of steps too.
fn record(server: Incarnation, config: ValidConfig) -> (Vec<u8>, usize) {
    let start = server.start.unwrap_or_default();
    let wall = |clock: Time| clock.since(Time::ZERO);
    let founding = Founding {
        cluster: server.cluster.unwrap_or_else(|| ClusterId::new("unused")),
        secret: Secret(SECRET.to_owned()),
    };
    let mut encoder = Encoder::new(&config, &server.identity, &founding, start, wall(start));
    let mut process = ServerProcess::new(config, server.identity, founding, start);
    let inputs = server.inputs.into_iter();
    let inputs = inputs.map(|(clock, input)| (clock, Some(input)));
    let mut steps = 0;
    for (clock, input) in [(start, None)].into_iter().chain(inputs) {
        // The start is only estimated, so a first timer may be due a moment later.
        if input == Some(Input::Timeout) && process.poll_timeout().is_none_or(|due| due > clock) {
            continue;
        }
        let mut step = Step::new(clock, wall(clock), input.clone());
        if let Some(input) = input {
            process.handle(clock, input);
        }
        step.outputs = std::iter::from_fn(|| process.poll_output()).collect();
        encoder.step(&step);
        steps += 1;
    }
    let bytes = [encoder.take(), Encoder::end(Ending::Closed)].concat();
    (bytes, steps)
}

/// Records and replays every server of a run. Returns the events that were replayed.
fn check(schedule: &Schedule) -> BTreeSet<&'static str> {
    let mut servers = Incarnations::default();
    recorded(&Direct, schedule, &mut servers).unwrap();
    let mut events = BTreeSet::new();
    for server in servers.all {
        let own = schedule.servers.iter().find(|own| own.name == server.name);
        let (bytes, steps) = record(server, config_of(schedule, own).unwrap());
        assert!(!String::from_utf8_lossy(&bytes).contains(SECRET));
        let mut replay = Replay::open(bytes.as_slice()).unwrap();
        for _ in 0..steps {
            let step = replay.next_step();
            let step = step.unwrap_or_else(|error| panic!("{}: {error:?}", schedule.name));
            for output in step.unwrap().outputs {
                if let Output::Event(event) = output {
                    events.insert(event.name());
                }
            }
        }
    }
    events
}

/// Fails when a server decides from a field that `core/src/recording/shapes.rs` does not list.
#[test]
fn placeholders_change_no_decision() {
    check_placeholders(
        2,
        &["rule-e10", "rule-e12", "rule-j6", "quota-", "found-rows-"],
    );
}

#[test]
#[ignore = "needs Heavy"]
fn placeholders_change_no_corpus_decision() {
    check_placeholders(40, &["rule-"]);
}

/// Checks so many generated schedules, and the named ones that begin with one of `stories`.
fn check_placeholders(seeds: u64, stories: &[&str]) {
    let profile = Suite::default().profile().unwrap();
    let mut schedules: Vec<_> = (0..seeds).map(|seed| generate(seed, &profile)).collect();
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/corpus");
    for entry in std::fs::read_dir(corpus).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy();
        if stories.iter().any(|story| name.starts_with(story)) {
            schedules.push(read_schedule(&path).unwrap());
        }
    }
    let events: BTreeSet<_> = schedules.iter().flat_map(check).collect();
    for event in ["founded", "office-taken", "unreachable", "attempt-ended"] {
        assert!(events.contains(event), "{event} is not in {events:?}");
    }
}

/// The exit code, standard output and standard error.
fn sim(arguments: &[&str]) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_doyen-sim"));
    let output = command.args(arguments).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let code = output.status.code().unwrap();
    (code, text(output.stdout), text(output.stderr))
}

/// Replays these bytes, whichever version wrote them.
fn replay(bytes: &[u8], arguments: &[&str]) -> (i32, String, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    let file = file.path().to_str().unwrap();
    sim(&[&["replay", file, "--any-version"], arguments].concat())
}

/// The recording of the server that took the singleton over.
fn golden_packed() -> Vec<u8> {
    std::fs::read(format!("{GOLDEN}/successor.recording.gz")).unwrap()
}

fn golden_unpacked() -> Vec<u8> {
    unpacked(&golden_packed())
}

fn unpacked(packed: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut file = flate2::read::GzDecoder::new(packed);
    file.read_to_end(&mut bytes).unwrap();
    bytes
}

/// The golden recording with another header, and a checksum that fits it.
fn with_header(change: impl FnOnce(&mut Value)) -> Vec<u8> {
    change_header(&golden_unpacked(), change)
}

fn change_header(bytes: &[u8], change: impl FnOnce(&mut Value)) -> Vec<u8> {
    let (line, rest) = bytes.split_at("doyen-recording 1\n".len());
    let length = u32::from_le_bytes(rest[..4].try_into().unwrap());
    let (header, rest) = rest[12..].split_at(length as usize);
    let mut header: Value = serde_json::from_slice(header).unwrap();
    change(&mut header);
    let header = header.to_string().into_bytes();
    let fnv = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    let length = u32::try_from(header.len()).unwrap();
    let head = [length, !length, header.iter().fold(0x811c_9dc5, fnv)].map(u32::to_le_bytes);
    [line, head.as_flattened(), &header, rest].concat()
}

/// After a change of the rules they may diverge. Then record `sim/tests/lab/recordings` again, but
/// never `released-recordings` beside it:
///
/// ```sh
/// UPDATE_GOLDEN=1 cargo xtask test --without-spark -- recorder::failover_replays_without_secrets
/// cargo xtask sim replay sim/tests/lab/recordings > sim/tests/lab/recordings/decisions.txt
/// ```
#[test]
fn golden_recordings_match() {
    let (code, out, err) = sim(&["replay", GOLDEN, "--any-version"]);
    assert_eq!(code, 0, "{err}");
    assert_eq!(out, DECISIONS);
}

/// The released recording with another heartbeat interval, which stands for changed rules.
fn released_and_diverging() -> Vec<u8> {
    change_header(&unpacked(RELEASED), |header| {
        header["config"]["times"]["beat"]["nanos"] = 100_000_000.into();
    })
}

/// Today's rules may or may not repeat its decisions.
#[test]
fn released_recording_stays_readable() {
    for (bytes, codes) in [
        (RELEASED.to_vec(), 0..=1),
        (released_and_diverging(), 1..=1),
    ] {
        let (code, out, err) = replay(&bytes, &["--json"]);
        assert!(codes.contains(&code), "{err}");
        assert!(err.contains("doyen-sim 0.1.0 with rules 12"), "{err}");
        let result: Value = serde_json::from_str(&out).unwrap();
        assert_eq!(result["recordings"][0]["steps_read"], 454);
        assert_eq!(result["recordings"][0]["read_end"], "closed");
        // The first step has no input.
        assert_eq!(replay(&bytes, &["--trace"]).1.matches("  <- ").count(), 453);
    }
}

#[test]
fn a_picture_continues_after_a_divergence() {
    let folder = tempfile::tempdir().unwrap();
    let [file, page] =
        ["a.recording", "a.html"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&file, released_and_diverging()).unwrap();
    let (code, _, err) = sim(&["explain", &file, "--any-version", "--output", &page]);
    assert_eq!(code, 1, "{err}");
    let page = std::fs::read_to_string(page).unwrap();
    for text in ["DIVERGES", "loses its connection", "doyen-sim 0.1.0"] {
        assert!(page.contains(text), "{text}");
    }
}

#[test]
fn damage_after_divergence_is_an_error() {
    let mut bytes = released_and_diverging();
    *bytes.last_mut().unwrap() ^= 0x55;
    let (code, out, err) = replay(&bytes, &[]);
    assert!(code == 3 && out.contains("DIVERGES"), "{err}");
}

#[test]
fn all_servers_in_one_picture() {
    let page = tempfile::NamedTempFile::new().unwrap();
    let file = page.path().to_str().unwrap();
    let (code, _, err) = sim(&["explain", GOLDEN, "--any-version", "--output", file]);
    assert_eq!(code, 0, "{err}");
    let page = std::fs::read_to_string(file).unwrap();
    let (_, data) = page.split_once("id=\"picture\">").unwrap();
    let picture: Value = serde_json::from_str(data.split("</script>").next().unwrap()).unwrap();
    let all = |name: &str| picture[name].as_array().unwrap().iter();
    let incarnations = all("lanes").map(|lane| lane["lives"].as_array().unwrap().len());
    let starts = DECISIONS.matches("starts as incarnation").count();
    assert_eq!(
        (incarnations.len(), incarnations.sum::<usize>()),
        (3, starts)
    );
    let holders: Vec<_> = all("tenures").map(|tenure| &tenure["lane"]).collect();
    assert!(holders[0].is_u64() && holders[1].is_u64() && holders[0] != holders[1]);
    assert!(all("items").any(|item| item["text"] == "join" && item["until"].is_u64()));
    for kind in ["call", "answer", "accepted", "deed", "event"] {
        assert!(all("items").any(|item| item["kind"] == kind), "{kind}");
    }
    assert!(picture["origin"].is_u64() && picture["violation"].is_null());
}

#[test]
fn a_window_shows_only_its_part() {
    let taken = DECISIONS.lines().find(|line| line.contains("in epoch 2"));
    let time = taken.unwrap().split(' ').next().unwrap();
    let (_, before, _) = sim(&["replay", GOLDEN, "--any-version", "--to", time]);
    let (_, after, _) = sim(&["replay", GOLDEN, "--any-version", "--from", time]);
    assert!(before.contains("in epoch 1") && after.contains("in epoch 2"));
    assert_eq!(before + &after, DECISIONS);
    for window in [["--to", "2001-01-01T00:00"], ["--from", "2999-01-01T00:00"]] {
        let (code, _, err) = replay(&golden_unpacked(), &window);
        assert!(code == 3 && err.contains("nothing is recorded"), "{err}");
    }
}

/// A truncated file is replayed as far as it goes; a damaged one is an error.
#[test]
fn truncated_and_damaged_files() {
    let packed = golden_packed();
    let (code, out, _) = replay(&packed[..packed.len() / 2], &[]);
    assert_eq!(code, 0);
    assert!(out.contains("becomes a member") && out.contains("cut short"));
    let (code, _, err) = replay(&packed[..30], &[]);
    assert!(code == 3 && err.contains("nothing to replay"), "{err}");
    for mut bytes in [packed, golden_unpacked()] {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0x55;
        let (code, out, err) = replay(&bytes, &[]);
        assert!(code == 3 && err.contains("is damaged"), "{err}");
        assert!(out.contains("becomes a member"));
    }
}

#[test]
fn other_version_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, with_header(|h| h["version"] = "0.0.7".into())).unwrap();
    let (code, _, err) = sim(&["replay", file.path().to_str().unwrap()]);
    assert_eq!(code, 3);
    let own = concat!("this is version ", env!("CARGO_PKG_VERSION"));
    for part in ["use doyen-sim 0.0.7", own, "--any-version"] {
        assert!(err.contains(part), "{err}");
    }
}

#[test]
fn changed_setting_diverges() {
    let bytes = with_header(|h| h["config"]["times"]["beat"]["nanos"] = 100_000_000.into());
    let (code, out, err) = replay(&bytes, &[]);
    assert_eq!(code, 1, "{err}");
    assert!(out.contains("DIVERGES in step") && out.contains("heartbeat"));
    assert!(err.contains("the first divergence is at 20"), "{err}");
}

#[test]
fn server_panic_is_reported() {
    let bytes = golden_unpacked();
    let mut golden = Replay::open_any_version(bytes.as_slice()).unwrap();
    let mut start = golden.next_step().unwrap().unwrap();
    start.outputs.clear();
    start.is_interrupted = true;
    let cluster = ClusterId::new("unused");
    let secret = Secret(SECRET.to_owned());
    let config = golden.config();
    let identity = golden.identity();
    let founding = Founding { cluster, secret };
    let mut encoder = Encoder::new(config, identity, &founding, start.clock, start.wall);
    encoder.step(&start);
    let (code, out, _) = replay(&encoder.take(), &[]);
    assert_eq!(code, 1);
    assert!(out.contains("panics, but the replay does not"), "{out}");
}
