//! Decodes the `rest` of each record that has [extensions](super::extension), and checks them.

use super::{
    Rest, call, callback, cluster, context, drain, exit_code, expired, grants, history, imported,
    ownership, placement, restart, spare,
};
use serde::{Deserialize, Deserializer};

pub(super) fn cluster<'de, D: Deserializer<'de>>(fields: D) -> Result<Rest, D::Error> {
    let rest = Rest::deserialize(fields)?;
    cluster::FORMER.check(&rest).map(|()| rest)
}

pub(super) fn binary<'de, D: Deserializer<'de>>(fields: D) -> Result<Rest, D::Error> {
    let rest = Rest::deserialize(fields)?;
    ownership::OWNER.check::<D::Error>(&rest)?;
    ownership::UPLOADERS.check::<D::Error>(&rest)?;
    grants::GRANTS.check(&rest).map(|()| rest)
}

pub(super) fn data_file<'de, D: Deserializer<'de>>(fields: D) -> Result<Rest, D::Error> {
    let rest = Rest::deserialize(fields)?;
    grants::GRANTS.check(&rest).map(|()| rest)
}

pub(super) fn call<'de, D: Deserializer<'de>>(fields: D) -> Result<Rest, D::Error> {
    let rest = Rest::deserialize(fields)?;
    history::STOPPED_BY.check::<D::Error>(&rest)?;
    call::UNREPORTED.check::<D::Error>(&rest)?;
    call::PIN.check(&rest).map(|()| rest)
}

pub(super) fn livy_object<'de, D: Deserializer<'de>>(fields: D) -> Result<Rest, D::Error> {
    let rest = Rest::deserialize(fields)?;
    history::STOPPED_BY.check(&rest).map(|()| rest)
}

pub(super) fn context<'de, D: Deserializer<'de>>(fields: D) -> Result<Rest, D::Error> {
    let rest = Rest::deserialize(fields)?;
    drain::MOVE.check::<D::Error>(&rest)?;
    restart::RESTARTS.check::<D::Error>(&rest)?;
    history::STOP.check::<D::Error>(&rest)?;
    history::PAST_ATTEMPTS.check::<D::Error>(&rest)?;
    history::PREVIOUS.check::<D::Error>(&rest)?;
    spare::SPARE.check::<D::Error>(&rest)?;
    super::host_fault::FAILED_HOSTS.check::<D::Error>(&rest)?;
    spare::HAND_OUT.check::<D::Error>(&rest)?;
    spare::LOST_SPARE.check::<D::Error>(&rest)?;
    placement::SERVER.check(&rest).map(|()| rest)
}

pub(super) fn life<'de, D: Deserializer<'de>>(fields: D) -> Result<Rest, D::Error> {
    let rest = Rest::deserialize(fields)?;
    context::COMPILING.check::<D::Error>(&rest)?;
    drain::MOVING.check::<D::Error>(&rest)?;
    super::host_fault::JOB_FAULT.check::<D::Error>(&rest)?;
    spare::UNCLAIMED.check::<D::Error>(&rest)?;
    restart::LEASE.check(&rest).map(|()| rest)
}

pub(super) fn job<'de, D: Deserializer<'de>>(fields: D) -> Result<Rest, D::Error> {
    let rest = Rest::deserialize(fields)?;
    restart::ATTEMPT.check::<D::Error>(&rest)?;
    callback::REPORT.check::<D::Error>(&rest)?;
    history::STARTS.check::<D::Error>(&rest)?;
    history::KILLED_BY.check::<D::Error>(&rest)?;
    exit_code::FIELD.check::<D::Error>(&rest)?;
    expired::FIELD.check::<D::Error>(&rest)?;
    imported::FIELD.check(&rest).map(|()| rest)
}

#[cfg(test)]
mod tests {
    use crate::identity::{ContextId, JobId};
    use crate::records::call::{CallOperation, CallRecord, CallState};
    use crate::records::context::{ContextRecord, LifeRecord};
    use crate::records::job::{BinaryRecord, JobRecord};
    use crate::store::content::{Content, Record};
    use crate::time::Stamp;
    use serde_json::{Value, json};

