//! The `doyen-sim` program: see `doyen-sim --help`.

use std::process::ExitCode;

/// A run makes many small allocations, which take a tenth of its time with the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    doyen_sim::cli::main()
}
