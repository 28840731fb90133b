//! The flight recorder: writes the inputs of this server's state machine to a file.
//!
//! The host's task only copies each step into a queue (`tap`). A thread for each incarnation puts in
//! the placeholders, compresses and writes (`writer`), so a slow or full disk ends the recording and
//! nothing else. The format is [`doyen_core::recording`].

mod folder;
mod tap;
mod writer;

pub use tap::RecordedServer;

use doyen_config::features::recorder::RecorderSettings;
use doyen_core::cluster::{Founding, Watermark};
use doyen_core::config::ValidConfig;
use doyen_core::identity::Identity;
use doyen_core::jobs::server::ServerProcess;
use doyen_core::recording::{Encoder, Step};
use doyen_core::time::Time;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tap::{Queue, wall_clock};

/// How long a server that exits waits for the end of its recording.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Creates the state machine of each incarnation, with a recording if the settings ask for one.
#[derive(Clone)]
pub struct Recorder {
    settings: RecorderSettings,
    dir: PathBuf,
    writers: Arc<Mutex<Vec<Writer>>>,
}

/// The thread that writes a recording, and the steps on their way to it.
type Writer = (JoinHandle<()>, Arc<Queue>);

/// Ends the recordings when it is dropped.
pub struct CloseOnDrop(pub Recorder);

impl Recorder {
    pub fn new(settings: &RecorderSettings, data_dir: &Path) -> Self {
        let default = || data_dir.join("recordings");
        Self {
            settings: settings.clone(),
            dir: settings.dir.clone().unwrap_or_else(default),
            writers: Arc::default(),
        }
    }

    pub fn server(
        &self,
        config: &ValidConfig,
        identity: Identity,
        founding: Founding,
        watermark: Watermark,
        now: Time,
    ) -> RecordedServer {
        let tap = self.settings.is_enabled.then(|| {
            let start = Step::new(now, wall_clock(), None);
            let mut encoder = Encoder::new(config, &identity, &founding, now, start.wall);
            encoder.remember(watermark.clone());
            let path = self.dir.join(folder::file_name(&identity, start.wall));
            (self.spawn_writer(path, encoder), start)
        });
        let mut server = ServerProcess::new(config.clone(), identity, founding, now);
        server.remember(watermark);
        RecordedServer::new(server, tap)
    }

    fn spawn_writer(&self, path: PathBuf, encoder: Encoder) -> Arc<Queue> {
        let queue = Arc::new(Queue::new(path));
        let settings = self.settings.clone();
        let steps = Arc::clone(&queue);
        let write = move || writer::run(&settings, &steps, encoder);
        match thread::Builder::new().name("recorder".into()).spawn(write) {
            Ok(thread) => {
                let mut writers = self.writers.lock().unwrap_or_else(PoisonError::into_inner);
                writers.retain(|(thread, _)| !thread.is_finished());
                writers.push((thread, Arc::clone(&queue)));
            }
            Err(error) => queue.fail(&format!("cannot start its thread: {error}")),
        }
        queue
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        let writers = self
            .0
            .writers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        for (writer, queue) in writers.iter() {
            queue.close();
            writer.thread().unpark();
            while !writer.is_finished() && Instant::now() < deadline {
                thread::sleep(Duration::from_millis(5));
            }
        }
    }
}
