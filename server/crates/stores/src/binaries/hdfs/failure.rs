//! Classifies the errors of HDFS, and adds their remedies.

use doyen_runtime::store::BinaryError;
use doyen_support::net::dial::Step;
use hdfs_native::HdfsError;
use std::io::{self, ErrorKind};
use std::time::Duration;

/// `KRB5_KDC_UNREACH` of Kerberos' library.
const KDC_UNREACHABLE: u32 = 2_529_639_068;

/// What an error means for the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Nothing has this name.
    Missing,
    /// Something has this name.
    Taken,
    /// A server is unavailable, or no NameNode is active.
    Unavailable,
    /// A server closed the connection. It may be no NameNode, or require Kerberos although Hadoop's
    /// files do not say so.
    HungUp,
    /// A NameNode answers, and is not the active one of its pair.
    Standby,
    /// No response came in time. The request may have been applied.
    Silent,
    /// The NameNode takes no changes yet.
    SafeMode,
    /// A DataNode failed while it was written to.
    DataNode,
    /// No DataNode has room for one more block.
    Full,
    /// The folder's quota is used up.
    Quota,
    /// The folder has as many entries as HDFS allows.
    FolderFull,
    /// Permission denied.
    Denied,
    /// HDFS did not authenticate this client.
    Unknown,
    /// The Kerberos KDC is unavailable.
    NoTickets,
    /// The library of Kerberos is not installed.
    NoLibrary,
    /// The folder is in an encryption zone.
    EncryptionZone,
    /// Anything else.
    Other,
}

/// An error's kind, and HDFS's message in one line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) kind: Kind,
    said: String,
}

impl Failure {
    pub(super) fn new(kind: Kind, said: impl Into<String>) -> Self {
        let said = said.into();
        Self { kind, said }
    }

    /// No response within this time.
    pub(super) fn silent(limit: Duration) -> Self {
        let cause = format!("no answer within {limit:?}");
        Self::new(Kind::Silent, Step::Response.failed("the NameNode", cause))
    }

    /// A transfer made no progress within this time, usually because of a DataNode.
    pub(super) fn stalled(limit: Duration) -> Self {
        let said = format!("no answer within {limit:?} while data moved");
        Self::new(Kind::DataNode, said)
    }

    /// The error of a transfer, where a failed connection is usually one to a DataNode.
    pub(super) fn of_data(error: HdfsError) -> Self {
        let mut failure = Self::from(error);
        if matches!(failure.kind, Kind::Unavailable | Kind::Other) {
            failure.kind = Kind::DataNode;
        }
        failure
    }

    /// Whether a retry may succeed soon.
    pub(super) const fn may_pass(&self) -> bool {
        matches!(
            self.kind,
            Kind::Unavailable
                | Kind::HungUp
                | Kind::Standby
                | Kind::Silent
                | Kind::SafeMode
                | Kind::NoTickets
        )
    }

