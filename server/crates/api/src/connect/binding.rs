//! Binds requests to their login.
//!
//! Spark finds a session by the `user_id` and `session_id` of a request, and believes both. So each
//! message gets a second `user_context` at its end: protobuf merges the two, and the last `user_id` wins.
//!
//! That holds only if the message ends where a field ends. Otherwise its last field would take the
//! addition as its own content. So the top level of each message is checked while it passes.

use super::grpc::{Code, Framing, Piece, Status, field};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

const USER_ID: u8 = 1;
const USER_NAME: u8 = 2;
const USER_CONTEXT: u8 = 2;
/// Java cuts a longer tag or length to 32 bits, and would then see other fields than this check.
const VARINT_32_BYTES_MAX: u8 = 5;
const VARINT_64_BYTES_MAX: u8 = 10;
/// Spark puts a `user_id` into job tags, which take no comma, and unescaped into the URL with which a
/// streaming worker calls back.
const ESCAPED_IN_ID: &AsciiSet = &CONTROLS
    .add(b',')
    .add(b';')
    .add(b'=')
    .add(b'/')
    .add(b'?')
    .add(b'#')
    .add(b'%')
    .add(b'~');

/// Rewrites the messages of one call.
pub(super) struct Binding {
    addition: Vec<u8>,
    message_bytes_max: u32,
    framing: Framing,
    position: Position,
}

/// Where in a field the next byte is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Tag(Varint),
    Length(Varint),
    Number { bytes: u8 },
    Content { bytes_left: u64 },
}

const BETWEEN_FIELDS: Position = Position::Tag(Varint { value: 0, bytes: 0 });

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Varint {
    value: u64,
    bytes: u8,
}

impl Binding {
    /// On a server without logins there is no user, and messages stay as they are.
    pub(super) fn new(user: Option<&str>, message_bytes_max: u32) -> Self {
        let addition = user.map(|user| {
            let id = field(USER_ID, user_id(user).as_bytes());
            let name = field(USER_NAME, user.as_bytes());
            field(USER_CONTEXT, &[id, name].concat())
        });
        Self {
            addition: addition.unwrap_or_default(),
            message_bytes_max,
            framing: Framing::default(),
            position: BETWEEN_FIELDS,
        }
    }

    /// What to send for the next bytes of the call. After an error the current message is incomplete
    /// at the driver, so Spark never parses it.
    pub(super) fn rewrite(&mut self, mut input: &[u8]) -> Result<Vec<u8>, Status> {
        let mut output = Vec::with_capacity(input.len() + self.addition.len());
        while let Some(piece) = self.framing.next(&mut input) {
            match piece {
                Piece::Prefix {
                    is_compressed: true,
                    ..
                } => {
                    let text = "the gateway takes no compressed requests: turn compression off";
                    return Err(Code::Unimplemented.because(text));
                }
                Piece::Prefix { length, .. } => {
                    output.push(0);
                    output.extend(self.new_length(length)?.to_be_bytes());
                }
                Piece::Content(content) => {
                    self.position = self.position.after(content).ok_or_else(malformed)?;
                    output.extend_from_slice(content);
                }
            }
            if self.framing.is_between_messages() {
                if self.position != BETWEEN_FIELDS {
                    return Err(malformed());
                }
                output.extend_from_slice(&self.addition);
            }
        }
        Ok(output)
    }

    /// Checks the end of the call's requests.
    pub(super) fn finish(&self) -> Result<(), Status> {
        match self.framing.is_between_messages() {
            true => Ok(()),
            false => Err(Code::InvalidArgument.because("the request ends within a message")),
        }
    }

    pub(super) fn new_length(&self, length: u32) -> Result<u32, Status> {
        let bytes = u64::from(length) + self.addition.len() as u64;
        let max = self.message_bytes_max;
        let fitting = u32::try_from(bytes).ok().filter(|bytes| *bytes <= max);
        fitting.ok_or_else(|| {
            Code::ResourceExhausted.because(format!(
                "a request of {bytes} bytes is above the limit of {max}: send less at once, or \
                 raise the context's setting spark.connect.grpc.maxInboundMessageSize"
            ))
        })
    }
}

impl Position {
    /// `None` if these bytes are not protobuf.
    fn after(mut self, mut input: &[u8]) -> Option<Self> {
        while let Some((&byte, rest)) = input.split_first() {
            let is_last = byte < 0x80;
            (self, input) = match self {
                Self::Content { bytes_left } => {
                    let bytes = input.len().min(bytes_left.try_into().ok()?);
                    (Self::content(bytes_left - bytes as u64), &input[bytes..])
                }
                Self::Tag(tag) if is_last => (Self::after_tag(tag.with(byte)?.value)?, rest),
                Self::Tag(tag) => (Self::Tag(tag.with(byte)?), rest),
                Self::Length(length) if is_last => (Self::content(length.with(byte)?.value), rest),
                Self::Length(length) => (Self::Length(length.with(byte)?), rest),
                Self::Number { bytes } if bytes == VARINT_64_BYTES_MAX => return None,
                Self::Number { .. } if is_last => (BETWEEN_FIELDS, rest),
                Self::Number { bytes } => (Self::Number { bytes: bytes + 1 }, rest),
            };
        }
        Some(self)
    }

