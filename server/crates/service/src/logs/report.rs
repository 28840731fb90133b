//! What the record of an application's log adds to the job's report.

use crate::reads::first_record;
use crate::{Error, Service};
use doyen_core::records::job::JobRecord;
use doyen_core::store::transaction::Query;
use doyen_stores::logs::log::LogRecord;
use doyen_stores::logs::streams::Stream;

#[derive(Default)]
pub struct OutputReport {
    pub warnings: Vec<String>,
    /// The length of its standard output, once that is known.
    pub stdout_bytes: Option<u64>,
}

/// Empty, without a read, for a job that is no application.
pub async fn output_report(service: &Service, job: &JobRecord) -> Result<OutputReport, Error> {
    if !job.kind().is_application() {
        return Ok(OutputReport::default());
    }
    let key = service.layout()?.log(job.id.as_str());
    let read = || service.read(Query::keys([key.clone()]));
    let found = service
        .patiently(service.settings.short_timeout, read)
        .await?;
    let log = match first_record::<LogRecord>(&found, &[key], "a log") {
        Ok(log) => log.map(|log| log.value).unwrap_or_default(),
        // The job's own report is still of use.
        Err(error) => {
            return Ok(OutputReport {
                warnings: vec![error.to_string()],
                stdout_bytes: None,
            });
        }
    };
    let streams = log.stream_index();
    let is_known =
        job.state.is_final() && log.closed && !streams.is_mixed() && streams.loss.is_none();
    Ok(OutputReport {
        warnings: log.warnings.texts().to_vec(),
        stdout_bytes: is_known.then(|| streams.kept(Stream::Stdout).end),
    })
}