    /// With the place and the remedy.
    pub(super) fn at(&self, server: &str, path: &str) -> BinaryError {
        let remedy = match self.kind {
            Kind::Unavailable | Kind::Silent => {
                "check that its NameNode runs and that address and port are those of its RPC \
                 (`fs.defaultFS`, often 8020 or 9000; not the port of its web page)"
            }
            Kind::HungUp => {
                "check that its NameNode runs and that the port is that of its RPC (`fs.defaultFS`); if it \
                 requires Kerberos, core-site.xml must say so (`hadoop.security.authentication`)"
            }
            Kind::Standby => {
                "check that one of its NameNodes is active (`hdfs haadmin -getAllServiceState`)"
            }
            Kind::SafeMode => {
                "it leaves safe mode by itself when enough DataNodes have reported; `hdfs dfsadmin \
                 -safemode get` shows the state"
            }
            Kind::DataNode => {
                "check that its DataNodes and its NameNode run and are reachable from here"
            }
            Kind::Full => "free space, or check that its DataNodes run (`hdfs dfsadmin -report`)",
            Kind::Quota => "delete something there or raise the quota (`hdfs dfs -count -q`)",
            Kind::FolderFull => {
                "lower `spark.jobserver.dao-cleanup-after`, or raise \
                 `dfs.namenode.fs-limits.max-directory-items`"
            }
            Kind::Denied => {
                "let this user write there (`hdfs dfs -chown`), or set HADOOP_USER_NAME"
            }
            Kind::Unknown => {
                "set a principal and its keytab (`doyen.hdfs.kerberos-principal`, \
                 `doyen.hdfs.kerberos-keytab`; `klist -k FILE` shows whose keys it has), or keep a ticket \
                 (`klist`)"
            }
            Kind::NoTickets => "check that the KDC named in krb5.conf runs (KRB5_CONFIG)",
            Kind::NoLibrary => {
                "install Kerberos' library (Debian: `apt-get install libgssapi-krb5-2`)"
            }
            Kind::EncryptionZone => {
                "set `spark.jobserver.binarydao.dir` to a folder outside of it (`hdfs crypto -listZones`)"
            }
            Kind::Missing | Kind::Taken | Kind::Other => "see the log of its NameNode",
        };
        let text = format!("{path} in HDFS at {server}: {}; {remedy}", self.said);
        BinaryError::Backend(io::Error::new(self.error_kind(), text))
    }

    /// Callers retry the kinds that mean a failed connection.
    const fn error_kind(&self) -> ErrorKind {
        match self.kind {
            Kind::Unavailable | Kind::HungUp | Kind::Standby | Kind::NoTickets => {
                ErrorKind::ConnectionRefused
            }
            Kind::Silent | Kind::SafeMode => ErrorKind::TimedOut,
            Kind::DataNode => ErrorKind::ConnectionAborted,
            Kind::Full => ErrorKind::StorageFull,
            Kind::Quota | Kind::FolderFull => ErrorKind::QuotaExceeded,
            Kind::Denied | Kind::Unknown | Kind::NoLibrary => ErrorKind::PermissionDenied,
            Kind::EncryptionZone => ErrorKind::Unsupported,
            Kind::Missing => ErrorKind::NotFound,
            Kind::Taken => ErrorKind::AlreadyExists,
            Kind::Other => ErrorKind::Other,
        }
    }
}

impl From<HdfsError> for Failure {
    fn from(error: HdfsError) -> Self {
        let kind = match &error {
            HdfsError::UnsupportedFeature(text) if text.contains("encryption zone") => {
                let said = "it is in an encryption zone, which Doyen does not support";
                return Self::new(Kind::EncryptionZone, said);
            }
            HdfsError::FileNotFound(_) => Kind::Missing,
            HdfsError::PermissionDenied(_) => Kind::Denied,
            HdfsError::AlreadyExists(_) => Kind::Taken,
            HdfsError::IOError(error) if error.kind() == ErrorKind::ConnectionAborted => {
                Kind::HungUp
            }
            HdfsError::IOError(_) => Kind::Unavailable,
            HdfsError::DataTransferError(_) | HdfsError::ChecksumError => Kind::DataNode,
            HdfsError::GSSAPIError(_, KDC_UNREACHABLE, _) => Kind::NoTickets,
            HdfsError::OperationFailed(text) if text.contains("libgssapi") => Kind::NoLibrary,
            HdfsError::SASLError(_) | HdfsError::GSSAPIError(..) | HdfsError::NoSASLMechanism => {
                Kind::Unknown
            }
            HdfsError::RPCError(class, text) | HdfsError::FatalRPCError(class, text) => {
                of_exception(class, text)
            }
            _ => Kind::Other,
        };
        // Exceptions of Java come with their stack, others with their data.
        let said = match error {
            HdfsError::RPCError(class, text) | HdfsError::FatalRPCError(class, text) => {
                let class = class.rsplit('.').next().unwrap_or_default();
                format!("{class}: {}", in_short(&text))
            }
            HdfsError::GSSAPIError(_, _, text) => format!("Kerberos: {}", in_short(&text)),
            HdfsError::PermissionDenied(text) => in_short(&text).to_owned(),
            other => in_short(&other.to_string()).to_owned(),
        };
        Self { kind, said }
    }
}

