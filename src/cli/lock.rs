//! `grapevine lock`: runs a command on one machine at a time.
//!
//! It must end all processes of the command before the lease ends, also those that have detached.
//! It finds them with calls that only Linux has, so it refuses to run on other systems.

mod args;
#[cfg(target_os = "linux")]
mod descendants;
#[cfg(target_os = "linux")]
mod holder;
#[cfg(target_os = "linux")]
mod job;
#[cfg(target_os = "linux")]
mod supervisor;

pub(super) use self::args::Lock;

#[cfg(not(target_os = "linux"))]
impl Lock {
    #[expect(clippy::unused_async, reason = "it has the signature of Linux")]
    pub(super) async fn run(self) -> anyhow::Result<std::process::ExitCode> {
        anyhow::bail!(
            "`lock` needs Linux; on this system, hold the lease with a client library or /v1/leases"
        )
    }
}
