//! Which Kerberos login a context gets.
//!
//! | the context has | Spark gets | its delegation tokens |
//! | --- | --- | --- |
//! | a proxy user | no keytab; in cluster mode the server's `spark-submit` impersonates | expire: see `doyen.host.HadoopLogin` |
//! | `spark.kerberos.keytab` | that keytab | are replaced by Spark |
//! | neither, and direct access | the keytab of the binary store | are replaced by Spark |
//!
//! Jobs can read what Spark gets, so `Impersonators` refuses a keytab that may impersonate others.
//!
//! Spark does not get the binary store's keytab if `worker-files` names it, or with
//! `spark.kerberos.renewal.credentials = ccache` or a `tokenSecret` of Kubernetes. Outside YARN,
//! the reported expiry of tokens assumes that the driver's
//! `dfs.namenode.delegation.token.renew-interval` is the NameNode's, and that nobody renews them. A
//! context does not restart for a `tokenSecret`.

mod impersonators;

pub(crate) use impersonators::Impersonators;

use doyen_config::features::driver_access::DriverAccess;
use doyen_config::{BinaryKind, Settings};
use doyen_stores::binaries::hdfs::KeytabLogin;
use std::collections::BTreeMap;

/// Each with the deprecated name that Spark still reads.
const PRINCIPAL: [&str; 2] = ["spark.kerberos.principal", "spark.yarn.principal"];
const KEYTAB: [&str; 2] = ["spark.kerberos.keytab", "spark.yarn.keytab"];
pub(crate) const STORE_KEYTAB: &str = "doyen.hdfs.kerberos-keytab";

type Properties = BTreeMap<String, String>;

pub(crate) fn proxy_user(properties: &Properties) -> Option<&str> {
    let user = properties.get("spark.proxy.user")?;
    Some(user.as_str()).filter(|user| !user.is_empty())
}

/// The login of the binary store, if drivers get it.
pub(crate) fn store_login(settings: &Settings, access: DriverAccess) -> Option<KeytabLogin> {
    match (&settings.binaries, access) {
        (BinaryKind::Hdfs(options), DriverAccess::Direct) => Some(KeytabLogin {
            principal: options.kerberos_principal.clone()?,
            keytab: options.kerberos_keytab.clone()?,
        }),
        _ => None,
    }
}

/// # Errors
/// Drivers would get a keytab of the binary store that may impersonate others.
pub fn check_store_keytab(settings: &Settings, access: DriverAccess) -> anyhow::Result<()> {
    store_login(settings, access).map_or(Ok(()), |login| {
        Impersonators::of(&crate::environment::allowed(), None).check_store_login(&login)
    })
}

/// Whether a setting names Spark's principal or keytab. `spark-submit` refuses them beside a proxy user.
pub(crate) fn is_login_setting(key: &str) -> bool {
    PRINCIPAL.contains(&key) || KEYTAB.contains(&key)
}

/// Applies the module's table to Spark's settings. Hadoop's variables would not do for the store's
/// login: to get tokens, Spark logs in again, from these settings or else from the ticket cache.
pub(crate) fn choose_login(properties: &mut Properties, of_store: Option<KeytabLogin>) {
    if proxy_user(properties).is_some() {
        properties.retain(|key, _| !is_login_setting(key));
        return;
    }
    let get = |key| properties.get(key).map_or("", String::as_str);
    let has_own = properties.keys().any(|key| is_login_setting(key))
        || get("spark.kerberos.renewal.credentials") == "ccache"
        || !get("spark.kubernetes.kerberos.tokenSecret.name").is_empty();
    // There Spark neither logs in nor ships the keytab.
    let is_standalone = get("spark.master").starts_with("spark://");
    if let Some(login) = of_store.filter(|_| !has_own && !is_standalone) {
        properties.insert(PRINCIPAL[0].into(), login.principal);
        properties.insert(KEYTAB[0].into(), login.keytab.display().to_string());
    }
}

/// Removes the store's login from the variables of a context's processes, unless they may have it.
pub(crate) fn withhold_store_login(environment: &mut Properties, has_proxy_user: bool) {
    let Some(login) = KeytabLogin::of_variables(environment) else {
        return;
    };
    let checked = Impersonators::of(environment, None).check_store_login(&login);
    if let Err(why) = &checked {
        tracing::warn!("jobs do not get Doyen's login to HDFS: {why:#}");
    }
    if has_proxy_user || checked.is_err() {
        for (name, _) in login.variables() {
            environment.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store() -> KeytabLogin {
        KeytabLogin {
            principal: "doyen@R".into(),
            keytab: "/no/store".into(),
        }
    }

    /// The store's keytab is the last choice and a proxy user gets none.
    #[test]
    fn order_of_keytabs() {
        for (settings, expected) in [
            ("spark.master=yarn", &["/no/store", "doyen@R"][..]),
            ("spark.proxy.user=", &["/no/store", "doyen@R"]),
            ("spark.yarn.keytab=/own", &["/own"]),
            ("spark.kerberos.renewal.credentials=ccache", &[]),
            ("spark.kubernetes.kerberos.tokenSecret.name=s", &[]),
            ("spark.master=spark://m:7077", &[]),
            ("spark.proxy.user=anna spark.kerberos.keytab=/own", &[]),
        ] {
            let pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
            let mut properties = pairs.map(|(k, v)| (k.into(), v.into())).collect();
            choose_login(&mut properties, Some(store()));
            properties.retain(|key, _| is_login_setting(key));
            assert!(properties.values().eq(expected), "{settings}");
        }
    }

    /// Jobs lose the store's login with a proxy user or if it may impersonate.
    #[test]
    fn store_login_is_withheld() {
        for (impersonator, has_proxy_user, is_kept) in [
            ("hive", false, true),
            ("hive", true, false),
            ("doyen", false, false),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let site = format!(
                "<configuration><property><name>hadoop.proxyuser.{impersonator}.groups</name>\
                 <value>*</value></property></configuration>"
            );
            std::fs::write(folder.path().join("core-site.xml"), site).unwrap();
            let mut environment = Properties::from(store().variables().map(|(k, v)| (k.into(), v)));
            environment.insert(
                "HADOOP_CONF_DIR".into(),
                folder.path().display().to_string(),
            );
            withhold_store_login(&mut environment, has_proxy_user);
            assert_eq!(environment.contains_key("KRB5KEYTAB"), is_kept);
        }
    }
}
