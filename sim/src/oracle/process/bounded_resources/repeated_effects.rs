//! A process does not repeat an effect at once.
//!
//! | effect | may repeat | why |
//! | --- | --- | --- |
//! | killing an attempt | after 5 s | a kill may take that long (E5) |
//! | a launch; starting or stopping an engine; starting or killing a job | after 1 s | each is needed once |
//! | verifying an attempt; deleting objects | at any time | they follow reads |
//!
//! A new holder starts afresh, since it does not know what was done before. Times are by the
//! process's own clock. Each request that arrives from another server allows one more launch or
//! kill: two holders may request the same, the network may delay a request past a take-over, and
//! doubling either is harmless (E2, E5).

use super::NAME;
use crate::oracle::CheckResult;
use crate::oracle::support::facts::Process;
use crate::oracle::support::report::ensure;
use crate::trace::describe;
use doyen_core::identity::{ContextId, Identity, Incarnation, JobId};
use doyen_core::output::Effect;
use doyen_core::records::context::IntentNumber;
use doyen_core::time::Time;
use doyen_core::wire::Placement;
use std::collections::BTreeMap;
use std::time::Duration;

/// The minimum interval between two kills of an attempt.
const KILLS: Duration = Duration::from_secs(5);
/// The minimum interval for the other effects.
const OTHERS: Duration = Duration::from_secs(1);

/// What makes two effects the same.
#[derive(Clone, Debug, PartialEq, Eq)]
enum EffectKey {
    Launch(ContextId, IntentNumber),
    Kill(ContextId, IntentNumber, Incarnation),
    StartEngine,
    StopEngine,
    StartJob(JobId),
    KillJob(JobId),
}

/// The recent effects of each incarnation, with times by its own clock.
#[derive(Debug, Default)]
pub(super) struct RecentEffects {
    recent: BTreeMap<Incarnation, Vec<(EffectKey, Time)>>,
    /// What other servers have requested of each incarnation, and it has not done yet.
    requests: Vec<(Incarnation, EffectKey)>,
}

impl RecentEffects {
    /// Forgets the effects of a process that takes the singleton.
    pub(super) fn forget(&mut self, process: &Process) {
        self.recent.remove(&process.identity.incarnation);
    }

    /// Notes a message of a singleton holder that this server has received.
    pub(super) fn requested(&mut self, of: &Identity, request: &Placement) {
        let wanted = match request {
            Placement::Launch(context) => context
                .intent
                .as_ref()
                .map(|intent| EffectKey::Launch(context.id.clone(), intent.number)),
            Placement::Verify {
                context,
                owner,
                kill,
            } => kill.map(|intent| EffectKey::Kill(context.clone(), intent, owner.driver)),
            _ => None,
        };
        self.requests
            .extend(wanted.map(|wanted| (of.incarnation, wanted)));
    }

    /// Checks an effect that a process requests.
    pub(super) fn wants(&mut self, at: Time, process: &Process, effect: &Effect) -> CheckResult {
        let (wanted, pause) = match effect {
            Effect::Launch { context, intent } => {
                (EffectKey::Launch(context.id.clone(), *intent), OTHERS)
            }
            Effect::Kill {
                context,
                intent,
                owner,
            } => {
                let wanted = EffectKey::Kill(context.clone(), *intent, owner.driver);
                (wanted, KILLS)
            }
            Effect::StartEngine { .. } => (EffectKey::StartEngine, OTHERS),
            Effect::StopEngine => (EffectKey::StopEngine, OTHERS),
            Effect::StartJob { job } => (EffectKey::StartJob(job.id.clone()), OTHERS),
            Effect::KillJob { job } => (EffectKey::KillJob(job.clone()), OTHERS),
            Effect::Verify { .. }
            | Effect::DeleteObjects { .. }
            | Effect::Lease { .. }
            | Effect::Adopt { .. } => {
                return Ok(());
            }
        };
        let mut requests = self.requests.iter();
        let request =
            requests.position(|(of, key)| *of == process.identity.incarnation && *key == wanted);
        if let Some(index) = request {
            self.requests.swap_remove(index);
            return Ok(());
        }
        let clock = process.clock;
        let recent = self.recent.entry(process.identity.incarnation).or_default();
        recent.retain(|(_, last)| clock.since(*last) < KILLS);
        let known = recent.iter_mut().find(|(key, _)| *key == wanted);
        let ago = known.as_ref().map(|(_, last)| clock.since(*last));
        ensure!(
            NAME,
            at,
            ago.is_none_or(|ago| ago >= pause),
            "again",
            "{} tried to {} again after only {:.3?}",
            process.name,
            describe::effect(effect),
            ago.unwrap_or_default()
        );
        match known {
            Some((_, last)) => *last = clock,
            None => recent.push((wanted, clock)),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::BoundedResources;
    use super::*;
    use crate::oracle::support::history::{History, owner_of};
    use doyen_core::input::Input;
    use doyen_core::output::{ClusterEvent, Output, TakenBy};
    use doyen_core::records::singleton::Epoch;

    #[test]
    fn kill_repeats_after_interval_or_takeover() {
        let kill = Output::Effect(Effect::Kill {
            context: ContextId::new("a"),
            intent: IntentNumber(2),
            owner: owner_of(1),
        });
        for (millis, taken, good) in [
            (5_000, false, true),
            (4_000, false, false),
            (4_000, true, true),
        ] {
            let mut history = History::cluster(BoundedResources::default(), vec![]);
            history.input(1, &Input::Timeout).output(1, &kill);
            if taken {
                let epoch = Epoch(3);
                let by = TakenBy::Grant;
                history.event(1, ClusterEvent::OfficeTaken { epoch, by });
            }
            history.wait(millis).input(1, &Input::Timeout);
            history.output(1, &kill);
            let found = history.verdict().err().map(|found| found.fingerprint);
            let expected = (!good).then(|| "bounded_resources/again".to_owned());
            assert_eq!(found, expected, "{millis} ms, {taken}");
        }
    }

    #[test]
    fn job_kill_not_repeated_immediately() {
        for (other, good) in [("other", true), ("job", false)] {
            let mut history = History::cluster(BoundedResources::default(), vec![]);
            history.launches(1, "a", 1, 1);
            history.input(101, &Input::Timeout);
            for job in ["job", other] {
                let job = JobId::new(job);
                history.output(101, &Output::Effect(Effect::KillJob { job }));
            }
            assert_eq!(history.verdict().is_ok(), good);
        }
    }
}
