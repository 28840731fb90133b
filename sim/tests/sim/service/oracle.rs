//! Each commit adds one, and the count continues after the faults.

use doyen_core::store::key::Key;
use doyen_sim::service::{Commit, Oracle};

#[derive(Default)]
pub(crate) struct CountsByOne {
    value: u64,
    has_resumed: bool,
}

impl<S> Oracle<S> for CountsByOne {
    fn committed(&mut self, commit: &Commit<'_>) -> Result<(), String> {
        let stored = commit.store.get(&Key::new("counter/value"));
        let value = stored.and_then(|stored| stored.value.parse::<u64>().ok());
        let value = value.ok_or("the counter is not a number")?;
        if value != self.value + 1 {
            return Err(format!("the counter went from {} to {value}", self.value));
        }
        self.value = value;
        self.has_resumed = commit.is_healed;
        Ok(())
    }

    fn waits_for(&self) -> Option<String> {
        (!self.has_resumed).then(|| "a count after the faults".to_owned())
    }
}
