//! Holds every route, an idle site and a failover to the book's budgets of store operations.
//!
//! The doors, the service and core are the program's. Network, store, engines and time are simulated.

mod engine;
mod provider;
mod relay;
mod script;
mod seams;
mod site;
mod store;
mod table;

use doyen_config::features::driver_access::DriverAccess;
use doyen_support::time::now;
use script::Script;
use site::Site;

fn check(column: usize, contexts: usize, access: DriverAccess) {
    let text = std::fs::read_to_string("src/tests/budgets/requests.txt").unwrap();
    let is_command = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let lines: Vec<_> = text.lines().filter(is_command).collect();
    loop {
        let hour = now().hour();
        let mut script = Script::new(Site::start(access), contexts);
        for block in lines.chunk_by(|_, next| next.starts_with(' ')) {
            script.run(block);
        }
        // Jobs lie in a folder for each hour of the real clock, and the budgets are for one folder.
        if now().hour() == hour {
            return table::check(column, &script.measurements);
        }
    }
}

#[test]
fn ten_contexts_with_direct_access() {
    check(1, 10, DriverAccess::Direct);
}

#[test]
fn ten_contexts() {
    check(2, 10, DriverAccess::Servers);
}

#[test]
fn a_thousand_contexts() {
    check(3, 1_000, DriverAccess::Servers);
}
