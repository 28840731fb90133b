//! Archives on disk: their names, which of them may be used, and which are left over.
//!
//! An archive is the folder `archive-<Spark's version>-<fingerprint>` with two files. It appears
//! whole, and is never changed.

use crate::spark::installation::Installation;
use doyen_support::errors::named;
use doyen_support::hex::hex;
use rustix::process::{getegid, geteuid};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

pub(super) const CLASSES: &str = "classes.jsa";
const MANIFEST: &str = "manifest.json";
const PREFIX: &str = "archive-";
/// Java 11 cannot write an archive at its exit, and accepts none behind Spark's `conf` folder.
const JAVA_MIN: u32 = 17;
/// HotSpot's archive of its own classes, over which ours is a layer.
const JAVA_ARCHIVE: &str = "lib/server/classes.jsa";
/// The modification time of a finished archive, since 1970. Any later write changes it.
const SEALED: Duration = Duration::from_secs(1_000_000_000);
/// An archive that does not fit here may be that of another host, or of another release.
const UNFIT_KEPT_FOR: Duration = Duration::from_secs(24 * 3_600);

/// Why a JVM starts without an archive.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    #[error("doyen.class-data-sharing is off")]
    Off,
    #[error("it needs the HotSpot JVM of Java {JAVA_MIN} or later, with its {JAVA_ARCHIVE}")]
    Unsupported,
    #[error("there is no archive for this Spark and Java yet")]
    Missing,
    #[error("{} is damaged or cannot be read", .0.display())]
    Damaged(PathBuf),
    #[error("another user than this one and root may have changed {}", .0.display())]
    Untrusted(PathBuf),
    /// Names the setting or file.
    #[error("{0}")]
    Conflict(String),
}

/// The Spark and the Java that an archive is for, without symbolic links.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) spark_home: PathBuf,
    pub(super) java_home: PathBuf,
    spark_version: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct Manifest {
    #[serde(flatten)]
    origin: Origin,
    class_path: ClassPath,
    /// The expansion of `jars/*` where the archive was made.
    #[serde(default)]
    listed: Vec<PathBuf>,
    bytes: u64,
}

/// An archive that may be used.
#[derive(Debug)]
pub(super) struct Archive {
    pub(super) file: PathBuf,
    pub(super) class_path: ClassPath,
}

/// What the class path of a JVM must begin with for an archive.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ClassPath {
    pub(super) jars: String,
    /// Whether Spark's launcher gives exactly these, unless it has a `conf` folder.
    pub(super) is_sparks_own: bool,
}

impl Origin {
    pub(super) fn of(spark: &Installation) -> Result<Self, Unusable> {
        let java = fs::canonicalize(&spark.java).map_err(|_| Unusable::Unsupported)?;
        let java_home = java.ancestors().nth(2).ok_or(Unusable::Unsupported)?;
        let is_recent = spark.java_version.is_some_and(|it| it >= JAVA_MIN);
        if !is_recent || !java_home.join(JAVA_ARCHIVE).is_file() {
            return Err(Unusable::Unsupported);
        }
        Ok(Self {
            spark_home: fs::canonicalize(&spark.home).map_err(|_| Unusable::Missing)?,
            java_home: java_home.to_owned(),
            spark_version: spark.version.clone(),
        })
    }

    /// The name of its archive. It changes with the files that the JVM compares, and with Doyen's release.
    pub(super) fn name(&self) -> String {
        let java = ["lib/modules", "lib/server/libjvm.so", JAVA_ARCHIVE]
            .map(|file| self.java_home.join(file));
        let mut hash = Sha256::new_with_prefix(env!("CARGO_PKG_VERSION"));
        for file in java.into_iter().chain(BTreeSet::from_iter(self.jars())) {
            let size_and_time = fs::metadata(&file).map(|found| (found.len(), found.mtime()));
            hash.update(format!("{file:?} {:?}\n", size_and_time.ok()));
        }
        let digest = hex(&hash.finalize()[..8]);
        format!("{PREFIX}{}-{digest}", self.spark_version)
    }

