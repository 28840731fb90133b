//! A jar with one empty class that is named after a tag and inherits `main` from the bootstrap.
//!
//! The formats are chapter 4 of the JVM specification, and ZIP without compression.

use crate::engine::managers::manager::{BOOTSTRAP_CLASS, Tag};

/// Its name on the staging port.
pub(super) const NAME: &str = "doyen-launch.jar";

pub(super) fn of(tag: Tag) -> Vec<u8> {
    let name = tag.to_string();
    zip(&format!("{name}.class"), &class(&name))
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

fn zip(name: &str, content: &[u8]) -> Vec<u8> {
    let name = name.as_bytes();
    let size = |bytes: &[u8]| u32::from(length(bytes)).to_le_bytes();
    let checksum = crc::Crc::<u32>::new(&crc::CRC_32_ISO_HDLC).checksum(content);
    // Version 1.0, no flags, stored, dated 1980-01-01, no extra field.
    let header: &[&[u8]] = &[
        &[10, 0, 0, 0, 0, 0, 0, 0, 0x21, 0],
        &checksum.to_le_bytes(),
        &size(content),
        &size(content),
        &length(name).to_le_bytes(),
        &[0, 0],
    ];
    let header = header.concat();
    let entry = [b"PK\x03\x04".as_slice(), &header, name, content].concat();
    let directory = [b"PK\x01\x02\x0a\x00".as_slice(), &header, &[0; 14], name].concat();
    let end = b"PK\x05\x06\0\0\0\0\x01\0\x01\0".as_slice();
    [
        &entry,
        &directory,
        end,
        &size(&directory),
        &size(&entry),
        &[0, 0],
    ]
    .concat()
}

fn length(bytes: &[u8]) -> u16 {
    u16::try_from(bytes.len()).expect("a tag and its class have a few hundred bytes")
}
