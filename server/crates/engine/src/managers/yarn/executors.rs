//! The executors of earlier attempts (rule E14). On YARN an application includes its executors.

use super::Yarn;
use super::report::{self, Report};
use crate::managers::manager::{Application, Manager, State};
use doyen_core::jobs::application::executors::{Earlier, ExecutorState, Executors};
use serde::Deserialize;
use serde_json::Value;

impl Yarn {
    pub(super) async fn executors_of(&self, earlier: &Earlier) -> anyhow::Result<Vec<Executors>> {
        let listed = self.applications().await;
        let ids = listed.iter().flatten().map(|app| app.id.as_str());
        let Some(mut missing) = earlier
            .missing_from(ids)
            .filter(|missing| report::is_id(&missing.id))
        else {
            return Ok(of_earlier(listed?, earlier));
        };
        let answer = self.get(&format!("apps/{}", missing.id)).await;
        let answer = answer.ok().map(|answer| answer.body);
        if answer
            .as_ref()
            .is_some_and(|answer| is_foreign(answer, earlier))
        {
            return Ok(of_earlier(listed?, earlier));
        }
        // A list may be denied or filtered where a kill by id still works.
        if !answer.as_ref().is_some_and(has_ended) {
            missing.state = ExecutorState::Running;
        }
        if let Err(why) = &listed {
            missing.detail = format!("{why:#}");
        }
        let mut executors = of_earlier(listed.unwrap_or_default(), earlier);
        executors.push(missing);
        Ok(executors)
    }
}

/// Whether the ResourceManager has ended or forgotten it, so that another kill would not help.
fn has_ended(answer: &Value) -> bool {
    answer.is_null()
        || answer["app"]["state"]
            .as_str()
            .is_some_and(report::is_terminal)
}

/// A driver may have reported any id, also another spelling of one that is listed.
fn is_foreign(answer: &Value, earlier: &Earlier) -> bool {
    let report = Report::deserialize(&answer["app"]).unwrap_or_default();
    report
        .tag()
        .is_some_and(|tag| !earlier.includes(&report.id, Some(tag)))
}

/// An exit can be confirmed only for a short time. So of the applications that have ended, only the
/// latest counts as lost: the attempt after each of the others has checked that one.
fn of_earlier(mut applications: Vec<Application>, earlier: &Earlier) -> Vec<Executors> {
    applications.retain(|app| earlier.includes(&app.id, Some(app.tag)));
    // `application_<cluster>_<number>`, whose number has at least four digits.
    let ids = applications.iter().map(|app| &app.id);
    let latest = ids.max_by_key(|id| (id.len(), *id)).cloned();
    let executors = |app: Application| {
        let state = match app.state {
            State::Lost if latest.as_ref() == Some(&app.id) => ExecutorState::Lost,
            State::Lost => return None,
            State::Exited => ExecutorState::Gone,
            _ => ExecutorState::Running,
        };
        Some(Executors::new(app.id, Some(app.tag), state, app.detail))
    };
    applications.into_iter().filter_map(executors).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_application_id_is_ignored() {
        let earlier = Earlier::new("doyen_1_2_5_4".parse().unwrap(), None);
        let tagged = |tags: &str| serde_json::json!({"app": {"applicationTags": tags}});
        assert!(is_foreign(&tagged("doyen,doyen_1_3_1_4"), &earlier));
        assert!(!is_foreign(&tagged("doyen,doyen_1_2_1_4"), &earlier));
        assert!(!report::is_id("application_7_0001/../../info"));
    }

    #[test]
    fn older_application_causes_no_warning() {
        let tag = |intent: u32| format!("doyen_1_2_{intent}_4").parse().unwrap();
        let application = |intent, state| {
            Application::new(
                format!("application_7_000{intent}"),
                tag(intent),
                state,
                String::new(),
            )
        };
        let listed = vec![
            application(1, State::Lost),
            application(2, State::Running),
            application(3, State::Lost),
            application(4, State::Waiting),
        ];
        let found = of_earlier(listed, &Earlier::new(tag(4), None));
        let found: Vec<_> = found.iter().map(|it| (&it.id[14..], it.state)).collect();
        assert_eq!(
            found,
            [
                ("0002", ExecutorState::Running),
                ("0003", ExecutorState::Lost)
            ]
        );
    }
}
