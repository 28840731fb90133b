//! Objects of the binary store, and data files (rule V4).

use super::*;
use crate::jobs::relay::evidence::OWNERSHIP_VALID_FOR;
use crate::records::data::DataRecord;
use crate::records::grants::{Grantee, Right};
use crate::records::job::{BinaryType, ClassPathEntry, Payload};
use crate::records::orphans::settings_object;
use crate::records::reports::Segment;
use crate::records::rows::{PIECES_MAX, RowObjects};
use crate::records::server_state::CLASS_PATH;
use ObjectAccess::{Delete, Get, Put};

const FILE: &str = "f-2024-03-11T01_02_03.004Z.dat";

fn object(rest: &str) -> String {
    format!("{:064}-{rest}", 0)
}

fn result(job: u64) -> String {
    object(&format!("result-{}", job_id(job)))
}

impl Site {
    /// The limit of the object's size; `None` if the access is denied.
    #[track_caller]
    fn allows(&mut self, access: ObjectAccess, name: &str) -> Option<u64> {
        match self.request(Request::Object(access, name.to_owned())) {
            Response::Allowed { bytes_max } => Some(bytes_max),
            Response::Denied(_) => None,
            other => panic!("{other:?}"),
        }
    }

    fn set_config(&mut self, number: u64, config: Payload) {
        self.set(
            job_key(number),
            &JobRecord {
                config,
                ..job(number)
            },
        );
    }

    /// Whether the driver gets a file of this user. Its record and its object must agree on that.
    #[track_caller]
    fn gets_file_of(&mut self, user: &str) -> bool {
        let key = layout().data_file(FILE).unwrap();
        let name = object("data-1");
        self.set(
            key.clone(),
            &DataRecord::new(FILE.into(), name.clone(), 1, user.into()),
        );
        let gets = self.allows(Get, &name).is_some();
        let shown = self.read([key.clone()]).records[&key].value.clone();
        for detail in [FILE, &name] {
            assert_eq!(shown.as_str().contains(detail), gets);
        }
        assert_eq!(self.allows(Get, &name).is_some(), gets);
        gets
    }
}

#[test]
fn stores_and_deletes_own_objects_only() {
    let mut site = Site::new();
    site.set(layout().done(&job_id(3)), &job(OWN));
    site.set(layout().done(&job_id(4)), &job(OTHER));
    let segment =
        |intent, end, job| Segment::new(IntentNumber(intent), 0, end).object(job_id(job).as_str());
    let rows = RowObjects::new(1, 1);
    for (name, put, deletes) in [
        (settings_object(&context(OWN)), Some(4 << 20), true),
        (settings_object(&context(OTHER)), None, false),
        (result(OWN), Some(64 << 20), false),
        (result(OTHER), None, false),
        (rows.index(&job_id(OWN)), Some(16 << 20), true),
        (rows.piece(&job_id(OWN), 0), Some(16 << 20), true),
        (rows.piece(&job_id(OWN), PIECES_MAX), None, false),
        (rows.index(&job_id(OTHER)), None, false),
        (segment(5, 10, OWN), Some(10), true),
        (segment(5, 1 << 30, OWN), Some(256 << 10), true),
        (segment(4, 10, OWN), None, true),
        (segment(6, 10, OWN), None, false),
        (segment(5, 10, OTHER), None, false),
        (segment(5, 10, 3), Some(10), true),
        (segment(5, 10, 4), None, false),
        (format!("{:064}", 0), None, false),
        (format!("../{}", result(OWN)), None, false),
        (object("data-1"), None, false),
    ] {
        assert_eq!(site.allows(Put, &name), put, "{name}");
        assert_eq!(site.allows(Delete, &name).is_some(), deletes, "{name}");
    }
    site.end_attempt();
    site.now = site.now.after(OWNERSHIP_VALID_FOR);
    assert_eq!(site.allows(Put, &result(OWN)), None);
}

#[test]
fn gets_only_objects_named_by_servers() {
    let mut site = Site::new();
    let inputs = |number| [1, 2, 3].map(|kind| format!("{number:063}{kind}"));
    for number in [OWN, OTHER] {
        let [of_context, jar, config] = inputs(number);
        site.set_context(
            number,
            &json!({CLASS_PATH: [{"name": "b", "hash": of_context}]}),
        );
        let mut last = job(number);
        // It lies beyond the first page.
        for filler in 10..120 {
            site.set(layout().job(&context(number), &job_id(filler)), &last);
        }
        last.config = Payload::Object(config);
        last.class_path = vec![ClassPathEntry {
            name: "b".into(),
            binary_type: BinaryType::Jar,
            hash: Some(jar),
        }];
        last.result = Some(Payload::Object(result(OTHER)));
        site.set(layout().job(&context(number), &job_id(200)), &last);
    }
    let gets =
        |site: &mut Site, number| inputs(number).map(|name| site.allows(Get, &name).is_some());
    assert_eq!(gets(&mut site, OWN), [true; 3]);
    assert_eq!(gets(&mut site, OTHER), [false; 3]);
    assert_eq!(site.allows(Get, &result(OTHER)), None);
    site.end_attempt();
    assert_eq!(gets(&mut site, OWN), [false; 3]);
}

#[test]
fn private_file_of_own_users() {
    for (user, gets) in [
        ("ann", true),
        ("cat", true),
        ("anonymous", true),
        ("bob", false),
    ] {
        assert_eq!(Site::new().gets_file_of(user), gets, "{user}");
    }
    assert!(Site::with_uploads(UploadPolicy::Protected).gets_file_of("bob"));
}

#[test]
fn private_file_named_by_request() {
    let mut site = Site::new();
    let naming = json!({"input": FILE});
    for (number, gets) in [(OTHER, false), (OWN, true)] {
        site.set_config(number, Payload::Inline(naming.to_string()));
        assert_eq!(site.gets_file_of("bob"), gets);
    }
    site.set_config(OWN, Payload::Object(object("config")));
    assert!(!site.gets_file_of("bob"));
    site.scanned = Ok(layout().data_file(FILE).into_iter().collect());
    assert!(site.gets_file_of("bob"));
    site.scanned = Err(Undecided::new("down".into()));
    let response = site.request(Request::Object(Get, object("data-1")));
    assert_eq!(response, Response::Unavailable("down".into()));
    site.set_context(OWN, &naming);
    assert!(site.gets_file_of("bob"));
}

#[test]
fn damaged_file_shows_only_existence() {
    let mut site = Site::new();
    let key = layout().data_file(FILE).unwrap();
    site.set(key.clone(), &json!({"object": object("data-1")}));
    assert!(
        !site.read([key.clone()]).records[&key]
            .value
            .as_str()
            .contains("data-1")
    );
    assert_eq!(site.allows(Get, &object("data-1")), None);
}

#[test]
fn private_file_needs_use_grant() {
    for (user, right, gets) in [
        ("ann", Right::Use, true),
        ("ann", Right::See, false),
        ("eve", Right::Use, false),
    ] {
        let mut file = DataRecord::new(FILE.into(), object("data-1"), 1, "bob".into());
        let mut grants = file.grants();
        grants
            .set(&Grantee::User(user.into()), Some(right))
            .unwrap();
        file.set_grants(&grants);
        let mut site = Site::new();
        site.set(layout().data_file(FILE).unwrap(), &file);
        assert_eq!(site.allows(Get, &file.object).is_some(), gets);
    }
}
