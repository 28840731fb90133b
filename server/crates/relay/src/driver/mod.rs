//! A driver's side: both stores as the traits that the rest of a driver uses.

mod binaries;
mod link;
mod records;

pub use binaries::RelayedBinaries;
pub use records::RelayedStore;

use doyen_core::input::Input;
use doyen_core::output::Output;
use doyen_core::time::Time;
use doyen_core::view::ClusterView;
use doyen_core::wire::Message;
use doyen_runtime::host::Decider;

/// A driver's state machine, whose store learns from its heartbeats which servers there are and
/// which of them respond.
pub struct RoutedDriver<D> {
    pub process: D,
    /// `None` with direct access.
    pub store: Option<RelayedStore>,
}

impl<D: Decider> Decider for RoutedDriver<D> {
    fn handle(&mut self, now: Time, input: Input) {
        if let (Some(store), Input::Message { from, message }) = (&self.store, &input)
            && matches!(message, Message::DriverHeard { .. })
        {
            store.confirmed(&from.address);
        }
        self.process.handle(now, input);
    }

    fn poll_output(&mut self) -> Option<Output> {
        let output = self.process.poll_output()?;
        match (&self.store, &output) {
            (Some(store), Output::Dial { addresses }) => store.set_members(addresses),
            (Some(store), Output::Stop(_)) => store.note_end(),
            _ => {}
        }
        Some(output)
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.process.poll_timeout()
    }

    fn view(&self, now: Time) -> ClusterView {
        self.process.view(now)
    }
}
