//! Kills the abandoned applications of one Spark cluster (rule M4): those of launches that were
//! superseded or timed out, of submissions whose answer was lost, and of drivers that were declared
//! lost or belong to the time before a repair. Their executors go with them (rule E14).

use super::{Application, ManagerRequest, ManagerResponse, Standing, Tag, cluster_digest, digest};
use crate::identity::ClusterId;
use crate::jobs::application::executors::Executors;
use crate::jobs::task::{Reply, Step, Task, found};
use crate::planted::planted;
use crate::records::cluster::ClusterRecord;
use crate::records::layout::{Layout, cluster_key};
use crate::store::transaction::{Query, ReadOutcome, Snapshot};
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::time::Duration;

const OWNERS_PER_READ: usize = 1_000;

/// The task that kills abandoned applications. Each run is one round, and returns whether the
/// manager listed anything alive.
#[derive(Clone, Debug)]
pub struct Reaper {
    cluster: ClusterId,
    applications: Vec<Application>,
    remains: Vec<Executors>,
    /// The read in flight, and the owner records of the pages before it.
    reading: Option<(Query, Snapshot)>,
    /// The tags found abandoned in the last round. Each application gets one round to exit by
    /// itself, as after a graceful stop.
    abandoned: BTreeSet<Tag>,
    kills: VecDeque<ManagerRequest>,
}

type Next = Step<ManagerRequest, bool>;

impl Reaper {
    /// The pause between two rounds.
    pub const INTERVAL: Duration = Duration::from_secs(5);

    /// The reaper of this Doyen cluster's applications.
    #[must_use]
    pub const fn new(cluster: ClusterId) -> Self {
        Self {
            cluster,
            applications: Vec::new(),
            remains: Vec::new(),
            reading: None,
            abandoned: BTreeSet::new(),
            kills: VecDeque::new(),
        }
    }

    /// Reads the owner records after the lists, so they are at least as new as every listed
    /// submission.
    fn read_owners(&mut self) -> Next {
        if self.applications.is_empty() && self.remains.is_empty() {
            self.abandoned.clear();
            return Step::Done(false);
        }
        let query = Query::keys([cluster_key()])
            .with_page(Layout::new(&self.cluster).owners(), OWNERS_PER_READ);
        self.read(query, Snapshot::default())
    }

    fn read(&mut self, query: Query, owners: Snapshot) -> Next {
        self.reading = Some((query.clone(), owners));
        Step::Read(query)
    }

    /// A missing owner means an abandoned application, so nothing is decided before the last page.
    fn was_read(&mut self, outcome: ReadOutcome) -> Next {
        let (query, mut owners) = self.reading.take().unwrap_or_default();
        let page = found(outcome);
        if let Some(page) = &page {
            owners.join(page);
            if let Some(next) = query.next_pages(page) {
                return self.read(next, owners);
            }
        }
        self.plan_kills(
            page.is_some_and(|page| page.more.is_empty())
                .then_some(owners),
        );
        self.next_kill()
    }

    fn plan_kills(&mut self, owners: Option<Snapshot>) {
        let applications = take(&mut self.applications);
        let remains = take(&mut self.remains);
        let earlier = take(&mut self.abandoned);
        planted!(ReapsWithoutRecords => let owners = Some(owners.unwrap_or_default()));
        let Some(owners) = owners else {
            return;
        };
        let record = owners.records.get(&cluster_key());
        let record = record.and_then(|stored| stored.value.read::<ClusterRecord>().ok());
        let former = record.map(|record| record.former()).unwrap_or_default();
        let former: Vec<u64> = former.iter().map(cluster_digest).collect();
        let folder = Layout::new(&self.cluster).owners();
        let owners: BTreeMap<_, _> = owners
            .in_folder(&folder)
            .map(|owner| (digest(owner.0.name()), owner))
            .collect();
        let is_abandoned = |tag: &Tag| {
            let standing = tag.standing_in(&self.cluster, owners.get(&tag.context).copied());
            planted!(ReapsAwaited if standing == Standing::Awaited => return true);
            standing == Standing::Abandoned || former.contains(&tag.cluster)
        };
        let tags = applications.iter().map(|application| application.tag);
        let tags = tags.chain(remains.iter().filter_map(|remains| remains.tag));
        self.abandoned = tags.filter(is_abandoned).collect();
        let is_due = |tag: Tag| self.abandoned.contains(&tag) && earlier.contains(&tag);
        let applications = applications
            .into_iter()
            .filter(|application| is_due(application.tag));
        self.kills = applications.map(ManagerRequest::Kill).collect();
        planted!(ReaperSkipsExecutors => return);
        let remains = remains
            .into_iter()
            .filter(|executors| executors.tag.is_some_and(is_due));
        self.kills.extend(remains.map(ManagerRequest::KillRemains));
    }

    fn next_kill(&mut self) -> Next {
        self.kills
            .pop_front()
            .map_or(Step::Done(true), Step::Request)
    }
}

impl Task for Reaper {
    type Request = ManagerRequest;
    type Response = ManagerResponse;
    type Outcome = bool;

    fn next(&mut self, _: Time, reply: Reply<ManagerResponse>) -> Next {
        match reply {
            Reply::Resumed => Step::Request(ManagerRequest::ListApplications),
            Reply::Response(ManagerResponse::Applications(applications)) => {
                self.applications = applications.unwrap_or_default();
                self.applications
                    .retain(|application| !application.state.has_ended());
                Step::Request(ManagerRequest::ListRemains)
            }
            Reply::Response(ManagerResponse::Remains(remains)) => {
                self.remains = remains;
                self.read_owners()
            }
            Reply::Read(outcome) => self.was_read(outcome),
            Reply::Response(ManagerResponse::KillSent) => self.next_kill(),
            other => unreachable!("the reaper did not ask for {other:?}"),
        }
    }
}
