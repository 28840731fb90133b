//! Looks up host names with the system's resolver, which blocks and cannot be cancelled.
//!
//! A name has at most one look-up in flight, on a thread that no runtime waits for. Its result is
//! kept even if every caller has timed out. While look-ups are slow or fail, callers get the last
//! addresses; each call starts the next look-up, so a name that moves is followed.
//!
//! That includes "not known". glibc reports only the last source in `nsswitch.conf`, so with
//! `hosts: files dns myhostname` a silent name server gives that answer too.

use crate::platform::LOOKUP_TIMEOUT;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io, thread};
use tokio::sync::watch;

/// A result is reused for this long, so that one connection needs only one look-up.
const REUSE_FOR: Duration = Duration::from_millis(250);
/// How long a look-up is awaited if the name has addresses, and was looked up recently.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(200);
const RECENT: Duration = Duration::from_secs(60);
/// The same for any other name. It may have moved long ago, so this waits for the second name
/// server.
const OLD_REFRESH_TIMEOUT: Duration = Duration::from_secs(6);
/// How often [`Resolver::problems`] repeats a look-up.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
const SLOW_AFTER: Duration = Duration::from_secs(2);
/// This also limits the threads.
const NAMES_MAX: usize = 512;

/// For the hosts of the site. A connection may break after months, so addresses do not expire.
pub static SITE_NAMES: Resolver = Resolver::new(query_system, Duration::MAX);
/// For hosts that users name. They cannot displace the site's, and an old address, which may be
/// a stranger's by now, is not used.
pub static USER_NAMES: Resolver = Resolver::new(query_system, Duration::from_secs(60));

type Answer = Result<Vec<SocketAddr>, Failure>;

#[derive(Clone)]
struct Failure {
    message: String,
    /// True only if no name server has answered.
    is_temporary: bool,
}

fn query_system(host: &str) -> Answer {
    let found = (host, 0).to_socket_addrs();
    found.map(Iterator::collect).map_err(|error| {
        let text = error.to_string();
        let message = text.trim_start_matches("failed to lookup address information: ");
        // The standard library keeps only the text of `EAI_AGAIN`: glibc's, or musl's.
        let is_again = message.contains("Temporary failure") || message.contains("Try again");
        Failure {
            is_temporary: is_again || error.raw_os_error().is_some(),
            message: message.to_owned(),
        }
    })
}

/// What is known of one name.
#[derive(Clone, Default)]
struct Name {
    running_since: Option<Instant>,
    last: Option<Finished>,
    addresses: Option<(Instant, Vec<SocketAddr>)>,
    /// When a caller last got the addresses.
    used_at: Option<Instant>,
}

#[derive(Clone)]
struct Finished {
    at: Instant,
    took: Duration,
    failure: Option<Failure>,
}

impl Name {
    fn finish(&mut self, answer: Answer) {
        let at = Instant::now();
        let took = at - self.running_since.take().unwrap_or(at);
        let failure = answer.as_ref().err().cloned();
        self.last = Some(Finished { at, took, failure });
        if let Ok(addresses) = answer {
            self.addresses = Some((at, addresses));
        }
    }

    fn addresses(&self, age_max: Duration) -> Option<&[SocketAddr]> {
        let (at, addresses) = self.addresses.as_ref()?;
        (at.elapsed() < age_max).then_some(addresses.as_slice())
    }

    fn has_finished_within(&self, time: Duration) -> bool {
        self.last
            .as_ref()
            .is_some_and(|last| last.at.elapsed() < time)
    }

    /// How long the latest look-up took, if it has succeeded.
    fn outcome(&self) -> io::Result<Duration> {
        let Some(last) = self.last.as_ref().filter(|_| self.running_since.is_none()) else {
            let text = format!("no name server answered within {LOOKUP_TIMEOUT:?}");
            return Err(io::Error::new(io::ErrorKind::TimedOut, text));
        };
        match &last.failure {
            Some(failure) => Err(io::Error::other(failure.message.clone())),
            None => Ok(last.took),
        }
    }

