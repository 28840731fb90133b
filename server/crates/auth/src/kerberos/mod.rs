//! Kerberos logins over HTTP (SPNEGO, RFC 4559). Each request brings a token of its own, so any
//! server can take it.
//!
//! A response authenticates the server, as sparkmagic requires, except on a route that needs no
//! login and in the 500 of a request that timed out. There is no session cookie, and a stream ends
//! when its ticket expires. NTLM and anonymous tickets are refused, and delegated ones are dropped.
//!
//! The library refuses a token that it has seen, by a cache in `/var/tmp` or `KRB5RCACHEDIR` that
//! hosts do not share. An outdated key shows only as 401, with its cause in the audit log.

mod gssapi;

use super::{Rejection, UserName};
use anyhow::Context;
use doyen_support::lock::lock;
use doyen_support::text::cut;
use gssapi::Acceptor;
use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Instant;
use tokio::sync::Semaphore;

/// Threads in the library at once. They take turns at its replay cache anyway.
const CALLS_MAX: usize = 4;
/// The library's errors quote names from the token.
const REASON_CHARS_MAX: usize = 300;

/// What remains of an accepted token, which cannot be checked twice: that would be a replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ticket {
    pub(crate) principal: String,
    pub(crate) expires: Instant,
    /// For mutual authentication. It is of use only to the sender of this request.
    pub(crate) reply: Vec<u8>,
}

#[derive(Clone)]
pub(super) struct Kerberos {
    keytab: CString,
    ignores_case: bool,
    calls: Arc<Semaphore>,
    path: PathBuf,
    /// The file's inode and change time when it was last found usable.
    checked: Arc<Mutex<Option<(u64, i64, i64)>>>,
}

impl Kerberos {
    pub(super) fn open(keytab: &Path, ignores_case: bool) -> anyhow::Result<Self> {
        let kerberos = Self {
            keytab: CString::new([b"FILE:", keytab.as_os_str().as_bytes()].concat())?,
            ignores_case,
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            path: keytab.to_owned(),
            checked: Arc::default(),
        };
        kerberos.acceptor()?;
        Ok(kerberos)
    }

    /// A principal without a local name keeps its realm, so it cannot collide with another user.
    pub(super) async fn accept(&self, token: &[u8]) -> Result<(UserName, Ticket), Rejection> {
        let call = Arc::clone(&self.calls).acquire_owned().await;
        let kerberos = self.clone();
        let token = token.to_vec();
        let accepted = tokio::task::spawn_blocking(move || {
            let _call = call;
            let acceptor = kerberos.acceptor().map_err(unavailable)?;
            acceptor
                .accept(&token)
                .map_err(|error| refusal(&token, error))
        });
        let accepted = accepted.await.map_err(unavailable)??;
        let typed = accepted.local_name.as_ref().unwrap_or(&accepted.principal);
        let name = match self.ignores_case {
            true => UserName::principal_in_any_case(typed),
            false => UserName::exact(typed),
        };
        let ticket = Ticket {
            principal: accepted.principal,
            expires: Instant::now() + accepted.valid_for,
            reply: accepted.reply,
        };
        Ok((name, ticket))
    }

    /// Whether the keytab can be used. The library looks up names, so an unchanged file is not opened.
    pub(super) async fn check(&self) -> Result<(), Rejection> {
        let call = Arc::clone(&self.calls).acquire_owned().await;
        let kerberos = self.clone();
        let checked = tokio::task::spawn_blocking(move || {
            let _call = call;
            let file = kerberos.path.metadata()?;
            let version = Some((file.ino(), file.ctime(), file.ctime_nsec()));
            if *lock(&kerberos.checked) != version {
                kerberos.acceptor()?;
                *lock(&kerberos.checked) = version;
            }
            anyhow::Ok(())
        });
        checked.await.map_err(unavailable)?.map_err(unavailable)
    }

    /// Made for each login, so that a replaced keytab needs no restart.
    fn acceptor(&self) -> anyhow::Result<Acceptor> {
        Acceptor::open(&self.keytab).with_context(|| {
            let keytab = self.keytab.to_string_lossy();
            format!("cannot get the key of a principal HTTP/HOST from {keytab}")
        })
    }
}

/// The library calls NTLM only an unsupported mechanism. Its message comes bare, or inside SPNEGO.
fn refusal(token: &[u8], error: impl std::fmt::Display) -> Rejection {
    const NTLM: &[u8] = b"NTLMSSP\0";
    if token.windows(NTLM.len()).any(|bytes| bytes == NTLM) {
        return Rejection::Invalid(
            "the client sent NTLM, so it got no Kerberos ticket: call this server by a host name \
             whose principal HTTP/HOST is registered (setspn -S), from a login of the domain",
        );
    }
    Rejection::InvalidTicket(cut(&format!("Kerberos: {error}"), REASON_CHARS_MAX))
}

fn unavailable(error: impl std::fmt::Display) -> Rejection {
    Rejection::Unavailable(format!("{error:#}"))
}
