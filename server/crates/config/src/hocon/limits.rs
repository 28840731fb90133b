//! Limits that keep the time, memory and stack for any text bounded.

use super::fault::Fault;
use doyen_support::allowance;

/// Nesting of lists, objects and dotted keys, in the text and after substitutions.
pub const DEPTH_MAX: usize = 64;

/// The longest text that [`parse_untrusted`](super::parse_untrusted) reads, in bytes.
pub const BODY_MAX: usize = 1024 * 1024;

/// The most bytes of a configuration file and everything it includes.
pub(super) const FILE_MAX: usize = 4 * 1024 * 1024;

/// The most files that one configuration includes, repeats counted.
pub(super) const INCLUDES_MAX: usize = 1_000;

/// The longest chain of files that include each other.
pub(super) const INCLUDE_DEPTH_MAX: usize = 16;

/// The most values and parts of substitution paths in a text.
pub(super) const VALUES_MAX: usize = 600_000;

/// The most objects. Each takes up to 2 KiB of memory, however short it is in the text.
pub(super) const OBJECTS_MAX: usize = 50_000;

/// The most values that resolving a text may visit.
pub(super) const STEPS_MAX: usize = 1_000_000;

/// The most bytes that substitutions may add to a text.
pub(super) const EXPANSION_MAX: usize = 16 * 1024 * 1024;

/// Nesting of values plus the length of chains of substitutions. A test checks that this many calls
/// fit a thread's 2 MiB of stack in a debug build.
pub(super) const CALLS_MAX: usize = 192;

/// The memory of a value, once as it was written and once more each time it is resolved.
pub(super) const VALUE_BYTES: usize = 170;

/// The same for an object, without its values.
pub(super) const OBJECT_BYTES: usize = 1_300;

/// Announces memory that the parser is about to take.
pub(super) fn allocate(bytes: usize) -> Result<(), Fault> {
    allowance::spend(bytes).map_err(|error| Fault::whole(error.to_string()))
}
