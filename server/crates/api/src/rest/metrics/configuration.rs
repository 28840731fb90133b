//! The metrics of reloads and credentials.

use super::exposition::Exposition;
use crate::App;
use doyen_service::tasks::credentials::Credential;

pub(super) fn write(out: &mut Exposition, app: &App) {
    let reload = app.extras.reload.get();
    let help = "0 if this server refused its last reload.";
    out.gauge("doyen_config_last_reload_successful", help)
        .value(u8::from(reload.errors.is_empty()));
    let help = "Changed keys that a reload could not apply.";
    out.gauge("doyen_config_keys_needing_restart", help)
        .value(reload.needs_restart.len());
    let credentials = app.extras.credentials.get();
    let help = "0 if a file of logins is invalid or unreadable.";
    out.gauge("doyen_login_file_valid", help);
    for (key, is_valid) in &credentials.files {
        out.sample(&[("key", key)], u8::from(*is_valid));
    }
    let help = "When a port's certificate or the next token expires; +Inf without one.";
    out.gauge("doyen_credential_expiry_timestamp_seconds", help);
    for credential in Credential::ALL {
        let found = credentials
            .expiries
            .iter()
            .find(|(kind, _)| *kind == credential);
        let at = found.map(|(_, at)| at.unix_timestamp().to_string());
        out.sample(
            &[("kind", credential.label())],
            at.as_deref().unwrap_or("+Inf"),
        );
    }
}