    fn problem(&self, host: &str) -> Option<LookupProblem> {
        let last = self.last.as_ref();
        let running = self.running_since.map(|since| since.elapsed());
        let elapsed = running.max(last.map(|last| last.took))?;
        let failure = last.and_then(|last| last.failure.as_ref());
        // The name of a retired host may vanish.
        let is_used = self.used_at.is_some_and(|at| at.elapsed() < RECENT);
        let has_failed = failure.is_some_and(|failure| failure.is_temporary || is_used);
        (elapsed > SLOW_AFTER || has_failed).then(|| LookupProblem {
            host: host.to_owned(),
            elapsed,
            error: failure.map(|failure| failure.message.clone()),
        })
    }
}

/// A look-up that is slow, that no name server answers, or that fails for a name in use.
#[derive(Clone, Debug)]
pub struct LookupProblem {
    /// The name.
    pub host: String,
    /// How long the look-up took, or has taken so far.
    pub elapsed: Duration,
    /// `None` if it is only slow.
    pub error: Option<String>,
}

impl fmt::Display for LookupProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the look-up of {} ", self.host)?;
        match &self.error {
            Some(error) => write!(f, "failed: {error}")?,
            None => write!(f, "took {} s", self.elapsed.as_secs())?,
        }
        f.write_str("; check the name servers in /etc/resolv.conf")
    }
}

/// The look-ups of a process.
pub struct Resolver {
    query: fn(&str) -> Answer,
    address_age_max: Duration,
    names: Mutex<BTreeMap<String, watch::Sender<Name>>>,
}

impl Resolver {
    const fn new(query: fn(&str) -> Answer, address_age_max: Duration) -> Self {
        Self {
            query,
            address_age_max,
            names: Mutex::new(BTreeMap::new()),
        }
    }

    /// The addresses of a name or of an IP literal, within [`LOOKUP_TIMEOUT`].
    pub async fn look_up(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        self.look_up_recent(host, port, self.address_age_max).await
    }

    /// Like [`Self::look_up`], without addresses older than `age_max` at the time of this call.
    /// `age_max` is raised to at least a second.
    pub async fn look_up_recent(
        &self,
        host: &str,
        port: u16,
        age_max: Duration,
    ) -> io::Result<Vec<SocketAddr>> {
        let began = Instant::now();
        let age_max = age_max.clamp(Duration::from_secs(1), self.address_age_max);
        let age_max = || age_max.saturating_add(began.elapsed());
        let host = host.trim_matches(['[', ']']);
        if let Ok(ip) = host.parse() {
            return Ok(vec![SocketAddr::new(ip, port)]);
        }
        let mut changes = self.start(host)?;
        let is_recent = changes.borrow().has_finished_within(RECENT);
        let timeout = if is_recent {
            REFRESH_TIMEOUT
        } else {
            OLD_REFRESH_TIMEOUT
        };
        let mut name = wait(&mut changes, timeout).await;
        if name.addresses(age_max()).is_none() {
            name = wait(&mut changes, LOOKUP_TIMEOUT).await;
        }
        let Some(addresses) = name.addresses(age_max()) else {
            name.outcome()?;
            return Err(io::Error::other("the name has no address"));
        };
        if let Some(name) = self.names().get(host) {
            // This does not wake callers that wait for a look-up.
            name.send_if_modified(|name| {
                name.used_at = Some(Instant::now());
                false
            });
        }
        let mut addresses = addresses.to_vec();
        for address in &mut addresses {
            address.set_port(port);
        }
        Ok(addresses)
    }

    /// How long a look-up takes now, for a library that makes its own.
    pub async fn measure(&self, host: &str) -> io::Result<Duration> {
        let mut changes = self.start(host.trim_matches(['[', ']']))?;
        wait(&mut changes, LOOKUP_TIMEOUT).await.outcome()
    }

    /// The names whose latest look-up is a problem. It repeats look-ups in the background,
    /// so regular calls keep both the problems and the addresses current.
    pub fn problems(&self) -> Vec<LookupProblem> {
        let names = self.names().clone();
        let mut problems = Vec::new();
        for (host, name) in names {
            let name = name.borrow().clone();
            let problem = name.problem(&host);
            let may_exist = name.addresses.is_some() || problem.is_some();
            if may_exist && !name.has_finished_within(CHECK_INTERVAL) {
                let _ = self.start(&host);
            }
            problems.extend(problem);
        }
        problems
    }

