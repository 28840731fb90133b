//! Where the messages of a client end, in each protocol.

#[derive(Clone, Copy)]
pub(super) enum Protocol {
    /// A length of four bytes before each message: the embedded store and ZooKeeper.
    Frames,
    ClusterPort,
    Postgres,
    Http,
    /// Its responses are changed to name the port `gate` instead of `datanode`.
    NameNode {
        datanode: u16,
        gate: u16,
    },
    DataNode,
}

impl Protocol {
    /// The length of the first message, once all of it is there.
    pub(super) fn message_length(self, bytes: &[u8]) -> Option<usize> {
        let length = match (self, bytes) {
            // The magic and the version.
            (Self::ClusterPort, [b'D', ..]) => 9,
            (Self::NameNode { .. }, [b'h', ..]) => 7,
            (Self::Frames | Self::ClusterPort | Self::NameNode { .. }, _) => {
                4 + number(bytes.get(..4)?)
            }
            // The messages before the login have no type.
            (Self::Postgres, [0, ..]) => number(bytes.get(..4)?),
            (Self::Postgres, _) => 1 + number(bytes.get(1..5)?),
            (Self::Http, _) => http_length(bytes)?,
            // An operation of version 28, a packet, and the status after a read.
            (Self::DataNode, [0, 28, _, rest @ ..]) => 3 + delimited_length(rest)?,
            (Self::DataNode, [0, ..]) => 2 + number(bytes.get(..4)?) + number(bytes.get(4..6)?),
            (Self::DataNode, _) => delimited_length(bytes)?,
        };
        (length <= bytes.len()).then_some(length)
    }

    /// Keeps a client behind its gate when a response refers it to another server.
    pub(super) fn redirect(self, response: &mut [u8]) {
        if let Self::NameNode { datanode, gate } = self {
            while let Some(at) = find(response, &port_field(datanode)) {
                response[at..at + 4].copy_from_slice(&port_field(gate));
            }
        }
    }
}

pub(super) fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|found| found == part)
}

fn number(big_endian: &[u8]) -> usize {
    let append = |number: usize, byte: &u8| (number << 8) | usize::from(*byte);
    big_endian.iter().fold(0, append)
}

/// Of a protobuf message, with the varint before it.
fn delimited_length(bytes: &[u8]) -> Option<usize> {
    let digits = 1 + bytes.iter().position(|byte| *byte < 0x80)?;
    let append = |number: usize, byte: &u8| (number << 7) | usize::from(byte & 0x7f);
    Some(digits + bytes[..digits].iter().rfold(0, append))
}

/// Field 4 of a DataNode's id. The ports of test servers take three bytes.
fn port_field(port: u16) -> [u8; 4] {
    let digit = |shift: u32| u8::try_from((port >> shift) & 0x7f).unwrap();
    [4 << 3, digit(0) | 0x80, digit(7) | 0x80, digit(14)]
}

fn http_length(bytes: &[u8]) -> Option<usize> {
    let head_length = find(bytes, b"\r\n\r\n")? + 4;
    let head = String::from_utf8_lossy(&bytes[..head_length]).to_lowercase();
    assert!(!head.contains("transfer-encoding"), "{head}");
    let body = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    Some(head_length + body.map_or(0, |length| length.parse::<usize>().unwrap()))
}
