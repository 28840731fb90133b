//! Generated runs whose jobs are supervised applications (rule J8).

use doyen_sim::backend::direct::Direct;
use doyen_sim::judge::Verdict;
use doyen_sim::run::trial::trial;
use doyen_sim::schedule::fairness;
use doyen_sim::schedule::generate::generate;
use doyen_sim::schedule::generate::profile::Profile;
use doyen_sim::schedule::model::{Request, Schedule};

/// Supervises every job that can be, and makes most of them fail. Returns how many there are.
fn supervise(schedule: &mut Schedule) -> usize {
    let mut count = 0;
    for request in &mut schedule.workload {
        if let Request::Submit {
            sync: false,
            invalid: false,
            fails,
            job,
            ..
        } = &mut request.what
            && !["restart", "rows", "binary", "fit"]
                .iter()
                .any(|name| request.rest.contains_key(*name))
        {
            // By its name, so that a repeated request stays the same.
            let draw: u32 = job.bytes().map(u32::from).sum();
            *fails |= !draw.is_multiple_of(3);
            request
                .rest
                .insert("supervise".to_owned(), (draw % 4).into());
            count += 1;
        }
    }
    schedule.phases.end = fairness::end(schedule);
    count
}

#[test]
fn supervised_applications_violate_no_oracle() {
    let seeds = std::env::var("DOYEN_TEST_SEEDS").unwrap_or_else(|_| "0..20".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    let profile = Profile::default().validate().unwrap();
    let mut passed = 0;
    let mut violations = Vec::new();
    for seed in first.parse::<u64>().unwrap()..end.parse().unwrap() {
        let mut schedule = generate(seed, &profile);
        if supervise(&mut schedule) > 0 {
            match trial(&Direct, &schedule).unwrap().verdict {
                Verdict::Pass => passed += 1,
                Verdict::Undecided(_) => {}
                Verdict::Violation(violation) => violations.push(format!("{seed}: {violation:?}")),
            }
        }
    }
    assert!(
        passed > 0 && violations.is_empty(),
        "{passed} passed\n{}",
        violations.join("\n")
    );
}
