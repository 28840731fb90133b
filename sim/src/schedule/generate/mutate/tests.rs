use super::*;
use crate::schedule::format;
use crate::schedule::generate::generate;
use crate::schedule::model::{Accident, FaultKind};

/// Each schedule is a mutant of the one before it, near its heal.
fn lineage(seed: u64, profile: &ValidProfile, generations: u64) -> Vec<Schedule> {
    let (mut all, donor) = (vec![generate(seed, profile)], generate(seed + 1, profile));
    for generation in 0..generations {
        let schedule = all.last().unwrap();
        let moment = &Moment {
            at: earlier(schedule.phases.heal, At::from_secs(generation % 8)),
            target: Some(Target::DriverOf("c1".to_owned())),
            operation: None,
        };
        let donor = Parent {
            schedule: &donor,
            moment,
        };
        all.extend(mutate(
            Parent { schedule, moment },
            donor,
            generation,
            profile,
        ));
    }
    all
}

#[test]
fn mutants_can_be_saved_and_stay_small_over_many_generations() {
    for seed in 0..4 {
        let all = lineage(seed, &ValidProfile::default(), 150);
        assert!(all.len() > 140, "{}", all.len());
        let (first, last) = (&all[0], all.last().unwrap());
        assert!(last.phases.heal <= HEAL_MAX.max(first.phases.heal));
        assert!(last.faults.len() <= FAULTS_MAX.max(first.faults.len()));
        assert!(last.workload.len() <= REQUESTS_MAX.max(first.workload.len()));
        for schedule in all.iter().step_by(10) {
            let text = format::write(schedule).unwrap();
            assert_eq!(&format::read("mutant", &text).unwrap(), schedule);
        }
    }
}

#[test]
fn mutants_obey_the_profile() {
    let text = "heal = \"20s\"\nweights = { at-act = 0, pause = 0 }";
    let profile = toml::from_str::<Profile>(text).unwrap().validate().unwrap();
    for schedule in lineage(1, &profile, 100) {
        assert_eq!(schedule.phases.heal, At::from_secs(20));
        let mut kinds = schedule.faults.iter().map(|fault| fault.kind.name());
        assert!(!kinds.any(|kind| matches!(kind, "at-act" | "pause")));
    }
}

#[test]
fn the_commit_of_the_moment_often_gets_an_unknown_outcome() {
    let profile = ValidProfile::default();
    let (schedule, target) = (&generate(1, &profile), Target::Named("s1".to_owned()));
    let moment = &Moment {
        at: At(4_321_987),
        target: Some(target.clone()),
        operation: Some((Act::Commit, Some(Family::Split))),
    };
    let lost = FaultKind::AtAct {
        target,
        act: Act::Commit,
        nth: 1,
        what: Accident::LoseAnswer,
        writes: Some(Family::Split),
    };
    let parent = Parent { schedule, moment };
    let mutants = (0..300).filter_map(|seed| mutate(parent, parent, seed, &profile));
    let faults = mutants.flat_map(|mutant| mutant.faults);
    let aimed = faults.filter(|fault| fault.at == moment.at && fault.kind == lost);
    assert!(aimed.count() >= 5);
}
