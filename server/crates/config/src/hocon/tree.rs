//! A parsed text before substitutions: every key with everything that was assigned to it.

use super::fault::Origin;
use hocon::{ScalarType, ScalarValue};
use std::collections::BTreeMap;
use std::rc::Rc;

/// One part of a path. Paths share their parts, so that long keys are not copied.
pub(super) type Key = Rc<str>;

/// The keys of an object, each with its assignments in the order of the text.
pub(super) type Fields = BTreeMap<Key, Vec<Definition>>;

/// A value as it was written.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) node: Node,
    pub(super) origin: Origin,
}

#[derive(Debug)]
pub(super) enum Node {
    Scalar(ScalarValue),
    Object(Fields),
    List(Vec<Definition>),
    Substitution(Substitution),
    /// Values on one line, of which at least one is a substitution or does not fit the others.
    Concatenation(Vec<Definition>),
    /// White space in a concatenation. It counts between strings, not between lists or objects.
    Space(String),
}

#[derive(Debug)]
pub(super) struct Substitution {
    /// The whole path, from the root.
    pub(super) path: Vec<Key>,
    /// How many leading parts are the place where the file was included.
    pub(super) mount: usize,
    pub(super) optional: bool,
    /// It is the `${?key}` that `key += value` stands for, and `value` has no substitution.
    pub(super) appends_constant: bool,
}

/// An assignment of the text. Resolving may drop it without a trace.
pub(crate) struct Assignment {
    pub(crate) path: Vec<Key>,
    pub(crate) value: Assigned,
    pub(crate) origin: Origin,
}

/// What an [`Assignment`] has on its right side.
pub(crate) enum Assigned {
    /// A string, number, boolean or null, as it was written.
    Scalar(String),
    Object,
    /// The paths of the `${?…}` in it.
    Optional(Vec<Vec<Key>>),
    Other,
}

impl Definition {
    pub(super) fn assigned(&self) -> Assigned {
        let pieces = match &self.node {
            Node::Scalar(scalar) => return Assigned::Scalar(scalar.raw.clone()),
            Node::Object(_) => return Assigned::Object,
            Node::Concatenation(pieces) => pieces.as_slice(),
            Node::List(_) | Node::Substitution(_) | Node::Space(_) => std::slice::from_ref(self),
        };
        let optional = pieces.iter().filter_map(|piece| match &piece.node {
            Node::Substitution(it) if it.optional => Some(it.path[it.mount..].to_vec()),
            _ => None,
        });
        match optional.collect::<Vec<_>>() {
            paths if paths.is_empty() => Assigned::Other,
            paths => Assigned::Optional(paths),
        }
    }

    fn is_null(&self) -> bool {
        matches!(&self.node, Node::Scalar(scalar) if scalar.value_type == ScalarType::Null)
    }

    /// This value as the only field of objects along `path`.
    pub(super) fn below(self, path: &[Key], origin: Origin) -> Self {
        path.iter().rev().fold(self, |inner, key| Self {
            node: Node::Object(Fields::from([(key.clone(), vec![inner])])),
            origin,
        })
    }

    /// The list that `+=` adds, if this is a `+=` of a value without substitutions.
    fn appended(&mut self) -> Option<&mut Vec<Self>> {
        let Node::Concatenation(pieces) = &mut self.node else {
            return None;
        };
        let [first, second] = pieces.as_mut_slice() else {
            return None;
        };
        match (&first.node, &mut second.node) {
            (Node::Substitution(own), Node::List(items)) if own.appends_constant => Some(items),
            _ => None,
        }
    }
}

/// Adds an assignment to a key.
pub(super) fn assign(fields: &mut Fields, key: Key, mut new: Definition) {
    let definitions = fields.entry(key).or_insert_with(|| Vec::with_capacity(1));
    if let Some(last) = definitions.last_mut() {
        if let (Node::Object(old), Node::Object(added)) = (&mut last.node, &mut new.node) {
            return merge(old, std::mem::take(added));
        }
        // Otherwise each `+=` would be one more level of recursion for the resolver.
        if let (Some(old), Some(added)) = (last.appended(), new.appended()) {
            return old.append(added);
        }
    }
    // Objects stay below a value that hides them, so that `hidden` finds them.
    let is_plain = |it: &Definition| matches!(it.node, Node::Scalar(_) | Node::List(_));
    if new.is_null() {
        definitions.clear();
    } else if is_plain(&new) {
        definitions.pop_if(|last| is_plain(last) && !last.is_null());
    }
    definitions.push(new);
}

/// Adds all assignments of `added` after those of `fields`.
pub(super) fn merge(fields: &mut Fields, added: Fields) {
    for (key, definitions) in added {
        for definition in definitions {
            assign(fields, key.clone(), definition);
        }
    }
}
