//! Reports a failed command: one line on standard error, and an exit code.

use std::process::ExitCode;

use grapevine_client::{ClientError, ProblemKind};
use grapevine_config::ConfigError;
use grapevine_node::NodeError;

use super::output::{ReaderGone, printable};

/// The exit codes, for the help text.
pub(crate) const EXIT_CODES: &str = "\
    Exit codes: 0 success; 1 failure, or not found; 2 wrong command line or setting;\n\
    3 no node responded; 4 a write may or may not have happened;\n\
    5 an export left records out; 75 lease lost.";

/// The command failed to start, failed while it ran, or got an error as answer.
pub(crate) const FAILED: u8 = 1;

/// The command line or a setting is wrong.
const WRONG_SETTINGS: u8 = 2;

/// No node could be reached, or no node answered a read. Nothing was written.
pub(crate) const NOT_REACHED: u8 = 3;

/// A write got no answer. It may or may not have happened.
const UNKNOWN: u8 = 4;

/// An export has written its file, but without the records that it has named.
pub(crate) const INCOMPLETE: u8 = 5;

/// `lock` has lost its lease. Commands rarely use this code, `EX_TEMPFAIL` of `sysexits.h`.
#[cfg(target_os = "linux")]
pub(crate) const LEASE_LOST: u8 = 75;

/// Ends a command with this exit code. The command has already printed the reason.
#[derive(Debug, thiserror::Error)]
#[error("exit code {0}")]
pub(crate) struct Exit(pub(crate) u8);

/// Prints the error and returns the exit code.
pub(crate) fn report(error: &anyhow::Error) -> ExitCode {
    if let Some(Exit(code)) = error.downcast_ref() {
        return ExitCode::from(*code);
    }
    if error.is::<ReaderGone>() {
        return ExitCode::SUCCESS;
    }
    if let Some(hinted @ ClientError::Hinted(_)) = error.downcast_ref() {
        eprintln!("grapevine: {}", printable(&hinted.to_string()));
        return ExitCode::SUCCESS;
    }
    let line = one_line(error);
    eprintln!("grapevine: {}{}", printable(&line), advice(error));
    ExitCode::from(code(error))
}

/// Returns the flag that solves a common problem of the first hour, or nothing.
fn advice(error: &anyhow::Error) -> &'static str {
    let client = error.downcast_ref::<ClientError>();
    if client.is_some_and(|error| error.is(ProblemKind::Unauthorized)) {
        "; name the file with your token with --token-file"
    } else {
        ""
    }
}

fn code(error: &anyhow::Error) -> u8 {
    let is_from_feature = matches!(error.downcast_ref(), Some(NodeError::Config(_)));
    if error.is::<ConfigError>() || is_from_feature {
        return WRONG_SETTINGS;
    }
    match error.downcast_ref::<ClientError>() {
        Some(ClientError::Address { .. } | ClientError::NoNode | ClientError::Options(_)) => {
            WRONG_SETTINGS
        }
        Some(error) if error.may_have_happened() => UNKNOWN,
        Some(ClientError::Unreachable { .. } | ClientError::NoResponse { .. }) => NOT_REACHED,
        Some(_) | None => FAILED,
    }
}

/// Returns the error and its causes on one line. Causes that the text already contains are left
/// out.
fn one_line(error: &anyhow::Error) -> String {
    let mut line = String::new();
    for cause in error.chain() {
        let cause = cause.to_string().replace('\n', ", ");
        if line.contains(&cause) {
            continue;
        }
        if !line.is_empty() {
            line.push_str(": ");
        }
        line.push_str(&cause);
    }
    line
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;
    use grapevine_client::ClientError;

    use super::{FAILED, NOT_REACHED, UNKNOWN, WRONG_SETTINGS, code, one_line};

    #[test]
    fn the_error_is_one_line_that_names_each_cause_once() {
        let error = anyhow!("disk\nfull")
            .context("cannot write: disk, full")
            .context("cannot start");
        assert_eq!(one_line(&error), "cannot start: cannot write: disk, full");
    }
    #[test]
    fn a_write_with_an_unknown_result_has_its_own_exit_code() {
        let no_response = |write| ClientError::NoResponse {
            node: "http://ship:7801".to_owned(),
            why: "silence".to_owned(),
            write,
        };
        let wrong = ClientError::Address {
            address: "ship".to_owned(),
            why: "no",
        };
        let unreachable = ClientError::Unreachable { tried: Vec::new() };
        for (error, expected) in [
            (anyhow::Error::new(no_response(true)), UNKNOWN),
            (
                anyhow::Error::new(no_response(true)).context("importing"),
                UNKNOWN,
            ),
            (no_response(false).into(), NOT_REACHED),
            (unreachable.into(), NOT_REACHED),
            (wrong.into(), WRONG_SETTINGS),
            (anyhow!("no"), FAILED),
        ] {
            assert_eq!(code(&error), expected, "{error}");
        }
    }
}
