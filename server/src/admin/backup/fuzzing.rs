//! The fuzz target of the backup reader.

use super::format::{Entry, Header, Reader, Trailer, Writer};
use anyhow::Result;
use doyen_core::identity::ClusterId;
use doyen_core::records::restore::{Callbacks, Restoration, StartContexts, Survey};
use doyen_core::time::Stamp;

/// A backup is refused, or all of its records land in the folder of the new cluster.
///
/// No mutation passes a checksum, so the bytes are also sealed as the records of a backup.
pub fn backup(bytes: &[u8]) {
    let _ = restore(bytes);
    let header = Header {
        release: String::new(),
        created: Stamp(1),
        cluster: ClusterId::new("old"),
        cluster_fields: Default::default(),
        store: String::new(),
    };
    let mut file = Vec::new();
    let sealed = Writer::new(&mut file, &header).and_then(|mut writer| {
        writer.entry("records", bytes)?;
        writer.finish(&Trailer::default())
    });
    assert!(sealed.is_ok());
    let _ = restore(&file);
}

fn restore(file: &[u8]) -> Result<()> {
    let (mut reader, header) = Reader::open(file)?;
    let mut records = Vec::new();
    let mut survey = Survey::default();
    loop {
        match reader.next()? {
            Entry::Records(more) => records.extend(more),
            Entry::Object(_) => while reader.data()?.is_some() {},
            Entry::Tokens(_) => {}
            Entry::End(_) => break,
        }
    }
    records.iter().for_each(|record| survey.see(record));
    let new = ClusterId::new("new");
    let mut restoration = Restoration::new(survey, &header.cluster, header.created, &new, Stamp(2))
        .with(StartContexts::All, Callbacks::Cancel);
    let placed: Vec<_> = records
        .iter()
        .flat_map(|record| restoration.place(record))
        .collect();
    for (key, _) in placed.into_iter().chain(restoration.finish()) {
        let is_inside = key.as_str().split('/').all(|part| part != "..");
        assert!(key.as_str().starts_with("c/new/") && is_inside, "{key}");
    }
    Ok(())
}
