//! The thread that writes one recording: a gzip stream that is flushed after whole frames, so that a
//! file that is cut anywhere stays readable.

use super::folder;
use super::tap::Queue;
use doyen_config::features::recorder::{DIR, FILE_SIZE, RecorderSettings};
use doyen_core::recording::{Encoder, Ending};
use flate2::Compression;
use flate2::write::GzEncoder;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use std::time::Duration;

/// How long a step waits for its write, and so what `kill -9` loses.
const FLUSH_INTERVAL: Duration = Duration::from_millis(500);
/// A frame is written at this size at the latest.
const FRAME_BYTES: usize = 64 << 10;
/// Room for the last frame, gzip's header and trailer, and a frame that does not compress.
const END_BYTES: u64 = 1 << 10;
/// The recorder leaves this much of a disk free: the embedded store and the logs may share it.
const FREE_BYTES_MIN: u64 = 64 << 20;

pub(super) fn run(settings: &RecorderSettings, queue: &Queue, encoder: Encoder) {
    let record = AssertUnwindSafe(|| {
        let file = folder::create(queue.path(), settings.history_bytes_max)?;
        let event = "recording-started";
        let path = queue.path().display();
        tracing::info!(event, file = %path, "writing a flight recording");
        let limits = Limits {
            file_bytes_max: settings.file_bytes_max,
            free_bytes_min: FREE_BYTES_MIN,
        };
        write(file, limits, queue, encoder)
    });
    let why = match catch_unwind(record) {
        Ok(Ok(Ending::SizeLimit)) => {
            format!("it has reached {FILE_SIZE}; a restart of the server begins a new one")
        }
        Ok(Ok(Ending::FullDisk)) => format!(
            "its disk has less than {} MiB free; free some, or set {DIR} to another disk",
            FREE_BYTES_MIN >> 20
        ),
        // The incarnation is over, or the queue has logged why it closed.
        Ok(Ok(_)) => return,
        Ok(Err(error)) => format!("cannot write it: {error}; check {DIR}"),
        Err(_) => "the recorder panicked; please report this".to_owned(),
    };
    queue.fail(&why);
}

#[derive(Clone, Copy)]
struct Limits {
    file_bytes_max: u64,
    free_bytes_min: u64,
}

fn write(file: File, limits: Limits, queue: &Queue, mut encoder: Encoder) -> io::Result<Ending> {
    let mut stream = GzEncoder::new(file, Compression::default());
    // The header, whatever the limits: it says whose recording this is.
    stream.write_all(&encoder.take())?;
    stream.flush()?;
    let ending = 'recording: loop {
        let (steps, ending) = queue.take();
        let mut steps = steps.into_iter().peekable();
        while let Some(step) = steps.next() {
            encoder.step(&step);
            if (steps.peek().is_none() || encoder.pending_bytes() >= FRAME_BYTES)
                && let Some(ending) = append(&mut stream, limits, &encoder.take())?
            {
                break 'recording ending;
            }
        }
        if let Some(ending) = ending {
            break ending;
        }
        thread::park_timeout(FLUSH_INTERVAL);
    };
    stream.write_all(&Encoder::end(ending))?;
    stream.finish()?.sync_all()?;
    Ok(ending)
}

/// Writes a frame, or names the limit that forbids it.
fn append(
    stream: &mut GzEncoder<File>,
    limits: Limits,
    frame: &[u8],
) -> io::Result<Option<Ending>> {
    let needed = frame.len() as u64 + END_BYTES;
    if stream.get_ref().stream_position()? + needed > limits.file_bytes_max {
        return Ok(Some(Ending::SizeLimit));
    }
    // Some file systems do not report their size. There a write that fails ends the recording.
    let disk = rustix::fs::fstatvfs(stream.get_ref()).ok();
    let disk = disk.filter(|disk| disk.f_blocks > 0);
    let free = disk.map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    if free.is_some_and(|free| free.saturating_sub(needed) < limits.free_bytes_min) {
        return Ok(Some(Ending::FullDisk));
    }
    stream.write_all(frame)?;
    stream.flush()?;
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::cluster::Founding;
    use doyen_core::config::Config;
    use doyen_core::identity::{Address, ClusterId, Identity, Incarnation};
    use doyen_core::input::Input;
    use doyen_core::jobs::server::ServerProcess;
    use doyen_core::recording::{Replay, Step};
    use doyen_core::records::cluster::Secret;
    use doyen_core::time::Time;
    use flate2::read::GzDecoder;

    const STEPS: usize = 30_000;

    /// Records a server that finds no store. Returns the file's size, its steps and its ending.
    fn recorded(file_bytes_max: u64, free_bytes_min: u64) -> (u64, usize, Option<Ending>) {
        let me = Identity::new(Address::new("h", 1), Incarnation(1));
        let config = Config::new(vec![me.address.clone()]).validate().unwrap();
        let cluster = ClusterId::new("k");
        let secret = Secret("s".into());
        let founding = Founding { cluster, secret };
        let encoder = Encoder::new(&config, &me, &founding, Time::ZERO, Duration::ZERO);
        let mut server = ServerProcess::new(config, me, founding, Time::ZERO);
        let folder = tempfile::tempdir().unwrap();
        let queue = Queue::new(folder.path().join("file"));
        let mut step = Step::new(Time::ZERO, Duration::ZERO, None);
        for number in 1..=STEPS as u64 {
            step.outputs = std::iter::from_fn(|| server.poll_output()).collect();
            assert!(queue.push(step));
            let clock = Time::from_nanos(number * number);
            let input = Input::StoreChanged(doyen_core::store::transaction::Change::Everything);
            server.handle(clock, input.clone());
            step = Step::new(clock, clock.since(Time::ZERO), Some(input));
        }
        queue.close();
        let limits = Limits {
            file_bytes_max,
            free_bytes_min,
        };
        let file = File::create(queue.path()).unwrap();
        let ending = write(file, limits, &queue, encoder).unwrap();
        let bytes = std::fs::read(queue.path()).unwrap();
        let mut replay = Replay::open(GzDecoder::new(bytes.as_slice())).unwrap();
        let steps = std::iter::from_fn(|| replay.next_step().unwrap()).count();
        assert_eq!(replay.ending(), Some(ending));
        (bytes.len() as u64, steps, replay.ending())
    }

    #[test]
    fn ends_at_named_limit() {
        let (bytes, steps, ending) = recorded(90_000, 0);
        assert!(bytes <= 90_000 && (1..STEPS).contains(&steps), "{steps}");
        assert_eq!(ending, Some(Ending::SizeLimit));
        let (_, steps, ending) = recorded(u64::MAX, u64::MAX);
        assert_eq!((steps, ending), (0, Some(Ending::FullDisk)));
    }
}
