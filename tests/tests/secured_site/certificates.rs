//! Every way in which a certificate can be unusable, in `config check`, `doctor` and the client.

use super::doyen;
use crate::doctor::Report;
use Visibility::{AtLoad, ByAll, ByBrowsers, ByMembers, WithAuthority};
use doyen_tests::fixtures::{Fixture, SOON, stop_clean};
use doyen_tests::running::{ChildProcess, run};
use doyen_tests::{ports, wait};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// Who can see a flaw.
#[derive(Clone, Copy, PartialEq)]
enum Visibility {
    AtLoad,
    ByAll,
    /// Members and clients, but not a check of the HTTP port, whose authority is unknown.
    WithAuthority,
    ByMembers,
    ByBrowsers,
}

/// Flaws of the files, with which no server can present a certificate.
const FILES: &[(&str, &str)] = &[
    ("missing", "cannot read"),
    ("der", "convert a DER file"),
    ("truncated", "is not valid PEM"),
    ("encrypted", "is encrypted"),
    ("other-key", "does not belong to the first certificate"),
    ("reversed", "does not belong to the first certificate"),
    ("weak", "use RSA with 2048"),
];

const FLAWS: &[(&str, Visibility, &str)] = &[
    ("version-1", AtLoad, "is not X.509 version 3"),
    ("expired", AtLoad, "expired on"),
    ("early", AtLoad, "check this host's clock"),
    ("critical", AtLoad, "unknown critical extension"),
    (
        "authority",
        ByAll,
        "reissue it with basicConstraints=CA:FALSE",
    ),
    ("nameless", ByAll, "has no subject alternative name"),
    ("wrong-name", ByAll, "only for another.example;"),
    ("client-only", ByAll, "does not allow server authentication"),
    ("sha-1", ByAll, "such as SHA-1"),
    ("old-issuer", ByAll, "an intermediate expired on 2020-01-01"),
    ("no-issuer", ByAll, "that may not sign it"),
    ("stranger", WithAuthority, "not trusted (UnknownIssuer)"),
    ("namesake", WithAuthority, "not trusted (BadSignature)"),
    ("unchained", WithAuthority, "its intermediates"),
    ("excluded", WithAuthority, "name constraints"),
    (
        "server-only",
        ByMembers,
        "does not allow client authentication",
    ),
    ("no-signing", ByBrowsers, "does not allow digitalSignature"),
];

fn certificates() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let script = include_str!("certificates.sh");
    run(Command::new("sh").args(["-c", script]).current_dir(&folder)).unwrap();
    folder
}

fn files(folder: &Path, block: &str, name: &str) -> Vec<String> {
    let path = folder.join(name);
    let path = path.display();
    vec![
        format!("{block}.certificate-file={path}.crt"),
        format!("{block}.key-file={path}.key"),
    ]
}

fn member(folder: &Path, name: &str, authority: &str) -> Vec<String> {
    let mut settings = files(folder, "doyen.cluster-tls", name);
    settings.push(format!(
        "doyen.cluster-tls.ca-file={}/{authority}.crt",
        folder.display()
    ));
    settings
}

/// `config check` on both ports: for each its exit code, and whether it names the flaw.
fn check(folder: &Path, name: &str, words: &str, expected: [(i32, bool); 2]) {
    let ports = [member(folder, name, "ca"), files(folder, "doyen.tls", name)];
    for (settings, (code, is_named)) in ports.iter().zip(expected) {
        let line = format!(
            "config check --json --set doyen.data-dir=data --set doyen.host-names=[proxy.example] --set {}",
            settings.join(" --set ")
        );
        let said = doyen(folder, &line, code);
        let words = if is_named {
            words
        } else {
            "port's certificate"
        };
        assert_eq!(said.contains(words), is_named, "{line}: {said}");
    }
}

/// What the client says to a server that presents this certificate.
fn client(folder: &Path, name: &str) -> String {
    let address = format!("127.0.0.1:{}", ports::free(1).unwrap()[0]);
    let mut line = format!(
        "s_server -www -cipher DEFAULT@SECLEVEL=0 -accept {address} -cert {name}.crt -key {name}.key"
    );
    if folder.join(format!("{name}-issuer.crt")).exists() {
        line += &format!(" -cert_chain {name}-issuer.crt");
    }
    let mut command = Command::new("openssl");
    command.args(line.split(' ')).current_dir(folder);
    let _server = ChildProcess::start(command, folder, name).unwrap();
    doyen(
        folder,
        &format!("jobs --url https://{address} --ca-file ca.crt"),
        69,
    )
}

#[needs(OpenSsl)]
#[test]
fn every_flaw_is_named() {
    let folder = certificates();
    let folder = folder.path();
    let [passes, warns, fails] = [(0, false), (0, true), (2, true)];
    for name in ["good", "chained"] {
        check(folder, name, "", [passes; 2]);
    }
    for (name, words) in FILES {
        check(folder, name, words, [fails; 2]);
    }
    for &(name, found, words) in FLAWS {
        let expected = match found {
            AtLoad => [fails, fails],
            ByAll => [fails, warns],
            WithAuthority | ByMembers => [fails, passes],
            ByBrowsers => [passes, warns],
        };
        check(folder, name, words, expected);
        if !matches!(found, ByMembers | ByBrowsers) {
            let said = client(folder, name);
            assert!(said.contains(words), "{name}: {said}");
        }
    }
}

#[needs(OpenSsl)]
#[tokio::test]
async fn doctor_checks_both_directions() {
    let folder = certificates();
    let folder = folder.path();
    let mut site = Fixture::servers(4).prepare();
    let peers = [
        member(folder, "good", "ca"),
        member(folder, "wrong-name", "ca"),
        Vec::new(),
    ];
    for (index, settings) in (1..).zip(peers) {
        site.configure(index, &settings.join("\n"));
        site.start_server(index).unwrap();
    }
    for index in 1..4 {
        let live = async || site.api(index).get("/livez").await;
        wait::until("the peer listens", SOON, live).await.unwrap();
    }
    let doctor = |settings: Vec<String>| {
        Report::of(
            &site,
            &[],
            &Vec::from_iter(settings.iter().map(String::as_str)),
        )
    };
    doctor(
        [
            member(folder, "soon", "ca"),
            files(folder, "doyen.tls", "authority"),
        ]
        .concat(),
    )
    .has("certificate", "warn", "is valid only until")
    .has("certificate", "warn", "CA:TRUE")
    .has("peer", "ok", &site.server(1).address())
    .has("peer", "fail", "only for another.example")
    .has(
        "peer",
        "fail",
        &format!("{} breaks off", site.server(3).address()),
    );
    doctor(member(folder, "stranger", "both"))
        .has("certificate", "ok", "is valid until")
        .has("peer", "fail", "does not trust the authority of our");
    doctor(member(folder, "server-only", "ca"))
        .has("certificate", "fail", "client authentication")
        .has("peer", "fail", "for its extended key usage");
    let logs = site.logs(1_000);
    assert!(
        logs.contains("wrong-name.crt is not valid for name"),
        "{logs}"
    );
    stop_clean(site, &[]).await;
}
