//! The `grapevine` program. The crate `grapevine-cli` does all the work.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    grapevine_cli::run()
}
