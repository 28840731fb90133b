//! Resolves substitutions, with cycles reported and all work bounded.
//!
//! A substitution sees the final value of its path, so order does not matter. The exception is a key
//! that refers to itself (`path = ${path} [x]`, `path += x`): it sees its earlier assignments. Any
//! other way back to the same substitution is a cycle.
//!
//! Every function takes a `focus`: a path below the value. Only that path is resolved, and the other
//! fields are left out. This is how one field of an object can refer to another.

use super::fault::{Fault, Origin};
use super::limits::{
    CALLS_MAX, EXPANSION_MAX, OBJECT_BYTES, OBJECTS_MAX, STEPS_MAX, VALUE_BYTES, allocate,
};
use super::tree::{Definition, Fields, Node, Substitution};
use super::value::{Located, Tree};
use hocon::{ScalarType, ScalarValue};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Where substitutions look for what the text does not define, in this order.
pub(super) struct Fallbacks<'a> {
    pub(super) defaults: &'a Fields,
    pub(super) environment: &'a BTreeMap<String, String>,
    /// The error for what is in neither.
    pub(super) missing: &'static str,
}

/// What becomes of a key that is given both a value and an object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Merge {
    /// The later one hides the other.
    Hocon,
    /// The object keeps the value in its field [`OWN_VALUE`]. What cannot be resolved is left out.
    KeepBoth,
}

/// No text has this key, unless it escapes a NUL.
pub(super) const OWN_VALUE: &str = "\0";

/// Resolves the fields of texts that have `bytes` bytes together.
pub(super) fn resolve<'a>(
    root: &'a Fields,
    fallbacks: Option<&'a Fallbacks<'a>>,
    bytes: usize,
    merge: Merge,
) -> Result<Located, Fault> {
    let mut resolver = Resolver {
        merge,
        root,
        fallbacks,
        active: Vec::new(),
        calls: 0,
        steps_left: STEPS_MAX,
        objects_left: OBJECTS_MAX + 1,
        bytes_left: EXPANSION_MAX + bytes,
    };
    let root = resolver.object(root, super::start(0), Place::ROOT, &[])?;
    Ok(root.into_located())
}

type Path<'a, 'p> = &'p [&'a str];
type Found<'a> = Result<Option<Value<'a>>, Fault>;

struct Value<'a> {
    shape: Shape<'a>,
    origin: Origin,
}

enum Shape<'a> {
    Scalar(Cow<'a, str>, ScalarType),
    List(Vec<Value<'a>>),
    /// An object that replaced a value of another type is `sealed`: it merges with nothing earlier.
    Object {
        fields: BTreeMap<&'a str, Value<'a>>,
        sealed: bool,
    },
}

/// Where a definition stands.
#[derive(Clone, Copy)]
struct Place<'a, 'p> {
    /// `None` inside a list, which no path leads into.
    path: Option<Path<'a, 'p>>,
    /// The innermost assignment around it that is a substitution or a concatenation.
    assignment: Option<&'p Assignment<'a, 'p>>,
}

impl Place<'_, '_> {
    const ROOT: Self = Self {
        path: Some(&[]),
        assignment: None,
    };
}

#[derive(Clone, Copy)]
struct Assignment<'a, 'p> {
    path: Path<'a, 'p>,
    /// What was assigned to the same key before.
    earlier: &'a [Definition],
    outer: Option<&'p Self>,
    /// The definition is one of `earlier`, which a later assignment is reading.
    is_later: bool,
}

struct Resolver<'a> {
    merge: Merge,
    root: &'a Fields,
    fallbacks: Option<&'a Fallbacks<'a>>,
    /// The substitutions being resolved, each with its focus.
    active: Vec<(&'a Substitution, Vec<&'a str>)>,
    calls: usize,
    steps_left: usize,
    objects_left: usize,
    bytes_left: usize,
}

fn spend(left: &mut usize, amount: usize, origin: Origin) -> Result<(), Fault> {
    let too_large = || Fault::at(origin, "substitutions make the text too large");
    *left = left.checked_sub(amount).ok_or_else(too_large)?;
    Ok(())
}

