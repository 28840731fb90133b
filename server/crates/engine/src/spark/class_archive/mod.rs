//! Class data sharing: an archive of the classes that Spark loads, which a JVM maps instead of
//! reading them from jars. It halves the start of a context.
//!
//! There is one archive for each Spark and Java. Without a usable one a JVM starts as it always does.

mod fit;
mod make;
mod stored;
mod upkeep;

pub use fit::{Sharing, is_on};
pub use make::{Urgency, ensure};
pub use stored::Unusable;
pub use upkeep::keep_archive;
