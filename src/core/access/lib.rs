//! Access control: the grants behind access tokens, and the guard that checks the token of a
//! request. `limits` gives each user a rate, shares and turns.
//!
//! Grants are ordinary replicated data. They are created, listed and revoked here. The guard reads
//! them from snapshots of the store, so a change applies to every request that comes after this
//! node has received it.
//!
//! End users have no stored grant. `jwt` derives theirs from the JWT of each request.
//!
//! Invariants: a secret is never stored, logged or shown after its creation. Once requests need a
//! token, this never ends.
//!
//! This crate must not know HTTP: it gets the text of a token and the address of a client.

mod attempts;
mod grants;
mod guard;
mod jwt;
mod limits;
mod provisional;
mod request;
mod tickets;
mod user_rules;

pub use grants::{AccessEnded, GrantError, Grants, first_grant, random_first_token};
pub use guard::{Guard, Principal, Refusal};
pub use jwt::{InvalidJwt, Issuer, KeySet, User};
pub use limits::{
    account::{Account, SharePermit},
    command_timer::CommandTimer,
    fair_semaphore::{FairPermit, FairSemaphore, pause_for},
    refusals::{LimitExceeded, LimitKind, Refusals},
    turns::Turns,
    users::{UserLimits, UserRequests, Users},
};
pub use provisional::provisional_token;
pub use request::{ClientAddress, RequestId, RequestSource};
pub use user_rules::{is_blocked, user_rules};
