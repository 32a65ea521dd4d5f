//! The secrets of a node, and their form in a file or an environment variable.

use std::{
    io,
    path::{Path, PathBuf},
};

use grapevine_platform::is_public;
use zeroize::Zeroizing;

use super::{Secret, SecretError, SecretKeys};
use crate::{file::read_bounded, value::MAX_SECRETS};

/// Stands for "no secret". A running cluster without a secret uses it to get its first.
pub(super) const NONE: &str = "none";

/// Marks a secret that only opens backups.
const RETIRED_PREFIX: &str = "retired:";

/// The maximum size of a file with secrets: more than 9,000 retired ones.
pub(crate) const MAX_SECRET_FILE_BYTES: u64 = 1 << 20;

/// The secrets of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secrets {
    /// None, or up to `MAX_SECRETS`. The first is used to send. An entry `None` means that peers
    /// without a secret are accepted too.
    pub(super) accepted: Vec<Option<Secret>>,
    /// Earlier secrets, the latest first. They only open backups.
    pub(super) retired: Vec<Secret>,
}

/// Why a file with secrets was refused. The error does not repeat the content.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SecretFileError {
    /// The file cannot be read.
    #[error("the cluster secret file {} cannot be read: {source}", path.display())]
    Unreadable {
        /// The path of the cluster secret file that the node tried to read.
        path: PathBuf,
        /// The I/O error, for example a missing file or a missing permission.
        source: io::Error,
    },
    /// The content is not valid.
    #[error("the cluster secret file {} is not valid: {source}", path.display())]
    Malformed {
        /// The path of the file. The error names it instead of showing the secret content.
        path: PathBuf,
        /// The defect of the content, for example a wrong checksum.
        source: SecretError,
    },
    /// The file of a running node got the word `none`.
    #[error("`none` in {} lets anybody join, and needs a restart", .0.display())]
    NeedsRestart(PathBuf),
    /// The file cannot be replaced.
    #[error(
        "the cluster secret file {} cannot be replaced: {source}; the node must own the file, and \
         be able to write it and its directory",
        path.display()
    )]
    Unwritable {
        /// The path of the file to replace. The node needs write access to its directory too.
        path: PathBuf,
        /// The I/O error, for example a missing permission or a read-only file system.
        source: io::Error,
    },
}

impl Secrets {
    /// Creates the secrets of a node. The first is used to send.
    pub fn new(secrets: Vec<Secret>) -> Result<Self, SecretError> {
        Self::from_slots(secrets.into_iter().map(Some).collect())
    }

    fn from_slots(secrets: Vec<Option<Secret>>) -> Result<Self, SecretError> {
        if secrets.len() > MAX_SECRETS {
            return Err(SecretError::TooMany);
        }
        if let [first, second] = &secrets[..]
            && first == second
        {
            return Err(SecretError::Twice);
        }
        Ok(Self {
            accepted: secrets,
            retired: Vec::new(),
        })
    }

    /// Parses one or two secrets, separated by line ends, spaces or commas. One of two may be
    /// `none`. Any number of further secrets may begin with `retired:`. The text after a `#` on a
    /// line is a comment.
    pub fn parse(text: &str) -> Result<Self, SecretError> {
        let words = text
            .lines()
            .map(|line| line.split('#').next().unwrap_or_default())
            .flat_map(|line| line.split([' ', '\t', ',']))
            .filter(|word| !word.is_empty());
        let mut accepted = Vec::new();
        let mut retired = Vec::new();
        for word in words {
            match word.strip_prefix(RETIRED_PREFIX) {
                Some(secret) => retired.push(Secret::parse(secret)?),
                None if word == NONE => accepted.push(None),
                None => accepted.push(Some(Secret::parse(word)?)),
            }
        }
        if accepted.iter().all(Option::is_none) {
            return Err(SecretError::Missing);
        }
        Ok(Self {
            retired,
            ..Self::from_slots(accepted)?
        })
    }

    /// Returns the text that [`Self::parse`] reads, with one secret on each line.
    #[must_use]
    pub fn reveal(&self) -> Zeroizing<String> {
        let mut text = Zeroizing::new(String::new());
        for secret in &self.accepted {
            match secret {
                Some(secret) => text.push_str(&secret.reveal()),
                None => text.push_str(NONE),
            }
            text.push('\n');
        }
        for secret in &self.retired {
            text.extend([RETIRED_PREFIX, secret.reveal().as_str(), "\n"]);
        }
        text
    }

    /// Returns the first accepted secret.
    #[must_use]
    pub fn first(&self) -> Option<&Secret> {
        self.accepted.iter().flatten().next()
    }

    /// Returns the retired secrets that are no longer accepted, the latest first.
    pub fn retired(&self) -> impl Iterator<Item = &Secret> {
        let is_accepted =
            |secret: &Secret| self.accepted.iter().flatten().any(|other| other == secret);
        self.retired
            .iter()
            .filter(move |secret| !is_accepted(secret))
    }

