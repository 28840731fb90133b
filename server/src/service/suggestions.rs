//! What a caller may have meant by the name of a binary or context that does not exist.
//!
//! Only names that the caller could list are compared, so a suggestion reveals nothing.

use super::{Service, binaries, contexts};
use crate::auth::caller::Caller;

/// The names in a request.
#[derive(Default)]
pub(crate) struct Names {
    pub(crate) binaries: Vec<String>,
    pub(crate) context: Option<String>,
}

/// A name that does not exist, with the nearest one that does.
pub(crate) enum Unknown {
    Binary(Option<String>),
    Context(Option<String>),
}

/// The name that the message of a "not found" is about. `None` if it is about something else, or
/// the names cannot be listed.
pub(crate) async fn unknown(
    service: &Service,
    caller: &Caller,
    names: &Names,
    message: &str,
) -> Option<Unknown> {
    let is_named = |name: &&String| {
        let is_followed = |end: char| message.contains(&format!(" {name}{end}"));
        message.ends_with(&format!(" {name}")) || " ;:".chars().any(is_followed)
    };
    if names.binaries.iter().any(|name| is_named(&name))
        && let Ok(known) = binaries::list(service, caller).await
    {
        let mut named = names.binaries.iter().filter(is_named);
        if let Some(name) = named.find(|name| !known.contains_key(*name)) {
            return Some(Unknown::Binary(nearest(name, known.into_keys())));
        }
    }
    let name = names.context.as_ref().filter(is_named)?;
    let known = contexts::list(service, caller).await.ok()?;
    let exists = (known.iter()).any(|live| live.name == *name || live.record.name == *name);
    let known = known.into_iter().map(|live| live.name);
    (!exists).then(|| Unknown::Context(nearest(name, known)))
}

/// The name that differs least, by case, a slip or two, or the extension of its file.
fn nearest(typed: &str, known: impl Iterator<Item = String>) -> Option<String> {
    let typed = typed.to_lowercase();
    let stem = typed.rsplit_once('.').map(|(stem, _)| stem);
    let slips_max = match typed.chars().count() {
        0..=1 => 0,
        2..=5 => 1,
        _ => 2,
    };
    let slips = |name: &str| match name.to_lowercase() {
        name if Some(name.as_str()) == stem => Some(0),
        name if name.chars().count().abs_diff(typed.chars().count()) > slips_max => None,
        name => Some(strsim::osa_distance(&typed, &name)).filter(|slips| *slips <= slips_max),
    };
    let near = known.filter_map(|name| Some((slips(&name)?, name)));
    near.min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_near_name_is_suggested() {
        for (typed, expected) in [
            ("tik", Some("tick")),
            ("ETL", Some("etl")),
            ("wrodcuont", Some("wordcount")),
            ("wordcount.jar", Some("wordcount")),
            ("b", None),
            ("sql", None),
        ] {
            let known = ["a", "etl", "tick", "ticks", "wordcount"].map(str::to_owned);
            assert_eq!(nearest(typed, known.into_iter()).as_deref(), expected);
        }
    }
}
