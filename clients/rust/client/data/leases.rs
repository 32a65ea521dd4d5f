//! Leases: one holder at a time, in the whole cluster.

use std::time::Duration;

use grapevine_api::{AcquireBody, TokenBody, UnbindBody, UnbindReport};
use grapevine_platform::uptime;
use tokio::{
    sync::watch,
    task::{JoinHandle, JoinSet},
    time::{Instant, MissedTickBehavior, interval, sleep, timeout},
};

use crate::{
    client::Client,
    connection::call::{Call, escaped, retry_key},
    error::{ClientError, Result, found},
    feed::Feed,
    list::List,
    problem::ProblemKind,
};

pub use grapevine_api::{Lease, LeaseState, Voters, VotersBody};

/// The longest time that a node waits for a lease.
const MAX_WAIT: Duration = Duration::from_secs(60);
/// How much longer the client waits than the node.
const WAIT_MARGIN: Duration = Duration::from_secs(15);
/// The pause after an election that no node could hold, and the least one between two renewals
/// that run at once.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Timers stop while the machine is suspended, so a holder reads its clock at least this often.
const CLOCK_CHECK_PERIOD: Duration = Duration::from_millis(100);
/// The timeout for the new voters.
const VOTERS_TIMEOUT: Duration = Duration::from_secs(90);
/// The timeout for a search of all keys.
const UNBIND_TIMEOUT: Duration = Duration::from_hours(1);

/// The operations on leases.
#[derive(Clone, Copy, Debug)]
pub struct Leases<'a>(pub(crate) &'a Client);

impl Client {
    /// Returns the operations on leases.
    #[must_use]
    pub fn leases(&self) -> Leases<'_> {
        Leases(self)
    }
}

