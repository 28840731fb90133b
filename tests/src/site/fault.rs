//! The faults of a site, and their outcomes.

use super::history::intruders;
use super::{InfrastructureFault, Site};
use crate::events::Event;
use crate::hosts::{Delay, Way};
use crate::procfs;
use crate::running::{Fault as Signal, run, send};
use crate::services::hdfs::{Hdfs, Node};
use crate::services::zookeeper::ZooKeeper;
use anyhow::{Context, Result, bail};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

/// The processes of a host without power are gone within this time.
const DEAD_WITHIN: Duration = Duration::from_secs(10);

/// As from another continent, over a bad line.
const LATE: Delay = Delay {
    ms: 60,
    jitter_ms: 40,
};

/// What breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL of a server.
    Kill(Victim),
    /// SIGTERM of a server, which is started again after it has exited.
    Terminate(Victim),
    /// SIGKILL of the drivers on a server's host.
    KillDriver(Victim),
    /// SIGSTOP of the drivers on a server's host, and a reset of their connections to other hosts.
    /// Their jobs run on.
    PauseDriver(Victim),
    /// The power of a server's host fails.
    PowerOff(Victim),
    /// SIGSTOP of a server.
    Stop(Victim),
    /// A server reaches nobody, the store included.
    Alone(Victim),
    /// It does not reach the store.
    NoStore(Victim),
    /// Nothing goes between it and another server.
    Apart(Victim),
    /// Its packets to another server are dropped; the other direction works.
    Mute(Victim),
    /// The firewall of another server refuses it.
    Refused(Victim),
    /// This percentage of the packets from and to it is lost.
    Lossy(Victim, u8),
    /// Packets from and to it are late, and overtake each other.
    Late(Victim),
    /// SIGKILL of a ZooKeeper server.
    ZooKeeper(usize),
    /// SIGKILL of the NameNode.
    NameNode,
    /// SIGKILL of all servers.
    KillAll,
    /// The power fails on the host of the Spark worker that runs a driver.
    PowerOffWorker,
    /// A fault of the store, a name server or a disk; or a drain.
    Infrastructure(InfrastructureFault),
}

/// The server that a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victim {
    /// The singleton holder at that time.
    Holder,
    /// This one.
    Server(usize),
    /// One on whose host no driver runs: a context ends with its host.
    WithoutDriver,
    /// One on whose host a driver runs.
    WithDriver,
}

/// A past fault, from its beginning until all servers were Up again.
#[derive(Clone, Debug)]
pub struct FaultRecord {
    /// A description: the fault, its duration, and the servers that exited.
    pub what: String,
    /// When it broke.
    pub from: Instant,
    /// When it was repaired.
    pub over: Instant,
    /// When all servers were Up again.
    pub up: Instant,
    /// Servers that ended by themselves and were started again, with their exit codes.
    pub ended: Vec<(usize, Option<i32>)>,
}

impl Fault {
    fn who(self) -> Option<Victim> {
        match self {
            Self::Kill(who)
            | Self::Terminate(who)
            | Self::KillDriver(who)
            | Self::PauseDriver(who)
            | Self::PowerOff(who)
            | Self::Stop(who)
            | Self::Alone(who)
            | Self::NoStore(who)
            | Self::Apart(who)
            | Self::Mute(who)
            | Self::Refused(who)
            | Self::Lossy(who, _)
            | Self::Late(who) => Some(who),
            Self::Infrastructure(fault) => fault.who(),
            Self::ZooKeeper(_) | Self::NameNode | Self::KillAll | Self::PowerOffWorker => None,
        }
    }
}

