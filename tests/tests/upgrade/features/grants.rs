//! A grant admits, and its absence refuses. Alice owns, Bob has grants, and Carol has none.

use super::sessions;
use super::site::{FeatureUpgrade, expect};
use doyen_tests::api::{Api, encode};
use doyen_tests::http::Call;
use doyen_tests::livy::{self, Session};
use serde_json::json;

pub(super) const SETTINGS: &str = "doyen.access.uploads = private\n";
pub(super) const ECHO: &str = "#!/bin/sh\ncat >&3\n";
const RUN: &str = "POST /jobs?context=team&cp=echo&mainClass=main&sync=true&timeout=35";

/// The paths of Alice's context `team`, her binary `echo`, and a data file.
pub(super) struct Objects([String; 3]);

impl Objects {
    pub(super) async fn create(site: &FeatureUpgrade) -> Self {
        let [alice, _] = site.user("alice");
        alice.create_process_context("team").await.unwrap();
        alice.upload_executable("echo", ECHO).await.unwrap();
        let stored = livy::expect(&alice, Call::post("/data/team", "x"), 200)
            .await
            .unwrap();
        let file = format!(
            "/data/{}",
            encode(stored["result"]["filename"].as_str().unwrap())
        );
        Self(["/contexts/team".into(), "/binaries/echo".into(), file])
    }

    pub(super) async fn share(&self, owner: &Api, user: &str) {
        for path in &self.0 {
            expect(
                owner,
                &format!("POST {path}/grants?user={user}&right=use"),
                200,
            )
            .await;
        }
    }

    /// Each server gives Carol grants, and the other one revokes them. Bob keeps his.
    pub(super) async fn work(&self, site: &FeatureUpgrade) {
        let [first, second] = &site.user("alice");
        for (here, there) in [(first, second), (second, first)] {
            self.share(here, "carol").await;
            self.assert_status(site, "carol", 200).await;
            for path in &self.0 {
                expect(there, &format!("DELETE {path}/grants?user=carol"), 200).await;
            }
            self.assert_status(site, "carol", 404).await;
            self.assert_status(site, "bob", 200).await;
        }
    }

    async fn assert_status(&self, site: &FeatureUpgrade, user: &str, status: u16) {
        for api in site.user(user) {
            for path in &self.0 {
                expect(&api, &format!("GET {path}"), status).await;
            }
            expect(&api, RUN, status).await;
        }
    }
}

/// Server 0 is new. The old one takes the creator for the owner, but its writes keep the transfer.
pub(super) async fn transfer_beside_old_server(site: &FeatureUpgrade) {
    let [new, old] = site.user("alice");
    old.upload_executable("gift", ECHO).await.unwrap();
    expect(&new, "PUT /binaries/gift/owner?user=bob", 200).await;
    expect(&old, "POST /binaries/gift/grants?user=carol&right=see", 200).await;
    expect(&new, "GET /binaries/gift", 404).await;
    let [new, old] = site.user("bob");
    expect(&old, "GET /binaries/gift", 404).await;
    let shared = expect(&new, "GET /binaries/gift/grants", 200).await;
    assert_eq!(
        shared,
        json!({"owner": "bob", "grants": [{"user": "carol", "right": "see"}]})
    );
}

/// Server 0 is new. A revocation ends the session that it attached; the old server's only takes no
/// more statements.
pub(super) async fn revoke_beside_old_server(site: &FeatureUpgrade, context: &str) {
    let [alice_at_new, alice_at_old] = site.user("alice");
    let [new, old] = &site.user("carol");
    let grant = format!("/contexts/{context}/grants?user=carol");
    expect(&alice_at_new, &format!("POST {grant}&right=use"), 200).await;
    let of_new = sessions::create(new, &sessions::attached_to(context)).await;
    let of_old = sessions::create(old, &sessions::attached_to(context)).await;
    expect(&alice_at_old, &format!("DELETE {grant}"), 200).await;
    for api in [new, old] {
        Session::numbered(api, of_new)
            .wait_for("dead")
            .await
            .unwrap();
        let statement = json!({"kind": "sql", "code": "select 1"}).to_string();
        let call = Call::post(format!("/sessions/{of_old}/statements"), statement);
        livy::expect(api, call, 403).await.unwrap();
        Session::numbered(api, of_old)
            .wait_for("idle")
            .await
            .unwrap();
    }
    Session::numbered(&alice_at_new, of_old)
        .delete()
        .await
        .unwrap();
}
