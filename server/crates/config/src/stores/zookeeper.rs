//! The ZooKeeper options, from spark-jobserver's keys and ours.

use crate::checks::{Context, shared_file as file};
use crate::units::show_duration;
use doyen_metadata::zookeeper::{
    Login, RECONNECT_MAX, Scheme, Tls, ZooKeeperError, ZooKeeperOptions,
};
use std::time::Duration;

const SERVERS: &str = "spark.jobserver.zookeeperdao.connection-string";
const DIR: &str = "spark.jobserver.zookeeperdao.dir";
const SESSION_OLD: &str = "spark.jobserver.zookeeperdao.curator.sessionTimeoutMs";
const SESSION: &str = "doyen.zookeeper.session-timeout";
const LOGIN: &str = "doyen.zookeeper.login-file";
const SCHEME: &str = "doyen.zookeeper.login-scheme";
const CA: &str = "doyen.zookeeper.tls.ca-file";
const CERTIFICATE: &str = "doyen.zookeeper.tls.certificate-file";
const KEY: &str = "doyen.zookeeper.tls.key-file";

/// Reads the store's options, and refuses invalid ones.
pub(crate) fn options(context: &mut Context<'_>) -> ZooKeeperOptions {
    let values = context.values;
    let mut options = ZooKeeperOptions::new(&values.text(SERVERS), &values.text(DIR));
    if values.source(SERVERS).place().is_none() {
        let message = format!("not set: {} is used", options.servers);
        context.note(SERVERS, &message);
    }
    options.store_call = values.time("doyen.times.store-call");
    options.session_timeout = session_timeout(context);
    options.login = login(context);
    options.tls = tls(context);
    let has_certificate = options
        .tls
        .as_ref()
        .is_some_and(|tls| tls.identity.is_some());
    if options.login == Some(Login::Certificate) && !has_certificate {
        let message = format!("x509 needs a client certificate: set {CA}, {CERTIFICATE} and {KEY}");
        context.refuse(SCHEME, message);
    }
    if let Err(error) = options.check() {
        match key_of(&options, &error) {
            key @ (SERVERS | DIR) => context.refuse(key, error.to_string()),
            key => context.refuse_on_host(key, error.to_string()),
        }
    }
    options
}

fn login(context: &mut Context<'_>) -> Option<Login> {
    let file = file(context, LOGIN);
    let name = context.values.text(SCHEME);
    let scheme = match name.as_str() {
        "kerberos" | "x509" => {
            if file.is_some() {
                let message = format!("has no effect, since {SCHEME} is {name}: remove it");
                context.refuse(LOGIN, message);
            }
            return Some(if name == "x509" {
                Login::Certificate
            } else {
                Login::Kerberos
            });
        }
        "sasl" => Scheme::Sasl,
        _ => Scheme::Digest,
    };
    if file.is_none() && scheme == Scheme::Sasl {
        let message = format!("has no effect without {LOGIN}: records are open to every client");
        context.note(SCHEME, &message);
    }
    file.map(|file| Login::Password { scheme, file })
}

fn session_timeout(context: &mut Context<'_>) -> Duration {
    let own = context
        .values
        .maybe_time(SESSION)
        .map(|time| (SESSION, time));
    let (key, time) = own.unwrap_or_else(|| (SESSION_OLD, context.values.time(SESSION_OLD)));
    if time <= RECONNECT_MAX {
        let message = format!(
            "{} must exceed {}, which a reconnect may take",
            show_duration(time),
            show_duration(RECONNECT_MAX)
        );
        context.refuse(key, message);
    }
    time
}

fn tls(context: &mut Context<'_>) -> Option<Tls> {
    let ca = file(context, CA);
    let certificate = file(context, CERTIFICATE);
    let key = file(context, KEY);
    if ca.is_none()
        && let Some((set, _)) = [(CERTIFICATE, &certificate), (KEY, &key)]
            .into_iter()
            .find(|(_, file)| file.is_some())
    {
        context.refuse(set, format!("without {CA} there is no TLS: set that too"));
    }
    if certificate.is_some() != key.is_some() {
        let (set, missing) = match key {
            Some(_) => (KEY, CERTIFICATE),
            None => (CERTIFICATE, KEY),
        };
        context.refuse(
            set,
            format!("a certificate and its key go together: set {missing} too"),
        );
    }
    Some(Tls {
        ca: ca?,
        identity: certificate.zip(key),
    })
}

/// The key that an error is about.
fn key_of(options: &ZooKeeperOptions, error: &ZooKeeperError) -> &'static str {
    let file = match error {
        ZooKeeperError::Servers { .. } => return SERVERS,
        ZooKeeperError::Dir { .. } => return DIR,
        ZooKeeperError::NoKerberos | ZooKeeperError::Thread(_) => return SCHEME,
        ZooKeeperError::File { file, .. }
        | ZooKeeperError::Login { file }
        | ZooKeeperError::Certificate { file, .. } => file,
    };
    let identity = options.tls.as_ref().and_then(|tls| tls.identity.as_ref());
    let is_login = matches!(&options.login, Some(Login::Password { file: own, .. }) if own == file);
    match identity {
        _ if is_login => LOGIN,
        Some((certificate, _)) if certificate == file => CERTIFICATE,
        Some((_, key)) if key == file => KEY,
        _ => CA,
    }
}
