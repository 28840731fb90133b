//! Shiro's LDAP realms against OpenLDAP.

use super::active_directory::{self, Accounts};
use super::support::{assert_nowhere, shiro_settings, start_server, status, wait_for_status};
use doyen_tests::api::{Api, path};
use doyen_tests::certificates::Authority;
use doyen_tests::fixtures::{Fixture, SOON, TokenFile, executable};
use doyen_tests::http::Call;
use doyen_tests::running::Fault;
use doyen_tests::services::ldap::OpenLdap;
use serde_json::{Value, json};
use std::fs;
use tempfile::TempDir;

/// Has the special characters of both distinguished names and filters.
const ODD: &str = "o'neil, (j*)+\\{2}";
const ODD_RDN: &str = "o'neil\\, (j*)\\+\\\\{2}";

const ACCOUNTS: Accounts = &[
    ("alice", "cn=alice,ou=people,dc=example,dc=org"),
    ("bob", "cn=bob,ou=people,dc=example,dc=org"),
    ("carl", "uid=carl,ou=people,dc=example,dc=org"),
    ("Dora", "uid=dora,ou=people,dc=example,dc=org"),
];

fn entries() -> String {
    let mut text = "dn: dc=example,dc=org\nobjectClass: dcObject\nobjectClass: organization\n\
                    o: example\ndc: example\n\n\
                    dn: ou=people,dc=example,dc=org\nobjectClass: organizationalUnit\nou: people\n\n"
        .to_owned();
    let dn = |rdn| format!("cn={rdn},ou=people,dc=example,dc=org");
    for (name, rdn) in ["alice", "bob", "search", "a*"]
        .map(|name| (name, name))
        .into_iter()
        .chain([(ODD, ODD_RDN)])
    {
        text += &format!(
            "dn: {}\nobjectClass: person\ncn: {name}\nsn: x\nuserPassword: hunter2\n\n",
            dn(rdn)
        );
    }
    // The login name of Carl Smith is the common name of somebody else, who is an analyst.
    for (rdn, name, account) in [
        ("uid=carl", "Carl Smith", "carl"),
        ("uid=other", "carl", "other"),
        ("uid=dora", "dora", "Dora"),
    ] {
        text += &format!(
            "dn: {rdn},ou=people,dc=example,dc=org\nobjectClass: person\n\
             objectClass: extensibleObject\n{}\ncn: {name}\nsn: x\nsAMAccountName: {account}\n\
             userPassword: hunter2\n\n",
            rdn.replace('=', ": ")
        );
    }
    text + &format!(
        "dn: cn=analysts,dc=example,dc=org\nobjectClass: posixGroup\nobjectClass: extensibleObject\n\
         cn: analysts\ngidNumber: 1\nmember: {}\nmember: {}\n\
         member: uid=other,ou=people,dc=example,dc=org\nmember: uid=dora,ou=people,dc=example,dc=org\n",
        dn("alice"),
        dn(ODD_RDN)
    )
}

async fn directory() -> (OpenLdap, Authority, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new(folder.path(), "ca").unwrap();
    let ldap = OpenLdap::start(folder.path(), &entries(), &authority.issue("ldap").unwrap()).await;
    (ldap.unwrap(), authority, folder)
}

async fn server(folder: &TempDir, ini: &str, settings: &str) -> Fixture {
    let file = folder.path().join("shiro.ini");
    fs::write(&file, ini).unwrap();
    start_server(&(shiro_settings(&file) + settings)).await
}

fn plain_realm(url: &str) -> String {
    format!(
        "[main]\nldap = org.apache.shiro.realm.ldap.JndiLdapRealm\nldap.contextFactory.url = {url}\n\
         ldap.userDnTemplate = cn={{0}},ou=people,dc=example,dc=org\n"
    )
}