    /// The expansion of `jars/*` on a class path: Java uses the order of the file system.
    pub(super) fn jars(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.spark_home.join("jars"));
        let files = entries.into_iter().flatten().flatten();
        let is_jar = |file: &PathBuf| {
            file.extension()
                .is_some_and(|it| it == "jar" || it == "JAR")
        };
        files.map(|entry| entry.path()).filter(is_jar).collect()
    }

    /// The first usable archive in these folders.
    pub(super) fn find(&self, folders: &[PathBuf]) -> Result<Archive, Unusable> {
        let name = self.name();
        let mut why = Unusable::Missing;
        for folder in folders {
            match Archive::open(&folder.join(&name)) {
                Ok(archive) => return Ok(archive),
                Err(found) if why == Unusable::Missing => why = found,
                Err(_) => {}
            }
        }
        Err(why)
    }

    /// Completes a folder that has the file [`CLASSES`]. Any user may read it: engines may run as one.
    pub(super) fn seal(&self, folder: &Path, class_path: &ClassPath) -> io::Result<()> {
        let classes = File::open(folder.join(CLASSES))?;
        classes.set_modified(SystemTime::UNIX_EPOCH + SEALED)?;
        let manifest = Manifest {
            origin: self.clone(),
            class_path: class_path.clone(),
            listed: self.jars(),
            bytes: classes.metadata()?.len(),
        };
        fs::write(folder.join(MANIFEST), serde_json::to_vec(&manifest)?)?;
        for file in [classes, File::open(folder.join(MANIFEST))?] {
            file.set_permissions(Permissions::from_mode(0o444))?;
            file.sync_all()?;
        }
        fs::set_permissions(folder, Permissions::from_mode(0o755))
    }
}

impl Archive {
    /// The JVM runs what it maps without checking it, and may crash on a damaged file.
    fn open(folder: &Path) -> Result<Self, Unusable> {
        let folder = fs::canonicalize(folder).map_err(|_| Unusable::Missing)?;
        check_folder(&folder)?;
        let classes = folder.join(CLASSES);
        let damaged = || Unusable::Damaged(classes.clone());
        for file in [CLASSES, MANIFEST].map(|name| folder.join(name)) {
            let found = fs::symlink_metadata(&file).map_err(|_| damaged())?;
            if !found.is_file() || !is_trusted(found.uid()) || found.mode() & 0o022 != 0 {
                return Err(Unusable::Untrusted(file));
            }
        }
        let manifest = Manifest::read(&folder).ok_or_else(damaged)?;
        let found = File::open(&classes).and_then(|file| file.metadata());
        let is_whole = found.is_ok_and(|found| {
            found.len() == manifest.bytes
                && found.modified().ok() == Some(SystemTime::UNIX_EPOCH + SEALED)
        });
        if !is_whole {
            return Err(damaged());
        }
        Ok(Self {
            class_path: manifest.class_path_here().ok_or_else(damaged)?,
            file: classes,
        })
    }
}

impl Manifest {
    /// A copy of Spark, as in a container image, may list its jars in another order. They are then
    /// named one by one.
    fn class_path_here(self) -> Option<ClassPath> {
        if self.listed == self.origin.jars() {
            return Some(self.class_path);
        }
        let all = self.origin.spark_home.join("jars/*");
        let listed = std::env::join_paths(&self.listed).ok()?;
        Some(ClassPath {
            jars: self
                .class_path
                .jars
                .replace(all.to_str()?, listed.to_str()?),
            is_sparks_own: false,
        })
    }

    fn read(folder: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(folder.join(MANIFEST)).ok()?).ok()
    }
}

fn is_trusted(owner: u32) -> bool {
    owner == 0 || owner == geteuid().as_raw()
}

/// Fails if another user could replace something in or above this folder, whose path has no links.
/// This process's own group may write, as under the umask 002; an engine's account is never in it.
pub(super) fn check_folder(folder: &Path) -> Result<(), Unusable> {
    const STICKY: u32 = 0o1000;
    for folder in folder.ancestors() {
        let is_safe = fs::symlink_metadata(folder).is_ok_and(|found| {
            let is_own_group = found.gid() == getegid().as_raw();
            let others_write = if is_own_group { 0o002 } else { 0o022 };
            is_trusted(found.uid())
                && (found.mode() & others_write == 0 || found.mode() & STICKY != 0)
        });
        if !is_safe {
            return Err(Unusable::Untrusted(folder.to_owned()));
        }
    }
    // The JVM takes a colon for the start of a second archive's name.
    match folder.to_str() {
        Some(text) if !text.contains(':') => Ok(()),
        _ => Err(Unusable::Conflict(format!(
            "the JVM cannot take an archive from {}: the name has a colon or is not UTF-8",
            folder.display()
        ))),
    }
}

