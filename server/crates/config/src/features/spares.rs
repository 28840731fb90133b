//! Pools of warm spares: keys and settings. `context_settings::file` checks their templates.

use crate::checks::Context;
use crate::key::{KeyDoc, Kind, key};
use crate::units::duration;
use anyhow::{Context as _, bail};
use doyen_support::text::cut;
use serde_json::{Map, Value};
use std::time::Duration;

pub(crate) const POOLS: &str = "doyen.spares";
const PROXY_USERS: &str = "access-control.shiro.use-as-proxy-user";
/// In place of `size`, it makes a pool one for applications.
pub(crate) const APPLICATIONS: &str = "applications";
const FIELDS: [&str; 5] = ["size", APPLICATIONS, "max-age", "settings", "wait"];
const NAME_CHARS_MAX: usize = 32;
const SIZE_MAX: u32 = 100;
/// Younger spares would spend their time starting.
const MAX_AGE_MIN: Duration = Duration::from_secs(60);
const MAX_AGE_DEFAULT: Duration = Duration::from_secs(3_600);

pub(super) const KEYS: &[KeyDoc] = &[key(
    POOLS,
    Kind::Object,
    "{}",
    "Pools of warm spares by name, each with `size` (for contexts) or `applications` (for \
     applications and batches), `settings`, `max-age` (1h) and `wait` (off), with which \
     `doyen run` waits for a JVM that is almost warm.",
)];

/// What takes the spares of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolKind {
    /// Each spare is a running Spark.
    Contexts,
    /// Each spare is a warm JVM, in which one application starts Spark.
    Applications,
}

/// One pool. No `Debug` of its template, which may hold secrets.
#[derive(Clone)]
pub struct PoolSettings {
    pub name: String,
    pub kind: PoolKind,
    pub size: u32,
    pub max_age: Duration,
    /// Whether an application waits for a spare that is almost warm.
    pub is_awaited: bool,
    /// Context settings, over `spark.context-settings`.
    pub template: Value,
}

impl std::fmt::Debug for PoolSettings {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "pool {} of {}", self.name, self.size)
    }
}

/// The pools that keep at least one spare.
pub(crate) fn read(context: &mut Context<'_>) -> Vec<PoolSettings> {
    let all = context.values.json(POOLS);
    let mut pools = Vec::new();
    for (name, fields) in all.as_object().into_iter().flatten() {
        match pool(name, fields) {
            Ok(pool) => pools.extend(pool.filter(|pool| pool.size > 0)),
            Err(why) => {
                let name = cut(name, NAME_CHARS_MAX + 1);
                context.refuse(POOLS, format!("pool `{name}`: {why:#}"));
            }
        }
    }
    if !pools.is_empty() && context.values.switch(PROXY_USERS) {
        let text = format!("with {PROXY_USERS}, the contexts of users never take a spare");
        context.note(POOLS, &text);
    }
    pools
}

/// `None` for a pool that is set to `null`.
fn pool(name: &str, fields: &Value) -> anyhow::Result<Option<PoolSettings>> {
    let fields = match fields {
        Value::Null => return Ok(None),
        Value::Object(fields) => fields,
        _ => {
            bail!("write it in braces, as {POOLS}.default {{ size = 2 }}");
        }
    };
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if !(1..=NAME_CHARS_MAX).contains(&name.len()) || !name.chars().all(is_plain) {
        bail!("a name has up to {NAME_CHARS_MAX} lower-case letters, digits and dashes");
    }
    if let Some(field) = fields
        .keys()
        .find(|field| !FIELDS.contains(&field.as_str()))
    {
        bail!(
            "`{}` is unknown: a pool has size or applications, max-age, wait, and context \
             settings in the block settings",
            cut(field, 100)
        );
    }
    let text = |field: &str| match fields.get(field)? {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    };
    let (kind, count) = match (text("size"), text(APPLICATIONS)) {
        (Some(_), Some(_)) => bail!("it has both size and {APPLICATIONS}: make two pools"),
        (None, Some(_)) => (PoolKind::Applications, APPLICATIONS),
        (_, None) => (PoolKind::Contexts, "size"),
    };
    let size = text(count).and_then(|size| size.parse().ok());
    let size = size.filter(|size| *size <= SIZE_MAX);
    let max_age = text("max-age").map_or(Some(MAX_AGE_DEFAULT), |age| duration(&age));
    let max_age = max_age.filter(|age| *age >= MAX_AGE_MIN);
    let is_awaited = text("wait").map_or(Some(false), |it| doyen_core::config::switch(&it));
    let is_awaited = is_awaited.context("set wait to on or off")?;
    if is_awaited && kind == PoolKind::Contexts {
        bail!("only a pool with {APPLICATIONS} can have wait");
    }
    Ok(Some(PoolSettings {
        is_awaited,
        name: name.to_owned(),
        kind,
        size: size
            .with_context(|| format!("set {count} to a whole number from 0 to {SIZE_MAX}"))?,
        max_age: max_age.context("set max-age to a duration of at least 1m")?,
        template: match fields.get("settings") {
            None | Some(Value::Null) => Map::new().into(),
            Some(settings @ Value::Object(_)) => settings.clone(),
            Some(_) => bail!("write its settings in braces"),
        },
    }))
}
