//! A thread that serves the requests of clients, or of drivers. Core, the transport and the store's
//! client stay on the main thread, so that no request delays them.

use doyen_support::exit::Failure;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Threads for files. Each has a stack, and the allocator keeps memory for each.
const BLOCKING_THREADS_MAX: usize = 32;

/// The thread ends with this value.
pub(super) struct RequestThread {
    pub(super) runtime: Handle,
    _stop: oneshot::Sender<()>,
}

impl RequestThread {
    pub(super) fn start(name: &str) -> Result<Self, Failure> {
        let failed =
            |error| Failure::failed(format!("cannot start the thread for {name}: {error}"));
        let runtime = Builder::new_current_thread()
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .enable_all()
            .build()
            .map_err(failed)?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let run = move || {
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        };
        // The stack of a main thread.
        let thread = std::thread::Builder::new().stack_size(8 << 20);
        thread.name(name.to_owned()).spawn(run).map_err(failed)?;
        Ok(Self {
            runtime: handle,
            _stop: stop,
        })
    }

    /// Makes this thread the one that new connections wake.
    pub(super) fn adopt(&self, listener: TcpListener) -> Result<TcpListener, Failure> {
        let _entered = self.runtime.enter();
        listener
            .into_std()
            .and_then(TcpListener::from_std)
            .map_err(Failure::failed)
    }
}
