//! Splits Doyen's jar into jars that each fit into a Secret.

use crate::managers::manager::BOOTSTRAP_CLASS;
use std::io::Cursor;
use zip::result::ZipResult;
use zip::{ZipArchive, ZipWriter};

/// The API server refuses a Secret with more data.
const SECRET_BYTES: usize = 1 << 20;

/// The first part has the main class.
pub(super) fn split(jar: &[u8]) -> ZipResult<Vec<Vec<u8>>> {
    let mut jar = ZipArchive::new(Cursor::new(jar))?;
    let main = jar.index_for_name(&format!("{}.class", BOOTSTRAP_CLASS.replace('.', "/")));
    let mut entries: Vec<usize> = (0..jar.len()).collect();
    entries.sort_by_key(|entry| Some(*entry) != main);
    pack(&mut jar, &entries)
}

fn pack(jar: &mut ZipArchive<Cursor<&[u8]>>, entries: &[usize]) -> ZipResult<Vec<Vec<u8>>> {
    let mut part = ZipWriter::new(Cursor::new(Vec::new()));
    for entry in entries {
        part.raw_copy_file(jar.by_index_raw(*entry)?)?;
    }
    let part = part.finish()?.into_inner();
    if part.len() <= SECRET_BYTES || entries.len() == 1 {
        return Ok(vec![part]);
    }
    let (first, second) = entries.split_at(entries.len() / 2);
    Ok([pack(jar, first)?, pack(jar, second)?].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Write, read_to_string};
    use zip::CompressionMethod::Stored;
    use zip::write::SimpleFileOptions;

    /// Each class is in exactly one part.
    #[test]
    fn parts_fit_into_secrets() {
        let mut names: Vec<_> = (0..30).map(|n| format!("doyen/C{n}.class")).collect();
        names.push("doyen/host/Bootstrap.class".to_owned());
        let mut jar = ZipWriter::new(Cursor::new(Vec::new()));
        for name in &names {
            let options = SimpleFileOptions::DEFAULT.compression_method(Stored);
            jar.start_file(name, options).unwrap();
            jar.write_all(name.repeat(6000).as_bytes()).unwrap();
        }
        let mut found = Vec::new();
        for part in split(jar.finish().unwrap().get_ref()).unwrap() {
            assert!(part.len() <= 1_048_576, "{}", part.len());
            let mut part = ZipArchive::new(Cursor::new(part)).unwrap();
            for index in 0..part.len() {
                let entry = part.by_index(index).unwrap();
                let name = entry.name().unwrap().into_owned();
                assert_eq!(read_to_string(entry).unwrap(), name.repeat(6000));
                found.push(name);
            }
        }
        names.rotate_right(1);
        assert_eq!(found, names);
    }
}
