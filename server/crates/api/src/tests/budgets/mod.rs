//! Holds every route, an idle site and a failover to the budgets of store operations in `budgets.md`.
//!
//! The doors, the service and core are the program's. Network, store, engines and time are simulated.
//!
//! So the counts do not depend on the machine. A test fails if a count is above its budget or below
//! half of it, and then prints the operations. It also fails if a route of the REST API, of Livy's
//! or of the console has no row: add a request to `requests.txt`.
//!
//! ```sh
//! cargo xtask test --without-spark -- budgets::
//! UPDATE_BOOK=1 cargo xtask test --without-spark -- budgets::   # writes the counts
//! ```
//!
//! # What is counted
//!
//! - An operation is a read, a commit or a list of folders, by any server or driver. On PostgreSQL
//!   it is one statement, which commits can share; on ZooKeeper it can be several requests. What a
//!   request causes within 150 ms after its response counts too, such as the start of a batch's
//!   context.
//! - Round trips count until the response. For a failover they count until the new singleton holder
//!   serves, and the operations for 3 s more.
//! - Concurrent operations run in one fixed order. On a real store a read can lose a race and be
//!   repeated: a job with direct access then costs one read more.
//!
//! # What is not counted
//!
//! - The heartbeats of a store's connection. On PostgreSQL they are one empty statement every 3 s
//!   for each server, and for each driver with direct access.
//! - With stored tokens, each server's read of two records a second.
//! - The logs and progress that drivers publish, quota checks, Spark Connect, and the background
//!   tasks that `server/src/app/` starts, such as sweeps and health probes.
//!
//! # The site
//!
//! - It has three servers and a column's number of idle contexts, whose drivers reach the stores
//!   through the servers unless the column says `direct`. It has a few binaries, sessions and jobs,
//!   all of the current hour: a list also reads the records that it shows.
//! - A request goes to a server that does not hold the singleton, and has cached no list or job.
//!   `GET /jobs` and the second unknown name follow a like request.
//! - A request succeeds unless its row says otherwise. Jobs and queries have `sync=true`, a drain
//!   has `cordon=true`, and a reset stops one context. The servers have logins from the first row
//!   that says so.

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
