//! The backup file, format 1: a gzip stream of the line `doyen-backup 1` and entries.
//!
//! An entry is the line `KIND LENGTH CHECKSUM`, so many bytes, and a line feed. Its checksum is the
//! SHA-256 of the previous entry's checksum, its kind and its bytes. So each entry is verified before
//! it is used, and none can be lost, repeated or moved unnoticed.
//!
//! | kind | bytes |
//! |---|---|
//! | `header` | a [`Header`] as JSON; the first entry |
//! | `records` | one [`SavedRecord`] a line, as JSON |
//! | `object` | the name of an object of the binary store; its `data` follow |
//! | `data` | the next part of that object; an empty one ends it |
//! | `tokens` | the token file |
//! | `end` | a [`Trailer`] as JSON; the last entry |

use anyhow::{Result, anyhow, bail};
use doyen_core::identity::ClusterId;
use doyen_core::records::Rest;
use doyen_core::records::restore::SavedRecord;
use doyen_core::store::transaction::TRANSACTION_BYTES_MAX;
use doyen_core::time::Stamp;
use doyen_support::hex::hex;
use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Read, Write};

/// The format that this release writes. It reads all up to this one.
pub(super) const FORMAT: u32 = 1;

const MAGIC: &str = "doyen-backup ";
const GZIP_MAGIC: u8 = 0x1f;
/// A writer ends an entry of records or data at this size.
pub(super) const ENTRY_BYTES: usize = 1024 * 1024;
/// That, and one more record whose every byte JSON escapes, with room to spare.
pub(super) const ENTRY_BYTES_MAX: usize = 8 * ENTRY_BYTES;
const LINE_BYTES_MAX: u64 = 128;
const NAME_BYTES_MAX: usize = 255;
const BUFFER_BYTES: usize = 64 * 1024;

/// Where and when a backup was made.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Header {
    /// The release that wrote it.
    pub(super) release: String,
    /// Its start, by the store's clock.
    pub(super) created: Stamp,
    pub(super) cluster: ClusterId,
    /// What a newer release added to the `cluster` record. The secret and the roster are not saved.
    pub(super) cluster_fields: Rest,
    /// The kind of metadata store, as in `doyen.store`.
    pub(super) store: String,
}

/// The end marker.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Trailer {
    /// What was wrong with the site, and is therefore missing.
    pub(super) problems: Vec<String>,
}

/// What follows the header.
pub(super) enum Entry {
    Records(Vec<SavedRecord>),
    /// The content is read with [`Reader::data`], to its end, before the next entry.
    Object(String),
    Tokens(Vec<u8>),
    End(Trailer),
}

/// Whether this may name an object: in no store can it lead out of the store's folder.
pub(super) fn is_object_name(name: &str) -> bool {
    let is_plain = |c: char| !c.is_control() && c != '/' && c != '\\';
    !matches!(name, "" | "." | "..") && name.len() <= NAME_BYTES_MAX && name.chars().all(is_plain)
}

/// Whether every store takes this record, below the folder of its cluster.
pub(super) fn is_storable(record: &SavedRecord) -> bool {
    // In ZooKeeper, `=` tells records from folders.
    let is_part = |part: &str| {
        !matches!(part, "" | "." | "..")
            && !part.starts_with('=')
            && part.bytes().all(|byte| byte.is_ascii_graphic())
    };
    record.path.split('/').all(is_part)
        && record.path.len() + record.value.len() < TRANSACTION_BYTES_MAX
        && !record.value.contains('\0')
}

fn checksum(previous: &str, kind: &str, bytes: &[u8]) -> String {
    let digest = Sha256::new().chain_update(previous).chain_update(kind);
    hex(&digest.chain_update(bytes).finalize())
}

/// Writes a backup. Without [`Self::finish`] it has no end marker.
pub(super) struct Writer<W: Write> {
    output: GzEncoder<BufWriter<W>>,
    checksum: String,
    /// Lines of records that wait for their entry.
    records: Vec<u8>,
}