    /// `field` is refused with the value `damaged`, and kept as it is with the value `valid`.
    fn assert_checked<T: Record>(record: &Value, field: &str, valid: &Value, damaged: &Value) {
        let read = |value: &Value| {
            let mut record = record.clone();
            record[field] = value.clone();
            record["newer"] = json!([1]);
            Content::from(record.to_string()).read::<T>()
        };
        let written = json!(read(valid).unwrap());
        assert_eq!((&written[field], &written["newer"]), (valid, &json!([1])));
        let error = read(damaged).map(drop).unwrap_err().to_string();
        assert!(error.contains(&format!("field `{field}`")), "{error}");
    }

    #[test]
    fn a_damaged_lease_makes_the_status_unreadable() {
        let life = json!({ "driver": null, "phase": { "phase": "starting" }, "count": 1 });
        let driver = crate::identity::Incarnation(1);
        let lease = json!({ "driver": driver, "duration_ms": 60_000, "newer": true });
        for damaged in [
            json!({ "driver": driver, "duration_ms": "long" }),
            json!({ "driver": driver }),
            Value::Null,
        ] {
            assert_checked::<LifeRecord>(&life, "lease", &lease, &damaged);
        }
        assert_checked::<LifeRecord>(&life, "unclaimed", &json!(true), &json!(1));
    }

    #[test]
    fn a_damaged_extension_makes_a_context_or_a_call_unreadable() {
        let context = json!({
            "id": "c", "name": "etl", "settings": "{}", "adhoc": false, "user": "u",
            "state": "RUNNING", "started": Stamp(1),
        });
        let restarts = |total: i32| json!({ "total": total });
        assert_checked::<ContextRecord>(&context, "restarts", &restarts(2), &restarts(-2));
        assert_checked::<ContextRecord>(&context, "server", &json!("h:1"), &json!(1));
        let stop = json!({ "cause": "deleted", "user": null });
        let spare = json!({ "pool": "p", "fit": "0f" });
        let hand_out = json!({ "pool": "p", "call": "c" });
        for (field, valid) in [
            ("stop", stop),
            ("past_attempts", json!([])),
            ("failed_hosts", json!([{"server": "h:1", "fault": "newer"}])),
            ("previous", json!("b")),
            ("spare", spare),
            ("hand_out", hand_out),
            ("lost_spare", json!(true)),
        ] {
            assert_checked::<ContextRecord>(&context, field, &valid, &json!(1));
        }
        let call = json!({
            "id": "c", "user": "u", "route": "DELETE /contexts", "deadline_ms": 1,
            "operation": CallOperation::DeleteContext { name: "etl".to_owned() },
            "progress": CallState::Open,
        });
        assert_checked::<CallRecord>(&call, "pin", &json!("c"), &json!(1));
        assert_checked::<CallRecord>(&call, "stopped_by", &json!("ann"), &json!(1));
    }

    #[test]
    fn a_damaged_owner_never_leaves_a_binary_to_everybody() {
        let binary = json!({ "name": "b", "versions": [] });
        assert_checked::<BinaryRecord>(&binary, "owner", &json!("alice"), &json!(["alice"]));
        let valid = json!({ "users": { "bob": "use" } });
        let damaged = json!({ "users": 1 });
        assert_checked::<BinaryRecord>(&binary, "grants", &valid, &damaged);
        assert_checked::<BinaryRecord>(&binary, "uploaders", &json!({ "0f": "ann" }), &json!(1));
    }

    #[test]
    fn a_damaged_extension_makes_a_job_unreadable() {
        let job = JobRecord::new(JobId::new("j"), ContextId::new("c"), "n", "Main", Stamp(1));
        let report = json!({ "url": "http://h", "status": "DELIVERED", "attempts": 1 });
        for (field, valid, damaged) in [
            ("attempt", json!(2), json!("2")),
            ("exit_code", json!(-1), json!("1")),
            ("starts", json!([[1, Stamp(1)]]), json!(1)),
            ("expired", json!(Stamp(1)), json!(true)),
            ("killed_by", json!("ann"), json!(1)),
            ("callback", report, json!({ "url": "http://h" })),
            ("imported", json!("whole"), json!(true)),
        ] {
            assert_checked::<JobRecord>(&json!(job), field, &valid, &damaged);
        }
    }
}
