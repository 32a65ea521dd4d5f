//! The `grapevine` program. The crate `grapevine-cli` does all the work.

use std::process::ExitCode;

// On Linux, mimalloc replaces `malloc`. That is faster than `MiMalloc`, which asks for a special
// alignment each time.
#[cfg_attr(not(target_os = "linux"), global_allocator)]
static _ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    grapevine_cli::run()
}
