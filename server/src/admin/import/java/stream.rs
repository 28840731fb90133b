//! Reads a stream of Java's object serialization into a tree. No class is loaded and nothing runs.
//!
//! The grammar is in chapter 6 of the Java Object Serialization Specification.

use std::rc::Rc;

/// The magic number and the version.
pub(super) const HEADER: [u8; 4] = [0xAC, 0xED, 0x00, 0x05];
/// Deeper nesting is refused: reading is recursive.
pub(super) const DEPTH_MAX: usize = 100;
const FIRST_HANDLE: usize = 0x7E_0000;

const TC_NULL: u8 = 0x70;
const TC_REFERENCE: u8 = 0x71;
const TC_CLASSDESC: u8 = 0x72;
const TC_OBJECT: u8 = 0x73;
const TC_STRING: u8 = 0x74;
const TC_ARRAY: u8 = 0x75;
const TC_BLOCKDATA: u8 = 0x77;
const TC_ENDBLOCKDATA: u8 = 0x78;
const TC_BLOCKDATALONG: u8 = 0x7A;
const TC_LONGSTRING: u8 = 0x7C;
const TC_ENUM: u8 = 0x7E;
const SC_WRITE_METHOD: u8 = 0x01;
const SC_EXTERNALIZABLE: u8 = 0x04;

/// Why a stored value cannot be converted to JSON.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::admin::import) enum DecodeError {
    #[error("it is truncated")]
    Truncated,
    #[error("it is damaged, or uses a part of Java serialization that is not supported")]
    Damaged,
    #[error("it is nested more than {DEPTH_MAX} deep")]
    TooDeep,
    #[error("it is too large as JSON")]
    TooLarge,
    #[error("it contains itself")]
    Cycle,
    #[error("it holds a {class}, which only the JVM can convert")]
    Unsupported { class: String },
}

impl DecodeError {
    pub(super) fn unsupported(class: &str) -> Self {
        let class = class.to_owned();
        Self::Unsupported { class }
    }
}

/// A value of the stream. Cloning is cheap.
#[derive(Clone)]
pub(super) enum Node {
    Null,
    Boolean(bool),
    /// `int` and `long`.
    Integer(i64),
    /// `float` and `double`.
    Float(f64),
    /// A string, or the `toString` of a `byte`, `short`, `char` or enum constant.
    Text(Rc<str>),
    Array(Rc<[Self]>),
    Object(Rc<Object>),
    Class(Rc<Class>),
    /// A reference to an object from within itself.
    Cycle,
}

pub(super) struct Object {
    pub(super) class: Rc<str>,
    /// Those of superclasses first.
    pub(super) fields: Vec<(Rc<str>, Node)>,
    /// The objects that its `writeObject` methods added.
    pub(super) extra: Vec<Node>,
}

pub(super) struct Class {
    name: Rc<str>,
    flags: u8,
    /// Type codes and names.
    fields: Vec<(u8, Rc<str>)>,
    parent: Option<Rc<Self>>,
    /// How many superclasses it has.
    height: usize,
}

/// The first object of a stream, given without its header.
pub(super) fn read(bytes: &[u8]) -> Result<Node, DecodeError> {
    let mut reader = Reader {
        bytes,
        handles: Vec::new(),
        deepest: 0,
    };
    reader.node(0)
}

struct Reader<'a> {
    bytes: &'a [u8],
    /// Each value with the number of levels below it.
    handles: Vec<(Node, usize)>,
    /// The greatest depth within the value that is being read.
    deepest: usize,
}

impl<'a> Reader<'a> {
    fn node(&mut self, depth: usize) -> Result<Node, DecodeError> {
        self.reach(depth)?;
        let own_depth = depth;
        let depth = depth + 1;
        match self.byte()? {
            TC_NULL => Ok(Node::Null),
            TC_REFERENCE => {
                let index = self.length::<4>()?.checked_sub(FIRST_HANDLE);
                let node = index.and_then(|index| self.handles.get(index));
                let (node, height) = node.cloned().ok_or(DecodeError::Damaged)?;
                // References can chain values to any depth, and dropping them is recursive too.
                self.reach(own_depth + height)?;
                Ok(node)
            }
            TC_STRING => self.with_handle(own_depth, |this| this.text::<2>().map(Node::Text)),
            TC_LONGSTRING => self.with_handle(own_depth, |this| this.text::<8>().map(Node::Text)),
            TC_CLASSDESC => self.with_handle(own_depth, |this| this.class(depth)),
            tag @ (TC_OBJECT | TC_ARRAY | TC_ENUM) => {
                let Node::Class(class) = self.node(depth)? else {
                    return Err(DecodeError::Damaged);
                };
                self.with_handle(own_depth, |this| match tag {
                    TC_OBJECT => this.object(&class, depth),
                    TC_ARRAY => this.array(&class, depth),
                    _ => this.node(depth),
                })
            }
            _ => Err(DecodeError::Damaged),
        }
    }

    fn reach(&mut self, depth: usize) -> Result<(), DecodeError> {
        self.deepest = self.deepest.max(depth);
        match depth > DEPTH_MAX {
            true => Err(DecodeError::TooDeep),
            false => Ok(()),
        }
    }

