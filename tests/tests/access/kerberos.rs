//! Kerberos logins (SPNEGO) with `curl --negotiate`, in a real realm.

use super::support::status;
use crate::headroom::until_shown;
use doyen_tests::cli::{self, Run};
use doyen_tests::fixtures::{Fixture, SOON, TokenFile};
use doyen_tests::services::debian;
use doyen_tests::services::kerberos::Kerberos;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const HOUR: Duration = Duration::from_secs(3600);

struct KerberizedServer {
    server: Fixture,
    kerberos: Kerberos,
    keytab: PathBuf,
}

impl KerberizedServer {
    async fn start(settings: &str) -> Self {
        let kerberos = Kerberos::start(&mut |_| ()).await.unwrap();
        let builder = Fixture::servers(1)
            .settings("doyen.engine = process\ndoyen.access.users.alice = [jobs, events]")
            .settings(settings);
        let (builder, keytab) = kerberos.require_logins(builder).unwrap();
        Self {
            server: builder.start_first().await,
            kerberos,
            keytab,
        }
    }

    fn log_in(&self, name: &str, lifetime: Duration) -> PathBuf {
        let keytab = self.kerberos.keytab(name, lifetime).unwrap();
        self.kerberos.ticket(name, &keytab).unwrap()
    }

    /// The last status, and curl's trace.
    fn curl(&self, ticket: &Path, path: &str, more: &[&str]) -> (u16, String) {
        let port = self.server.server(0).http_address().port();
        let mut curl = debian::tool("curl", "curl", &mut |_| ()).unwrap().command();
        curl.args("-q -sSv4 --noproxy * --negotiate -u : -o /dev/null -w %{http_code}".split(' '))
            .args(["--max-time", &(3 * SOON).as_secs().to_string()])
            .args(more)
            .arg(format!("http://localhost:{port}{path}"))
            .env("KRB5_CONFIG", self.kerberos.config())
            .env("KRB5CCNAME", ticket);
        let ended = curl.output().unwrap();
        let [code, trace] = [ended.stdout, ended.stderr].map(|it| String::from_utf8(it).unwrap());
        (code.parse().unwrap(), trace)
    }

    #[track_caller]
    fn assert_refused_for(&self, words: &str) {
        let line = self.server.last_audited();
        assert!(line["reason"].to_string().contains(words), "{line}");
    }
}

#[needs(Kerberos, Curl)]
#[tokio::test]
async fn ticket_logs_in_once() {
    let tokens = TokenFile::new();
    let site = KerberizedServer::start(&tokens.settings()).await;
    let server = &site.server;
    assert_eq!(status(&server.stranger()).await, 401);
    assert!(server.audit().is_empty(), "a challenge is no refusal");
    let token = tokens.add("carol", &["jobs"]);
    assert_eq!(status(&server.bearer(&token)).await, 200);

    let alice = site.log_in("alice", HOUR);
    for (path, expected) in [("/jobs", 200), ("/batches/7", 404), ("/contexts", 403)] {
        let (code, trace) = site.curl(&alice, path, &[]);
        assert_eq!(code, expected, "{trace}");
        let has_reply = trace
            .to_lowercase()
            .contains("www-authenticate: negotiate ");
        assert!(has_reply, "{trace}");
        let mut lines = trace.lines();
        let sent = lines.find_map(|line| line.strip_prefix("> Authorization: "));
        assert_eq!(
            status(&server.authorized(0, sent.unwrap().trim())).await,
            401
        );
        site.assert_refused_for("replay");
    }

    for (name, user) in [
        ("bob", "bob"),
        ("Alice", "Alice"),
        ("alice/x", "alice/x@DOYEN.TEST"),
    ] {
        assert_eq!(site.curl(&site.log_in(name, HOUR), "/jobs", &[]).0, 403);
        let line = server.last_audited();
        assert_eq!(line["user"], user);
        assert_eq!(line["login"], format!("kerberos {name}@DOYEN.TEST"));
    }
    // The last one is how NTLM begins.
    for token in ["!", "AAAA", "YAA=", "TlRMTVNTUAABAAAAB4IIogAAAAAAAAAA"] {
        let sender = server.authorized(0, &format!("Negotiate {token}"));
        assert_eq!(status(&sender).await, 401, "{token}");
    }
    site.assert_refused_for("sent NTLM");
}

#[needs(Kerberos, Curl)]
#[tokio::test]
async fn principal_can_ignore_case() {
    let site = KerberizedServer::start("doyen.access.spnego-ignore-case = on").await;
    for (name, user, jobs) in [
        ("ALice", "alice", 200),
        ("Alice/X", "alice/x@DOYEN.TEST", 403),
    ] {
        let ticket = site.log_in(name, HOUR);
        assert_eq!(site.curl(&ticket, "/jobs", &[]).0, jobs);
        assert_eq!(site.curl(&ticket, "/contexts", &[]).0, 403);
        assert_eq!(site.server.last_audited()["user"], user);
    }
}

#[needs(Kerberos, Curl)]
#[tokio::test]
async fn only_current_http_keys_count() {
    let site = KerberizedServer::start("").await;
    let alice = site.log_in("alice", HOUR);
    let other = site.kerberos.keytab("host/localhost", HOUR).unwrap();
    let setting = format!("doyen.access.spnego-keytab={}", other.display());
    let checked = cli::doyen("config check --set").arg(setting).run();
    assert!(!checked.is_ok(), "{checked:?}");
    assert!(format!("{checked:?}").contains("HTTP/HOST"), "{checked:?}");

    let [ours, others] = [&site.keytab, &other].map(|file| fs::read(file).unwrap());
    fs::remove_file(&site.keytab).unwrap();
    assert_eq!(site.curl(&alice, "/jobs", &[]).0, 503);
    until_shown(
        &site.server.stranger(),
        "/readyz",
        "spnego-keytab is invalid",
    )
    .await;
    // A keytab is two bytes of version, and then its entries.
    fs::write(&site.keytab, [&ours[..], &others[2..]].concat()).unwrap();
    assert_eq!(site.curl(&alice, "/jobs", &[]).0, 200);
    let for_host = ["--service-name", "host"];
    assert_eq!(site.curl(&alice, "/jobs", &for_host).0, 401);
    site.assert_refused_for("host/localhost");
}

#[needs(Heavy, Kerberos, Curl)]
#[tokio::test]
async fn stream_ends_with_its_ticket() {
    let site = KerberizedServer::start("").await;
    // The library adds the allowed skew to a ticket's lifetime.
    let config = fs::read_to_string(site.kerberos.config()).unwrap();
    let config = config.replace("[libdefaults]", "[libdefaults]\n clockskew = 10");
    fs::write(site.kerberos.config(), config).unwrap();
    let begun = Instant::now();
    let lifetime = Duration::from_secs(20);
    let (code, trace) = site.curl(&site.log_in("alice", lifetime), "/events", &[]);
    assert_eq!(code, 200, "{trace}");
    assert!(trace.contains("curl: (18)"), "not cut short: {trace}");
    assert!(begun.elapsed() > lifetime);
}