/// The realm takes names as text, not as a filter.
#[needs(OpenLdap)]
#[tokio::test]
async fn group_realm_admits_members() {
    let (ldap, authority, folder) = directory().await;
    let ini = format!(
        "realm = spark.jobserver.auth.LdapGroupRealm\n\
         realm.contextFactory.environment[ldap.searchBase] = dc=example,dc=org\n\
         realm.contextFactory.environment[ldap.allowedGroups] = others, analysts\n\
         realm.contextFactory.systemUsername = cn=search,ou=people,dc=example,dc=org\n\
         realm.contextFactory.systemPassword = hunter2\n\
         realm.contextFactory.url = {}\n\
         realm.userDnTemplate = cn={{0}},ou=people,dc=example,dc=org\n\
         cacheManager = org.apache.shiro.cache.MemoryConstrainedCacheManager\n\
         securityManager.cacheManager = $cacheManager\n\
         [roles]\nanalysts = jobs\n",
        ldap.secure_url
    );
    let trust = format!("doyen.access.ca-file = {:?}", authority.ca_file());
    let server = server(&folder, &ini, &trust).await;
    for (user, password, expected) in [
        ("alice", "hunter2", 200),
        ("alice", "wrong", 401),
        ("alice", "", 401),
        ("bob", "hunter2", 401),
        ("nobody", "hunter2", 401),
        (ODD, "hunter2", 200),
        // It binds, and as a pattern it would find alice.
        ("a*", "hunter2", 401),
        ("*)(cn=alice", "hunter2", 401),
        ("alice,ou=people", "hunter2", 401),
    ] {
        let found = status(&server.basic(user, password)).await;
        assert_eq!(found, expected, "{user}: {:?}", server.audit().last());
    }
    let shouting = server
        .basic("ALICE", "hunter2")
        .get("/binaries")
        .await
        .unwrap();
    assert_eq!(
        (shouting.status, &server.last_audited()["user"]),
        (403, &"alice".into())
    );
    assert_nowhere(&server, &["hunter2"]);
}

#[needs(OpenLdap)]
#[tokio::test]
async fn failing_directory_gives_503() {
    let (mut ldap, _, folder) = directory().await;
    let settings = "access-control.auth-timeout = 3s\n\
                    doyen.access { default-roles = [\"jobs:read\"], cache-ttl = 1h }";
    let server = server(&folder, &plain_realm(&ldap.secure_url), settings).await;
    let [alice, bob] = ["alice", "bob"].map(|user| server.basic(user, "hunter2"));
    assert_eq!(status(&alice).await, 503);
    let reason = server.last_audited()["reason"].to_string();
    assert!(reason.contains("certificate"), "{reason}");

    // The first server of the list fails, and the second answers.
    let both = format!("{} {}", ldap.secure_url, ldap.url);
    fs::write(folder.path().join("shiro.ini"), plain_realm(&both)).unwrap();
    wait_for_status(&alice, 200).await;
    assert_eq!(
        status(&server.basic("bob", "")).await,
        401,
        "the directory would accept this bind"
    );

    for fault in [Fault::Stop, Fault::Kill] {
        ldap.running.send(fault).unwrap();
        assert_eq!(status(&bob).await, 503);
        assert_eq!(status(&alice).await, 200, "her login is cached");
        assert_eq!(
            status(&server.basic("alice", "wrong")).await,
            503,
            "with its password"
        );
    }
}

fn realm(class: &str, url: &str, template: &str) -> String {
    format!("r = {class}\nr.contextFactory.url = {url}\nr.userDnTemplate = {template}\n")
}

const PLAIN: &str = "org.apache.shiro.realm.ldap.JndiLdapRealm";

#[needs(OpenLdap)]
#[tokio::test]
async fn a_namesake_lends_no_groups() {
    let (ldap, _, folder) = directory().await;
    let relay = |answers| active_directory::start(&ldap.url, ACCOUNTS, answers);
    for (url, template) in [
        (ldap.url.clone(), "uid={0}, OU=People, dc=example, dc=org"),
        (relay(true), "{0}@corp.example"),
        (relay(false), "CORP\\{0}"),
    ] {
        let ini = realm("spark.jobserver.auth.LdapGroupRealm", &url, template)
            + "r.contextFactory.environment[ldap.searchBase] = dc=example,dc=org\n\
               r.contextFactory.environment[ldap.allowedGroups] = analysts\n\
               [roles]\nanalysts = jobs";
        let server = server(&folder, &ini, "").await;
        for (user, expected) in [("dora", 200), ("carl", 401)] {
            let found = status(&server.basic(user, "hunter2")).await;
            assert_eq!(
                found,
                expected,
                "{template} {user}: {:?}",
                server.audit().last()
            );
        }
    }
}

