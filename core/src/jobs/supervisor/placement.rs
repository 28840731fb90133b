//! Chooses the server that launches a driver, and reaches that server's host (rule E10).

use super::Supervisor;
use super::contexts::ContextRecords;
use crate::identity::{CallId, ContextId, Identity};
use crate::input::{EffectReport, Verdict};
use crate::jobs::agent::verify_here;
use crate::jobs::application::is_cluster_mode;
use crate::jobs::purpose::NodeHandle;
use crate::jobs::settings::ContextSettings;
use crate::planted::planted;
use crate::records::context::{ContextRecord, Intent, IntentKind, IntentNumber, Owner};
use crate::time::Time;
use crate::wire::{Message, Placement};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// A server must confirm a launch within this time. Servers of release 0.1 never confirm.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// How long no driver is placed on a server after one of its launches failed.
const AVOID_FOR: Duration = Duration::from_secs(60);

/// The holder's in-memory state for placing drivers.
#[derive(Clone, Debug, Default)]
pub(super) struct Placer {
    /// The servers chosen for creations that are being committed, so that a burst is spread too.
    pending: BTreeMap<ContextId, String>,
    /// Servers whose launch failed, and until when they are avoided.
    avoided: BTreeMap<Identity, Time>,
}

/// A launch that this holder requested from another server.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delegation {
    intent: IntentNumber,
    /// When it counts as failed, unless a driver has taken the context.
    until: Time,
}

impl Supervisor {
    /// Gives a context the intent to launch a driver, on the server that its settings select.
    pub(super) fn place(
        &mut self,
        node: &NodeHandle<'_>,
        context: &mut ContextRecord,
        number: IntentNumber,
    ) {
        let settings = ContextSettings::parse(&context.settings);
        let mut launcher = node.me().clone();
        // A gateway of release 0.1 sets no placement, so the holder launches such a driver itself.
        // M1: it also does in cluster mode, where the cluster manager chooses the host.
        if let Some(placement) = settings.text("doyen.placement")
            && !is_cluster_mode(&context.settings)
        {
            launcher = self.choose(node, context, placement).clone();
            let server = launcher.address.to_string();
            self.placer
                .pending
                .insert(context.id.clone(), server.clone());
            let local = self.local(&context.id);
            local.placed = Some(number);
            if local.since_of.is_none() {
                local.since = node.now();
            }
            context.set_server(&server);
        }
        context.intent = Some(Intent {
            number,
            since: node.store_time(),
            kind: IntentKind::Launch { launcher },
        });
    }

    fn choose<'a>(
        &mut self,
        node: &'a NodeHandle<'_>,
        context: &ContextRecord,
        placement: &str,
    ) -> &'a Identity {
        let (busy, live) = (&self.busy_calls, &self.view.contexts);
        let is_pending =
            |id: &ContextId| busy.contains_key(&CallId::new(id.as_str())) && !live.contains_key(id);
        self.placer.pending.retain(|id, _| is_pending(id));
        self.placer.avoided.retain(|_, until| node.now() < *until);

        let load = |member: &&Identity| {
            let address = member.address.to_string();
            let pending = self.placer.pending.values();
            pending.filter(|server| **server == address).count()
                + self.view.placed_on(&address, &context.id)
        };
        let available = node.members().iter().filter(|member| {
            planted!(PlacesOnLeaving => return node.is_alive(member));
            node.is_alive(member)
                && !node.is_leaving(member)
                && !self.placer.avoided.contains_key(member)
        });
        // Ties go to the oldest server. If no server is available, the holder chooses itself.
        let chosen = match placement {
            "local" if !node.is_leaving(node.me()) => None,
            "pack" => available.min_by_key(|member| Reverse(load(member))),
            _ => available.min_by_key(load),
        };
        chosen.unwrap_or_else(|| node.me())
    }

    /// Requests from another server a launch that no driver has taken yet. Returns the deadline for
    /// that driver, or `None` if the launch must be superseded.
    pub(super) fn delegate(
        &mut self,
        node: &mut NodeHandle<'_>,
        records: &ContextRecords,
        launcher: &Identity,
    ) -> Option<Time> {
        let (context, intent) = (&records.context.value, records.owner.value.intent);
        let now = node.now();
        let local = self.local(&context.id);
        let limit = local.since.after(super::VERIFY_EVERY);
        planted!(InheritedLaunchAwaited if local.placed != Some(intent) =>
            let limit = local.since.after(node.times().driver_take));
        let until = match local.delegation.filter(|known| known.intent == intent) {
            Some(known) => known.until,
            None if local.placed == Some(intent) => {
                let until = now.after(CONFIRM_TIMEOUT);
                local.delegation = Some(Delegation { intent, until });
                let request = Placement::Launch(Box::new(context.clone()));
                node.send(launcher, Message::Placement(Box::new(request)));
                until
            }
            // An earlier holder recorded it, and may have launched it.
            None => limit,
        };
        let until = until.min(limit);
        if node.is_alive(launcher) && now < until {
            return Some(until);
        }
        self.placer
            .avoided
            .insert(launcher.clone(), now.after(AVOID_FOR));
        None
    }

    /// Handles another server's placement response. Requests are ignored: the agent handles them.
    pub(crate) fn responded(
        &mut self,
        node: &mut NodeHandle<'_>,
        from: &Identity,
        response: &Placement,
    ) {
        match response {
            Placement::Launched {
                context,
                intent,
                error,
            } => {
                let local = self.locals.get_mut(context);
                let delegation = local.and_then(|local| local.delegation.as_mut());
                let Some(delegation) = delegation.filter(|known| known.intent == *intent) else {
                    return;
                };
                delegation.until = match error {
                    None => node.now().after(super::VERIFY_EVERY),
                    Some(error) => {
                        let server = &from.address;
                        node.warn(&format!("{server} did not launch the driver of context {context}, so another server does: {error}"));
                        node.now()
                    }
                };
                self.has_changes = true;
            }
            Placement::Dead {
                context,
                driver,
                last_output,
            } => {
                let report = EffectReport::Verified {
                    context: context.clone(),
                    driver: Some(*driver),
                    verdict: Verdict::Dead,
                    last_output: last_output.clone(),
                };
                self.reported(node, &report);
            }
            Placement::Launch(_) | Placement::Verify { .. } => {}
        }
    }

    /// Checks a driver, or kills it if `kill` has an intent, both on this host and through the
    /// server that launched it. If that server is gone, asks all servers, since another may run on
    /// its host.
    pub(super) fn reach(
        &self,
        node: &mut NodeHandle<'_>,
        id: &ContextId,
        owner: &Owner,
        kill: Option<IntentNumber>,
    ) {
        let (context, owner) = (id.clone(), owner.clone());
        let record = self.view.contexts.get(id);
        if let Some(server) = record.and_then(|record| record.value.server()) {
            let mut members = node.members().to_vec();
            members.retain(|member| node.is_alive(member));
            if members
                .iter()
                .any(|member| member.address.to_string() == server)
            {
                members.retain(|member| member.address.to_string() == server);
            }
            members.retain(|member| member != node.me());
            for member in members {
                let (context, owner) = (context.clone(), owner.clone());
                let request = Placement::Verify {
                    context,
                    owner,
                    kill,
                };
                node.send(&member, Message::Placement(Box::new(request)));
            }
        }
        verify_here(node, context, owner, kill);
    }
}
