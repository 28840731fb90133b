//! Checks the OpenID provider, and the console's client there.

use crate::admin::finding::Finding;
use doyen_auth::Logins;
use doyen_auth::provider_health::Diagnosis;
use doyen_auth::settings::LoginSettings;

const CHECK: &str = "provider";

pub(super) async fn check(settings: &LoginSettings) -> Vec<Finding> {
    // The check of the configuration reports files that cannot be used.
    let Ok(logins) = Logins::open(settings) else {
        return Vec::new();
    };
    let finding = |diagnosis| match diagnosis {
        Diagnosis::Ok(evidence) => Finding::ok(CHECK, evidence),
        Diagnosis::Warning(evidence, remedy) => Finding::warning(CHECK, evidence, remedy),
        Diagnosis::Failure(evidence, remedy) => Finding::failed(CHECK, evidence, remedy),
    };
    let found = logins.diagnose_providers().await;
    found.into_iter().map(finding).collect()
}
