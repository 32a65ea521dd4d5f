//! The roles of access tokens.

use core::fmt;

use serde::{Deserialize, Serialize};

/// The role of a token. Each role includes the rights of the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "u8", try_from = "u8")]
pub enum Role {
    /// May read the metrics, and no data.
    Metrics,
    /// May read.
    Read,
    /// May also count up by one and post messages. Made for public web pages: it does not show the
    /// state of the cluster.
    Add,
    /// May also write.
    Write,
    /// May do everything, which includes tokens, members and files of other nodes.
    Admin,
}

impl Role {
    /// All roles, from the fewest rights to the most.
    pub const ALL: [Self; 5] = [
        Self::Metrics,
        Self::Read,
        Self::Add,
        Self::Write,
        Self::Admin,
    ];

    /// The number that is stored.
    const fn number(self) -> u8 {
        match self {
            Self::Read => 0,
            Self::Write => 1,
            Self::Admin => 2,
            Self::Add => 3,
            Self::Metrics => 4,
        }
    }

    /// Returns the name of the role in lower case, for example `read`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Metrics => "metrics",
            Self::Read => "read",
            Self::Add => "add",
            Self::Write => "write",
            Self::Admin => "admin",
        }
    }

    /// Returns the role with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.name() == name)
    }
}

impl From<Role> for u8 {
    fn from(role: Role) -> Self {
        role.number()
    }
}

impl TryFrom<u8> for Role {
    type Error = String;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        let mut roles = Self::ALL.into_iter();
        let role = roles.find(|role| role.number() == number);
        role.ok_or_else(|| format!("no role has the number {number}"))
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