impl Leases<'_> {
    /// Acquires a lease for `ttl`, in whole seconds. Waits at most for `wait` (up to 60 s) while
    /// another holder has it. If that one keeps it, the error has the kind
    /// [`ProblemKind::LeaseNotHeld`].
    ///
    /// The time of the lease began at an unknown moment while the request was running. To know it,
    /// renew the lease.
    ///
    /// From then on, the session of this client observes what the last holder wrote.
    ///
    /// If cancelled, the lease may stay taken until its time ends.
    ///
    /// # Errors
    /// [`NoMajority`](crate::ProblemKind::NoMajority) if too few voters can be reached.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn acquire(
        &self,
        name: &str,
        holder: &str,
        ttl: Duration,
        wait: Duration,
    ) -> Result<Lease> {
        let body = AcquireBody {
            holder: holder.to_owned(),
            ttl: ttl.as_secs(),
            wait: wait.as_secs(),
        };
        let call = Call::post(path(name, "/acquire"))
            .with_idempotency_key(&retry_key())?
            .json(&body)?;
        self.0.send(call.timeout(wait + WAIT_MARGIN)).await?.json()
    }

    /// Renews a lease. It lasts its full time again, from the moment at which this function was
    /// called.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the lease has ended.
    /// [`NoMajority`](crate::ProblemKind::NoMajority) if too few voters can be reached.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn renew(&self, name: &str, token: u64) -> Result<Lease> {
        self.renew_through(name, token, 0).await
    }

    /// Renews a lease, and begins `skip` nodes after the one that responded last.
    async fn renew_through(&self, name: &str, token: u64, skip: usize) -> Result<Lease> {
        let call = Call::post(path(name, "/renew")).json(&TokenBody { token })?;
        let mut call = call.repeatable();
        call.skip = skip;
        self.0.send(call).await?.json()
    }

    /// Releases a lease, so that another holder gets it at once. That one observes the writes of
    /// this session.
    ///
    /// If cancelled, the lease may stay taken until its time ends.
    ///
    /// # Errors
    /// [`NoMajority`](crate::ProblemKind::NoMajority) if too few voters can be reached.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn release(&self, name: &str, token: u64) -> Result<()> {
        let call = Call::post(path(name, "/release")).json(&TokenBody { token })?;
        self.0.send(call.repeatable()).await.map(drop)
    }

    /// Unbinds keys from their leases, so that every client can write them again. They keep their
    /// values. It needs the role `admin`.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn unbind(&self, body: &UnbindBody) -> Result<UnbindReport> {
        let call = Call::post("/v1/unbind").json(body)?;
        self.0.send(call.timeout(UNBIND_TIMEOUT)).await?.json()
    }

    /// Returns a lease, or `None` if nobody holds it.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`NoMajority`](crate::ProblemKind::NoMajority) if too few voters can be reached.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn get(&self, name: &str) -> Result<Option<Lease>> {
        let response = self.0.send(Call::get(path(name, ""))).await;
        found(response.and_then(|response| response.json()))
    }

    /// Lists the leases that are held, sorted by name.
    #[must_use]
    pub fn list(&self, prefix: &str) -> List<Lease> {
        List::new(self.0, Call::get("/v1/leases").parameter("prefix", prefix))
    }

    /// Follows the holders of a lease. The feed returns a [`LeaseState`] at once, and after each
    /// change.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn follow(&self, name: &str) -> Result<Feed<LeaseState>> {
        let call = Call::get(path(name, "/stream"));
        Feed::open(self.0, [call.clone(), call], None).await
    }

    /// Waits until `holder` is elected: until it holds the lease `name`. From then on the lease is
    /// renewed in the background, until [`Leadership::lost`] returns or the [`Leadership`] is
    /// dropped.
    ///
    /// ```no_run
    /// # async fn example(client: grapevine_client::Client) -> Result<(),
    /// grapevine_client::ClientError> { use std::time::Duration;
    ///
    /// let leadership = client.leases().elect("report", "worker-1",
    /// Duration::from_secs(15)).await?; tokio::select! {
    ///     () = leadership.lost() => println!("another worker may go on; stop at once"),
    ///     () = write_the_report(leadership.token()) => leadership.resign().await?,
    /// }
    /// # Ok(())
    /// # }
    /// # async fn write_the_report(_: u64) {}
    /// ```
    ///
    /// If cancelled, the lease may stay taken until its time ends.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn elect(&self, name: &str, holder: &str, ttl: Duration) -> Result<Leadership> {
        self.0.in_runtime(self.campaign(name, holder, ttl)).await
    }

    async fn campaign(&self, name: &str, holder: &str, ttl: Duration) -> Result<Leadership> {
        loop {
            let lease = match self.acquire(name, holder, ttl, MAX_WAIT).await {
                Ok(lease) => lease,
                Err(error) if error.is(ProblemKind::LeaseNotHeld) => continue,
                Err(error) if error.is_retryable() => {
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
                Err(error) => return Err(error),
            };
            match timeout(ttl, renew_once(self.0, &lease)).await {
                Ok(Ok((lease, renewed))) => return Ok(Leadership::new(self.0, lease, renewed)),
                Ok(Err(error)) if !error.is(ProblemKind::LeaseNotHeld) => return Err(error),
                Ok(Err(_)) | Err(_) => {}
            }
        }
    }

    /// Returns the voters, which keep the leases.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn voters(&self) -> Result<Voters> {
        self.0.send(Call::get("/v1/cluster/voters")).await?.json()
    }

    /// Makes the members with these names the voters. With `anew`, the voters before them are lost
    /// for good, and all leases end.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn set_voters(&self, names: &[String], anew: bool) -> Result<Voters> {
        let body = VotersBody {
            voters: names.to_vec(),
            anew,
            min_token: 0,
        };
        self.set_voters_with(&body).await
    }

    /// Like [`Self::set_voters`], with all options.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn set_voters_with(&self, body: &VotersBody) -> Result<Voters> {
        let mut call = Call::put("/v1/cluster/voters").json(body)?;
        // A second new ensemble would end the leases of the first.
        call.idempotent = !body.anew;
        self.0.send(call.timeout(VOTERS_TIMEOUT)).await?.json()
    }
}

fn path(name: &str, rest: &str) -> String {
    format!("/v1/leases/{}{rest}", escaped(name))
}

/// A lease that is held and renewed in the background.
///
/// Time is counted from before each renewal was sent, also while this machine is suspended.
#[derive(Debug)]
pub struct Leadership {
    /// Its writes name the lease.
    client: Client,
    lease: Lease,
    /// The [`uptime`] of the last renewal; `None` once it is lost.
    renewed: watch::Receiver<Option<Duration>>,
    renewing: JoinHandle<()>,
}

