//! Turns the ids in a violation's text into the names that the schedule uses.
//!
//! Oracles work with ids and print them as they are. Replacing them once, when a run has failed,
//! keeps every check free of look-ups.

use super::facts::{Facts, Process};
use crate::schedule::model::Request;
use crate::trace::observation::Observation;
use doyen_core::input::{Command, Input};
use std::collections::BTreeMap;

/// The schedule's name for each id of a job or a context operation.
#[derive(Debug, Default)]
pub(crate) struct Names {
    by_id: BTreeMap<String, String>,
}

impl Names {
    /// Notes the id that a request was given.
    pub(crate) fn observe(&mut self, observation: &Observation<'_>) {
        let (id, name) = match observation {
            Observation::Asked {
                what: Request::Submit { job, .. },
                job: Some(id),
                ..
            } => (id.as_str(), job.as_str()),
            Observation::Input {
                input: Input::Command(command),
                ..
            } => match command.unpinned() {
                Command::Call { call, .. } => (call.id.as_str(), call.operation.context_name()),
                _ => return,
            },
            _ => return,
        };
        self.by_id.insert(id.to_owned(), name.to_owned());
    }

    /// The text with names for processes, contexts and jobs. The first mention of a context or a
    /// job keeps its id, by which it is found in a trace and on the explain page.
    pub(crate) fn apply(&self, text: &str, facts: &Facts) -> String {
        let mut text = text.to_owned();
        for process in facts.processes() {
            let name = process_name(process, facts);
            text = text.replace(&process.identity.to_string(), &name);
            text = text.replace(&process.identity.incarnation.to_string(), &name);
        }
        let mut names: BTreeMap<&str, &str> = BTreeMap::new();
        names.extend(
            self.by_id
                .iter()
                .map(|(id, name)| (id.as_str(), name.as_str())),
        );
        let contexts = facts.records.contexts.iter().chain(&facts.records.ended);
        names.extend(contexts.map(|(id, context)| (id.as_str(), context.value.name.as_str())));
        for (id, name) in names {
            // An id within the path of a record stays as it is.
            let id = format!(" {id}");
            let name = format!(" {name}");
            if let Some((before, after)) = text.split_once(&id) {
                text = format!("{before}{name} (id{id}){}", after.replace(&id, &name));
            }
        }
        text
    }
}

/// The name of a process's node, with the number of the incarnation if the node had several.
fn process_name(process: &Process, facts: &Facts) -> String {
    let at_node = || {
        facts
            .processes()
            .iter()
            .filter(|other| other.node == process.node)
    };
    match at_node().position(|other| other.identity == process.identity) {
        Some(index) if at_node().count() > 1 => {
            format!("{} (incarnation {})", process.name, index + 1)
        }
        _ => process.name.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::process::no_panic::NoPanic;
    use crate::oracle::support::history::{History, server};
    use crate::schedule::model::At;
    use crate::trace::observation::NodeId;
    use doyen_core::identity::JobId;
    use doyen_core::input::RequestId;

    #[test]
    fn only_restarted_processes_are_numbered() {
        let mut history = History::cluster(NoPanic, Vec::new());
        history.dies(&server(2, 1)).begins(2, 2);
        let text = format!(
            "{} downed {} but kept {}",
            server(1, 1),
            server(2, 1),
            server(2, 2).incarnation
        );
        assert_eq!(
            Names::default().apply(&text, &history.facts),
            "s1 downed s2 (incarnation 1) but kept s2 (incarnation 2)"
        );
    }

    #[test]
    fn job_keeps_its_id_once() {
        let history = History::cluster(NoPanic, Vec::new());
        let submit = Request::Submit {
            context: "c1".to_owned(),
            job: "early".to_owned(),
            lasts: At::default(),
            sync: false,
            fails: false,
            invalid: false,
            adhoc: false,
        };
        let mut names = Names::default();
        names.observe(&Observation::Asked {
            node: NodeId(1),
            request: RequestId(1),
            what: &submit,
            key: None,
            job: Some(&JobId::new("018b")),
            deadline: history.now(),
        });
        assert_eq!(
            names.apply("job 018b ran, then job 018b in `done/018b`", &history.facts),
            "job early (id 018b) ran, then job early in `done/018b`"
        );
    }
}
