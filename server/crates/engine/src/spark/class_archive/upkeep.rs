//! A server's background task: keeps an archive for the Spark and Java of its default settings.

use super::fit::{Sharing, is_on};
use super::make::{Urgency, ensure};
use super::stored::Unusable;
use crate::environment;
use crate::request_settings::RequestSettings;
use crate::spark::installation::{Installation, default_python};
use crate::spark::jvm_part::JvmFolders;
use doyen_config::Settings as ServerSettings;
use doyen_core::jobs::application::is_cluster_mode;
use std::time::Duration;
use tokio::time::sleep;

/// The contexts that start with a server come first.
const FIRST_AFTER: Duration = Duration::from_secs(30);
/// How often it checks whether a context has built the JVM part.
const PART_INTERVAL: Duration = Duration::from_secs(60);
/// Spark and Java may be upgraded under a running server.
const CHECK_INTERVAL: Duration = Duration::from_secs(3_600);
const RETRY_AFTER: Duration = Duration::from_secs(24 * 3_600);

/// Runs for ever, unless this server's contexts start no JVM here or want no archive.
pub async fn keep_archive(server: ServerSettings) {
    let defaults = server.context_defaults.to_string();
    let Ok(context) = RequestSettings::of_operator(&defaults) else {
        return;
    };
    if server.engine != "spark" || is_cluster_mode(&defaults) || !is_on(&context) {
        return;
    }
    sleep(FIRST_AFTER).await;
    loop {
        let pause = match renew(&server, &context).await {
            Ok(pause) => pause,
            Err(error) => {
                tracing::warn!(
                    "cannot make a class data archive, so contexts start more slowly; \
                     `doyen jvm install` tries it again: {error}"
                );
                RETRY_AFTER
            }
        };
        sleep(pause).await;
    }
}

/// Returns when to check again.
async fn renew(server: &ServerSettings, context: &RequestSettings) -> std::io::Result<Duration> {
    let environment = environment::allowed();
    // A context's start and `doyen doctor` report a Spark that is missing.
    let Ok(spark) = Installation::find(context, &default_python(server), &environment).await else {
        return Ok(CHECK_INTERVAL);
    };
    let folders = JvmFolders::new(context, &server.data_dir, &spark, &environment);
    // A build at low priority would hold up the contexts that wait for it.
    let Some(part) = folders.built() else {
        return Ok(PART_INTERVAL);
    };
    let found = Sharing::find(context, &spark, &part.folders, &environment);
    if let Err(Unusable::Unsupported | Unusable::Conflict(_)) = found {
        return Ok(CHECK_INTERVAL);
    }
    let progress = |step: &str| tracing::info!("{step}");
    let file = ensure(&spark, &part, &environment, Urgency::Background, &progress).await?;
    if found.is_err() {
        tracing::info!(file = %file.display(), "new contexts use the class data archive");
    }
    Ok(CHECK_INTERVAL)
}
