//! Slips in protective keys, as tables.

use super::*;
use crate::fuzzing::{REQUESTS, access_settings, assert_met_or_reported};
use crate::{Configuration, Input, Scope, Snapshot, keys};
use std::collections::BTreeMap;

fn report_of(file: &str, text: &str) -> Report {
    let snapshot = Snapshot::of_text(file, text);
    let input = Input::Snapshot(&snapshot);
    Configuration::inspect(input, &[], BTreeMap::new(), Scope::Nothing).1
}

#[test]
fn every_guard_is_a_key() {
    for guard in GUARDS {
        assert_eq!(keys::row(guard.key).map(|row| row.key), Some(guard.key));
    }
}

#[test]
fn misspelt_or_misplaced_key_is_refused() {
    for (text, words) in [
        (
            "spark.context-settings { doyen.token-file = /t }",
            "doyen.token-file?",
        ),
        (
            "spark.contexts.c { doyen.tls.key-file = /k }",
            "doyen.tls.key-file?",
        ),
        (
            "spark.contexts.c.access-control.provider = a.B",
            "access-control.provider?",
        ),
        (
            "app.doyen.engine-user = u, doyen.job-config-roots = [app]",
            "doyen.engine-user?",
        ),
        ("doyen.doyen.engine-user = u", "doyen.engine-user?"),
        ("doyen.engine_user = u", "doyen.engine-user?"),
        ("doyen.engine.user = u", "doyen.engine-user?"),
        ("Doyen.engineUser = u", "doyen.engine-user?"),
        ("doyen.token.file = /t", "doyen.token-file?"),
        ("doyen.tokens = /t", "doyen.token-file?"),
        ("doyen.uploads = private", "doyen.access.uploads?"),
        ("doyen.authentication = on", "doyen.token-file?"),
        ("export doyen.token-file = /t", "doyen.token-file?"),
        ("doyen.https.cert = /c", "doyen.tls.certificate-file?"),
        ("doyen.hostnames = [a]", "doyen.host-names?"),
        ("doyen.tls = on", "doyen.tls.certificate-file?"),
        (
            "doyen.tls { cert = /c, key = /k }",
            "doyen.tls.certificate-file?",
        ),
        (
            "doyen.tsl.certificate-file = /c",
            "doyen.tls.certificate-file?",
        ),
        (
            "doyen.cluster_tls.mode = required",
            "doyen.cluster-tls.mode?",
        ),
        ("doyen.cluster-tls.enabled = true", "doyen.cluster-tls."),
        (
            "doyen.protect-metrics = on",
            "doyen.access.protect-metrics?",
        ),
        (
            "doyen.callback.allowed-hosts = []",
            "doyen.callbacks.allowed-hosts?",
        ),
        (r#""doyen.tls.key-file" = /k"#, "doyen.tls.key-file?"),
        (
            "doyen.tls { certificate-file = /c, key-file = /k, client-certficate = required }",
            "doyen.tls.client-certificate?",
        ),
        (r#"doyen.token-file = """#, "expected a path"),
        ("doyen.token-file = [/t]", "expected a path"),
        (
            "doyen.token-file = /t, doyen.token-file.reload = on",
            "expected a path",
        ),
    ] {
        let errors = report_of("site.conf", &format!("\n{text}")).errors;
        let mut lines = errors.iter().map(ToString::to_string);
        let is_it = |line: String| line.starts_with("site.conf:2:") && line.contains(words);
        assert!(lines.any(is_it), "{text}: {errors:?}");
    }
}

#[test]
fn ineffective_key_is_a_warning() {
    for (text, words) in [
        ("doyen.token-file = ${?NO_SUCH}", "${?NO_SUCH} is not set"),
        ("doyen.access = ${?no.such}", "${?no.such} is not set"),
        (
            "doyen = ${?secure} { engine = process }",
            "${?secure} is not set",
        ),
        (
            "a { token-file = ${?NO_SUCH} }\ndoyen = ${a}",
            "${?NO_SUCH} is not set",
        ),
        ("doyen.token-file = null", "it is null"),
        (
            "doyen.token-file = /t\ndoyen.token-file = null",
            "site.conf:3:20 replaces it",
        ),
        (
            "doyen.token-file = /t\ndoyen = 1\ndoyen.engine = process",
            "the block around it",
        ),
        (
            "doyen.cluster-tls.mode = required\ndoyen.cluster-tls.mode = off",
            "replaces it",
        ),
        (
            "access-control = on\naccess-control.auth-timeout = 1s",
            "a longer key follows",
        ),
        (
            "shiro.authentication = on\nshiro.authentication.timeout = 1s",
            "a longer key follows",
        ),
        ("doyen.access.oidc {}", "the block is empty"),
        ("doyen.host-names = [${?NO_SUCH}]", "is empty"),
        ("include \"logins.conf\"", "does not exist"),
        ("akka.http.server.truststore = /t", "not used"),
        ("access-control.keycloak.realmName = r", "ignored unless"),
        (
            "doyen.tls { client-ca-file = /a, certificate-file = /c, key-file = /k }",
            "without a certificate",
        ),
    ] {
        let report = report_of("site.conf", &format!("\n{text}"));
        let is_it = |line: &String| line.starts_with("site.conf:2:") && line.contains(words);
        assert!(report.notes.iter().any(is_it), "{text}: {:?}", report.notes);
        assert_eq!(report.errors, [], "{text}");
    }
}

#[test]
fn properties_are_reported_with_their_lines() {
    let text = "a=1\nspark.context-settings.dir=C:\\\ndoyen.token-file=/t\ndoyen.engine_user=u";
    let report = report_of("site.properties", text);
    assert!(report.notes[0].starts_with("site.properties:2:1: this value has a line"));
    assert_eq!(
        report.errors[0].place.as_deref(),
        Some("site.properties:4:1")
    );
}

#[test]
fn sound_settings_get_no_remark() {
    let others = [
        "doyen.token-file = /t\ndoyen.token-file = ${?NO_SUCH}",
        "doyen.token-file = ${?NO_SUCH}\ndoyen.token-file = /t",
        "doyen.host-names += a\ndoyen.host-names += b",
        "doyen.cluster-tls.mode = off\ndoyen.access.protect-metrics = off",
        "doyen.token-file = /t\ndoyen.access.users.engine-user = [jobs]",
        "app { tls.key-file = /k, host-names = [a] }\ndoyen.job-config-roots = [app]",
        "spark.context-settings { kafka.token-file = /t, doyen.engine = process }",
    ];
    for text in REQUESTS.map(|(text, _)| text).into_iter().chain(others) {
        let roles = match text.contains("oidc") {
            true => "doyen.access.role-names-grant = off",
            false => "",
        };
        let report = report_of("site.conf", &format!("{text}\n{roles}"));
        assert_eq!(
            (report.warnings(), report.errors),
            (vec![], vec![]),
            "{text}"
        );
    }
}

#[test]
fn no_single_slip_is_silent() {
    for (request, is_on) in REQUESTS {
        for at in 0..request.len() {
            let (head, tail) = request.split_at(at);
            let slipped = format!("{head}{}", &tail[1..]);
            assert_met_or_reported("", &slipped, "", is_on);
        }
    }
}

#[test]
fn surrounding_text_hides_no_request() {
    let around = [
        ("", ""),
        ("spark.context-settings {", "}"),
        ("spark.contexts { c {", "} }"),
        ("spark.context-settings.a = [[{", "}]]"),
        ("doyen.job-config-roots = [app], app {", "}"),
        ("doyen.job-config-roots = [app], app {", "}, app = 1"),
        ("doyen.token-file = /other, doyen.access.roles {", "}"),
        ("doyen {", "}"),
        ("a =", ""),
    ];
    let blocks = [
        "doyen",
        "doyen.tls",
        "doyen.access",
        "access-control",
        "akka.http",
        "spark",
    ];
    let resets = blocks.map(|block| format!("{block} = null\n{block} {{}}"));
    for (choice, _) in (0..).zip(REQUESTS) {
        for (before, after) in around {
            for reset in resets.iter().map(String::as_str).chain([""]) {
                let text = format!("{before}\x0c{after}\n{reset}");
                access_settings(&[&[choice], text.as_bytes()].concat());
            }
        }
    }
}
