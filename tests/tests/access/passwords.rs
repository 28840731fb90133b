//! Users of a `shiro.ini`, the limit on guessing, and what the audit log makes of odd names.

use super::support::{assert_nowhere, shiro_settings, start_server, status, wait_for_status};
use doyen_tests::cli::Run;
use doyen_tests::fixtures::{Fixture, SOON};
use doyen_tests::http::Call;
use doyen_tests::wait;
use serde_json::json;
use std::fs;

const INI: &str = "\u{feff}[users]\r\nalice = grün:hunter2, reader\r\nbob = hunter3, jobs:read\r\n\
                   carol = hunter4, unknown\r\n[roles]\r\nreader = *:read\r\n";

async fn start(settings: &str) -> (Fixture, tempfile::NamedTempFile) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, INI).unwrap();
    (
        start_server(&(shiro_settings(file.path()) + settings)).await,
        file,
    )
}

#[tokio::test]
async fn roles_give_permissions() {
    let (server, file) = start("").await;
    let refused = server.stranger().get("/jobs").await.unwrap();
    assert_eq!(
        (refused.status, refused.text().as_str()),
        (
            401,
            "The resource requires authentication, which was not supplied with the request"
        )
    );
    assert_eq!(
        refused.headers["www-authenticate"],
        "Basic realm=\"Sparkjobserver Private\",charset=UTF-8"
    );
    let alice = server.basic("alice", "grün:hunter2");
    assert_eq!(status(&alice).await, 200);
    assert_eq!(alice.delete_context("c").await.unwrap().status, 403);
    assert_eq!(status(&server.basic("alice", "grün:hunter")).await, 401);
    assert_eq!(status(&server.basic("bob", "hunter3")).await, 200);
    assert_eq!(
        status(&server.basic("carol", "hunter4")).await,
        403,
        "no known permission is none"
    );
    for header in ["Basic", "Basic !", "Basic YWxpY2U=", "Bearer ", "Digest x"] {
        assert_eq!(status(&server.authorized(0, header)).await, 401, "{header}");
    }
    fs::write(&file, INI.replace("hunter3", "hunter5")).unwrap();
    wait_for_status(&server.basic("bob", "hunter5"), 200).await;
    assert_eq!(status(&server.basic("bob", "hunter3")).await, 401);
    assert_nowhere(&server, &["hunter"]);
}

/// The limit is for one user at one address.
#[tokio::test]
async fn guessing_is_throttled() {
    let (server, _file) =
        start("doyen.access.trusted-proxies = [\"10.0.0.5\", \"127.0.0.0/8\"]").await;
    let from = async |address: &str, user: &str, password: &str| {
        let call = Call::get("/jobs").header("x-forwarded-for", address);
        server.basic(user, password).call(call).await.unwrap()
    };
    let right = (0..40).map(|_| from("192.0.2.1", "bob", "hunter3"));
    let replies = futures_util::future::join_all(right).await;
    assert!(
        replies.iter().all(|reply| reply.status == 200),
        "right passwords are not counted"
    );
    let guesses = (0..40).map(|_| from("192.0.2.1", "bob", "guess"));
    let replies = futures_util::future::join_all(guesses).await;
    let throttled: Vec<_> = replies.iter().filter(|reply| reply.status == 429).collect();
    assert!((20..=30).contains(&throttled.len()), "{}", throttled.len());
    assert!(throttled[0].headers.contains_key("retry-after"));
    assert_eq!(server.last_audited()["address"], "192.0.2.1");
    assert_eq!(from("192.0.2.2", "bob", "hunter3").await.status, 200);
    assert_eq!(from("192.0.2.1", "alice", "grün:hunter2").await.status, 200);
}

#[tokio::test]
async fn user_name_cannot_forge_audit_lines() {
    let (server, _file) = start("").await;
    let names = ["x\"}\n{\"user\"=\"admin\"}", "a\r\u{1b}[2J\\", "%s{}\0"];
    for name in names {
        assert_eq!(status(&server.basic(name, "hunter2")).await, 401);
    }
    let foreign = Call::get("/jobs?password=hunter2").header("origin", "https://other.example");
    assert_eq!(server.stranger().call(foreign).await.unwrap().status, 403);
    let lines = server.audit();
    let claimed: Vec<_> = lines.iter().map(|line| &line["claimedUser"]).collect();
    assert_eq!(json!(claimed), json!([names[0], names[1], names[2], null]));
    assert!(
        lines
            .iter()
            .all(|line| line["user"].is_null() && line["outcome"] == "refused")
    );
    assert_nowhere(&server, &["hunter2"]);
}

/// A mistaken line creates no user.
#[tokio::test]
async fn mistakes_are_reported_to_operator() {
    let ini =
        "[users]\neve = hunter2, analysts\n[roles] # our teams\nanalysts = jobs, context:read\n";
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, ini).unwrap();
    let server = start_server(&shiro_settings(file.path())).await;
    assert_eq!(status(&server.basic("analysts", "jobs")).await, 401);
    assert_eq!(status(&server.basic("eve", "hunter2")).await, 200);
    let place = |line| format!("{}:{line}:", file.path().display());
    for line in ["config check --json", "doctor --json"] {
        let printed = server.doyen(line).run().stdout;
        assert!(
            printed.contains(&place(4)) && printed.contains("contexts:read"),
            "{printed}"
        );
    }
    // The server writes its log on a thread of its own, so a line may follow the response.
    let logged = async |text: String| {
        let file = server.path().join("server-0.err");
        let found = wait::until(&text, SOON, async || {
            let log = fs::read_to_string(&file).unwrap();
            log.contains(&text).then_some(()).ok_or(log)
        });
        found.await.unwrap();
    };
    logged(place(4)).await;

    fs::write(&file, ini.replace(", analysts", ", Analysts")).unwrap();
    wait_for_status(&server.basic("eve", "hunter2"), 403).await;
    logged(place(2) + " eve: role 1 is not defined").await;
    assert_nowhere(&server, &["hunter"]);
}

#[tokio::test]
async fn editor_encodings_are_read() {
    let (running, file) = start("").await;
    let text = |user| format!("# Büro\r\n[users]\r\n{user} = hunter2, jobs\r\n");
    let latin1 = |text: String| {
        text.chars()
            .map(|c| u8::try_from(c).unwrap())
            .collect::<Vec<_>>()
    };
    let utf16 = format!("\u{feff}{}", text("jörg"));
    for (user, bytes) in [
        ("latin", latin1(text("latin"))),
        (
            "jörg",
            utf16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ),
        ("mac", text("mac").replace('\n', "").into_bytes()),
    ] {
        fs::write(&file, bytes).unwrap();
        let server = start_server(&shiro_settings(file.path())).await;
        assert_eq!(status(&server.basic(user, "hunter2")).await, 200, "{user}");
    }
    fs::write(&file, latin1(text("jörg"))).unwrap();
    wait_for_status(&running.basic("mac", "hunter2"), 503).await;
    let reason = running.last_audited()["reason"].to_string();
    let place = format!("{}:3:", file.path().display());
    assert!(
        reason.contains(&place) && reason.contains("Latin-1"),
        "{reason}"
    );
}
