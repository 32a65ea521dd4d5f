//! The arguments of `grapevine lock`.

use clap::Args;

use crate::nodes::NodeArgs;

/// Run a command while holding a lease, so that only one machine runs it at a time
///
/// Waits until no other holder has the lease, and renews the lease while the command runs. When the
/// command and all processes that it started have ended, the next holder starts at once. If the
/// lease is lost, they get SIGTERM, and SIGKILL before another holder can start. The command gets
/// its fencing token in `GRAPEVINE_FENCING_TOKEN`, and a session token for the writes of the last
/// holder in `GRAPEVINE_SESSION`. Exits with the exit code of the command, or with 75 if the lease
/// was lost. Needs Linux.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  grapevine lock nightly-report -- ./report.sh\n  \
            grapevine lock backup --ttl 60 --wait 0 -- tar czf /backup.tgz /data"
)]
pub(crate) struct Lock {
    #[command(flatten)]
    pub(super) nodes: NodeArgs,
    /// Name of the lease
    pub(super) name: String,
    /// Seconds without contact after which another machine may start
    #[arg(long, default_value_t = 15, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(3..=3_600))]
    pub(super) ttl: u64,
    /// Give up after this time [default: wait for ever]
    #[arg(long, value_name = "SECONDS")]
    pub(super) wait: Option<u64>,
    /// Name that others see as the holder [default: the host name and the process id]
    #[arg(long, value_name = "TEXT")]
    pub(super) holder: Option<String>,
    /// Be the supervisor of another `lock`, which writes to this pipe
    #[arg(long, hide = true, value_name = "PATH")]
    pub(super) supervise: Option<String>,
    /// Command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(super) command: Vec<String>,
}
