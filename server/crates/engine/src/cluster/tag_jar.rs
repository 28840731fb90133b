//! A jar with one empty class that is named after a tag and inherits `main` from the bootstrap.
//!
//! The class file format is chapter 4 of the JVM specification.

use crate::managers::manager::{BOOTSTRAP_CLASS, Tag};
use std::io::{Cursor, Write};
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

/// Its name on the staging port.
pub(super) const NAME: &str = "doyen-launch.jar";

pub(super) fn of(tag: Tag) -> Vec<u8> {
    let name = tag.to_string();
    jar(&format!("{name}.class"), &class(&name)).expect("writing to memory does not fail")
}

fn class(name: &str) -> Vec<u8> {
    // Magic number, version 52.0 (Java 8), and a pool of four constants.
    let mut bytes = vec![0xca, 0xfe, 0xba, 0xbe, 0, 0, 0, 52, 0, 5];
    for (index, name) in [(1, name), (3, &BOOTSTRAP_CLASS.replace('.', "/"))] {
        // A text, and the class of that name.
        bytes.push(1);
        bytes.extend(length(name.as_bytes()).to_be_bytes());
        bytes.extend(name.as_bytes());
        bytes.extend([7, 0, index]);
    }
    // Public; this class and its parent; no interfaces, fields, methods or attributes.
    bytes.extend([0, 0x21, 0, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0]);
    bytes
}

/// The entry has a fixed date, so that every download of a jar gives the same bytes.
fn jar(name: &str, content: &[u8]) -> zip::result::ZipResult<Vec<u8>> {
    let mut jar = ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::DEFAULT.compression_method(CompressionMethod::Stored);
    jar.start_file(name, options)?;
    jar.write_all(content)?;
    Ok(jar.finish()?.into_inner())
}

fn length(bytes: &[u8]) -> u16 {
    u16::try_from(bytes.len()).expect("a tag and its class have a few hundred bytes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    #[test]
    fn holds_class_of_its_tag() {
        let tag: Tag = "doyen_1_2_3_4".parse().unwrap();
        let mut jar = zip::ZipArchive::new(Cursor::new(of(tag))).unwrap();
        let mut entry = jar.by_name(&format!("{tag}.class")).unwrap();
        let mut content = Vec::new();
        entry.read_to_end(&mut content).unwrap();
        assert_eq!(content, class(&tag.to_string()));
    }
}
