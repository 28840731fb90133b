//! Owners in races and while the store is unavailable. Whole-program tests cover the rest of access control.

use super::support::{World, context, job, parse};
use crate::http::access::{Access, Policy};
use crate::{Extras, Http, HttpSettings, router_with};
use axum::body::Body;
use doyen_auth::Logins;
use doyen_auth::settings::LoginSettings;
use doyen_auth::tokens;
use doyen_auth::tokens::Entry;
use doyen_core::output::Answer;
use doyen_core::records::context::ContextState;
use doyen_core::records::job::JobState;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A server with logins, and the headers of two users.
pub(super) fn with_logins(folder: &Path) -> (World, [String; 2]) {
    let file = folder.join("tokens");
    let [alice, bob] = ["alice", "bob"].map(|user| {
        let permissions = ["jobs", "contexts"].map(String::from);
        let (token, entry) = Entry::generate(user, &permissions).unwrap();
        tokens::add(&file, &entry).unwrap();
        format!("authorization: Bearer {token}")
    });
    let logins = Logins::open(&LoginSettings {
        token_file: Some(file),
        timeout: Duration::from_secs(60),
        ..LoginSettings::default()
    });
    let mut world = World::new();
    let mut settings = HttpSettings::new(folder.to_owned(), parse);
    settings.read_deadline = Duration::from_millis(60);
    settings.short_timeout = Duration::from_millis(120);
    let http = Http {
        gateway: world.gateway.clone(),
        metadata: world.store.clone(),
        binaries: world.objects.clone(),
        settings,
    };
    let services = Extras {
        access: Access::new(Some(logins.ok().unwrap()), None, Policy::default()),
        ..Extras::default()
    };
    let of_service = doyen_service::Extras {
        logins: services.access.logins(),
        ..doyen_service::Extras::default()
    };
    world.router = router_with(http, services, of_service);
    (world, [alice, bob])
}

#[tokio::test]
async fn write_pinned_to_checked_context() {
    let folder = tempfile::tempdir().unwrap();
    let (world, [alice, _]) = with_logins(folder.path());
    let mut etl = context("etl", ContextState::Running);
    etl.user = "alice".to_owned();
    world.put_context(&etl);
    let submission = "POST /jobs?context=etl&cp=hdfs://host/a.jar&mainClass=M";
    for request in [submission, "DELETE /contexts/etl"] {
        let answer = Answer::ContextNotFound;
        world.gateway.answers.lock().unwrap().push_back(answer);
        let reply = world.send(request, &[&alice], Body::empty()).await;
        assert_eq!(reply.status, 404, "{request}: {reply:?}");
        let pin = world.gateway.pins.lock().unwrap().pop();
        assert_eq!(pin, Some(Some(etl.id.clone())), "{request}");
    }
}

#[tokio::test]
async fn stale_responses_are_per_user() {
    let folder = tempfile::tempdir().unwrap();
    let (world, [alice, bob]) = with_logins(folder.path());
    let mut etl = context("etl", ContextState::Running);
    let mut running = job(&etl, JobState::Running);
    (etl.user, running.user) = ("alice".to_owned(), "alice".to_owned());
    world.put_context(&etl);
    world.put_job(&running);

    let job_path = format!("/jobs/{}", running.id);
    let paths = ["/contexts", "/contexts/etl", "/jobs", &job_path];
    let get = async |path: &str, login: &str| {
        world
            .send(&format!("GET {path}"), &[login], Body::empty())
            .await
    };
    for path in paths {
        assert!(get(path, &alice).await.body.contains("etl"), "{path}");
    }
    world.store.is_unavailable.store(true, Ordering::SeqCst);
    for path in paths {
        let hers = get(path, &alice).await;
        let his = get(path, &bob).await;
        assert!(
            hers.body.contains("etl") && hers.header("doyen-stale").is_some(),
            "{hers:?}"
        );
        assert!(!his.status.is_success(), "{path}: {his:?}");
    }
}