impl Site {
    /// Injects a fault for this time, repairs it, and waits until all servers are Up. A server that
    /// exits is restarted at once, as by systemd or monit.
    ///
    /// # Errors
    /// Not all come back in time.
    pub async fn suffer(&mut self, fault: Fault, lasts: Duration) -> Result<FaultRecord> {
        let servers = 0..self.cluster.len();
        let has_any = |drivers: &[u32]| !drivers.is_empty();
        let host = match fault.who() {
            Some(Victim::Server(index)) => index,
            Some(Victim::Holder) => self.cluster.holder().await?,
            Some(Victim::WithoutDriver) => self.host_among(servers, <[u32]>::is_empty)?,
            Some(Victim::WithDriver) => self.host_among(servers, has_any)?,
            None if fault == Fault::PowerOffWorker => {
                self.host_among(servers.end..self.network.hosts().len(), has_any)?
            }
            None => 0,
        };
        let from = Instant::now();
        self.begin(fault, host).await?;
        let mut ended = self.cluster.look_after(lasts).await?;
        match fault {
            Fault::Kill(_) | Fault::Terminate(_) => self.cluster.start_server(host)?,
            Fault::PauseDriver(_) => self.signal_drivers(host, Signal::Continue)?,
            Fault::KillAll => {
                for index in 0..self.cluster.len() {
                    self.cluster.start_server(index)?;
                }
            }
            Fault::PowerOffWorker => {
                self.network.heal()?;
                if let Some(spark) = &mut self.spark {
                    spark.restart_worker(self.network.host(host)).await?;
                }
            }
            Fault::PowerOff(_) => {
                self.network.heal()?;
                self.cluster.start_server(host)?;
            }
            Fault::Stop(_) => self.cluster.fault(host, Signal::Continue)?,
            Fault::ZooKeeper(index) => self.zookeeper()?.restart(index)?,
            Fault::Infrastructure(fault) => self.check_and_repair(fault, host).await?,
            Fault::NameNode => self.hdfs()?.restart(Node::Name(0))?,
            _ => self.network.heal()?,
        }
        let over = Instant::now();
        ended.extend(self.cluster.come_back().await?);
        let up = Instant::now();
        let mut what = format!("{fault} for {:.1} s", lasts.as_secs_f64());
        for (index, code) in &ended {
            let code = code.map_or("a signal".to_owned(), |code| code.to_string());
            what.push_str(&format!(
                "; server {index} ended with {code} and was started again"
            ));
        }
        Ok(FaultRecord {
            what,
            from,
            over,
            up,
            ended,
        })
    }

    /// The first of these hosts whose drivers are as wanted.
    fn host_among(&self, hosts: Range<usize>, is_wanted: fn(&[u32]) -> bool) -> Result<usize> {
        for host in hosts {
            if is_wanted(&self.drivers_on(host)?) {
                return Ok(host);
            }
        }
        bail!("no host has the drivers that this fault needs")
    }

    pub(super) fn drivers_on(&self, host: usize) -> Result<Vec<u32>> {
        let mut pids = self.network.processes(host)?;
        pids.retain(|pid| {
            procfs::arguments(*pid)
                .get(1)
                .is_some_and(|v| v == "driver")
        });
        Ok(pids)
    }

    /// Lets the drivers on the servers' hosts run for a third of the time, until they or the test end.
    ///
    /// # Errors
    /// The processes of a host cannot be listed.
    pub fn slow_down_drivers(&self) -> Result<()> {
        for host in 0..self.cluster.len() {
            for driver in self.drivers_on(host)? {
                tokio::spawn(async move {
                    let turns = [(Signal::Stop, 65), (Signal::Continue, 35)];
                    for (signal, millis) in turns.into_iter().cycle() {
                        if send(driver, signal).is_err() {
                            break;
                        }
                        tokio::time::sleep(Duration::from_millis(millis)).await;
                    }
                });
            }
        }
        Ok(())
    }

    fn signal_drivers(&self, host: usize, signal: Signal) -> Result<()> {
        for driver in self.drivers_on(host)? {
            // It may have ended meanwhile.
            let _ = send(driver, signal);
        }
        Ok(())
    }

    /// Resets the TCP connections from a host to another server's cluster port.
    fn reset_connections(&self, from: usize, server: usize) -> Result<()> {
        let mut ss = self.network.host(from).command(Path::new("ss"));
        let address = self.cluster.server(server).address();
        run(ss.args(["--kill", "--tcp", "dst", &address])).map(drop)
    }

    async fn begin(&mut self, fault: Fault, host: usize) -> Result<()> {
        let servers = self.cluster.len();
        let other = (host + 1) % servers;
        match fault {
            Fault::Kill(_) => self.cluster.kill(host).await.map(drop),
            Fault::Terminate(_) => self.cluster.stop(host).await.map(drop),
            Fault::KillDriver(_) => self.signal_drivers(host, Signal::Kill),
            Fault::PauseDriver(_) => {
                self.signal_drivers(host, Signal::Stop)?;
                let mut others = (0..servers).filter(|other| *other != host);
                others.try_for_each(|other| self.reset_connections(host, other))
            }
            Fault::PowerOff(_) => self.power_off(host).await,
            Fault::Infrastructure(fault) => self.inject(fault, host).await,
            Fault::KillAll => {
                for index in 0..servers {
                    self.cluster.kill(index).await?;
                }
                Ok(())
            }
            Fault::PowerOffWorker => self.network.power_off(host),
            Fault::Stop(_) => self.cluster.fault(host, Signal::Stop),
            Fault::Alone(_) => self.network.around(host, Way::Cut),
            Fault::NoStore(_) => {
                let mut stores = self.store_hosts.clone();
                stores.try_for_each(|store| self.network.between(host, store, Way::Cut))
            }
            Fault::Apart(_) => self.network.between(host, other, Way::Cut),
            Fault::Mute(_) => self.network.one_way(host, other, Way::Cut),
            Fault::Refused(_) => self.network.one_way(host, other, Way::Refusing),
            Fault::Lossy(_, percent) => self.network.around(host, Way::Lossy(percent)),
            Fault::Late(_) => self.network.slow(host, LATE),
            Fault::ZooKeeper(index) => {
                self.zookeeper()?.kill(index);
                Ok(())
            }
            Fault::NameNode => self.hdfs()?.kill(Node::Name(0)),
        }
    }

