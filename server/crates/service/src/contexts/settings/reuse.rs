//! The stored settings of an ad-hoc context, for a new one. The server's rules may have changed since.

use super::class_path::KEYS;
use super::locks::{Policy, is_spelling};
use super::{Layer, PROXY_USER, bounded, isolation, names_proxy_user};
use crate::class_path::texts;
use crate::{Error, Service};
use doyen_auth::caller::Caller;
use doyen_config::context_settings::spare::OWN_PREFIX;
use doyen_config::spark_settings::SUPPLIED;
use doyen_core::records::job::{BinaryType, ClassPathEntry};
use serde_json::Value;

/// What the settings name.
pub(crate) struct Reused {
    /// The settings, with what the current locks add.
    pub(crate) text: String,
    pub(crate) proxy_user: Option<String>,
    /// The versions of binaries on the context's class path.
    pub(crate) class_path: Vec<ClassPathEntry>,
}

/// Refuses settings that this caller would not get today.
pub(crate) fn check(service: &Service, caller: &Caller, text: &str) -> Result<Reused, Error> {
    let settings: Value = serde_json::from_str(text)
        .map_err(|error| Error::Internal(format!("a context's settings are damaged: {error}")))?;
    let mut stored = Layer::default();
    stored.add_all(&settings, &mut Vec::new());
    let proxy_user = stored.get(PROXY_USER).and_then(Value::as_str);
    let proxy_user = proxy_user.map(str::to_owned);
    if let Some(own) = caller.proxy_user() {
        let is_spelling = |path: &&String| names_proxy_user(path);
        let spellings = stored.values.keys().filter(is_spelling).count();
        if spellings > 1 || proxy_user.as_deref().is_none_or(|user| !caller.is(user)) {
            return Err(Error::NotAllowed(format!(
                "this server runs your contexts as {own}, and the job's context ran as another \
                 user: submit it as a new job"
            )));
        }
    }
    let entries = stored.get("doyen.class-path").and_then(Value::as_array);
    let class_path = entries.into_iter().flatten().filter_map(jar).collect();
    let mut defaults = Layer::default();
    defaults.add_all(&service.settings.context_defaults, &mut Vec::new());
    let mut asked = stored.clone();
    (asked.values).retain(|path, (_, value)| defaults.get(path) != Some(&*value));
    // What the rules of that time supplied follows today's.
    let supplied = texts(stored.get(SUPPLIED));
    let is_supplied = |path: &str| supplied.iter().any(|key| is_spelling(path, key));
    (asked.values).retain(|path, _| path != SUPPLIED && !is_supplied(path));
    let mut locked = stored.clone();
    (locked.values).retain(|path, _| !is_supplied(path));
    (locked.values).extend((defaults.values.into_iter()).filter(|(path, _)| is_supplied(path)));
    Policy::of(&service.extras.locks.get(), caller).enforce(&asked, &mut locked)?;
    let text = if locked.values == stored.values {
        text.to_owned()
    } else {
        // The spares that fitted the old settings do not fit these.
        (locked.values).retain(|path, _| !path.starts_with(OWN_PREFIX));
        bounded(&locked.to_json()).map_err(Error::Invalid)?
    };
    if service.extras.has_engine_user {
        isolation::check(&asked, &text).map_err(Error::Invalid)?;
    }
    Ok(Reused {
        text,
        proxy_user,
        class_path,
    })
}

/// Whether the server's own file puts this binary on the class path of contexts.
pub(crate) fn is_configured(service: &Service, binary: &str) -> bool {
    let mut defaults = Layer::default();
    defaults.add_all(&service.settings.context_defaults, &mut Vec::new());
    (KEYS.iter()).any(|key| texts(defaults.get(key)).iter().any(|name| name == binary))
}

/// `None` for a URI.
fn jar(entry: &Value) -> Option<ClassPathEntry> {
    Some(ClassPathEntry {
        name: entry["name"].as_str()?.to_owned(),
        binary_type: BinaryType::Jar,
        hash: Some(entry["hash"].as_str()?.to_owned()),
    })
}
