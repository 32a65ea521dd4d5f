//! The settings of the log of a process.

#[cfg(feature = "clap")]
use super::allowed::log_level;

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
pub enum LogFormat {
    /// One readable line, coloured on a terminal.
    Human,
    /// One JSON object per line.
    Json,
}

/// The settings of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
#[cfg_attr(feature = "clap", command(next_help_heading = "Log"))]
pub struct LogConfig {
    /// Format of the log lines on standard error
    ///
    /// Default: human on a terminal, else json
    #[cfg_attr(feature = "clap", arg(long, value_name = "FORMAT"))]
    pub log_format: Option<LogFormat>,
    /// Log level; without it, `RUST_LOG` is used
    ///
    /// Default: info; warn under dev
    #[cfg_attr(feature = "clap", arg(long, value_name = "LEVEL", value_parser = log_level()))]
    pub log_level: Option<String>,
}