    /// The last addresses of each name with their age, for a process that this one starts.
    pub fn known(&self) -> BTreeMap<String, (Duration, Vec<SocketAddr>)> {
        let names = self.names();
        let known = names.iter().filter_map(|(host, name)| {
            let (at, addresses) = name.borrow().addresses.clone()?;
            Some((host.clone(), (at.elapsed(), addresses)))
        });
        known.collect()
    }

    /// Starts from another process's [`Self::known`]. Each name is still looked up, but a slow name
    /// server does not delay the first connection.
    pub fn adopt(&self, known: BTreeMap<String, (Duration, Vec<SocketAddr>)>) {
        // They count as recent, but as outdated.
        let now = Instant::now();
        let at = now.checked_sub(LOOKUP_TIMEOUT).unwrap_or(now);
        for (host, (age, addresses)) in known {
            let name = Name {
                running_since: None,
                last: Some(Finished {
                    at,
                    took: Duration::ZERO,
                    failure: None,
                }),
                addresses: now.checked_sub(age).map(|found| (found.min(at), addresses)),
                used_at: None,
            };
            self.names()
                .entry(host)
                .or_insert_with(|| watch::Sender::new(name));
        }
    }

    /// Whether `ip` is known only from an old look-up of `host`.
    pub(super) fn is_outdated(&self, host: &str, ip: IpAddr) -> bool {
        self.names().get(host).is_some_and(|name| {
            let name = name.borrow();
            let recent = name.addresses(LOOKUP_TIMEOUT).unwrap_or_default();
            host.parse::<IpAddr>().is_err() && recent.iter().all(|address| address.ip() != ip)
        })
    }

    fn names(&self) -> MutexGuard<'_, BTreeMap<String, watch::Sender<Name>>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a look-up, unless one runs or has just finished.
    fn start(&self, host: &str) -> io::Result<watch::Receiver<Name>> {
        let mut names = self.names();
        if names.len() >= NAMES_MAX && !names.contains_key(host) {
            let idle = names
                .iter()
                .filter(|(_, name)| name.borrow().running_since.is_none());
            let oldest =
                idle.min_by_key(|(_, name)| name.borrow().last.as_ref().map(|last| last.at));
            let Some(oldest) = oldest.map(|(host, _)| host.clone()) else {
                let text = format!("{NAMES_MAX} other look-ups are waiting for a name server");
                return Err(io::Error::other(text));
            };
            names.remove(&oldest);
        }
        let name = names.entry(host.to_owned()).or_default();
        let known = name.borrow().clone();
        let is_due = !known.has_finished_within(REUSE_FOR);
        if is_due && known.running_since.is_none() {
            name.send_modify(|name| name.running_since = Some(Instant::now()));
            let query = self.query;
            let host = host.to_owned();
            let shared = name.clone();
            let spawned = thread::Builder::new()
                .name("look-up".to_owned())
                .spawn(move || {
                    let answer = query(&host);
                    shared.send_modify(|name| name.finish(answer));
                });
            if let Err(error) = spawned {
                let failure = Failure {
                    message: format!("cannot start a thread: {error}"),
                    is_temporary: true,
                };
                name.send_modify(|name| name.finish(Err(failure)));
            }
        }
        Ok(name.subscribe())
    }
}

