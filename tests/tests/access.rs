//! Authentication, permissions and the audit log.

mod active_directory;
mod certificates;
mod configuration;
mod console;
pub(crate) mod engine_user;
mod isolation;
mod kerberos;
mod keycloak;
mod killed_by;
mod ldap;
mod locks;
mod oidc;
mod owners;
mod passwords;
mod quotas;
mod read_once;
mod reload;
pub(crate) mod routes;
mod sessions;
mod sharing;
mod sign_on;
mod stored_tokens;
pub(crate) mod support;
mod tokens;
