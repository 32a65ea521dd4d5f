//! The settings of the log of a process.

use super::{
    allowed::{choice, log_level},
    setting::settings,
};

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One readable line, coloured on a terminal.
    Human,
    /// One JSON object per line.
    Json,
}

settings! {
    /// The settings of the log.
    pub struct LogConfig;

    ["Log"]
    /// Format of the log lines on standard error
    ///
    /// Default: human on a terminal, else json
    log_format: Option<LogFormat>, "FORMAT",
        choice(&[("human", LogFormat::Human), ("json", LogFormat::Json)]);
    /// Log level; without it, `RUST_LOG` is used
    ///
    /// Default: info; warn under dev
    log_level: Option<String>, "LEVEL", log_level();
}