impl<W: Write> Writer<W> {
    pub(super) fn new(output: W, header: &Header) -> io::Result<Self> {
        let output = BufWriter::with_capacity(BUFFER_BYTES, output);
        let mut writer = Self {
            // Most bytes are jars and wheels, which are compressed already.
            output: GzEncoder::new(output, Compression::new(2)),
            checksum: String::new(),
            records: Vec::new(),
        };
        writeln!(writer.output, "{MAGIC}{FORMAT}")?;
        writer.entry("header", &serde_json::to_vec(header)?)?;
        Ok(writer)
    }

    pub(super) fn record(&mut self, record: &SavedRecord) -> io::Result<()> {
        serde_json::to_writer(&mut self.records, record)?;
        self.records.push(b'\n');
        match self.records.len() >= ENTRY_BYTES {
            true => self.flush_records(),
            false => Ok(()),
        }
    }

    pub(super) fn begin_object(&mut self, name: &str) -> io::Result<()> {
        self.entry("object", name.as_bytes())
    }

    pub(super) fn data(&mut self, bytes: &[u8]) -> io::Result<()> {
        bytes
            .chunks(ENTRY_BYTES)
            .try_for_each(|part| self.entry("data", part))
    }

    pub(super) fn end_object(&mut self) -> io::Result<()> {
        self.entry("data", &[])
    }

    pub(super) fn tokens(&mut self, file: &[u8]) -> io::Result<()> {
        self.entry("tokens", file)
    }

    /// Returns the last checksum, which stands for the whole backup.
    pub(super) fn finish(mut self, trailer: &Trailer) -> io::Result<String> {
        self.flush_records()?;
        self.entry("end", &serde_json::to_vec(trailer)?)?;
        self.output.finish()?.flush()?;
        Ok(self.checksum)
    }

    fn flush_records(&mut self) -> io::Result<()> {
        match std::mem::take(&mut self.records) {
            records if records.is_empty() => Ok(()),
            records => self.entry("records", &records),
        }
    }

    pub(super) fn entry(&mut self, kind: &str, bytes: &[u8]) -> io::Result<()> {
        self.checksum = checksum(&self.checksum, kind, bytes);
        let line = format!("{kind} {} {}\n", bytes.len(), self.checksum);
        self.output.write_all(line.as_bytes())?;
        self.output.write_all(bytes)?;
        self.output.write_all(b"\n")
    }
}

/// Reads a backup, compressed or not. Its errors follow the name of the file in a sentence.
pub(super) struct Reader<'a> {
    input: Box<dyn BufRead + 'a>,
    pub(super) format: u32,
    pub(super) checksum: String,
    /// Entries that were read and verified.
    entries: u64,
}

impl<'a> Reader<'a> {
    pub(super) fn open(input: impl Read + 'a) -> Result<(Self, Header)> {
        let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
        let first = input.fill_buf();
        let first = first.map_err(|error| anyhow!("cannot be read: {error}"))?;
        let input: Box<dyn BufRead> = match first.first() {
            None => bail!("is empty, so it is not a backup"),
            Some(&GZIP_MAGIC) => Box::new(BufReader::new(MultiGzDecoder::new(input))),
            Some(_) => Box::new(input),
        };
        let mut reader = Self {
            input,
            format: 0,
            checksum: String::new(),
            entries: 0,
        };
        reader.format = reader.read_format()?;
        let bytes = reader.expect("header")?;
        let header = reader.parse(&bytes)?;
        Ok((reader, header))
    }

    pub(super) fn next(&mut self) -> Result<Entry> {
        let (kind, bytes) = self.entry()?;
        match kind.as_str() {
            "records" => {
                let lines = bytes.split_inclusive(|byte| *byte == b'\n');
                let records = lines.map(|line| self.record(line));
                records.collect::<Result<_>>().map(Entry::Records)
            }
            "object" => match String::from_utf8(bytes) {
                Ok(name) if is_object_name(&name) => Ok(Entry::Object(name)),
                _ => Err(self.invalid("the name of an object is a path, or is no text")),
            },
            "tokens" => Ok(Entry::Tokens(bytes)),
            "end" => {
                // This also makes the decoder check the end of the gzip stream.
                let more = self.input.read(&mut [0]);
                match more.map_err(|error| self.failed(&error))? {
                    0 => self.parse(&bytes).map(Entry::End),
                    _ => Err(self.damaged("data follows its end marker")),
                }
            }
            _ => Err(self.invalid("its kind is unknown or out of place")),
        }
    }