/// Waits until the look-up in flight, if any, has finished or has run for `timeout`.
async fn wait(changes: &mut watch::Receiver<Name>, timeout: Duration) -> Name {
    let running_since = changes.borrow_and_update().running_since;
    if let Some(since) = running_since {
        let left = timeout.saturating_sub(since.elapsed());
        let _ = tokio::time::timeout(left, changes.changed()).await;
    }
    changes.borrow().clone()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicU8, Ordering};

    fn address(last: u8) -> Vec<SocketAddr> {
        vec![([127, 0, 0, last], 1).into()]
    }

    /// Abandoned look-ups share one thread.
    #[tokio::test]
    async fn slow_look_up_serves_old_addresses() {
        static ANSWER: Barrier = Barrier::new(2);
        static CALLS: AtomicU8 = AtomicU8::new(0);
        let query = |_: &str| {
            let call = CALLS.fetch_add(1, Ordering::SeqCst);
            ANSWER.wait();
            Ok(address(call))
        };
        let resolver = Resolver::new(query, Duration::MAX);
        let answer = async || {
            let mut changes = resolver.start("a").unwrap();
            ANSWER.wait();
            wait(&mut changes, Duration::from_secs(600)).await;
            tokio::time::sleep(REUSE_FOR).await;
        };
        for _ in 0..100 {
            assert!(resolver.look_up("a", 1).now_or_never().is_none());
        }
        answer().await;
        assert_eq!(CALLS.load(Ordering::SeqCst), 1);
        assert_eq!(resolver.look_up("a", 1).await.unwrap(), address(0));
        answer().await;
        assert_eq!(resolver.look_up("a", 1).await.unwrap(), address(1));
        assert!(resolver.is_outdated("a", address(0)[0].ip()));
        ANSWER.wait();
    }

    #[test]
    fn addresses_outlast_any_failure() {
        let mut name = Name::default();
        name.finish(Ok(address(1)));
        assert!(name.problem("a").is_none() && name.addresses(Duration::ZERO).is_none());
        for is_temporary in [true, false] {
            let message = String::new();
            name.finish(Err(Failure {
                message,
                is_temporary,
            }));
            assert_eq!(name.addresses(Duration::MAX).unwrap(), address(1));
            assert_eq!(name.problem("a").is_some(), is_temporary);
        }
    }

    #[tokio::test]
    async fn vanished_name_reported_once_used() {
        let query = |_: &str| {
            Err(Failure {
                message: "not known".to_owned(),
                is_temporary: false,
            })
        };
        let resolver = Resolver::new(query, Duration::MAX);
        resolver.adopt([("a".to_owned(), (RECENT, address(1)))].into());
        resolver.measure("a").await.unwrap_err();
        assert!(resolver.problems().is_empty());
        assert_eq!(resolver.look_up("a", 1).await.unwrap(), address(1));
        assert_eq!(resolver.problems()[0].error.as_deref(), Some("not known"));
    }

    #[tokio::test]
    async fn old_name_awaits_its_look_up() {
        let query = |_: &str| {
            thread::sleep(REFRESH_TIMEOUT * 2);
            Ok(address(2))
        };
        let resolver = Resolver::new(query, Duration::MAX);
        let mut old = Name::default();
        old.finish(Ok(address(1)));
        old.last.as_mut().unwrap().at -= RECENT;
        let (unused, changes) = watch::channel(old.clone());
        resolver.names().insert("unused".to_owned(), unused);
        assert!(resolver.problems().is_empty() && changes.has_changed().unwrap());
        resolver
            .names()
            .insert("a".to_owned(), watch::Sender::new(old));
        assert_eq!(resolver.look_up("a", 1).await.unwrap(), address(2));
    }

    #[tokio::test]
    async fn age_limit_covers_inherited_addresses() {
        let query = |_: &str| {
            Err(Failure {
                message: "no answer".to_owned(),
                is_temporary: true,
            })
        };
        let [server, driver] = [(); 2].map(|()| Resolver::new(query, Duration::MAX));
        server.adopt([("a".to_owned(), (RECENT * 2, address(1)))].into());
        driver.adopt(server.known());
        assert_eq!(driver.look_up("a", 1).await.unwrap(), address(1));
        driver.look_up_recent("a", 1, RECENT).await.unwrap_err();
    }

    #[tokio::test]
    async fn the_oldest_name_is_forgotten() {
        let resolver = Resolver::new(|_| Ok(address(1)), Duration::MAX);
        for number in 0..=NAMES_MAX {
            resolver.look_up(&format!("a{number}"), 1).await.unwrap();
        }
        assert_eq!(resolver.names().len(), NAMES_MAX);
        assert!(!resolver.names().contains_key("a0"));
    }
}
