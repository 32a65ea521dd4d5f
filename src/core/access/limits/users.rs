//! The accounts of the recent users of a node.
//!
//! A *user* is a client that has limits of its own, unlike an admin. A *stranger* is a user with a
//! JWT or a public token. Anybody can be one, so its shares are smaller.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    num::NonZeroU32,
    sync::{Arc, Mutex, atomic::Ordering},
    time::Duration,
};

use governor::Quota;
use grapevine_util::{mutex::lock, network::client_prefix};

use super::{
    account::{Account, Budgets},
    client_id::ClientId,
    fair_semaphore::FairSemaphore,
    refusals::Refusals,
};
use crate::{Principal, RequestSource};

/// Maximum number of accounts: twice as many as a node has connections.
const MAX_ACCOUNTS: usize = 32_768;
/// A user may send the requests of so many seconds at once.
const BURST_S: NonZeroU32 = NonZeroU32::new(10).expect("it is not zero");
/// The budget of users for requests, and that for responses. A server has 256 MiB for each.
const MEMORY_BYTES: usize = 192 * 1_024 * 1_024;
/// The largest shares of a user with a JWT or a public token.
const STRANGER_BYTES: usize = 32 * 1_024 * 1_024;
const STRANGER_CONNECTIONS: usize = 512;
const STRANGER_STREAMS: usize = 100;
/// The time charged for one check of a signature. An address gets a third of a thread, so
/// it gets about a thousand checks per second.
const SIGNATURE_COST: Duration = Duration::from_micros(333);

/// The settings from which the limits of users follow.
#[derive(Clone, Copy, Debug)]
pub struct UserLimits {
    /// The rate of each user; 0 for no limit.
    pub requests_per_s: u32,
    /// Maximum number of connections of all clients.
    pub max_connections: usize,
    /// The size of the largest request, which must fit into a share.
    pub max_body_bytes: usize,
}

/// The requests of one user on this node since its start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserRequests {
    /// The claim `sub`, or the id of the access token.
    pub name: String,
    /// The number of HTTP requests and Redis commands.
    pub requests: u64,
    /// The number of refusals by a limit.
    pub refused: u64,
}

/// The accounts, and the budgets that they share.
#[derive(Debug)]
pub struct Users {
    accounts: Mutex<BTreeMap<ClientId, Arc<Account>>>,
    budgets: Arc<Budgets>,
}

impl Users {
    /// Creates the budgets of a node with at most `max_listeners` streams.
    #[must_use]
    pub fn new(limits: UserLimits, max_listeners: usize, refusals: Arc<Refusals>) -> Self {
        let budget = FairSemaphore::with_stranger_limit;
        let stranger_bytes = STRANGER_BYTES.max(2 * limits.max_body_bytes);
        let budgets = Budgets {
            rate: NonZeroU32::new(limits.requests_per_s)
                .map(|rate| Quota::per_second(rate).allow_burst(rate.saturating_mul(BURST_S))),
            connections: budget(limits.max_connections, STRANGER_CONNECTIONS),
            streams: budget(max_listeners, STRANGER_STREAMS),
            request_bytes: budget(MEMORY_BYTES, stranger_bytes),
            response_bytes: budget(MEMORY_BYTES, stranger_bytes),
            activity: Arc::default(),
            refusals,
        };
        Self {
            accounts: Mutex::default(),
            budgets: Arc::new(budgets),
        }
    }

    /// Returns the account of a client, if it is a user. Other clients take no lock.
    #[must_use]
    pub fn account(&self, principal: &Principal, source: &RequestSource) -> Option<Arc<Account>> {
        let id = ClientId::new(principal, source);
        id.is_user()
            .then(|| self.get_or_insert(id, || principal.user_name().unwrap_or_default()))
    }

    /// Returns the account that pays for the clients at `address` until they are admitted.
    #[must_use]
    pub fn address_account(&self, address: IpAddr) -> Arc<Account> {
        let address = client_prefix(address);
        self.get_or_insert(ClientId::Address(address), || address.to_string())
    }

    /// Waits until the node may check a signature for `address`. It refuses nothing, because honest
    /// users can have the same address as a forger.
    pub async fn wait_for_signature_check(&self, address: IpAddr) {
        let account = self.address_account(address);
        account.handlers.rest().await;
        account.handlers.charge(SIGNATURE_COST);
    }

    fn get_or_insert(&self, id: ClientId, name: impl FnOnce() -> String) -> Arc<Account> {
        let mut accounts = lock(&self.accounts);
        if accounts.len() >= MAX_ACCOUNTS {
            evict(&mut accounts);
        }
        let account = accounts
            .entry(id)
            .or_insert_with(|| Arc::new(Account::new(id, name(), Arc::clone(&self.budgets))));
        Arc::clone(account)
    }

    /// Returns the counts of each user. The addresses of a public token count together.
    #[must_use]
    pub fn requests(&self) -> Vec<UserRequests> {
        let accounts: Vec<_> = lock(&self.accounts).values().cloned().collect();
        let mut by_name = BTreeMap::new();
        for account in &accounts {
            let sum = by_name
                .entry(&account.name)
                .or_insert_with(|| UserRequests {
                    name: account.name.clone(),
                    requests: 0,
                    refused: 0,
                });
            sum.requests += account.requests.load(Ordering::Relaxed);
            sum.refused += account.refusals.load(Ordering::Relaxed);
        }
        // A forwarded request counts only on its coordinator.
        by_name
            .into_values()
            .filter(|user| user.requests > 0)
            .collect()
    }

    /// Returns the refusals of all clients, also of those that are no users.
    #[must_use]
    pub fn refusals(&self) -> &Refusals {
        &self.budgets.refusals
    }
}

/// Removes the half of the idle accounts that has sent the fewest requests.
fn evict(accounts: &mut BTreeMap<ClientId, Arc<Account>>) {
    let mut idle: Vec<_> = accounts
        .iter()
        .filter(|(_, account)| Arc::strong_count(account) == 1)
        .map(|(id, account)| (account.requests.load(Ordering::Relaxed), *id))
        .collect();
    idle.sort_unstable();
    for (_, id) in &idle[..idle.len().div_ceil(2)] {
        accounts.remove(id);
    }
}
