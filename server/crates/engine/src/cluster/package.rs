//! What a driver on a worker is started with: configuration, the files that it names, and secrets.
//!
//! It travels encrypted with a key that serves one launch. The cluster manager passes that key in
//! the JVM's environment, so neither it nor the staging port alone reveals anything (rule M5).
//! The encryption also authenticates it, and with it the checksums of the libraries.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::digest;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use doyen_core::identity::{Address, ClusterId, ContextId, Incarnation};
use doyen_core::records::context::IntentNumber;
use doyen_support::errors::named;
use doyen_support::hex::{hex, random_secret};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The variable of the JVM that holds the [`LaunchSecret`].
pub(super) const SECRET: &str = "DOYEN_LAUNCH_SECRET";
/// The variable of the JVM that lists the SHA-256 of each program that it may run, with commas.
pub(super) const PROGRAMS: &str = "DOYEN_LAUNCH_PROGRAMS";
/// Certificates, keys and Hadoop's files are far smaller.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The SHA-256 of files on the staging port, by name.
pub(super) type Checksums = BTreeMap<String, String>;

/// See the module. No `Debug`: it holds secrets.
#[derive(Serialize, Deserialize)]
pub(super) struct Package {
    pub(super) cluster: ClusterId,
    pub(super) context: ContextId,
    pub(super) intent: IntentNumber,
    pub(super) driver: Incarnation,
    pub(super) servers: Vec<Address>,
    /// The server's configuration.
    pub(super) config: Value,
    /// The files that it names, by key.
    pub(super) files: BTreeMap<String, Content>,
    /// The files that the worker has itself, by key.
    pub(super) worker_files: BTreeMap<String, PathBuf>,
    /// Hadoop's configuration by file name, if binaries are in HDFS.
    pub(super) hadoop: BTreeMap<String, Content>,
    /// The server's variables that the stores need, or the secret of the attempt.
    pub(super) variables: BTreeMap<String, String>,
    /// Spark's settings that the cluster manager did not get.
    pub(super) withheld: BTreeMap<String, String>,
    /// The variables that executors' pods take from the launch's Secret.
    pub(super) executor_variables: Vec<String>,
    /// The JVM's variables that Python jobs get too.
    pub(super) jvm_variables: Vec<String>,
    /// Warnings about Spark's settings.
    pub(super) warnings: Vec<String>,
    /// What the worker must have in common with the server.
    pub(super) needs: super::reach::Needs,
    pub(super) work_dir: PathBuf,
    pub(super) spark_version: String,
    pub(super) scala: String,
    /// The libraries of the job API.
    pub(super) libraries: Checksums,
    /// PySpark, for a worker without Spark's home directory.
    pub(super) pyspark: Checksums,
}

/// The bytes of a file, in Base64.
#[derive(Serialize, Deserialize)]
pub(super) struct Content(String);

impl Content {
    pub(super) fn read(path: &Path) -> io::Result<Self> {
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| named(&error, "cannot read", path))?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            let path = path.display();
            let what = format!("{path} is too large for a worker: at most {FILE_BYTES_MAX} bytes");
            return Err(io::Error::other(what));
        }
        Ok(Self(STANDARD.encode(bytes)))
    }

    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        let bytes = STANDARD.decode(&self.0).map_err(io::Error::other)?;
        write_private(path, &bytes)
    }
}

/// In hexadecimal. A program is large, so it is read in pieces.
pub(super) fn sha256_of(path: &Path) -> io::Result<String> {
    let read = || {
        let mut file = File::open(path)?;
        let mut piece = vec![0; 256 * 1024];
        let mut hash = digest::Context::new(&digest::SHA256);
        loop {
            match file.read(&mut piece)? {
                0 => return Ok(hex(hash.finish().as_ref())),
                bytes => hash.update(&piece[..bytes]),
            }
        }
    };
    read().map_err(|error| named(&error, "cannot read", path))
}

pub(super) fn checksums(files: &BTreeMap<String, PathBuf>) -> io::Result<Checksums> {
    let files = files.iter();
    files
        .map(|(name, path)| Ok((name.clone(), sha256_of(path)?)))
        .collect()
}

/// Creates a file that only its user can read.
pub(super) fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
    file.and_then(|mut file| file.write_all(bytes))
        .map_err(|error| named(&error, "cannot write", path))
}

/// The secret of one launch. No `Debug`.
pub(super) struct LaunchSecret(pub(super) String);

impl LaunchSecret {
    pub(super) fn draw() -> io::Result<Self> {
        random_secret().map(Self)
    }

    /// What a worker shows to the staging port. `doyen.host.Bootstrap` computes the same.
    pub(super) fn token(&self) -> String {
        hex(&Sha256::digest(format!("token:{}", self.0)))
    }

    /// Encrypts the one package of this launch, which is why a fixed nonce is safe.
    pub(super) fn seal(&self, package: &impl Serialize) -> io::Result<Vec<u8>> {
        let mut bytes = serde_json::to_vec(package)?;
        self.key()?
            .seal_in_place_append_tag(nonce(), Aad::empty(), &mut bytes)
            .map_err(|_| io::Error::other("cannot encrypt the driver's configuration"))?;
        Ok(bytes)
    }

    pub(super) fn open<T: serde::de::DeserializeOwned>(
        &self,
        mut sealed: Vec<u8>,
    ) -> io::Result<T> {
        let plain = self
            .key()?
            .open_in_place(nonce(), Aad::empty(), &mut sealed);
        let plain = plain.map_err(|_| io::Error::other("the driver's configuration is damaged"))?;
        // The parser's message may quote a secret.
        serde_json::from_slice(plain).map_err(|_| {
            io::Error::other("the worker's program is of another release than the server's")
        })
    }

    fn key(&self) -> io::Result<LessSafeKey> {
        let bytes = Sha256::digest(format!("key:{}", self.0));
        let key = UnboundKey::new(&AES_256_GCM, &bytes[..]);
        key.map(LessSafeKey::new)
            .map_err(|_| io::Error::other("AES-256 is not available"))
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opens_only_with_its_secret() {
        let [secret, other] = [(); 2].map(|()| LaunchSecret::draw().unwrap());
        let sealed = secret.seal(&"hunter2").unwrap();
        assert!(!String::from_utf8_lossy(&sealed).contains("hunter2"));
        assert!(other.open::<String>(sealed.clone()).is_err());
        assert_eq!(secret.open::<String>(sealed).unwrap(), "hunter2");
    }
}
