//! Binaries in S3 and PostgreSQL.
