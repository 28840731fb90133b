//! Simpler forms of the parts of a schedule, the simplest first.

use crate::schedule::model::{
    At, Fault, FaultKind, Request, Schedule, ScheduledRequest, StoreProfile, Target,
};
use std::collections::BTreeMap;

/// Simpler forms of a fault: without an end, at a rounder time, shorter, milder, with fewer
/// targets.
pub(super) fn faults(fault: &Fault) -> Vec<Fault> {
    let mut forms = Vec::new();
    let with = |change: &dyn Fn(&mut Fault)| {
        let mut form = fault.clone();
        change(&mut form);
        form
    };
    if fault.until.is_some() {
        forms.push(with(&|form| form.until = None));
    }
    for at in rounder(fault.at) {
        forms.push(with(&|form| {
            form.at = at;
            let lasts = fault.until.map(|until| until.0.saturating_sub(fault.at.0));
            form.until = lasts.map(|lasts| At(at.0.saturating_add(lasts)));
        }));
    }
    if let Some(until) = fault.until {
        let lasts = until.0.saturating_sub(fault.at.0);
        for shorter in [lasts / 4, lasts / 2] {
            let end = At(fault.at.0.saturating_add(shorter)).rounded_up();
            if end < until {
                forms.push(with(&|form| form.until = Some(end)));
            }
        }
        for end in rounder(until).into_iter().filter(|end| *end > fault.at) {
            forms.push(with(&|form| form.until = Some(end)));
        }
    }
    for kind in milder(&fault.kind).into_iter().chain(narrower(&fault.kind)) {
        forms.push(with(&|form| form.kind = kind.clone()));
    }
    forms
}

/// The fault with one target less. No list is emptied, since an empty list means all.
fn narrower(kind: &FaultKind) -> Vec<FaultKind> {
    let mut forms = Vec::new();
    for (place, list) in kind.clone().lists_mut().into_iter().enumerate() {
        for index in (0..list.len()).filter(|_| list.len() > 1) {
            let mut form = kind.clone();
            form.lists_mut()[place].remove(index);
            forms.push(form);
        }
    }
    forms
}

/// The schedule without a server, unless it is the last. Its requests go to the first server. A
/// fault aimed only at it still names it, so that `check` refuses the result.
pub(super) fn without_server(schedule: &Schedule, index: usize) -> Option<Schedule> {
    let mut form = schedule.clone();
    let name = form.servers.remove(index).name;
    let first = Target::Named(form.servers.first()?.name.clone());
    for server in &mut form.servers {
        server.seed_list.retain(|seed| *seed != name);
    }
    let gone = Target::Named(name);
    for request in form
        .workload
        .iter_mut()
        .filter(|request| request.of == gone)
    {
        request.of = first.clone();
    }
    let faults = form.faults.iter_mut();
    let lists = faults.flat_map(|fault| fault.kind.lists_mut());
    for list in lists.filter(|list| list.len() > 1) {
        list.retain(|target| *target != gone);
    }
    Some(form)
}

/// A link with fewer defects, an earlier crash point, or a partition that only drops packets.
fn milder(kind: &FaultKind) -> Vec<FaultKind> {
    let mut forms = Vec::new();
    let mut push = |form: FaultKind| {
        if form != *kind {
            forms.push(form);
        }
    };
    match kind.clone() {
        FaultKind::Cut { topology, .. } => push(FaultKind::Cut {
            topology,
            refuses: false,
        }),
        FaultKind::Flap {
            topology, refuses, ..
        } => push(FaultKind::Cut { topology, refuses }),
        FaultKind::Link { .. } => milder_links(kind).into_iter().for_each(&mut push),
        FaultKind::CrashLoop { target, .. } => push(FaultKind::Crash { target }),
        FaultKind::AtAct { nth, .. } => {
            for earlier in [1, nth / 2, nth.saturating_sub(1)] {
                let mut form = kind.clone();
                if let FaultKind::AtAct { nth, .. } = &mut form {
                    *nth = earlier.max(1);
                }
                push(form);
            }
        }
        // The others are as mild as their kind can be.
        _ => {}
    }
    forms
}

/// A link with one defect less.
fn milder_links(kind: &FaultKind) -> Vec<FaultKind> {
    let FaultKind::Link {
        from,
        to,
        latency,
        jitter,
        loss,
        burst,
        duplicate,
        reorder,
    } = kind.clone()
    else {
        return Vec::new();
    };
    let milder = [
        (At(0), jitter, loss, burst, duplicate, reorder),
        (latency, At(0), loss, burst, duplicate, reorder),
        (latency, jitter, 0, 0, duplicate, reorder),
        (latency, jitter, loss, 0, duplicate, reorder),
        (latency, jitter, loss, burst, 0, reorder),
        (latency, jitter, loss, burst, duplicate, 0),
    ];
    let link = |(latency, jitter, loss, burst, duplicate, reorder)| FaultKind::Link {
        from: from.clone(),
        to: to.clone(),
        latency,
        jitter,
        loss,
        burst,
        duplicate,
        reorder,
    };
    milder.into_iter().map(link).collect()
}

/// Simpler forms of a request: without a key, at a rounder time, a shorter job that succeeds.
pub(super) fn requests(request: &ScheduledRequest) -> Vec<ScheduledRequest> {
    let mut forms = Vec::new();
    if request.key.is_some() {
        let key = None;
        forms.push(ScheduledRequest {
            key,
            ..request.clone()
        });
    }
    for at in rounder(request.at) {
        forms.push(ScheduledRequest {
            at,
            ..request.clone()
        });
    }
    if let Request::Submit {
        context,
        job,
        lasts,
        sync,
        fails,
        invalid,
        adhoc,
    } = &request.what
    {
        let form = |lasts, sync, fails, invalid| ScheduledRequest {
            what: Request::Submit {
                context: context.clone(),
                job: job.clone(),
                lasts,
                sync,
                fails,
                invalid,
                adhoc: *adhoc,
            },
            ..request.clone()
        };
        if *sync || *fails {
            forms.push(form(*lasts, false, false, *invalid));
        }
        if *invalid {
            forms.push(form(*lasts, *sync, *fails, false));
        }
        for lasts in rounder(*lasts) {
            forms.push(form(lasts, *sync, *fails, *invalid));
        }
    }
    forms
}

/// Simpler forms of the whole schedule: default settings, the fast store, plain servers.
pub(super) fn wholes(schedule: &Schedule) -> Vec<Schedule> {
    let mut forms = Vec::new();
    let mut push = |change: &dyn Fn(&mut Schedule)| {
        let mut form = schedule.clone();
        change(&mut form);
        if form != *schedule {
            forms.push(form);
        }
    };
    push(&|form| form.settings = BTreeMap::new());
    for name in schedule.settings.keys() {
        push(&|form| {
            form.settings.remove(name);
        });
    }
    push(&|form| form.store = StoreProfile::Local);
    push(&|form| form.seeds = BTreeMap::new());
    for index in 0..schedule.servers.len() {
        push(&|form| form.servers[index].seed_list = Vec::new());
        push(&|form| form.servers[index].settings = BTreeMap::new());
        push(&|form| form.servers[index].start = At(0));
    }
    forms
}

/// The same time, rounder: whole tens of seconds, seconds, tenths, milliseconds.
fn rounder(at: At) -> Vec<At> {
    let mut forms: Vec<At> = [10_000_000, 1_000_000, 100_000, 1_000]
        .into_iter()
        .map(|unit| At(at.0.div_euclid(unit).saturating_mul(unit)))
        .filter(|rounded| *rounded != at)
        .collect();
    forms.dedup();
    forms
}
