//! Verifies the objects that no cache checks: configurations and results. Their names have the hash
//! of their content, as in `<SHA-256>-result-<job>`. The stream of a damaged one ends with an
//! error.

use async_trait::async_trait;
use doyen_runtime::store::{BinaryDao, BinaryError, Content, ObjectPage, Reach};
use futures_util::{StreamExt, stream};
use sha2::{Digest, Sha256};
use std::time::Duration;

// A released path.
pub use doyen_support::hex::hex;

/// Digits of a SHA-256.
const HASH_DIGITS: usize = 64;

/// The name of an object with this content.
#[must_use]
pub fn name_of(what: &str, content: &[u8]) -> String {
    format!("{}-{what}", hex(&Sha256::digest(content)))
}

/// The content hash in an object's name, if it has one.
pub(super) fn hash_in(name: &str) -> Option<&str> {
    let hash = name.split('-').next()?;
    (hash.len() == HASH_DIGITS).then_some(hash)
}

/// A binary store whose reads fail at the end if the content does not match the name.
pub struct Checked<D>(pub D);

#[warn(clippy::missing_trait_methods, reason = "a wrapper forwards all")]
#[async_trait]
impl<D: BinaryDao> BinaryDao for Checked<D> {
    async fn put(&self, name: &str, content: Content) -> Result<u64, BinaryError> {
        self.0.put(name, content).await
    }

    async fn get(&self, name: &str) -> Result<Content, BinaryError> {
        Ok(checked(name, self.0.get(name).await?))
    }

    async fn delete(&self, name: &str) -> Result<(), BinaryError> {
        self.0.delete(name).await
    }

    async fn list(&self) -> Result<Vec<String>, BinaryError> {
        self.0.list().await
    }

    async fn page(&self, after: Option<&str>) -> Result<ObjectPage, BinaryError> {
        self.0.page(after).await
    }

    async fn delete_older(&self, name: &str, age: Duration) -> Result<bool, BinaryError> {
        self.0.delete_older(name, age).await
    }

    fn reach(&self) -> Reach {
        self.0.reach()
    }
}

/// The content of an object, with an error at its end if it does not fit the name.
pub fn checked(name: &str, content: Content) -> Content {
    match hash_in(name) {
        // A cache checks what it reads, so binaries are not checked twice.
        Some(hash) if hash != name => check(content, name, hash),
        _ => content,
    }
}

/// The same content, followed by an error if its hash differs.
fn check(content: Content, name: &str, hash: &str) -> Content {
    let name = name.to_owned();
    let hash = hash.to_owned();
    let state = Some((content, Sha256::new()));
    let checked = stream::unfold(state, move |state| {
        let name = name.clone();
        let hash = hash.clone();
        async move {
            let (mut content, mut digest) = state?;
            match content.next().await {
                Some(Ok(piece)) => {
                    digest.update(&piece);
                    Some((Ok(piece), Some((content, digest))))
                }
                Some(Err(error)) => Some((Err(error), None)),
                None => {
                    let found = hex(&digest.finalize());
                    let damaged = || {
                        // A response that is already streaming it can only be aborted.
                        tracing::error!(name, found, "an object of the binary store is damaged");
                        let text = format!("the object `{name}` of the binary store is damaged");
                        (Err(BinaryError::Content(text)), None)
                    };
                    (found != hash).then(damaged)
                }
            }
        }
    });
    checked.boxed()
}

#[cfg(test)]
mod tests {
    use super::super::files::FileBinaries;
    use super::*;
    use bytes::Bytes;

    fn content(text: &'static str) -> Content {
        stream::iter([Ok(Bytes::from_static(text.as_bytes()))]).boxed()
    }

    async fn read(store: &impl BinaryDao, name: &str) -> Result<Vec<u8>, BinaryError> {
        let mut content = store.get(name).await?;
        let mut whole = Vec::new();
        while let Some(piece) = content.next().await {
            whole.extend_from_slice(&piece?);
        }
        Ok(whole)
    }

    #[tokio::test]
    async fn only_hashed_names_are_verified() {
        let folder = tempfile::tempdir().unwrap();
        let store = Checked(FileBinaries::open(folder.path()).unwrap());
        let good = name_of("result-1", b"[1]");
        let bad = name_of("result-2", b"[2]");
        for name in [&good, &bad, "result-of.old"] {
            store.put(name, content("[1]")).await.unwrap();
        }
        for name in [&good, "result-of.old"] {
            assert_eq!(read(&store, name).await.unwrap(), b"[1]");
        }
        let message = read(&store, &bad).await.unwrap_err().to_string();
        assert!(
            message.contains(&bad) && message.contains("damaged"),
            "{message}"
        );
    }
}
