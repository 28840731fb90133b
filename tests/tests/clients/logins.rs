//! Both clients speak TLS, client certificates, tokens and passwords.

use super::support::User;
use doyen_tests::certificates::Authority;
use doyen_tests::cli::Background;
use doyen_tests::fixtures::{Fixture, TokenFile};
use doyen_tests::needs::Need;
use std::path::Path;
use std::process::Command;

const PASSWORD: &str = "pass:wörd";
const PYTHON: &str = "import doyen_client; print(doyen_client.Client().contexts())";

/// Starts a server with https. Its certificate's authority is `ca.crt` in the folder of `files`.
fn start(files: &User, settings: &str) -> (Fixture, String) {
    let authority = Authority::new(Path::new(&files.path("")), "ca").unwrap();
    authority.issue("ann").unwrap();
    let mut cluster = Fixture::servers(1)
        .settings(authority.issue("server").unwrap().https_settings() + settings)
        .prepare();
    cluster.start_server(0).unwrap();
    let url = format!("https://{}", cluster.server(0).http_address());
    (cluster, url)
}

/// Variables of the environment, and what the command line and Python say if they fail.
type Case<'a> = (&'a [(&'a str, &'a str)], Option<(i32, &'a str, &'a str)>);

async fn check(user: &User, url: &str, cases: &[Case<'_>]) {
    let python = Need::Clients.python();
    user.install_client(&python).await;
    for (variables, failure) in cases {
        let run = |mut command: Command| {
            command.env("DOYEN_URL", url).env("DOYEN_CA_FILE", "ca.crt");
            command.envs(variables.iter().copied());
            Background::new(command).end()
        };
        let ended = run(user.doyen("contexts --json", &[])).await;
        match failure {
            None => assert_eq!(ended.ok(), "[]"),
            Some((code, reason, _)) => {
                ended.fails(*code, reason);
                let is_message = |line: &str| line.starts_with("doyen: ");
                assert!(
                    ended.stderr.lines().all(is_message),
                    "a log line: {ended:?}"
                );
            }
        }
        let mut command = user.command(&python);
        command.env("PYTHONPATH", "site").args(["-c", PYTHON]);
        let ended = run(command).await;
        match failure {
            None => assert_eq!(ended.ok(), "[]"),
            Some((_, _, reason)) => ended.fails(1, reason),
        }
    }
}

#[needs(Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_verified_in_both_directions() {
    let user = User::new(&[]);
    let ca = user.path("ca.crt");
    let settings =
        format!("doyen.tls {{ client-ca-file = \"{ca}\", client-certificate = required }}");
    let (mut cluster, url) = start(&user, &settings);
    Authority::new(Path::new(&user.path("")), "other").unwrap();
    let flags = format!("--url {url} --ca-file ca.crt --cert-file ann.crt --key-file ann.key");
    user.run(&format!("upload echo.sh {flags}")).await.ok();
    assert!(
        user.run(&format!("members {flags}"))
            .await
            .ok()
            .contains("server")
    );

    let certificate = ("DOYEN_CERT_FILE", "ann.crt");
    let key = ("DOYEN_KEY_FILE", "ann.key");
    let distrust = ("DOYEN_CA_FILE", "other.crt");
    let cases: &[Case<'_>] = &[
        (&[certificate, key], None),
        (
            &[certificate, key, distrust],
            Some((
                69,
                "not trusted (UnknownIssuer)",
                "not trusted (CERTIFICATE_VERIFY_FAILED)",
            )),
        ),
        (&[], Some((69, "--cert-file", "UnavailableError"))),
        (&[certificate], Some((2, "--key-file", "ann.crt"))),
    ];
    check(&user, &url, cases).await;
    let namesake = User::new(&[]);
    Authority::new(Path::new(&namesake.path("")), "ca").unwrap();
    let line = format!("jobs --url {url} --ca-file ca.crt");
    let refused = namesake.run(&line).await;
    refused.fails(69, "not trusted (BadSignature)");
    user.run(&format!("leave {flags}")).await.ok();
    let status = cluster.reap(0, doyen_tests::cluster::STOP_WITHIN).await;
    assert_eq!(status.unwrap().code(), Some(0));
}

#[needs(Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn credentials_from_files_or_environment() {
    let user = User::new(&[]);
    let file = TokenFile::new();
    let tokens = file.path().display().to_string();
    let other = file.add("bob", &["jobs"]);
    let expired = file.add_until("bob", &["contexts"], "2020-01-01T00:00:00Z");
    let create = "token create bob -p contexts:read --expires-in 1w --file";
    let token = user.run_with(create, &[&tokens]).await;
    let token = token.ok();
    user.write("token", format!("\u{feff}{token}\r\n"));
    user.write("password", format!("{PASSWORD}\r\n  \n"));
    user.write(
        "shiro.ini",
        format!("[users]\nann = {PASSWORD}, admin\n[roles]\nadmin = *\n"),
    );
    let shiro = user.path("shiro.ini");
    let settings = format!(
        "doyen.token-file = \"{tokens}\"\naccess-control {{\n\
         provider = spark.jobserver.auth.ShiroAccessControl\nshiro.config.path = \"{shiro}\" }}"
    );
    let (mut cluster, url) = start(&user, &settings);
    let upload = format!("upload echo.sh --url {url} --ca-file ca.crt");
    user.run(&format!("{upload} --user ann --password-file password"))
        .await
        .ok();
    user.run(&format!("{upload} --token-file token"))
        .await
        .fails(77, "HTTP 403");

    let lacks = "it lacks the permission contexts:read";
    let ann = ("DOYEN_USER", "ann");
    let refused = Some((77, "HTTP 401", "AccessDeniedError"));
    let cases: &[Case<'_>] = &[
        (&[("DOYEN_TOKEN", token)], None),
        (&[("DOYEN_TOKEN_FILE", "token")], None),
        (&[ann, ("DOYEN_PASSWORD", PASSWORD)], None),
        (&[ann, ("DOYEN_PASSWORD_FILE", "password")], None),
        (&[], refused),
        (&[("DOYEN_TOKEN", other.as_str())], Some((77, lacks, lacks))),
        (
            &[("DOYEN_TOKEN", expired.as_str())],
            Some((77, "has expired", "has expired")),
        ),
        (&[ann, ("DOYEN_PASSWORD", "wrong")], refused),
    ];
    check(&user, &url, cases).await;
    assert!(cluster.stop_all().await.unwrap().is_empty());
}
