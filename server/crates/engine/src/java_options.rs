//! Options of the JVMs that Doyen starts.

use std::collections::BTreeMap;
use std::path::Path;

/// The option that passes `KRB5_CONFIG` on: Java ignores that variable. It may list several files,
/// of which Java can take one.
pub(super) fn kerberos_option(environment: &BTreeMap<String, String>) -> Option<String> {
    let file =
        std::env::split_paths(environment.get("KRB5_CONFIG")?).find(|file| file.is_file())?;
    Some(java_property("java.security.krb5.conf", &file))
}

/// The option that sets a system property to a path, quoted for Spark's launcher.
pub(super) fn java_property(name: &str, path: &Path) -> String {
    quoted(&format!("-D{name}={}", path.display()))
}

/// An option as one word for Spark's launcher.
pub(super) fn quoted(option: &str) -> String {
    let escaped = option.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{escaped}\"")
}
