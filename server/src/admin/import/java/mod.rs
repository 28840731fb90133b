//! Job results, which spark-jobserver stores in Java serialization, as the JSON that it shows.
//!
//! This covers strings, numbers, arrays, tuples, options, and the usual lists and maps of Java and
//! of Scala 2.11 and 2.12. Anything else is shown by its own `toString` or its order of fields,
//! and neither is in the stream.

mod stream;

use serde_json::{Map, Value};
use stream::{DEPTH_MAX, DecodeError, HEADER, Node, Object};

/// The maximum size of one result's JSON, roughly. References let a small stream stand for any
/// amount.
const JSON_BYTES_MAX: usize = 128 * 1024 * 1024;
/// What a value counts for besides its text.
const VALUE_BYTES: usize = 16;

/// The JSON text of a stored result; the error says why there is none.
pub(super) fn to_json(stored: &[u8]) -> Result<String, DecodeError> {
    let node = match stored.strip_prefix(&HEADER) {
        Some(body) => stream::read(body)?,
        None if HEADER.starts_with(stored) => return Err(DecodeError::Truncated),
        // A result that is a byte array is stored as it is.
        None => {
            let shown = |byte: &u8| Node::Text(byte.cast_signed().to_string().into());
            Node::Array(stored.iter().map(shown).collect())
        }
    };
    let mut converter = Converter {
        bytes_left: JSON_BYTES_MAX,
    };
    Ok(converter.convert(&node, 0)?.to_string())
}

/// What an object of a known class stands for.
enum Shape {
    Same(Node),
    List(Vec<Node>),
    /// Keys and values in turn.
    Map(Vec<Node>),
}

struct Converter {
    bytes_left: usize,
}

impl Converter {
    fn convert(&mut self, node: &Node, depth: usize) -> Result<Value, DecodeError> {
        let text_bytes = if let Node::Text(text) = node {
            text.len()
        } else {
            0
        };
        let left = self.bytes_left.checked_sub(VALUE_BYTES + text_bytes);
        self.bytes_left = left.ok_or(DecodeError::TooLarge)?;
        if depth > DEPTH_MAX {
            return Err(DecodeError::TooDeep);
        }
        let depth = depth + 1;
        Ok(match node {
            Node::Null => Value::Null,
            Node::Boolean(value) => Value::from(*value),
            Node::Integer(value) => Value::from(*value),
            Node::Float(value) => Value::from(*value),
            Node::Text(text) => Value::from(&**text),
            Node::Array(elements) => self.list(elements, depth)?,
            Node::Object(object) => match shape(object)? {
                Shape::Same(node) => self.convert(&node, depth)?,
                Shape::List(elements) => self.list(&elements, depth)?,
                Shape::Map(entries) => self.map(&entries, depth)?,
            },
            Node::Cycle => return Err(DecodeError::Cycle),
            Node::Class(_) => return Err(DecodeError::Damaged),
        })
    }

    fn list(&mut self, elements: &[Node], depth: usize) -> Result<Value, DecodeError> {
        let values = elements.iter().map(|node| self.convert(node, depth));
        values.collect()
    }

    fn map(&mut self, entries: &[Node], depth: usize) -> Result<Value, DecodeError> {
        let mut map = Map::new();
        for entry in entries.chunks(2) {
            let [key, value] = entry else {
                return Err(DecodeError::Damaged);
            };
            let key = match key {
                Node::Object(symbol) if &*symbol.class == "scala.Symbol" => field(symbol, "name")?,
                key => key.clone(),
            };
            let key = match self.convert(&key, depth)? {
                Value::String(text) => text,
                Value::Array(_) | Value::Object(_) => {
                    return Err(DecodeError::unsupported("map with structured keys"));
                }
                plain => plain.to_string(),
            };
            map.insert(key, self.convert(value, depth)?);
        }
        Ok(Value::Object(map))
    }
}

fn shape(object: &Object) -> Result<Shape, DecodeError> {
    let class = &*object.class;
    let same = |name| field(object, name).map(Shape::Same);
    let extra = || object.extra.clone();
    Ok(
        match class.strip_prefix("scala.collection.").unwrap_or(class) {
            "java.lang.Boolean"
            | "java.lang.Byte"
            | "java.lang.Short"
            | "java.lang.Character"
            | "java.lang.Integer"
            | "java.lang.Long"
            | "java.lang.Float"
            | "java.lang.Double" => same("value")?,
            "java.util.ArrayList" | "java.util.LinkedList" => Shape::List(extra()),
            "java.util.Arrays$ArrayList" => same("a")?,
            "java.util.HashMap"
            | "java.util.LinkedHashMap"
            | "java.util.TreeMap"
            | "immutable.HashMap$SerializationProxy"
            | "immutable.Map$EmptyMap$" => Shape::Map(extra()),
            "scala.runtime.BoxedUnit" => Shape::Same(Node::Text("()".into())),
            "scala.None$" => Shape::List(Vec::new()),
            "scala.Some" => Shape::List(vec![
                field(object, "value").or_else(|_| field(object, "x"))?,
            ]),
            // The last object marks the end.
            "immutable.List$SerializationProxy" => Shape::List(
                object
                    .extra
                    .split_last()
                    .ok_or(DecodeError::Damaged)?
                    .1
                    .to_vec(),
            ),
            "immutable.Vector" => Shape::List(vector(object)?),
            "mutable.ArrayBuffer" => {
                let array = field(object, "array")?;
                let size = index(object, "size0")?;
                let elements = (0..size).map(|at| element(&array, at));
                Shape::List(elements.collect::<Result<_, _>>()?)
            }
            name if name.starts_with("mutable.WrappedArray$of") => same("array")?,
            name if name.starts_with("immutable.Map$Map") => {
                let names = (1..=4).flat_map(|n| [format!("key{n}"), format!("value{n}")]);
                Shape::Map(names.map_while(|name| field(object, &name).ok()).collect())
            }
            name if name.starts_with("scala.Tuple") => Shape::List(
                (1..)
                    .map_while(|n| field(object, &format!("_{n}")).ok())
                    .collect(),
            ),
            _ => return Err(DecodeError::unsupported(class)),
        },
    )
}