    /// Handles are numbered in the order in which values begin.
    fn with_handle(
        &mut self,
        depth: usize,
        read: impl FnOnce(&mut Self) -> Result<Node, DecodeError>,
    ) -> Result<Node, DecodeError> {
        let handle = self.handles.len();
        self.handles.push((Node::Cycle, 0));
        let outside = std::mem::replace(&mut self.deepest, depth);
        let node = read(self)?;
        self.handles[handle] = (node.clone(), self.deepest - depth);
        self.deepest = self.deepest.max(outside);
        Ok(node)
    }

    fn class(&mut self, depth: usize) -> Result<Node, DecodeError> {
        let name = self.text::<2>()?;
        let _serial_version = self.take(8)?;
        let flags = self.byte()?;
        let mut fields = Vec::new();
        for _ in 0..self.length::<2>()? {
            let code = self.byte()?;
            fields.push((code, self.text::<2>()?));
            if matches!(code, b'L' | b'[') {
                let _type_name = self.node(depth)?;
            }
        }
        self.annotation(depth)?;
        let parent = match self.node(depth)? {
            Node::Class(parent) if parent.height < DEPTH_MAX => Some(parent),
            Node::Null => None,
            _ => return Err(DecodeError::Damaged),
        };
        Ok(Node::Class(Rc::new(Class {
            name,
            flags,
            fields,
            height: parent.as_ref().map_or(0, |parent| parent.height + 1),
            parent,
        })))
    }

    fn object(&mut self, class: &Class, depth: usize) -> Result<Node, DecodeError> {
        if class.flags & SC_EXTERNALIZABLE != 0 {
            return Err(DecodeError::unsupported(&class.name));
        }
        let mut object = Object {
            class: Rc::clone(&class.name),
            fields: Vec::new(),
            extra: Vec::new(),
        };
        let lineage: Vec<&Class> =
            std::iter::successors(Some(class), |class| class.parent.as_deref()).collect();
        for class in lineage.into_iter().rev() {
            for (code, name) in &class.fields {
                let value = self.value(*code, depth)?;
                object.fields.push((Rc::clone(name), value));
            }
            if class.flags & SC_WRITE_METHOD != 0 {
                object.extra.extend(self.annotation(depth)?);
            }
        }
        Ok(Node::Object(Rc::new(object)))
    }

    fn array(&mut self, class: &Class, depth: usize) -> Result<Node, DecodeError> {
        // The name is `[` and the type code of the elements.
        let code = *class.name.as_bytes().get(1).ok_or(DecodeError::Damaged)?;
        let elements = (0..self.length::<4>()?).map(|_| self.value(code, depth));
        elements.collect::<Result<_, _>>().map(Node::Array)
    }

    /// The objects up to the end of a block. Raw data between them, such as counts, is skipped.
    fn annotation(&mut self, depth: usize) -> Result<Vec<Node>, DecodeError> {
        let mut nodes = Vec::new();
        loop {
            let before = self.bytes;
            let length = match self.byte()? {
                TC_ENDBLOCKDATA => return Ok(nodes),
                TC_BLOCKDATA => self.length::<1>()?,
                TC_BLOCKDATALONG => self.length::<4>()?,
                _ => {
                    self.bytes = before;
                    nodes.push(self.node(depth)?);
                    0
                }
            };
            self.take(length)?;
        }
    }

    fn value(&mut self, code: u8, depth: usize) -> Result<Node, DecodeError> {
        let text = |text: String| Node::Text(text.into());
        Ok(match code {
            b'Z' => Node::Boolean(self.byte()? != 0),
            b'B' => text(i8::from_be_bytes(self.fixed()?).to_string()),
            b'S' => text(i16::from_be_bytes(self.fixed()?).to_string()),
            b'C' => text(String::from_utf16_lossy(&[u16::from_be_bytes(
                self.fixed()?,
            )])),
            b'I' => Node::Integer(i32::from_be_bytes(self.fixed()?).into()),
            b'J' => Node::Integer(i64::from_be_bytes(self.fixed()?)),
            b'F' => Node::Float(f32::from_be_bytes(self.fixed()?).into()),
            b'D' => Node::Float(f64::from_be_bytes(self.fixed()?)),
            b'L' | b'[' => self.node(depth)?,
            _ => return Err(DecodeError::Damaged),
        })
    }

    /// A length of `N` bytes, then modified UTF-8: each UTF-16 unit in one to three bytes.
    fn text<const N: usize>(&mut self) -> Result<Rc<str>, DecodeError> {
        let length = self.length::<N>()?;
        let mut units: Vec<u16> = Vec::new();
        for byte in self.take(length)?.iter().copied().map(u16::from) {
            match (byte, units.last_mut()) {
                (0x00..=0x7F, _) => units.push(byte),
                (0x80..=0xBF, Some(unit)) => *unit = *unit << 6 | byte & 0x3F,
                (0xC0..=0xEF, _) => units.push(byte & 0x1F),
                _ => return Err(DecodeError::Damaged),
            }
        }
        Ok(String::from_utf16_lossy(&units).into())
    }

    fn length<const N: usize>(&mut self) -> Result<usize, DecodeError> {
        let bytes = self.take(N)?.iter();
        Ok(bytes.fold(0, |length, byte| length << 8 | usize::from(*byte)))
    }

    fn byte(&mut self) -> Result<u8, DecodeError> {
        self.fixed().map(u8::from_be_bytes)
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        self.take(N)?.try_into().map_err(|_| DecodeError::Damaged)
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        let (taken, rest) = self
            .bytes
            .split_at_checked(count)
            .ok_or(DecodeError::Truncated)?;
        self.bytes = rest;
        Ok(taken)
    }
}