fn of_exception(class: &str, text: &str) -> Kind {
    match class.rsplit('.').next().unwrap_or_default() {
        "FileNotFoundException" => Kind::Missing,
        "AccessControlException" if text.starts_with("SIMPLE authentication") => Kind::HungUp,
        "AccessControlException" => Kind::Denied,
        "SaslException" => Kind::Unknown,
        "SafeModeException" => Kind::SafeMode,
        "StandbyException" => Kind::Standby,
        "RetriableException" | "ServerNotRunningYetException" => Kind::Unavailable,
        class if class.ends_with("MaxDirectoryItemsExceededException") => Kind::FolderFull,
        class if class.ends_with("QuotaExceededException") => Kind::Quota,
        _ if text.contains("There are 0 datanode(s) running") => Kind::DataNode,
        _ if text.contains("could only be written to") => Kind::Full,
        _ => Kind::Other,
    }
}

/// The first line, without what the crate prints of each DataNode.
fn in_short(text: &str) -> &str {
    let line = text.lines().next().unwrap_or_default();
    let (said, _) = line.split_once(": [DatanodeInfo").unwrap_or((line, ""));
    said.trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exception_becomes_one_line() {
        let stack = "Permission denied: user=eve, access=WRITE\n\tat org.apache.hadoop.X(X.java:1)";
        let failure = Failure::from(HdfsError::PermissionDenied(stack.into()));
        assert_eq!(failure.kind, Kind::Denied);
        let text = failure.at("hdfs://nn:9000", "/jobs/a").to_string();
        for part in ["/jobs/a", "hdfs://nn:9000", "user=eve", "HADOOP_USER_NAME"] {
            assert!(text.contains(part), "{text}");
        }
        assert!(!text.contains("X.java") && !text.contains('\n'), "{text}");
    }

    #[test]
    fn stalled_transfer_points_to_data_nodes() {
        let text = Failure::stalled(Duration::from_secs(30)).at("hdfs://nn:9000", "/jobs/a");
        let text = text.to_string();
        assert!(text.contains("within 30s") && text.contains("DataNodes"));
        assert!(!text.contains("fs.defaultFS"), "{text}");
    }

    #[test]
    fn data_node_details_are_dropped() {
        let text = "All DataNodes failed: [DatanodeInfoProto { id: 1 }]";
        let failure = Failure::from(HdfsError::DataTransferError(text.into()));
        assert!(
            failure.said.ends_with("All DataNodes failed"),
            "{}",
            failure.said
        );
    }

    #[test]
    fn exceptions_are_classified() {
        let quota = "org.apache.hadoop.hdfs.protocol.DSQuotaExceededException";
        let full = "File /a could only be written to 0 of the 1 minReplication nodes.";
        let down = format!("{full} There are 0 datanode(s) running and 0 node(s) are excluded");
        let no_login = "SIMPLE authentication is not enabled.  Available:[TOKEN, KERBEROS]";
        let cases = [
            ("javax.security.sasl.SaslException", "", Kind::Unknown),
            ("java.io.FileNotFoundException", "", Kind::Missing),
            ("x.AccessControlException", "", Kind::Denied),
            ("x.AccessControlException", no_login, Kind::HungUp),
            ("x.SafeModeException", "", Kind::SafeMode),
            ("org.apache.hadoop.ipc.StandbyException", "", Kind::Standby),
            (quota, "", Kind::Quota),
            ("java.io.IOException", full, Kind::Full),
            ("java.io.IOException", down.as_str(), Kind::DataNode),
            ("java.io.IOException", "no", Kind::Other),
        ];
        for (class, text, kind) in cases {
            let failure = Failure::from(HdfsError::RPCError(class.into(), text.into()));
            assert_eq!(failure.kind, kind, "{class} {text}");
        }
    }
}
