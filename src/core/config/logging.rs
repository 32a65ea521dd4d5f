//! Writes log lines to standard error: readable lines for people on a terminal, JSON for programs.
//!
//! Logging starts once in a process, before anything is opened. Standard output stays free for the
//! results of commands. The log level can be changed while the process runs ([`set_level`]). This
//! module must not know what is logged.

use std::{
    borrow::Cow,
    env,
    io::{self, IsTerminal as _},
    sync::{Mutex, OnceLock},
};

use tracing::subscriber::set_global_default;
use tracing_subscriber::{EnvFilter, Registry, fmt, layer::SubscriberExt as _, reload};

use crate::{LogConfig, LogFormat, allowed::is_log_level};

/// Sends log lines to standard error from now on. Does nothing if the process has a logger already.
///
/// Follows the settings `log_format` and `log_level`. Without `log_format`, the format depends
/// on whether standard error is a terminal. Without `log_level`, the level comes from
/// `RUST_LOG`, or else is `level`.
pub fn start(config: &LogConfig, level: &str) {
    let format = match config.log_format {
        Some(format) => format,
        None if io::stderr().is_terminal() => LogFormat::Human,
        None => LogFormat::Json,
    };
    let from_environment = || env::var(EnvFilter::DEFAULT_ENV).ok();
    let first = (config.log_level.clone())
        .or_else(|| from_environment().filter(|text| EnvFilter::try_new(text).is_ok()))
        .unwrap_or_else(|| level.to_owned());
    let (filter, handle) = reload::Layer::new(filter(&first));
    let filtered = tracing_subscriber::registry().with(filter);
    let lines = fmt::layer().with_writer(|| Lines);
    // Records of the `log` crate stay out: the WebSocket library writes whole messages there.
    let started = match format {
        LogFormat::Human => {
            let lines = lines.with_ansi(io::stderr().is_terminal());
            set_global_default(filtered.with(lines))
        }
        LogFormat::Json => set_global_default(filtered.with(lines.json().flatten_event(true))),
    };
    if started.is_ok() {
        let now = Mutex::new(first.clone());
        let _only_once = LOG_STATE.set(LogState { handle, first, now });
    }
}

/// Returns the filter for a log level. Two libraries stay quiet unless `level` names them.
///
/// chitchat would log a warning for every datagram of a foreign cluster; the node itself logs that
/// once a minute. openraft would log an error for every message that a voter does not answer.
fn filter(level: &str) -> EnvFilter {
    if level.eq_ignore_ascii_case("off") {
        return EnvFilter::new(level);
    }
    // A later directive replaces an earlier one for the same module.
    EnvFilter::new(format!("chitchat=error,openraft=off,{level}"))
}

/// Writes each event to standard error as one line, so that a name or a key with a line end cannot
/// forge another line. Escape sequences that colour a line stay; `tracing-subscriber` has escaped
/// those in the logged values.
struct Lines;

impl io::Write for Lines {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let mut out = io::stderr().lock();
        match str::from_utf8(event) {
            Ok(text) => out.write_all(one_line(text).as_bytes())?,
            Err(_) => out.write_all(event)?,
        }
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Escapes all line ends and control characters in `event`, except the line end at its end.
fn one_line(event: &str) -> Cow<'_, str> {
    let (text, end) = event
        .strip_suffix('\n')
        .map_or((event, ""), |text| (text, "\n"));
    let line = escaped(text, |character| match character {
        '\t' | '\u{1b}' => false,
        '\u{2028}' | '\u{2029}' => true,
        character => character.is_control(),
    });
    match line {
        Cow::Borrowed(_) => event.into(),
        Cow::Owned(line) => (line + end).into(),
    }
}

/// Replaces the characters for which `is_harmful` is true by their JSON escapes.
pub fn escaped(text: &str, is_harmful: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&is_harmful) {
        return text.into();
    }
    let characters = text.chars().map(|character| {
        if is_harmful(character) {
            format!("\\u{:04x}", u32::from(character))
        } else {
            character.into()
        }
    });
    characters.collect::<String>().into()
}

/// The logger of this process, once it has started.
static LOG_STATE: OnceLock<LogState> = OnceLock::new();

struct LogState {
    handle: reload::Handle<EnvFilter, Registry>,
    first: String,
    now: Mutex<String>,
}

/// The reason why the log level could not be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum LogLevelError {
    /// The text is neither a level nor a list of levels by module.
    #[error(
        "{0:?} is not a log level; use off, error, warn, info, debug or trace, or levels by module such as info,grapevine=debug"
    )]
    NotAllowed(String),
    /// The node is part of a program that has its own logger, or none.
    #[error(
        "the log level cannot be changed here, because this process did not start Grapevine's logger"
    )]
    NotOurs,
}

/// Returns the current log level, or levels by module.
pub fn level() -> Result<String, LogLevelError> {
    let running = LOG_STATE.get().ok_or(LogLevelError::NotOurs)?;
    let now = running.now.lock().expect("no holder of the lock panics");
    Ok(now.clone())
}

/// Changes the log level of the whole process. `None` restores the level of the start.
pub fn set_level(level: Option<&str>) -> Result<(), LogLevelError> {
    let running = LOG_STATE.get().ok_or(LogLevelError::NotOurs)?;
    let level = level.unwrap_or(&running.first);
    // The level of the start may come from the environment, which allows more than the settings do.
    if level != running.first && !is_log_level(level) {
        return Err(LogLevelError::NotAllowed(level.to_owned()));
    }
    let mut now = running.now.lock().expect("no holder of the lock panics");
    if running.handle.reload(filter(level)).is_err() {
        return Err(LogLevelError::NotOurs);
    }
    tracing::info!(log_level = level, "the log level was changed");
    level.clone_into(&mut now);
    Ok(())
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn noisy_libraries_stay_quiet_at_every_level_that_does_not_name_them() {
        // The results for an error of openraft, and for a warning and an error of chitchat.
        let enabled = |level| {
            let logger = tracing_subscriber::registry().with(filter(level));
            tracing::subscriber::with_default(logger, || {
                [
                    tracing::enabled!(target: "openraft::core", Level::ERROR),
                    tracing::enabled!(target: "chitchat::server", Level::WARN),
                    tracing::enabled!(target: "chitchat::server", Level::ERROR),
                ]
            })
        };
        assert_eq!(enabled("warn"), [false, false, true]);
        assert_eq!(enabled("debug,grapevine=trace"), [false, false, true]);
        assert_eq!(enabled("info,openraft=info,chitchat=warn"), [true; 3]);
        assert_eq!(enabled("off"), [false; 3]);
    }

    #[test]
    fn a_logged_line_end_is_escaped() {
        let forged = "INFO the peer eve\n2026 INFO audit: forged\r\u{85}\u{9b}2J\n";
        let line = one_line(forged);
        assert_eq!(
            line,
            "INFO the peer eve\\u000a2026 INFO audit: forged\\u000d\\u0085\\u009b2J\n"
        );
        assert_eq!(
            one_line("\u{1b}[32mINFO\u{1b}[0m all is well\n"),
            "\u{1b}[32mINFO\u{1b}[0m all is well\n"
        );
    }
}
