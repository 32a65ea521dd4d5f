//! The limits that keep one user from stopping the others (invariant 39): a rate, a share of each
//! budget, and turns for CPU time. `docs/design/requests.md` gives the reasons.

pub(crate) mod account;
pub(crate) mod client_id;
pub(crate) mod command_timer;
pub(crate) mod fair_semaphore;
pub(crate) mod refusals;
pub(crate) mod turns;
pub(crate) mod users;
