//! Access tokens: a request without a valid token is refused, a token gives no more rights than its
//! role and its limit, every node requires tokens once the first exists, and an operator can always
//! get in.

mod authors;
mod bad_tokens;
mod first_token;
mod isolation;
mod limits;
mod pages;
mod public;
mod quotas;
mod rights;
mod schema_rules;
mod shares;
mod side_channels;
mod tokens;
mod undo;
mod uploads;
mod users;
pub(crate) mod world;
