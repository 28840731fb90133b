//! The responses that the command line reads, from servers of any release.
//!
//! So a new field of these types is an `Option` or has `#[serde(default)]`. If servers always send
//! it, `#[schema(required = true)]` says so in the OpenAPI document. An enum is wrapped in [`Open`].

pub use super::applications::{ApplicationFile, Upload};
pub use super::binaries::{Binary, BinaryVersion};
pub use super::connect_sessions::{ConnectQuery, ConnectSession};
pub use super::contexts::{ContextReport, ContextState, ListedContext};
pub use super::data::{ListedData, StoredData};
pub use super::grants::GrantList;
pub use super::jobs::KillOutcome;
pub use super::jobs::report::{CallbackState, CallbackStatus, JobKind, JobReport, JobStatus};
pub use super::jobs::submit::JobOutcome;
pub use super::quotas::{Quota, QuotaUse};
pub use super::tokens::{Token, UserObject};
pub use crate::http::open::Open;
pub use crate::http::reply::{ErrorReason, ErrorResponse, Exception, Success};

/// An entry of a list that has `details`. An older server ignores that parameter, and sends names.
#[derive(serde::Deserialize)]
#[serde(untagged)]
pub enum ListEntry<T> {
    Name(String),
    Details(T),
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    #[track_caller]
    fn read<T: DeserializeOwned>(body: &Value) -> T {
        serde_json::from_str(&body.to_string()).unwrap()
    }

    /// Each has only the fields of the first release that sent it.
    #[test]
    fn oldest_responses_are_read() {
        let mut job = json!({
            "jobId": "j", "startTime": "", "classPath": "", "context": "", "contextId": "",
            "duration": "", "status": "RUNNING",
        });
        assert!(read::<JobReport<'_>>(&job).status == JobStatus::Running);
        let counts = json!({"total": 0, "active": 0, "completed": 0, "failed": 0});
        job["progress"] = json!({"stages": counts, "tasks": counts});
        job["callback"] = json!({"url": "", "status": "WAITING", "attempts": 0});
        job["binaries"] = json!([{"name": "", "sha256": ""}]);
        job["application"] = json!({});
        job["description"] = json!({"title": ""});
        read::<JobReport<'_>>(&job);
        read::<JobOutcome<'_>>(&job);
        read::<JobOutcome<'_>>(&json!({"jobId": "j", "result": 1}));
        read::<KillOutcome>(&json!({"status": "KILLED"}));
        read::<ContextReport>(&json!({
            "id": "", "name": "", "startTime": "", "endTime": "Empty", "state": "RUNNING",
        }));
        read::<ListedContext>(&json!({
            "id": "", "name": "", "user": "", "startTime": "", "state": "RUNNING",
        }));
        read::<Binary>(&json!({"binary-type": "Jar", "upload-time": ""}));
        read::<BinaryVersion>(&json!({
            "binary-type": "Jar", "upload-time": "", "sha256": "", "bytes": 0,
        }));
        read::<Vec<ListEntry<ListedData>>>(&json!([
            "name", {"name": "", "owner": "", "bytes": 0, "sha256": ""},
        ]));
        read::<StoredData>(&json!({"result": {"filename": ""}}));
        read::<Upload>(&json!({"file": ""}));
        read::<ApplicationFile>(&json!({
            "sha256": "", "bytes": 0, "uploadTime": "", "expiryTime": "",
        }));
        read::<GrantList>(&json!({"grants": [{"right": "see"}]}));
        let used = json!({"used": 0, "limit": null});
        read::<Quota>(&json!({
            "kind": "user", "name": "", "contexts": used, "jobs": used, "bytes": used,
        }));
        read::<Success>(&json!({"status": "SUCCESS"}));
        read::<ErrorResponse>(&json!({"status": "ERROR", "result": ""}));
    }

    #[test]
    fn unknown_values_are_kept() {
        let job: JobReport<'_> = read(&json!({
            "jobId": "j", "startTime": "", "classPath": "", "context": "", "contextId": "",
            "duration": "", "status": "NEW", "kind": "NEW", "newField": [],
            "callback": {"url": "", "status": "NEW", "attempts": 0},
        }));
        let context = json!({
            "id": "", "name": "", "user": "", "startTime": "", "endTime": "", "state": "NEW",
        });
        let binary = json!({"binary-type": "NEW", "upload-time": "", "sha256": "", "bytes": 0});
        let shown = [
            job.status.to_string(),
            job.kind.unwrap().to_string(),
            job.callback.unwrap().status.to_string(),
            read::<ContextReport>(&context).state.to_string(),
            read::<ListedContext>(&context).state.to_string(),
            read::<Binary>(&binary).binary_type.to_string(),
            read::<BinaryVersion>(&binary).binary_type.to_string(),
        ];
        assert_eq!(shown, ["NEW"; 7]);
        assert_eq!(Open::Known(JobStatus::Queued).to_string(), "QUEUED");
    }
}
