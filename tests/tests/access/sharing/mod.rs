//! Owners of uploads, and grants.

mod doors;
mod grants;
mod hand_over;
mod leftovers;
mod site_contexts;
mod stores;
mod uploads;

use crate::access::support::start_with_tokens;
use doyen_tests::api::{Api, encode};
use doyen_tests::fixtures::{Fixture, SOON, executable};
use doyen_tests::http::{Call, Reply};
use serde_json::json;

const PERMISSIONS: &[&str] = &[
    "binaries",
    "contexts",
    "jobs",
    "data",
    "objects",
    "events",
    "cluster:read",
];
const PRIVATE: &str = "doyen.access.uploads = private\n";
/// It tries to read the data file that its argument names.
const READER: &str = r#"#!/bin/sh
if "$DOYEN_PROGRAM" data-file "$1"; then echo true; else echo false; fi | tail -n 1 >&3
"#;

/// A server on which alice has a context, a binary and a data file with `team` in their names, and a
/// job that runs.
struct Team {
    server: Fixture,
    alice: Api,
    job: String,
    file: String,
}

impl Team {
    async fn start(settings: &str) -> Self {
        let server = start_with_tokens(settings).await;
        let alice = server.user("alice", PERMISSIONS);
        let program = executable("long_job").unwrap();
        alice.upload_executable("team", program).await.unwrap();
        alice.create_process_context("team").await.unwrap();
        let config = json!({"seconds": 3_600, "db": {"password": "of-alice"}});
        let job = alice.start_job("team", "team", "3", &config).await.unwrap();
        alice.wait_job(&job, "RUNNING", SOON).await.unwrap();
        let stored = send(&alice, "POST /data/team", "x").await.json();
        let file = stored["result"]["filename"].as_str().unwrap().to_owned();
        Self {
            server,
            alice,
            job,
            file,
        }
    }

    fn user(&self, name: &str, roles: &[&str]) -> Api {
        let token = self
            .server
            .tokens()
            .add_with_roles(name, PERMISSIONS, roles);
        self.server.bearer(&token)
    }

    /// Gives a right to all three objects.
    async fn share_all(&self, grant: &str) {
        let file = format!("data/{}", encode(&self.file));
        for object in ["contexts/team", "binaries/team", &file] {
            expect(&self.alice, &format!("POST /{object}/grants?{grant}"), 200).await;
        }
    }
}

async fn send(api: &Api, request: &str, body: &str) -> Reply {
    let (method, path) = request.split_once(' ').unwrap();
    let mut call = Call::new(method.parse().unwrap(), path);
    if path.starts_with("/binaries/") {
        call = call.header("content-type", "application/x-executable");
    }
    call.body = body.to_owned().into();
    api.call(call).await.unwrap()
}

async fn expect(api: &Api, request: &str, status: u16) -> Reply {
    let reply = send(api, request, "").await;
    assert_eq!(reply.status, status, "{request}: {}", reply.brief());
    reply
}
