//! The HDFS options, from spark-jobserver's keys and ours.

use crate::checks::{Context, readable_file};
use doyen_stores::binaries::hdfs::HdfsOptions;

pub(crate) const DIR: &str = "spark.jobserver.binarydao.dir";
const PRINCIPAL: &str = "doyen.hdfs.kerberos-principal";
const KEYTAB: &str = "doyen.hdfs.kerberos-keytab";

/// Reads the store's options, and refuses invalid ones.
pub(crate) fn options(context: &mut Context<'_>) -> HdfsOptions {
    let dir = context.values.maybe_text(DIR);
    let mut options = HdfsOptions::new(dir.as_deref().unwrap_or_default());
    options.kerberos_principal = context.values.maybe_text(PRINCIPAL);
    options.kerberos_keytab = readable_file(context, KEYTAB);
    if options.kerberos_keytab.is_some() && options.kerberos_principal.is_none() {
        context.refuse(
            KEYTAB,
            format!("set {PRINCIPAL} too: a keytab may hold several principals"),
        );
    }
    if let Err(error) = options.check() {
        // The host's Hadoop files say what the folder's name means.
        context.refuse_on_host(DIR, error.to_string());
    }
    options
}
