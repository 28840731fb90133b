//! Reads the objects below a prefix that is not ours.

use super::S3Options;
use super::bucket::Bucket;
use doyen_runtime::store::{BinaryError, Content};

pub struct S3Folder(Bucket);

impl S3Folder {
    pub fn open(options: &S3Options) -> anyhow::Result<Self> {
        Bucket::open(options).map(Self)
    }

    /// `None` if there is no object at this relative path.
    pub async fn read(&self, path: &str) -> Result<Option<Content>, BinaryError> {
        self.0.get(&self.0.key(path)?).await
    }
}
