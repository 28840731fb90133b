//! The context settings that name a program or folder which Doyen's own processes use.

/// The engine can read no other setting as a path. The service refuses these in the request of a user
/// who lacks the rights of that process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostPath {
    key: &'static str,
    is_used_by_servers: bool,
}

impl HostPath {
    /// A driver runs it to find PySpark.
    pub const PYTHON: Self = Self::ALL[0];
    /// Its scripts and its compiler are run.
    pub const SPARK_HOME: Self = Self::ALL[1];
    /// Doyen's jars are built there.
    pub const JVM_DIR: Self = Self::ALL[2];

    pub const ALL: [Self; 3] = [
        Self {
            key: "python.executable",
            is_used_by_servers: false,
        },
        Self {
            key: "spark.home",
            is_used_by_servers: true,
        },
        Self {
            key: "doyen.jvm-dir",
            is_used_by_servers: true,
        },
    ];

    pub const fn key(self) -> &'static str {
        self.key
    }

    /// Whether a server uses the setting of this name for a launch in cluster mode.
    pub fn is_used_by_servers(name: &str) -> bool {
        Self::ALL
            .iter()
            .any(|path| path.is_used_by_servers && path.key == name)
    }
}