impl Leadership {
    fn new(client: &Client, lease: Lease, renewed: Duration) -> Self {
        let (sender, receiver) = watch::channel(Some(renewed));
        let renewing = renew(client.clone(), lease.clone(), sender);
        Self {
            renewing: tokio::spawn(renewing),
            renewed: receiver,
            client: client.under_lease(&lease.name, lease.token),
            lease,
        }
    }

    /// Returns the fencing token. Send it with everything that you write.
    #[must_use]
    pub const fn token(&self) -> u64 {
        self.lease.token
    }

    /// Returns a client that writes key-values and maps as the holder of the lease: see
    /// [`Client::under_lease`].
    #[must_use]
    pub const fn client(&self) -> &Client {
        &self.client
    }

    /// Returns when the lease ends if no further renewal succeeds. From then on, another holder may
    /// have it.
    #[must_use]
    pub fn ends_at(&self) -> Instant {
        let renewed = *self.renewed.borrow();
        let ends = renewed.map_or(Duration::ZERO, |renewed| renewed + seconds(&self.lease));
        Instant::now() + ends.saturating_sub(uptime())
    }

    /// Waits until the holder has to stop: a third of the time of the lease is left and no renewal
    /// succeeds, or another holder has the lease.
    ///
    /// Cancel safe.
    pub async fn lost(&self) {
        let mut renewed = self.renewed.clone();
        loop {
            let Some(last) = *renewed.borrow_and_update() else {
                return;
            };
            let too_late = sleep_until(last + seconds(&self.lease) * 2 / 3);
            tokio::select! {
                () = self.client.in_runtime(too_late) => return,
                changed = renewed.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Releases the lease, so that another holder gets it at once.
    ///
    /// If cancelled, the lease may stay taken until its time ends.
    ///
    /// # Errors
    /// [`NoMajority`](crate::ProblemKind::NoMajority) if too few voters can be reached.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn resign(self) -> Result<()> {
        self.renewing.abort();
        let leases = self.client.leases();
        leases.release(&self.lease.name, self.lease.token).await
    }
}

impl Drop for Leadership {
    fn drop(&mut self) {
        self.renewing.abort();
    }
}

fn seconds(lease: &Lease) -> Duration {
    Duration::from_secs(lease.ttl)
}

/// Waits until the [`uptime`] has passed `deadline`.
async fn sleep_until(deadline: Duration) {
    while let Some(left) = deadline.checked_sub(uptime()) {
        sleep(left.min(CLOCK_CHECK_PERIOD)).await;
    }
}

/// Renews a lease, and returns when the successful request was sent. While there is no response,
/// it asks further nodes too. A slow node may hang, but it may also wait for a new leader, so no
/// request is given up. The caller sets the deadline.
async fn renew_once(client: &Client, lease: &Lease) -> Result<(Lease, Duration)> {
    let mut attempts = JoinSet::new();
    let mut skip = 0;
    let mut next = interval((seconds(lease) / 15).max(RETRY_PAUSE));
    next.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = next.tick() => {
                let client = client.clone();
                let name = lease.name.clone();
                let token = lease.token;
                attempts.spawn(async move {
                    let sent = uptime();
                    Ok((client.leases().renew_through(&name, token, skip).await?, sent))
                });
                skip += 1;
            }
            Some(Ok(renewed)) = attempts.join_next() => {
                if !renewed.as_ref().is_err_and(ClientError::is_retryable) {
                    return renewed;
                }
            }
        }
    }
}

/// Renews a lease three times while it lasts, until it is lost.
async fn renew(client: Client, lease: Lease, renewed: watch::Sender<Option<Duration>>) {
    let ttl = seconds(&lease);
    loop {
        let Some(last) = *renewed.borrow() else {
            return;
        };
        sleep_until(last + ttl / 3).await;
        let sent = tokio::select! {
            renewal = renew_once(&client, &lease) => renewal.ok().map(|(_, sent)| sent),
            () = sleep_until(last + ttl) => None,
        };
        renewed.send_replace(sent);
    }
}