    /// Spark's messages have no groups, the wire types 3 and 4.
    fn after_tag(tag: u64) -> Option<Self> {
        let tag = u32::try_from(tag).ok().filter(|tag| tag >> 3 > 0)?;
        match tag & 7 {
            0 => Some(Self::Number { bytes: 0 }),
            1 => Some(Self::content(8)),
            2 => Some(Self::Length(Varint::default())),
            5 => Some(Self::content(4)),
            _ => None,
        }
    }

    const fn content(bytes_left: u64) -> Self {
        match bytes_left {
            0 => BETWEEN_FIELDS,
            _ => Self::Content { bytes_left },
        }
    }
}

impl Varint {
    fn with(self, byte: u8) -> Option<Self> {
        (self.bytes < VARINT_32_BYTES_MAX).then(|| Self {
            value: self.value | (u64::from(byte & 0x7f) << (7 * self.bytes)),
            bytes: self.bytes + 1,
        })
    }
}

/// Different users get different ids. The escape is `~`, since the worker would decode a `%`.
pub(super) fn user_id(user: &str) -> String {
    let escaped = utf8_percent_encode(user, ESCAPED_IN_ID).to_string();
    escaped.replace('%', "~")
}

fn malformed() -> Status {
    Code::InvalidArgument.because("the request is not a valid protobuf message")
}

#[cfg(test)]
mod tests {
    use super::*;

    const OF_BO: &[u8] = b"\x12\x08\x0a\x02bo\x12\x02bo";

    fn framed(content: &[u8]) -> Vec<u8> {
        let length = u32::try_from(content.len()).unwrap();
        [&[0], &length.to_be_bytes()[..], content].concat()
    }

    /// Each message gets the user, however the stream is split.
    #[test]
    fn user_added_despite_any_split() {
        let long = field(3, &[7; 300]);
        let numbers = b"\x20\xff\x01\x29aaaaaaaa\x35bbbb\xba\x3e\x00";
        let messages: [&[u8]; 4] = [b"\x12\x04\x0a\x02al", b"", &long, numbers];
        let sent = messages.map(framed).concat();
        let expected = messages.map(|message| framed(&[message, OF_BO].concat()));
        for size in 1..=sent.len() {
            let mut binding = Binding::new(Some("bo"), 1000);
            let pieces = sent.chunks(size).map(|piece| binding.rewrite(piece));
            let found: Vec<u8> = pieces.flat_map(Result::unwrap).collect();
            assert_eq!(found, expected.concat(), "pieces of {size}");
            binding.finish().unwrap();
        }
    }

    #[test]
    fn truncated_field_never_completed() {
        for message in [
            &b"\x1a\x0a"[..],
            b"\x1a",
            b"\x9a",
            b"\x20\x80",
            b"\x29aaaa",
            b"\x1b",
            b"\x1c",
            b"\x00\x00",
            b"\x1a\x80\x80\x80\x80\x80\x00",
            b"\x1a\x80\x80\x80\x80\x10",
            b"\x80\x80\x80\x80\x10\x00",
            b"\x20\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80\x00",
        ] {
            let refused = Binding::new(Some("bo"), 1000).rewrite(&framed(message));
            assert_eq!(
                refused.unwrap_err().code,
                Code::InvalidArgument,
                "{message:x?}"
            );
        }
    }

    /// A user id must fit into a job tag and a URL.
    #[test]
    fn user_id_is_escaped() {
        assert_eq!(user_id("al.b@example.org"), "al.b@example.org");
        assert_eq!(user_id("a;user_id=b%41"), "a~3Buser_id~3Db~2541");
        assert_eq!(user_id("a~2Cb"), "a~7E2Cb");
        let bound = Binding::new(Some("a,b"), 1000).rewrite(&framed(b""));
        let expected = framed(b"\x12\x0c\x0a\x05a~2Cb\x12\x03a,b");
        assert_eq!(bound.unwrap(), expected);
    }

    #[test]
    fn limit_includes_added_user() {
        let rewrite = |max| Binding::new(Some("bo"), max).rewrite(&framed(b"\x20\x01"));
        assert!(rewrite(12).is_ok());
        assert_eq!(rewrite(11).unwrap_err().code, Code::ResourceExhausted);
        let longest = Binding::new(Some("bo"), u32::MAX).rewrite(b"\x00\xff\xff\xff\xff");
        assert_eq!(longest.unwrap_err().code, Code::ResourceExhausted);
    }
}
