//! What reaches a cluster manager's client of a request's settings. Nothing is contacted.

use super::Purpose::{Launch, Supervise};
use super::*;
use doyen_config::{Configuration, Input, Scope};
use serde_json::{Value, json};

const LOGINS: &str = "doyen.token-file = /tokens";
const ACCOUNT: &str = "doyen.engine-user = jobs";
const NAMED: &str = r#"
    spark.master = "k8s://top"
    spark.context-settings.spark.kubernetes.authenticate { caCertFile = /ca, oauthToken = hunter2 }
    spark.contexts.a.passthrough.spark.master = "k8s://context"
    doyen.spares.p { size = 1, settings.spark.master = "k8s://pool" }
    doyen.locks.roles.r.fixed { "spark.master" = "k8s://lock", "spark.kerberos.keytab" = /keytab }
    doyen.allowed-masters = ["k8s://listed"]"#;

fn policy(lines: &str) -> TargetPolicy {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("{NAMED}\n{lines}")).unwrap();
    let input = Input::File(Some(file.path()));
    let (config, report) = Configuration::inspect(input, &[], BTreeMap::new(), Scope::Nothing);
    assert!(report.errors.is_empty(), "{:?}", report.errors);
    TargetPolicy::of_server(&config.unwrap())
}

fn admitted(policy: &TargetPolicy, request: &Value, purpose: Purpose) -> Option<Properties> {
    let site = Properties::from([(MASTER.to_owned(), "k8s://site".to_owned())]);
    let mut properties = site.clone();
    properties.extend(serde_json::from_value::<Properties>(request.clone()).unwrap());
    policy.admit(properties, &site, purpose).ok()
}

#[test]
fn credentials_go_only_to_named_masters() {
    let guarded = policy(LOGINS);
    for place in ["top", "context", "pool", "lock", "listed", "site"] {
        let request = json!({MASTER: format!("k8s://{place}")});
        assert!(admitted(&guarded, &request, Launch).is_some(), "{place}");
    }
    assert!(admitted(&guarded, &json!({MASTER: "yarn"}), Launch).is_some());
    assert!(admitted(&guarded, &json!({MASTER: "spark://own"}), Supervise).is_some());

    let mut unnamed = vec![
        (json!({MASTER: "spark://own"}), Launch),
        (json!({MASTER: "k8s://top.own"}), Supervise),
    ];
    for name in [
        "address",
        "hostname.rm1",
        "webapp.https.address",
        "ha.rm-ids",
        "principal",
    ] {
        let key = format!("spark.hadoop.yarn.resourcemanager.{name}");
        unnamed.push((json!({MASTER: "yarn", key: "own"}), Supervise));
    }
    let any = format!("{LOGINS}\ndoyen.allowed-masters = [\"*\"]");
    for (lines, is_admitted) in [(LOGINS, false), (ACCOUNT, false), ("", true), (&any, true)] {
        let policy = policy(lines);
        for (request, purpose) in &unnamed {
            let found = admitted(&policy, request, *purpose);
            assert_eq!(found.is_some(), is_admitted, "{lines}: {request}");
        }
    }
}

/// Root gets no file and no unknown setting of a request.
#[test]
fn root_gets_only_safe_settings() {
    let policy = policy(ACCOUNT).for_drivers().unwrap();
    assert!(!json!(policy).to_string().contains("hunter2"));
    for name in [
        "oauthTokenFile",
        "clientKeyFile",
        "clientCertFile",
        "caCertFile",
    ] {
        for part in ["", "submission."] {
            let request = json!({format!("spark.kubernetes.authenticate.{part}{name}"): "/own"});
            assert_eq!(admitted(&policy, &request, Supervise), None, "{request}");
        }
    }
    let named = json!({
        MASTER: "k8s://top",
        "spark.kerberos.keytab": "/keytab",
        "spark.kubernetes.authenticate.caCertFile": "/ca",
        "spark.kubernetes.namespace": "own",
    });
    assert_eq!(json!(admitted(&policy, &named, Supervise)), named);
    assert_eq!(admitted(&policy, &named, Launch), None);
    for key in [
        "spark.kerberos.keytab",
        "spark.yarn.keytab",
        "spark.of.tomorrow",
    ] {
        let found = admitted(&policy, &json!({MASTER: "yarn", key: "/own"}), Supervise);
        assert_eq!(json!(found), json!({MASTER: "yarn"}));
    }
}

#[tokio::test]
async fn a_single_listing_is_checked_too() {
    let policy = policy(LOGINS);
    let folder = PathBuf::new();
    let listed = crate::managers::list_once(&policy, "none://own", Properties::new(), &folder);
    let error = listed.await.unwrap_err().to_string();
    assert!(error.contains("doyen.allowed-masters"), "{error}");
}
