//! A ResourceManager with ACLs and restricted administrators. It has no node, so applications wait.

use super::OnYarn;
use crate::cluster_managers::{assert_refused, begin_creation, wait_for_report};
use doyen_tests::api::Query;
use doyen_tests::services::kerberos::Kerberos;
use doyen_tests::services::yarn::{OPERATOR, Options};
use std::time::Duration;

const BY_USER: (&str, &str) = ("yarn.webapp.filter-entity-list-by-user", "true");
/// With any list but the default one, YARN ignores `user.name`: every caller is `dr.who`.
const NO_PSEUDO_AUTHENTICATION: (&str, &str) = (
    "hadoop.http.filter.initializers",
    "org.apache.hadoop.http.lib.StaticUserWebFilter,\
     org.apache.hadoop.security.HttpCrossOriginFilterInitializer",
);
const AS_ANNA: Query<'static> = &[("spark.proxy.user", "anna")];

fn with_acls(more: &[(&str, &str)]) -> Options {
    let acls = [
        ("yarn.acl.enable", "true"),
        ("yarn.admin.acl", OPERATOR),
        (
            "yarn.scheduler.capacity.root.acl_administer_queue",
            OPERATOR,
        ),
        ("hadoop.proxyuser.doyen.hosts", "*"),
        ("hadoop.proxyuser.doyen.users", "anna"),
    ];
    let all = acls.iter().chain(more);
    Options {
        properties: all.map(|&(k, v)| (k.to_owned(), v.to_owned())).collect(),
        is_without_node: true,
        ..Options::default()
    }
}

/// The context gets one application, which is followed, and killed when the context is deleted.
/// Returns who killed it, in YARN's words.
pub(super) async fn queue_and_kill(
    site: &OnYarn,
    name: &'static str,
    settings: Query<'static>,
) -> String {
    begin_creation(&site.api, name, settings);
    wait_for_report(&site.api, name, &["a container in YARN's queue"]).await;
    site.delete(name).await;
    let killed = site.wait_for_applications(name, &["KILLED"]).await;
    killed[0]["diagnostics"].to_string()
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_includes_proxy_users() {
    let site = OnYarn::start_with(&with_acls(&[BY_USER]), &[]).await;
    let how = queue_and_kill(&site, "proxied", AS_ANNA).await;
    assert!(how.contains("killed by user anna"), "{how}");
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hidden_application_fails_the_creation() {
    let options = with_acls(&[BY_USER, NO_PSEUDO_AUTHENTICATION]);
    let site = OnYarn::start_with(&options, &[]).await;
    assert_refused(&site.api, "hidden", &[], BY_USER.0).await;
    assert_eq!(site.yarn.metrics().await.unwrap()["appsSubmitted"], 1);
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_kill_falls_back_to_rpc() {
    let site = OnYarn::start_with(&with_acls(&[NO_PSEUDO_AUTHENTICATION]), &[]).await;
    let how = queue_and_kill(&site, "proxied", AS_ANNA).await;
    assert!(how.contains("killed by user anna"), "{how}");
}

#[needs(Heavy, Spark, Kerberos)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn context_principal_kills_with_kerberos() {
    let kerberos = Kerberos::start(&mut |_| ()).await.unwrap();
    let keytab = |name| {
        let file = kerberos.keytab(name, Duration::from_secs(3600)).unwrap();
        file.display().to_string()
    };
    let principal = kerberos.principal("rm/localhost");
    let mut options = with_acls(&[
        ("hadoop.security.authentication", "kerberos"),
        ("yarn.resourcemanager.principal", &principal),
        ("yarn.resourcemanager.keytab", &keytab("rm/localhost")),
    ]);
    let realm = format!("-Djava.security.krb5.conf={}", kerberos.config().display());
    options.java_options.push(realm);
    let variables = [("KRB5_CONFIG", kerberos.config().display().to_string())];
    let site = OnYarn::start_with(&options, &variables).await;
    let login = vec![
        (
            "spark.kerberos.principal",
            &*kerberos.principal("bert").leak(),
        ),
        ("spark.kerberos.keytab", &*keytab("bert").leak()),
    ];
    let how = queue_and_kill(&site, "secured", login.leak()).await;
    assert!(how.contains("killed by user bert"), "{how}");
}
