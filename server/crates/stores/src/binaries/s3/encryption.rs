//! The server-side encryption that writes request. A bucket's policy may deny writes that request none.

use object_store::aws::AmazonS3Builder;

/// Who has the key. Without a `key_id`, KMS uses the one that it keeps for S3.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Encryption {
    S3,
    Kms { key_id: Option<String> },
    DualLayerKms { key_id: Option<String> },
}

impl Encryption {
    pub(super) fn apply(&self, builder: AmazonS3Builder) -> object_store::Result<AmazonS3Builder> {
        let (header, key_id) = match self {
            Self::S3 => ("AES256", &None),
            Self::Kms { key_id } => ("aws:kms", key_id),
            Self::DualLayerKms { key_id } => ("aws:kms:dsse", key_id),
        };
        let builder = builder.with_config("aws_server_side_encryption".parse()?, header);
        Ok(match key_id {
            Some(id) => builder.with_config("aws_sse_kms_key_id".parse()?, id),
            None => builder,
        })
    }
}