    /// Logs the fingerprints of the accepted secrets.
    pub fn log_fingerprints(&self) {
        let secrets = self.accepted.iter().flatten();
        let mut fingerprints = secrets.map(|secret| secret.fingerprint().to_string());
        let Some(sends_with) = fingerprints.next() else {
            return;
        };
        let also_accepts = fingerprints.next().unwrap_or_default();
        tracing::info!(%sends_with, also_accepts, "peers need one of these cluster secrets");
        if self.accept_anybody() {
            tracing::warn!(
                "the cluster secrets include `none`, so peers without a secret can join"
            );
        }
    }

    /// Reads a file in the format of [`Self::parse`].
    pub fn read(path: &Path) -> Result<Self, SecretFileError> {
        let text = read_bounded(path, MAX_SECRET_FILE_BYTES);
        let text = text.map_err(|source| SecretFileError::Unreadable {
            path: path.to_owned(),
            source,
        })?;
        Self::parse(&text).map_err(|source| SecretFileError::Malformed {
            path: path.to_owned(),
            source,
        })
    }

    /// Returns true if there are no secrets.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.accepted.is_empty()
    }

    /// Returns true if peers without a secret are accepted.
    #[must_use]
    pub fn accept_anybody(&self) -> bool {
        self.is_empty() || self.accepted.contains(&None)
    }

    /// Returns the keys of each accepted secret for `cluster`, in order.
    #[must_use]
    pub fn keys(&self, cluster: &str) -> Vec<SecretKeys> {
        self.peer_keys(cluster).into_iter().flatten().collect()
    }

    /// Returns the keys that open backups: those of the accepted secrets, and of the retired ones.
    #[must_use]
    pub fn backup_keys(&self) -> Vec<SecretKeys> {
        let secrets = self.accepted.iter().flatten().chain(&self.retired);
        secrets
            .map(|secret| SecretKeys::derive(secret, ""))
            .collect()
    }

    /// Returns the keys to use with peers, those to send with first. `None` stands for no secret.
    pub(super) fn peer_keys(&self, cluster: &str) -> Vec<Option<SecretKeys>> {
        if self.is_empty() {
            return vec![None];
        }
        let derive = |secret: &Option<Secret>| {
            let secret = secret.as_ref();
            secret.map(|secret| SecretKeys::derive(secret, cluster))
        };
        self.accepted.iter().map(derive).collect()
    }
}

/// Logs a warning if every user of the machine can read a file with a secret.
pub fn warn_if_shared(path: &Path) {
    if path.metadata().is_ok_and(|file| is_public(&file)) {
        let path = path.display();
        tracing::warn!("every user of this machine can open {path}; run `chmod 600 {path}`");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_spaces_and_commas_in_a_secret_file_are_accepted() {
        let one = Secret::random();
        let other = Secret::random();
        let first = one.reveal();
        let second = other.reveal();
        let both = Secrets::new(vec![one.clone(), other]).expect("two");
        let file = format!(
            "# since Monday\n{}\n\n{}   # until Friday\r\n",
            *first, *second
        );
        assert_eq!(Secrets::parse(&file), Ok(both.clone()));
        let variable = format!("{},{}", *first, *second);
        assert_eq!(Secrets::parse(&variable), Ok(both));
        let alone = Secrets::new(vec![one]).expect("one");
        assert_eq!(Secrets::parse(&format!("{}\n", *first)), Ok(alone));
        assert_eq!(Secrets::parse("# nothing\n\n"), Err(SecretError::Missing));
        let twice = format!("{}\n{}", *first, *first);
        assert_eq!(Secrets::parse(&twice), Err(SecretError::Twice));
        let three = format!("{variable} {}", *Secret::random().reveal());
        assert_eq!(Secrets::parse(&three), Err(SecretError::TooMany));
    }

    #[test]
    fn none_beside_a_secret_accepts_peers_without_one() {
        let text = Secret::random().reveal();
        let accepts = |file: &str| Secrets::parse(file).map(|secrets| secrets.accept_anybody());
        assert_eq!(accepts(&text), Ok(false));
        assert_eq!(accepts(&format!("none\n{}", *text)), Ok(true));
        assert_eq!(accepts("none"), Err(SecretError::Missing));
        assert!(Secrets::default().accept_anybody());
    }

    #[test]
    fn an_error_does_not_repeat_the_content_of_the_file() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("secrets");
        std::fs::write(&path, "gvsecret1_nearly-right").expect("it can be written");
        let error = Secrets::read(&path).expect_err("the content is not valid");
        let output = format!("{error} {error:?}");
        assert!(
            output.contains("secrets") && !output.contains("nearly"),
            "{output}"
        );
        std::fs::write(&path, "#".repeat(2_000_000)).expect("it can be written");
        let error = Secrets::read(&path).expect_err("the file is too long");
        assert!(
            matches!(error, SecretFileError::Unreadable { .. }),
            "{error}"
        );
    }
}