impl<'a> Resolver<'a> {
    fn object(
        &mut self,
        all: &'a Fields,
        origin: Origin,
        place: Place<'a, '_>,
        focus: Path<'a, '_>,
    ) -> Result<Value<'a>, Fault> {
        let (one, every, focus) = match focus.split_first() {
            Some((key, rest)) => (all.get_key_value(*key), None, rest),
            None => (None, Some(all), focus),
        };
        spend(&mut self.objects_left, usize::from(every.is_some()), origin)?;
        allocate(usize::from(every.is_some()) * OBJECT_BYTES)?;
        let mut fields = BTreeMap::new();
        for (key, definitions) in one.into_iter().chain(every.into_iter().flatten()) {
            self.copy(key.len(), origin)?;
            let path = place.path.map(|path| [path, &[&**key]].concat());
            let place = Place {
                path: path.as_deref(),
                ..place
            };
            if let Some(value) = self.key(definitions, place, focus)? {
                fields.insert(&**key, value);
            }
        }
        let sealed = false;
        let shape = Shape::Object { fields, sealed };
        Ok(Value { shape, origin })
    }

    /// What these assignments to one key amount to. HOCON does not evaluate hidden ones.
    fn key(
        &mut self,
        mut definitions: &'a [Definition],
        place: Place<'a, '_>,
        focus: Path<'a, '_>,
    ) -> Found<'a> {
        let mut top: Option<Value<'a>> = None;
        while let Some((last, earlier)) = definitions.split_last() {
            definitions = earlier;
            let may_look_back = matches!(last.node, Node::Substitution(_) | Node::Concatenation(_));
            let own = place.path.filter(|_| may_look_back).map(|path| Assignment {
                path,
                earlier,
                outer: place.assignment,
                is_later: false,
            });
            let place = Place {
                path: place.path,
                assignment: own.as_ref().or(place.assignment),
            };
            let active = self.active.len();
            let value = match self.definition(last, place, focus) {
                Ok(Some(value)) => value,
                Err(fault) if self.merge == Merge::Hocon => return Err(fault),
                Ok(None) | Err(_) => {
                    self.active.truncate(active);
                    continue;
                }
            };
            let looks_below = self.merge == Merge::KeepBoth && value.is_plain();
            let merged = match top {
                Some(top) => top.over(value, self.merge),
                None => value,
            };
            let is_complete = match self.merge {
                Merge::Hocon => merged.hides_all(focus),
                Merge::KeepBoth => !looks_below && merged.hides_all(&[]),
            };
            // In `a = ${a} {…}` the earlier assignments are already included.
            if is_complete || own.is_some_and(|own| begins_with(last, own.path)) {
                return Ok(Some(merged));
            }
            top = Some(merged);
        }
        Ok(top)
    }

    fn definition(
        &mut self,
        definition: &'a Definition,
        place: Place<'a, '_>,
        focus: Path<'a, '_>,
    ) -> Found<'a> {
        let origin = definition.origin;
        spend(&mut self.steps_left, 1, origin)?;
        allocate(VALUE_BYTES)?;
        self.calls += 1;
        if self.calls > CALLS_MAX {
            let message = "values and substitutions are nested too deeply";
            return Err(Fault::at(origin, message));
        }
        let value = match &definition.node {
            Node::Scalar(scalar) => self.scalar(&scalar.raw, scalar.value_type, origin),
            Node::Space(space) => self.scalar(space, ScalarType::String, origin),
            Node::Object(fields) => self.object(fields, origin, place, focus).map(Some),
            Node::List(items) if focus.is_empty() => self.list(items, origin, place),
            Node::List(_) => self.list(&[], origin, place),
            Node::Substitution(wanted) => self.substitution(wanted, origin, place, focus),
            Node::Concatenation(pieces) => self.concatenation(pieces, origin, place, focus),
        };
        self.calls -= 1;
        value
    }

    /// Counts the bytes of a key or a scalar. Those that substitutions add are in the tree, and in
    /// its JSON with escapes of up to six bytes.
    fn copy(&mut self, bytes: usize, origin: Origin) -> Result<(), Fault> {
        spend(&mut self.bytes_left, bytes, origin)?;
        allocate(if self.active.is_empty() { 0 } else { 7 * bytes })
    }

    fn scalar(&mut self, text: &'a str, kind: ScalarType, origin: Origin) -> Found<'a> {
        self.copy(text.len(), origin)?;
        let shape = Shape::Scalar(text.into(), kind);
        Ok(Some(Value { shape, origin }))
    }

    fn list(&mut self, items: &'a [Definition], origin: Origin, place: Place<'a, '_>) -> Found<'a> {
        let place = Place {
            path: None,
            ..place
        };
        let mut list = Vec::with_capacity(items.len());
        for item in items {
            list.extend(self.definition(item, place, &[])?);
        }
        let shape = Shape::List(list);
        Ok(Some(Value { shape, origin }))
    }

    fn substitution(
        &mut self,
        wanted: &'a Substitution,
        origin: Origin,
        place: Place<'a, '_>,
        focus: Path<'a, '_>,
    ) -> Found<'a> {
        let path: Vec<&'a str> = wanted.path.iter().map(|key| &**key).collect();
        let written = &path[wanted.mount..];
        let bytes = path.iter().chain(focus).map(|key| key.len() + 1).sum();
        spend(&mut self.bytes_left, bytes, origin)?;
        let is_same = |(other, at): &(&Substitution, Vec<&str>)| {
            std::ptr::eq(*other, wanted) && at.as_slice() == focus
        };
        if self.active.iter().any(is_same) {
            let name = written.join(".");
            let message = format!("the substitution ${{{name}}} is part of a cycle");
            return Err(Fault::at(origin, message));
        }
        self.active.push((wanted, focus.to_vec()));
        let own = looks_back_from(place, &path, wanted.optional);
        let mut found = match own {
            Some(own) => self.earlier(own, &path[own.path.len()..], focus)?,
            None => self.lookup(self.root, &path, focus)?,
        };
        if found.is_none() && wanted.mount > 0 {
            found = self.lookup(self.root, written, focus)?;
        }
        self.active.pop();
        // A key that extends itself does not copy its defaults, which apply anyway.
        if found.is_none() || own.is_none() {
            found = self.with_fallbacks(found, written, origin, focus)?;
        }
        if found.is_some() || wanted.optional {
            return Ok(found);
        }
        let reason = match self.fallbacks {
            Some(fallbacks) => fallbacks.missing,
            None => "no such key (the environment is not consulted)",
        };
        let message = format!("cannot resolve ${{{}}}: {reason}", written.join("."));
        Err(Fault::at(origin, message))
    }

    fn lookup(&mut self, root: &'a Fields, path: Path<'a, '_>, focus: Path<'a, '_>) -> Found<'a> {
        let focus = [path, focus].concat();
        let root = self.object(root, super::start(0), Place::ROOT, &focus)?;
        Ok(root.take(path))
    }

    /// The value at `below` in the earlier assignments to a key.
    fn earlier(
        &mut self,
        own: &Assignment<'a, '_>,
        below: Path<'a, '_>,
        focus: Path<'a, '_>,
    ) -> Found<'a> {
        let is_later = true;
        let reader = Assignment { is_later, ..*own };
        let place = Place {
            path: Some(own.path),
            assignment: Some(&reader),
        };
        let value = self.key(own.earlier, place, &[below, focus].concat())?;
        Ok(value.and_then(|value| value.take(below)))
    }

    fn with_fallbacks(
        &mut self,
        found: Option<Value<'a>>,
        path: Path<'a, '_>,
        origin: Origin,
        focus: Path<'a, '_>,
    ) -> Found<'a> {
        let Some(fallbacks) = self.fallbacks else {
            return Ok(found);
        };
        let mut default = self.lookup(fallbacks.defaults, path, focus)?;
        default.iter_mut().for_each(|value| value.move_to(origin));
        match (found, default) {
            (Some(found), Some(default)) => Ok(Some(found.over(default, Merge::Hocon))),
            (None, None) => match fallbacks.environment.get(&path.join(".")) {
                Some(text) => self.scalar(text, ScalarType::String, origin),
                None => Ok(None),
            },
            (found, default) => Ok(found.or(default)),
        }
    }

    fn concatenation(
        &mut self,
        pieces: &'a [Definition],
        origin: Origin,
        place: Place<'a, '_>,
        focus: Path<'a, '_>,
    ) -> Found<'a> {
        let mut parts = Vec::new();
        for piece in pieces {
            let is_space = matches!(piece.node, Node::Space(_));
            let value = self.definition(piece, place, focus)?;
            parts.extend(value.map(|value| (value, is_space, piece.origin)));
        }
        let is_scalar = |value: &Value<'_>| matches!(value.shape, Shape::Scalar(..));
        if !parts.iter().all(|(value, ..)| is_scalar(value)) {
            parts.retain(|(_, is_space, _)| !is_space);
        }
        let mut parts = parts.into_iter();
        let Some((first, ..)) = parts.next() else {
            return Ok(None);
        };
        let joined = parts.try_fold(first, |left, (right, _, at)| {
            let joined = left.join(right, self.merge, at)?;
            Ok(Value { origin, ..joined })
        });
        joined.map(Some)
    }
}