/// Removes the archives whose Spark, Java or release of Doyen has changed or gone. A JVM that has
/// mapped one keeps it.
pub(super) fn remove_old(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)?.flatten() {
        let name = entry.file_name();
        let path = entry.path();
        let name = name.to_string_lossy();
        let is_old = entry.metadata().is_ok_and(|found| {
            let age = found.modified().ok().and_then(|made| made.elapsed().ok());
            found.is_dir() && age.is_some_and(|age| age > UNFIT_KEPT_FOR)
        });
        // Without a manifest it may be the operator's own folder.
        let is_unfit = || Manifest::read(&path).is_some_and(|it| it.origin.name() != name);
        if name.starts_with(PREFIX) && is_old && is_unfit() {
            fs::remove_dir_all(&path).map_err(|e| named(&e, "cannot remove", &path))?;
        }
    }
    Ok(())
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Folders that look like Spark and Java, and an archive for them in `jvm`.
    pub(in super::super) struct Site {
        pub(in super::super) root: PathBuf,
        pub(in super::super) spark: Installation,
        _folder: tempfile::TempDir,
    }

    impl Site {
        pub(in super::super) fn new() -> Self {
            let folder = tempfile::tempdir().unwrap();
            let root = fs::canonicalize(folder.path()).unwrap();
            let spark = Installation {
                home: root.join("spark"),
                version: "3.5.6".into(),
                scala: "2.12".into(),
                java: root.join("java/bin/java"),
                java_version: Some(17),
            };
            let site = Self {
                root,
                spark,
                _folder: folder,
            };
            for file in [
                "spark/jars/a.jar",
                "java/bin/java",
                "java/lib/server/classes.jsa",
            ] {
                site.write(file, "1");
            }
            site.make();
            site
        }

        pub(in super::super) fn write(&self, file: &str, text: &str) {
            let file = self.root.join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        }

        fn make(&self) -> PathBuf {
            let origin = Origin::of(&self.spark).unwrap();
            self.write(&format!("jvm/{}/{CLASSES}", origin.name()), "classes");
            let folder = self.root.join("jvm").join(origin.name());
            let class_path = ClassPath {
                jars: "JARS".into(),
                is_sparks_own: true,
            };
            origin.seal(&folder, &class_path).unwrap();
            folder
        }

        fn find(&self) -> Result<PathBuf, Unusable> {
            let folders = [self.root.join("none"), self.root.join("jvm")];
            Ok(Origin::of(&self.spark)?.find(&folders)?.file)
        }
    }

    fn chmod(path: &Path, mode: u32) {
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn stale_after_spark_or_java_change() {
        for file in ["spark/jars/a.jar", "spark/jars/b.jar", "java/lib/modules"] {
            let site = Site::new();
            assert!(site.find().is_ok());
            site.write(file, "changed");
            assert_eq!(site.find(), Err(Unusable::Missing), "{file}");
        }
    }

    #[test]
    fn reordered_jars_get_archives_order() {
        let site = Site::new();
        site.write("spark/jars/b.jar", "");
        let mut manifest = Manifest::read(&site.make()).unwrap();
        manifest.class_path.jars = format!("first:{}/jars/*", site.spark.home.display());
        manifest.listed.reverse();
        let [first, second] = [0, 1].map(|index| manifest.listed[index].display());
        let expected = format!("first:{first}:{second}");
        let here = manifest.class_path_here().unwrap();
        assert_eq!((here.jars, here.is_sparks_own), (expected, false));
    }

    #[test]
    fn needs_hotspot_17_or_later() {
        let mut site = Site::new();
        for (version, is_used) in [(None, false), (Some(11), false), (Some(17), true)] {
            site.spark.java_version = version;
            assert_eq!(site.find().is_ok(), is_used, "{version:?}");
        }
        fs::remove_file(site.root.join("java").join(JAVA_ARCHIVE)).unwrap();
        assert_eq!(site.find(), Err(Unusable::Unsupported));
    }

    #[test]
    fn modified_archive_is_not_used() {
        for content in ["cla", "CLASSES"] {
            let site = Site::new();
            let file = site.find().unwrap();
            chmod(&file, 0o644);
            fs::write(&file, content).unwrap();
            assert_eq!(site.find(), Err(Unusable::Damaged(file)));
        }
    }

    #[test]
    fn archive_writable_by_others_is_unused() {
        let site = Site::new();
        let file = site.find().unwrap();
        let above = site.root.join("jvm");
        for (path, open, closed) in [(&file, 0o664, 0o444), (&above, 0o757, 0o1777)] {
            chmod(path, open);
            assert_eq!(site.find(), Err(Unusable::Untrusted(path.clone())));
            chmod(path, closed);
            assert!(site.find().is_ok());
        }
        if geteuid().is_root() {
            for path in [&file, &above] {
                std::os::unix::fs::chown(path, Some(65_534), None).unwrap();
                assert_eq!(site.find(), Err(Unusable::Untrusted(path.clone())));
            }
        }
    }

    #[test]
    fn stale_archives_expire() {
        let site = Site::new();
        let jvm = site.root.join("jvm");
        let stale = site.find().unwrap();
        site.write("spark/jars/a.jar", "changed");
        site.write("jvm/archive-of-the-operator/file", "");
        let current = site.make();
        remove_old(&jvm).unwrap();
        assert!(stale.exists());
        for entry in fs::read_dir(&jvm).unwrap() {
            let folder = File::open(entry.unwrap().path()).unwrap();
            let made = SystemTime::now() - 2 * UNFIT_KEPT_FOR;
            folder.set_modified(made).unwrap();
        }
        remove_old(&jvm).unwrap();
        assert!(!stale.exists() && current.exists());
        assert!(jvm.join("archive-of-the-operator").exists());
    }
}