    pub(super) async fn power_off(&mut self, host: usize) -> Result<()> {
        self.network.power_off(host)?;
        self.cluster.reap(host, DEAD_WITHIN).await.map(drop)
    }

    fn zookeeper(&mut self) -> Result<&mut ZooKeeper> {
        let zookeeper = self.zookeeper.as_mut();
        zookeeper.context("this site has no ZooKeeper")
    }

    fn hdfs(&mut self) -> Result<&mut Hdfs> {
        let hdfs = self.hdfs.as_mut();
        hdfs.context("this site has no HDFS")
    }

    /// Violations of the single holder: epochs that more than one incarnation took, by the servers'
    /// logs, and writes of others than the holder, by ZooKeeper's transaction log.
    ///
    /// # Errors
    /// The store's log cannot be read.
    pub fn double_holders(&self) -> Result<Vec<String>> {
        let servers = 0..self.cluster.len();
        let mut found = doubles(servers.flat_map(|index| self.cluster.events(index, 0.0)));
        if let Some(zookeeper) = &self.zookeeper {
            found.extend(intruders(&zookeeper.servers()[0].data())?);
        }
        Ok(found)
    }
}

/// Two incarnations at one address are two holders.
fn doubles(events: impl Iterator<Item = Event>) -> Vec<String> {
    let mut holders: BTreeMap<u64, BTreeSet<String>> = BTreeMap::new();
    for event in events.filter(|event| event.name == "office-taken") {
        let epoch = event.number("epoch").unwrap_or(0);
        holders
            .entry(epoch)
            .or_default()
            .insert(event.text("member"));
    }
    holders.retain(|_, members| members.len() > 1);
    let double = holders.iter();
    double
        .map(|(epoch, members)| format!("epoch {epoch} was taken by {members:?}"))
        .collect()
}

impl fmt::Display for Victim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Holder => f.write_str("the holder"),
            Self::Server(index) => write!(f, "server {index}"),
            Self::WithoutDriver => f.write_str("a server"),
            Self::WithDriver => f.write_str("the driver's server"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(who) => write!(f, "{who} killed"),
            Self::Terminate(who) => write!(f, "{who} shut down gracefully"),
            Self::KillDriver(who) => write!(f, "the drivers beside {who} killed"),
            Self::PauseDriver(who) => write!(f, "the drivers beside {who} paused and disconnected"),
            Self::PowerOff(who) => write!(f, "{who} with its whole host powered off"),
            Self::Stop(who) => write!(f, "{who} stopped"),
            Self::Alone(who) => write!(f, "{who} cut off from everything"),
            Self::NoStore(who) => write!(f, "{who} cut off from the store"),
            Self::Apart(who) => write!(f, "{who} and another cut apart"),
            Self::Mute(who) => write!(f, "{who} unreachable from another"),
            Self::Refused(who) => write!(f, "{who} refused by another's firewall"),
            Self::Lossy(who, percent) => write!(f, "{who} loses {percent} % of its packets"),
            Self::Late(who) => write!(f, "{who} distant: its packets are late"),
            Self::ZooKeeper(index) => write!(f, "ZooKeeper server {index} killed"),
            Self::NameNode => write!(f, "the NameNode killed"),
            Self::Infrastructure(fault) => f.write_str(fault.name()),
            Self::KillAll => write!(f, "all servers killed"),
            Self::PowerOffWorker => write!(f, "the Spark worker with the driver powered off"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_incarnations_are_two_holders() {
        let taken = |epoch: u64, member: &str| {
            let line = format!(
                r#"{{"timestamp":"1970-01-01T00:00:01Z","event":"office-taken","epoch":{epoch},"member":"{member}"}}"#
            );
            Event::parse(&line).unwrap()
        };
        let good = [taken(1, "a:1#0a"), taken(1, "a:1#0a"), taken(2, "a:1#0b")];
        assert_eq!(doubles(good.into_iter()), [""; 0]);
        let found = doubles([taken(3, "a:1#0a"), taken(3, "a:1#0b")].into_iter());
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].contains("epoch 3"), "{found:?}");
    }
}