/// The assignment whose earlier values a substitution of `path` sees, if it refers to a key around it.
fn looks_back_from<'a, 'p>(
    place: Place<'a, 'p>,
    path: Path<'a, '_>,
    optional: bool,
) -> Option<&'p Assignment<'a, 'p>> {
    let around = std::iter::successors(place.assignment, |inner| inner.outer);
    let matching = around.filter(|own| path.starts_with(own.path));
    // Without an earlier value, `a = ${base} { z = ${a.y} }` can only mean the final `a.y`.
    let is_direct = |own| {
        place
            .assignment
            .is_some_and(|inner| std::ptr::eq(inner, own))
    };
    let mut own = matching.clone().take_while(|own| !own.is_later);
    own.clone()
        .find(|own| !own.earlier.is_empty())
        .or_else(|| own.find(|own| optional || is_direct(*own)))
        .or_else(|| matching.clone().find(|own| !own.earlier.is_empty()))
}

/// Whether a definition is a concatenation that begins with a substitution of `path`.
fn begins_with(definition: &Definition, path: Path<'_, '_>) -> bool {
    let Node::Concatenation(pieces) = &definition.node else {
        return false;
    };
    matches!(
        pieces.first().map(|piece| &piece.node),
        Some(Node::Substitution(first)) if first.path.iter().map(|key| &**key).eq(path.iter().copied())
    )
}