#[needs(OpenLdap)]
#[tokio::test]
async fn bind_name_spellings_are_one_user() {
    let (ldap, _, folder) = directory().await;
    for (template, answers, expected) in [
        ("{0}@corp.example", true, "Dora"),
        ("CORP\\{0}", true, "Dora"),
        ("{0}", false, "dora"),
    ] {
        let url = active_directory::start(&ldap.url, ACCOUNTS, answers);
        let server = server(&folder, &realm(PLAIN, &url, template), "").await;
        for typed in ["dora", "DORA"] {
            assert_eq!(status(&server.basic(typed, "hunter2")).await, 403);
            assert_eq!(server.last_audited()["user"], expected, "{template}");
        }
    }
}

async fn get(api: &Api, path: &str) -> Value {
    api.get(path).await.unwrap().expect(&[200]).unwrap().json()
}

async fn submit(api: &Api) -> Value {
    let query = [("cp", "quick"), ("mainClass", "quick"), ("context", "etl")];
    let call = Call::post(path("/jobs", &query), "password = mine").header("idempotency-key", "1");
    api.call(call).await.unwrap().expect(&[202]).unwrap().json()["jobId"].clone()
}

#[needs(OpenLdap)]
#[tokio::test]
async fn older_spelling_keeps_its_objects() {
    let (ldap, _, folder) = directory().await;
    let url = active_directory::start(&ldap.url, ACCOUNTS, true);
    let ini = realm(PLAIN, &url, "{0}@corp.example") + "[users]\nALICE = local, data";
    for proxied in ["off", "on"] {
        let tokens = TokenFile::new();
        let settings = format!(
            "{}access-control.shiro.use-as-proxy-user = {proxied}\n\
             doyen.access.users {{ Alice = [contexts, jobs], bob = [contexts, jobs, data] }}",
            tokens.settings()
        );
        let server = server(&folder, &ini, &settings).await;
        // This writes the records of release 0.2 for a directory user who typed `Alice`.
        let own = ["binaries", "contexts", "jobs", "data"];
        let before = server.bearer(&tokens.add("Alice", &own));
        let program = executable("quick_job").unwrap();
        before.upload_executable("quick", program).await.unwrap();
        before.create_process_context("etl").await.unwrap();
        let job = submit(&before).await;
        let config = format!("/jobs/{}/config", job.as_str().unwrap());
        let file = before.call(Call::post("/data/hers", "x")).await.unwrap();
        let file = file.json()["result"]["filename"].clone();

        for typed in ["Alice", "alice", "aLiCe"] {
            let alice = server.basic(typed, "hunter2");
            assert_eq!(get(&alice, "/data").await, json!([file]), "{typed}");
            assert_eq!(get(&alice, "/contexts").await, json!(["etl"]));
            assert_eq!(alice.context_state("etl").await.unwrap(), "RUNNING");
            assert_eq!(alice.create_context("etl", &[]).await.unwrap().status, 400);
            assert_eq!(
                get(&alice, "/jobs?context=etl&user=alice").await[0]["jobId"],
                job
            );
            assert_eq!(get(&alice, &config).await, json!({"password": "mine"}));
        }
        let alice = server.basic("Alice", "hunter2");
        assert_eq!(submit(&alice).await, job, "a retry finds its job");

        // Outside the directory, another spelling is another user.
        let token = server.bearer(&tokens.add("alice", &own));
        for other in [token, server.basic("BOB", "hunter2")] {
            for list in ["/data", "/contexts", "/jobs"] {
                assert_eq!(get(&other, list).await, json!([]), "{list}");
            }
            for hidden in [&config, "/contexts/etl", "/contexts/Alice~etl"] {
                assert_eq!(other.get(hidden).await.unwrap().status, 404, "{hidden}");
            }
        }
        let local = server.basic("ALICE", "local");
        assert_eq!(get(&local, "/data").await, json!([]));
        assert_eq!(status(&local).await, 403);

        alice
            .delete_context("etl")
            .await
            .unwrap()
            .expect(&[200, 202])
            .unwrap();
        alice
            .wait_context("etl", &["FINISHED"], SOON)
            .await
            .unwrap();
    }
}
