//! Finds the values that HOCON drops because one key is the prefix of another.
//!
//! `a.b = 1` replaces `a = true`, and the reverse. Spark has many such pairs of keys, so the text is
//! resolved a second time with both kept, and the two results are compared.

use super::fault::Fault;
use super::limits::{BODY_MAX, DEPTH_MAX};
use super::resolve::{Fallbacks, Merge, OWN_VALUE, resolve};
use super::tree::Fields;
use super::value::{Located, Tree};

/// A scalar or a list that the resolved text lacks.
#[derive(Clone, Debug)]
pub struct Hidden {
    pub path: Vec<String>,
    pub value: Located,
}

/// Those below the roots that begin with `spark`. `resolved` is what HOCON makes of `fields`.
pub(super) fn find(
    fields: &Fields,
    fallbacks: Option<&Fallbacks<'_>>,
    bytes: usize,
    resolved: &Located,
) -> Result<Vec<Hidden>, Fault> {
    let mut search = Search {
        resolved,
        found: Vec::new(),
        key_bytes: 0,
    };
    // Only a text at the very limits of the resolver fails, and HOCON's result for it stands.
    let both = resolve(fields, fallbacks, bytes, Merge::KeepBoth).map(|root| root.tree);
    if let Ok(Tree::Map(roots)) = &both {
        for (key, value) in roots.iter().filter(|(key, _)| key.starts_with("spark")) {
            search.visit(value, &mut vec![key], false)?;
        }
    }
    Ok(search.found)
}

struct Search<'a> {
    resolved: &'a Located,
    found: Vec<Hidden>,
    key_bytes: usize,
}

impl Search<'_> {
    /// `is_contested`: this key, or one above it, has both a value and an object.
    fn visit<'v>(
        &mut self,
        value: &'v Located,
        path: &mut Vec<&'v str>,
        is_contested: bool,
    ) -> Result<(), Fault> {
        let Tree::Map(fields) = &value.tree else {
            return if is_contested {
                self.add(value, path)
            } else {
                Ok(())
            };
        };
        let is_contested = is_contested || fields.contains_key(OWN_VALUE);
        let depth = path.len();
        for (key, inner) in fields.iter().filter(|_| depth < DEPTH_MAX) {
            path.extend((key != OWN_VALUE).then_some(key.as_str()));
            self.visit(inner, path, is_contested)?;
            path.truncate(depth);
        }
        Ok(())
    }

    fn add(&mut self, value: &Located, path: &[&str]) -> Result<(), Fault> {
        let kept = self.resolved.get(path);
        if value.is_null() || kept.is_some_and(|kept| !matches!(kept.tree, Tree::Map(_))) {
            return Ok(());
        }
        // Each one has a copy of the keys above it.
        self.key_bytes += path.iter().map(|key| key.len() + 1).sum::<usize>();
        if self.key_bytes > BODY_MAX {
            let message = "too many keys are replaced by shorter or longer ones: remove them";
            return Err(Fault::at(value.origin, message));
        }
        self.found.push(Hidden {
            path: path.iter().map(|&key| key.to_owned()).collect(),
            value: value.clone(),
        });
        Ok(())
    }
}
