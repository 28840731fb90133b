//! The paths by which errors name a value of a schedule.

use std::fmt;

/// One step of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The field of this name.
    Key(String),
    /// The element at this index.
    Index(usize),
}

/// The path of a value in a schedule, such as `faults[3].until`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Path(pub Vec<Step>);

impl Path {
    pub(super) fn key(key: &str) -> Self {
        Self(vec![Step::Key(key.to_owned())])
    }

    pub(super) fn element(list: &str, index: usize, key: &str) -> Self {
        let mut path = Self::key(list);
        path.0.push(Step::Index(index));
        if !key.is_empty() {
            path.0.push(Step::Key(key.to_owned()));
        }
        path
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, step) in self.0.iter().enumerate() {
            match step {
                Step::Index(index) => write!(f, "[{index}]")?,
                Step::Key(key) if place == 0 => f.write_str(key)?,
                Step::Key(key) => write!(f, ".{key}")?,
            }
        }
        Ok(())
    }
}
