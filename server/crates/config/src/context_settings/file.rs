//! Context settings in the server's file: `spark.context-settings`, `spark.contexts.NAME` and the
//! templates of `doyen.spares` and of personal contexts.

use super::{Flat, HIDDEN, NAME_CHARS_MAX, SettingError, restart, spare, warning};
use crate::features::personal;
use crate::features::spares::{APPLICATIONS, POOLS};
use crate::hocon::value::{Located, Tree};
use crate::hocon::{Document, Hidden};
use crate::keys;
use crate::report::{Problem, Report};
use crate::spark_settings::{context_setting, spark_key};
use doyen_support::text::cut;

const DEFAULTS: &str = "spark.context-settings";

/// Puts Spark's settings back into their blocks, each as one key with dots, and reports the others.
pub(crate) fn keep_hidden(document: &mut Document, hidden: Vec<Hidden>, report: &mut Report) {
    for Hidden { path, value } in hidden {
        let Some((depth, name)) = context_setting(&path) else {
            continue;
        };
        let block =
            path[..depth]
                .iter()
                .try_fold(&mut document.root, |outer, key| match &mut outer.tree {
                    Tree::Map(fields) => fields.get_mut(key),
                    Tree::Scalar(_) | Tree::List(_) => None,
                });
        if let Some(Tree::Map(fields)) = block.map(|block| &mut block.tree)
            && spark_key(&name).is_some()
        {
            fields.entry(name).or_insert(value);
        } else {
            let place = document.sources.place(value.origin);
            let key = path.join(".");
            report.notes.push(format!("{place}: {key}: {HIDDEN}"));
        }
    }
}

/// An invalid default would fail every context, so it is an error. An invalid setting of one context
/// leaves a server that works.
pub(crate) fn check(document: &Document, report: &mut Report) {
    for of_all in [DEFAULTS, personal::SETTINGS] {
        let Some(block) = document.root.get(&of_all.split('.').collect::<Vec<_>>()) else {
            continue;
        };
        for_each_setting(block, "", &mut |name, value| {
            let place = document.sources.place(value.origin);
            let key = format!("{of_all}.{name}");
            // The table of keys has checked it, unless it is quoted.
            let is_nested = block.get(&name.split('.').collect::<Vec<_>>()) == Some(value);
            if is_nested && keys::row(&key).is_some_and(|row| row.key == key) {
                return;
            }
            match finding(name, value) {
                Ok(warning) => report
                    .notes
                    .extend(warning.map(|text| format!("{place}: {text}"))),
                Err(error) => report.errors.push(Problem {
                    place: Some(place),
                    key: Some(of_all.to_owned()),
                    message: error.to_string(),
                }),
            }
        });
    }
    check_templates(document, report);
    let contexts = document.root.get(&["spark", "contexts"]);
    let Some(Tree::Map(contexts)) = contexts.map(|contexts| &contexts.tree) else {
        return;
    };
    for (context, block) in contexts {
        let context = cut(context, NAME_CHARS_MAX);
        for_each_setting(block, "", &mut |name, value| {
            let refused = |error| {
                Some(format!(
                    "spark.contexts: `{context}` is not started: {error}"
                ))
            };
            if let Some(text) = finding(name, value).unwrap_or_else(refused) {
                let place = document.sources.place(value.origin);
                report.notes.push(format!("{place}: {text}"));
            }
        });
    }
}

/// A pool with an invalid template would never have a spare, so that is an error.
fn check_templates(document: &Document, report: &mut Report) {
    let pools = document.root.get(&["doyen", "spares"]);
    let Some(Tree::Map(pools)) = pools.map(|pools| &pools.tree) else {
        return;
    };
    for pool in pools.values() {
        let Some(template) = pool.get(&["settings"]) else {
            continue;
        };
        let is_for_applications = pool.get(&[APPLICATIONS]).is_some();
        let is_owners = |name: &str| {
            // These two decide whether and how the JVM starts.
            let is_target = name.ends_with("spark.master") || name.ends_with("submit.deployMode");
            spare::is_applied_at_hand_out(name)
                || is_for_applications && !is_target && spare::is_applied_by_application(name)
        };
        for_each_setting(template, "", &mut |name, value| {
            let found = finding(name, value).and_then(|warning| {
                if spark_key(name).is_some_and(|found| found.key == "spark.proxy.user") {
                    return Err(SettingError::ProxyUserInPool(name.to_owned()));
                }
                let unused =
                    || format!("{name} has no effect in a pool: a spare gets it from its owner");
                Ok(warning.or_else(|| is_owners(name).then(unused)))
            });
            let place = document.sources.place(value.origin);
            match found {
                Ok(warning) => {
                    report
                        .notes
                        .extend(warning.map(|text| format!("{place}: {text}")));
                }
                Err(error) => report.errors.push(Problem {
                    place: Some(place),
                    key: Some(POOLS.to_owned()),
                    message: error.to_string(),
                }),
            }
        });
    }
}

/// The error or the warning that a request with this setting would get.
fn finding(name: &str, value: &Located) -> Result<Option<String>, SettingError> {
    let value = value.to_json();
    let alone = Flat::from([(name, &value)]);
    super::check(&alone)?;
    restart::resolve(&alone, &alone)?;
    Ok(warning(name, &value))
}

fn for_each_setting(block: &Located, prefix: &str, visit: &mut impl FnMut(&str, &Located)) {
    let Tree::Map(fields) = &block.tree else {
        return;
    };
    for (key, value) in fields {
        let name = cut(&format!("{prefix}{key}"), NAME_CHARS_MAX);
        match value.tree {
            Tree::Map(_) => for_each_setting(value, &format!("{name}."), visit),
            Tree::Scalar(_) | Tree::List(_) => visit(&name, value),
        }
    }
}