impl Value<'_> {
    /// Lays this value over an earlier one: objects are merged, anything else hides what is below.
    fn over(mut self, mut below: Self, merge: Merge) -> Self {
        if merge == Merge::KeepBoth {
            match (&self.shape, &below.shape) {
                (Shape::Object { .. }, _) if below.is_plain() => below = below.into_object(),
                (_, Shape::Object { .. }) if self.is_plain() => self = self.into_object(),
                _ => {}
            }
        }
        let Shape::Object { fields, sealed } = &mut self.shape else {
            return self;
        };
        match below.shape {
            _ if *sealed => {}
            Shape::Scalar(..) | Shape::List(_) => *sealed = true,
            Shape::Object {
                fields: mut other,
                sealed: below_sealed,
            } => {
                *sealed = below_sealed;
                // The smaller one moves, so that many merges cost no more than what was written.
                let swapped = other.len() > fields.len();
                if swapped {
                    std::mem::swap(fields, &mut other);
                }
                for (key, moved) in other {
                    let merged = match fields.remove(key) {
                        Some(kept) if swapped => moved.over(kept, merge),
                        Some(kept) => kept.over(moved, merge),
                        None => moved,
                    };
                    fields.insert(key, merged);
                }
            }
        }
        self
    }

    /// Whether it is neither an object nor null.
    const fn is_plain(&self) -> bool {
        !matches!(
            self.shape,
            Shape::Object { .. } | Shape::Scalar(_, ScalarType::Null)
        )
    }

    fn into_object(self) -> Self {
        let origin = self.origin;
        let sealed = false;
        let fields = BTreeMap::from([(OWN_VALUE, self)]);
        let shape = Shape::Object { fields, sealed };
        Self { shape, origin }
    }

    /// Concatenates two values. `at` is the place of the right one.
    fn join(mut self, mut right: Self, merge: Merge, at: Origin) -> Result<Self, Fault> {
        match (&mut self.shape, &mut right.shape) {
            (Shape::Object { .. }, Shape::Object { .. }) => return Ok(right.over(self, merge)),
            (Shape::List(first), Shape::List(second)) => first.append(second),
            (Shape::Scalar(first, kind), Shape::Scalar(second, _)) => {
                first.to_mut().push_str(second);
                *kind = ScalarType::String;
            }
            (first, second) => {
                let first = first.name();
                let second = second.name();
                let message = format!(
                    "{first} and {second} cannot be joined into one value: write a comma between \
                     them, or the whole value in double quotes"
                );
                return Err(Fault::at(at, message));
            }
        }
        Ok(self)
    }

    /// Whether no earlier assignment can change what is at `focus`.
    fn hides_all(&self, focus: Path<'_, '_>) -> bool {
        match &self.shape {
            Shape::Object { fields, sealed } if !sealed => focus
                .split_first()
                .is_some_and(|(key, rest)| fields.get(key).is_some_and(|it| it.hides_all(rest))),
            _ => true,
        }
    }

    fn take(self, path: Path<'_, '_>) -> Option<Self> {
        path.iter().try_fold(self, |value, key| match value.shape {
            Shape::Object { mut fields, .. } => fields.remove(*key),
            Shape::Scalar(..) | Shape::List(_) => None,
        })
    }

    /// A default has no place of its own: it gets that of the substitution.
    fn move_to(&mut self, origin: Origin) {
        self.origin = origin;
        match &mut self.shape {
            Shape::Scalar(..) => {}
            Shape::List(items) => items.iter_mut().for_each(|item| item.move_to(origin)),
            Shape::Object { fields, .. } => fields.values_mut().for_each(|it| it.move_to(origin)),
        }
    }

    fn into_located(self) -> Located {
        let field = |(key, value): (&str, Self)| (key.to_owned(), value.into_located());
        let tree = match self.shape {
            Shape::Scalar(text, kind) => Tree::Scalar(ScalarValue::new(text.into_owned(), kind)),
            Shape::List(items) => Tree::List(items.into_iter().map(Self::into_located).collect()),
            Shape::Object { fields, .. } => Tree::Map(fields.into_iter().map(field).collect()),
        };
        let origin = self.origin;
        Located { tree, origin }
    }
}

impl Shape<'_> {
    const fn name(&self) -> &'static str {
        match self {
            Self::Scalar(..) => "a string",
            Self::List(_) => "a list",
            Self::Object { .. } => "an object",
        }
    }
}
