//! Compares the servers' token files (rule T5).

use crate::catalog::transaction_id;
use crate::{Error, Service};
use doyen_core::identity::{Identity, Role};
use doyen_core::jobs::tokens::{FileComparison, OtherFiles};
use doyen_support::task_runner::run_task;
use std::future::ready;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A server reports with its probe for problems, every 5 s. Its first write may lose a race.
const REPORT_TIMEOUT: Duration = Duration::from_secs(12);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Reports this server's token file to the others, and names those whose files differ.
pub(crate) async fn evidence_of_different_files(service: &Service) -> Result<Vec<String>, Error> {
    Ok(differences(service, &compare(service).await?))
}

/// Why another server may still admit a token that this one does not know, if it may. It waits for
/// the reports of servers that have just started.
pub(super) async fn doubt_about_others(service: &Service) -> Result<Option<String>, Error> {
    let deadline = Instant::now() + REPORT_TIMEOUT;
    loop {
        let files = compare(service).await?;
        if !files.differing.is_empty() {
            let differences = differences(service, &files).join("; ");
            return Ok(Some(format!(
                "{differences}, whose token file may have more: make the files equal, and repeat this"
            )));
        }
        let mut members = service.gateway.view().members.clone().into_iter();
        let Some(silent) =
            members.find(|it| it.reachable && files.unreported.contains(&it.identity))
        else {
            return Ok(None);
        };
        if Instant::now() >= deadline {
            return Ok(Some(format!(
                "{} does not report which tokens it admits: check its token file and its version, \
                 and repeat this",
                silent.identity.address
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn compare(service: &Service) -> Result<OtherFiles, Error> {
    let digest = match &service.extras.logins {
        Some(logins) => logins.token_file_digest().await,
        None => None,
    };
    let view = service.gateway.view();
    let Some(digest) = digest.filter(|_| view.takes_calls) else {
        return Ok(OtherFiles::default());
    };
    let servers = view.members.iter().filter(|it| it.role == Role::Server);
    let others = servers.map(|member| member.identity.clone());
    let others: Vec<_> = others.filter(|other| *other != view.identity).collect();
    let own = (view.identity.clone(), digest);
    let mut task = FileComparison::new(service.layout()?, own, others, transaction_id(service));
    let files = run_task(&mut task, service, ready).await;
    files.map_err(Error::StoreUnavailable)
}

fn differences(service: &Service, files: &OtherFiles) -> Vec<String> {
    let view = service.gateway.view();
    let own = &view.identity.address;
    let line = |other: &Identity| format!("{own} admits other tokens than {}", other.address);
    files.differing.iter().map(line).collect()
}