    /// The next part of the current object; `None` after the last one.
    pub(super) fn data(&mut self) -> Result<Option<Vec<u8>>> {
        Ok(Some(self.expect("data")?).filter(|bytes| !bytes.is_empty()))
    }

    fn read_format(&mut self) -> Result<u32> {
        let line = self.line()?;
        if MAGIC.starts_with(&line) || (line.starts_with(MAGIC) && !line.ends_with('\n')) {
            return Err(self.cut_short());
        }
        let number = line.strip_prefix(MAGIC);
        match number.and_then(|number| number.trim_end().parse().ok()) {
            Some(format @ 1..=FORMAT) => Ok(format),
            Some(format) if format > FORMAT => Err(anyhow!(
                "has backup format {format}, and this release reads formats up to {FORMAT}: use \
                 the release that wrote it, or a newer one"
            )),
            _ => Err(anyhow!("is not a backup that `doyen backup` wrote")),
        }
    }

    fn record(&self, line: &[u8]) -> Result<SavedRecord> {
        let record = self.parse(line)?;
        match is_storable(&record) {
            true => Ok(record),
            false => Err(self.invalid("the path or the size of a record is not allowed")),
        }
    }

    fn expect(&mut self, wanted: &str) -> Result<Vec<u8>> {
        match self.entry()? {
            (kind, bytes) if kind == wanted => Ok(bytes),
            _ => Err(self.invalid(&format!("its kind should be `{wanted}`"))),
        }
    }

    fn entry(&mut self) -> Result<(String, Vec<u8>)> {
        let line = self.line()?;
        if !line.ends_with('\n') && (line.len() as u64) < LINE_BYTES_MAX {
            return Err(self.cut_short());
        }
        let words: Vec<&str> = line.trim_end_matches('\n').split(' ').collect();
        let [kind, length, expected] = words[..] else {
            return Err(self.damaged("the next entry has no heading"));
        };
        let Ok(length @ 0..=ENTRY_BYTES_MAX) = length.parse::<usize>() else {
            return Err(self.damaged("the next entry has an impossible length"));
        };
        let mut bytes = vec![0; length + 1];
        let read = self.input.read_exact(&mut bytes);
        read.map_err(|error| self.failed(&error))?;
        let last = bytes.pop();
        self.checksum = checksum(&self.checksum, kind, &bytes);
        if self.checksum != expected || last != Some(b'\n') {
            return Err(self.damaged("the next entry does not match its checksum"));
        }
        self.entries += 1;
        Ok((kind.to_owned(), bytes))
    }

    fn line(&mut self) -> Result<String> {
        let mut line = Vec::new();
        let read = (&mut self.input)
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line);
        read.map_err(|error| self.failed(&error))?;
        Ok(String::from_utf8_lossy(&line).into_owned())
    }

    /// The parser's message may quote a secret, so it is omitted.
    fn parse<T: for<'de> Deserialize<'de>>(&self, bytes: &[u8]) -> Result<T> {
        serde_json::from_slice(bytes).map_err(|_| self.invalid("it is not the JSON of its kind"))
    }

    fn failed(&self, error: &io::Error) -> anyhow::Error {
        match error.kind() {
            ErrorKind::UnexpectedEof => self.cut_short(),
            ErrorKind::InvalidInput | ErrorKind::InvalidData => self.damaged(&error.to_string()),
            _ => anyhow!("cannot be read: {error}"),
        }
    }

    fn cut_short(&self) -> anyhow::Error {
        anyhow!(
            "is cut short after {} entries: the backup or a copy of it was interrupted; copy it \
             again, or use another backup",
            self.entries
        )
    }

    fn damaged(&self, reason: &str) -> anyhow::Error {
        anyhow!(
            "is damaged after {} entries ({reason}); copy it again, or use another backup",
            self.entries
        )
    }

    /// The checksum holds, so this was written on purpose.
    fn invalid(&self, reason: &str) -> anyhow::Error {
        anyhow!(
            "was not written by `doyen backup`: entry {} is invalid ({reason}); use another backup",
            self.entries
        )
    }
}
