//! The [extensions](super::extension) of a job that its driver writes. Servers write all others.

use super::job::JobRecord;
use super::{exit_code, history, restart};

impl JobRecord {
    /// Copies these fields from a record that a driver wrote. Returns their size in bytes.
    pub(crate) fn take_driver_fields(&mut self, written: &Self) -> usize {
        let own = [
            restart::ATTEMPT.name(),
            history::STARTS.name(),
            exit_code::FIELD.name(),
        ];
        // A driver notes who has stopped its context, unless the job was killed before.
        let stopper = Some(history::KILLED_BY.name()).filter(|name| !self.rest.contains_key(*name));
        let mut bytes = 0;
        for name in own.into_iter().chain(stopper) {
            self.rest.remove(name);
            if let Some(value) = written.rest.get(name) {
                bytes += value.to_string().len();
                self.rest.insert(name.to_owned(), value.clone());
            }
        }
        bytes
    }
}