/// A field by its name in Scala, which may become `package$Class$$name` or, in a specialized
/// subclass, `name$mcI$sp`. A subclass's field wins.
fn field(object: &Object, name: &str) -> Result<Node, DecodeError> {
    let is_meant = |mangled: &str| {
        let own = mangled.rsplit("$$").next().unwrap_or(mangled);
        own.split('$').next() == Some(name)
    };
    let found = object.fields.iter().rfind(|(found, _)| is_meant(found));
    let missing = || DecodeError::unsupported(&object.class);
    found.map(|(_, value)| value.clone()).ok_or_else(missing)
}

fn index(object: &Object, name: &str) -> Result<usize, DecodeError> {
    match field(object, name)? {
        Node::Integer(value) => usize::try_from(value).map_err(|_| DecodeError::Damaged),
        _ => Err(DecodeError::Damaged),
    }
}

fn element(array: &Node, at: usize) -> Result<Node, DecodeError> {
    match array {
        Node::Array(elements) => elements.get(at).cloned().ok_or(DecodeError::Damaged),
        _ => Err(DecodeError::Damaged),
    }
}

/// A vector is a tree of arrays with 32 slots. `display<N>` is the node of height N on the way to
/// the element `focus`, and may be newer than what its parent refers to.
fn vector(object: &Object) -> Result<Vec<Node>, DecodeError> {
    const BITS: u32 = 5;
    let focus = index(object, "focus")?;
    let displays = (0..6).map(|height| field(object, &format!("display{height}")));
    let displays = displays.collect::<Result<Vec<_>, _>>()?;
    let range = index(object, "startIndex")?..index(object, "endIndex")?;
    if range.len() > JSON_BYTES_MAX / VALUE_BYTES {
        return Err(DecodeError::TooLarge);
    }
    let find = |at: usize| {
        let height = (at ^ focus).checked_ilog2().unwrap_or(0) / BITS;
        let top = displays
            .get(height as usize)
            .ok_or(DecodeError::Damaged)?
            .clone();
        let mut slots = (0..=height).rev().map(|level| (at >> (level * BITS)) % 32);
        slots.try_fold(top, |node, slot| element(&node, slot))
    };
    range.map(find).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::prelude::{BASE64_STANDARD, Engine};

    /// What the JVM wrote for `Samples.scala`.
    fn samples() -> impl Iterator<Item = (&'static str, Vec<u8>)> {
        include_str!("samples.txt").lines().map(|line| {
            let (expected, stored) = line.split_once('\t').unwrap();
            (expected, BASE64_STANDARD.decode(stored).unwrap())
        })
    }

    #[test]
    fn results_match_spark_jobservers_json() {
        let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap();
        for (expected, stored) in samples() {
            match (expected.strip_prefix('!'), to_json(&stored)) {
                (None, Ok(json)) => assert_eq!(parse(&json), parse(expected)),
                (Some(part), Err(error)) => assert!(error.to_string().contains(part), "{error}"),
                (_, outcome) => panic!("{expected}: {outcome:?}"),
            }
        }
        assert_eq!(to_json(&[1, 255]).unwrap(), r#"["1","-1"]"#);
    }

    #[test]
    fn long_reference_chain_fits_stack() {
        const LINKS: u32 = 200_000;
        let reference = |handle: u32| [&[0x71][..], &(0x7E_0000 + handle).to_be_bytes()].concat();
        // An array of arrays, each of which holds the one before it.
        let mut stored = [
            &HEADER[..],
            b"\x75\x72\0\x02[L\0\0\0\0\0\0\0\0\x02\0\0\x78\x70",
        ]
        .concat();
        stored.extend(LINKS.to_be_bytes());
        for link in 0..LINKS {
            let element = if link == 0 {
                vec![0x70]
            } else {
                reference(link + 1)
            };
            stored.extend([&[0x75][..], &reference(0), &[0, 0, 0, 1], &element].concat());
        }
        assert_eq!(to_json(&stored), Err(DecodeError::TooDeep));
    }

    #[test]
    fn truncated_and_damaged_results() {
        for (_, stored) in samples() {
            for at in 0..stored.len() {
                assert_eq!(to_json(&stored[..at]), Err(DecodeError::Truncated));
                let mut damaged = stored.clone();
                damaged[at] ^= 0x03;
                let _ = to_json(&damaged);
            }
        }
    }
}
