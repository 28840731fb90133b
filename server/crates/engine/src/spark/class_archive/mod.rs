//! Class data sharing: an archive of the classes that Spark loads, which a JVM maps instead of
//! reading them from jars. It halves the start of a context.
//!
//! There is one archive for each Spark and Java. Without a usable one a JVM starts as it always does.
//!
//! An archive fits one release of Doyen, also as a copy with the same paths and modification times,
//! as in a container image. The training fails for a Spark that gets Hadoop's jars from
//! `SPARK_DIST_CLASSPATH`. A start compares only size and time, so damage that keeps both can crash
//! a JVM; the hourly check and `doyen jvm install` verify the checksums.
//!
//! An archive is executable code, so it and the folders above it must be closed to other users. The
//! JVM maps it at a fixed address, so that contexts share its memory; `-XX:ArchiveRelocationMode=1`
//! in `spark.driver.extraJavaOptions` has that address randomized, as is Java's default.

mod fit;
mod make;
mod stored;
mod upkeep;

pub use fit::{Sharing, is_on};
pub use make::{Urgency, ensure};
pub use stored::Unusable;
pub use upkeep::keep_archive;
