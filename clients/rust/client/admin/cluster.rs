//! The cluster: its members, and whether they have converged.

use std::time::Duration;

use grapevine_api::{
    ClusterLayout, ClusterStatus, Hint, InvitationDraft, InvitationInfo, KeyLocation, LeafScope,
    LockOutReport, NewInvitation, RebalanceBody, RebalancePlan, ReplicaInfo, RotationBody,
    RotationProgress, ScopeBody, WritePrefixesBody, WritePrefixesReport,
};
use serde::Serialize;
use serde_json::Value;

use crate::{
    client::Client,
    connection::call::{Call, escaped},
    error::{ClientError, Result},
    list::List,
    problem::ProblemKind,
};

/// How much longer the client waits than the node.
const WAIT_MARGIN: Duration = Duration::from_secs(10);
/// The timeout of a request for which the node asks all members.
const ALL_MEMBERS_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of comparing the members with the node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Convergence {
    /// True if all members that the call waited for have all earlier writes.
    pub converged: bool,
    /// The names of the live members that have other data.
    pub disagreeing: Vec<String>,
    /// The names of the members that could not be compared, because they are not alive.
    pub uncompared: Vec<String>,
    /// The names of the absent members, for which no call waits.
    pub absent: Vec<String>,
    /// The reason that the node gives; `None` if the members have converged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The operations on the cluster.
#[derive(Clone, Copy, Debug)]
pub struct Cluster<'a>(pub(crate) &'a Client);

impl Client {
    /// Returns the operations on the cluster.
    #[must_use]
    pub fn cluster(&self) -> Cluster<'_> {
        Cluster(self)
    }
}

impl Cluster<'_> {
    /// Returns the status of the cluster, as the node that answers sees it.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn status(&self) -> Result<ClusterStatus> {
        self.0.send(Call::get("/v1/cluster")).await?.json()
    }

    /// Returns the partitions of each member, and the progress of a rebalance.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn layout(&self) -> Result<ClusterLayout> {
        self.0.send(Call::get("/v1/cluster/layout")).await?.json()
    }

    /// Returns the partition of a key, and the nodes that store it.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn locate(&self, key: &str) -> Result<KeyLocation> {
        let call = Call::get("/v1/cluster/locate").parameter("key", key);
        self.0.send(call).await?.json()
    }

    /// Returns true if a node has ever written to this cluster under the replica id `id`.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn knows_replica(&self, id: &str) -> Result<bool> {
        let call = Call::get(format!("/v1/cluster/replicas/{}", escaped(id)));
        Ok(self.0.send(call).await?.json::<ReplicaInfo>()?.known)
    }

    /// Spreads the partitions over the members. They move in the background, until
    /// [`Self::layout`] is `settled`.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn rebalance(&self, body: &RebalanceBody) -> Result<RebalancePlan> {
        let call = Call::post("/v1/cluster/rebalance").json(body)?;
        self.0.send(call.timeout(ALL_MEMBERS_TIMEOUT)).await?.json()
    }

    /// Runs the next round of a routine change of the cluster secret. Repeat it every second, with
    /// the first `old` that it returns, until all rounds are complete. Do not use it after a hub
    /// was stolen, because the new secret travels over links that the old one protects.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if a hub cannot write its secret.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn rotate_secret(&self, body: &RotationBody) -> Result<RotationProgress> {
        let call = Call::post("/v1/cluster/secret/rotate")
            .json(body)?
            .repeatable();
        self.0.send(call.timeout(ALL_MEMBERS_TIMEOUT)).await?.json()
    }

    /// Lists the hints of the node that responds, the oldest first. Each node has its own, so use a
    /// client of one node.
    #[must_use]
    pub fn hints(&self) -> List<Hint> {
        List::new(self.0, Call::get("/v1/cluster/hints"))
    }

    /// Drops a hint of the node that responds. Its write is lost.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn drop_hint(&self, id: &str) -> Result<()> {
        let path = format!("/v1/cluster/hints/{}", escaped(id));
        self.0.send(Call::delete(path)).await.map(drop)
    }

    /// Waits until all members have the writes that were made before the call, as `grapevine
    /// cluster wait` does. It also waits for members that are not alive. `timeout` can be up to
    /// 60 s.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`NotConverged`](crate::ProblemKind::NotConverged) after `timeout`; it names the members.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn wait(&self, timeout: Duration) -> Result<()> {
        self.0.send(convergence_call(timeout)).await.map(drop)
    }

    /// Like [`Self::wait`], but a timeout is no error: the result says which members differ.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn converged(&self, wait: Duration) -> Result<Convergence> {
        self.compare(convergence_call(wait)).await
    }

    /// Like [`Self::converged`], but waits only for the live members. The others may have writes
    /// that the node lacks.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn live_converged(&self, wait: Duration) -> Result<Convergence> {
        self.compare(convergence_call(wait).parameter("live", "true"))
            .await
    }

    async fn compare(&self, call: Call) -> Result<Convergence> {
        let body: Value = match self.0.send(call).await {
            Ok(response) => response.json()?,
            Err(ClientError::Problem(problem))
                if problem.kind == Some(ProblemKind::NotConverged) =>
            {
                problem.body
            }
            Err(error) => return Err(error),
        };
        let names = |list: &str| {
            let members = body[list].as_array().into_iter().flatten();
            let names = members.map(|member| member["name"].as_str().unwrap_or("?").to_owned());
            names.collect()
        };
        Ok(Convergence {
            converged: body["converged"] == true,
            disagreeing: names("disagreeing"),
            uncompared: names("uncompared"),
            absent: names("absent"),
            reason: body["detail"].as_str().map(str::to_owned),
        })
    }

    /// Makes the node that answers leave the cluster for good, after the live members have all of
    /// its data. They have at most `wait` (up to 60 s) for it. Use a client with a single node, so
    /// that it is clear which node leaves. With a layout, its partitions keep moving after the
    /// error `NotConverged`, so repeat the call.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotConverged`](crate::ProblemKind::NotConverged) if the time is not enough.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn leave(&self, wait: Duration) -> Result<()> {
        let call =
            Call::post("/v1/cluster/leave").parameter("wait", format!("{}ms", wait.as_millis()));
        self.0
            .send(call.timeout(wait + WAIT_MARGIN))
            .await
            .map(drop)
    }

    /// Creates an invitation, with which a machine joins the cluster.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if a hub or a live leaf has the name, or if the
    /// node has no cluster secret.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn invite(&self, draft: &InvitationDraft) -> Result<NewInvitation> {
        let call = Call::post("/v1/cluster/invitations").json(draft)?;
        self.0.send(call).await?.json()
    }

    /// Lists the invitations, and the machines that have used them.
    #[must_use]
    pub fn invitations(&self) -> List<InvitationInfo> {
        List::new(self.0, Call::get("/v1/cluster/invitations"))
    }

    /// Revokes an invitation. The machines that have used it stay members.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn revoke_invitation(&self, id: &str) -> Result<()> {
        let path = format!("/v1/cluster/invitations/{}", escaped(id));
        self.0.send(Call::delete(path)).await.map(drop)
    }

    /// Replaces the prefixes that a leaf with a scope only reads, and returns its new scope.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if no leaf with a scope has this name.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn set_read_prefixes(&self, leaf: &str, read: Vec<String>) -> Result<LeafScope> {
        let path = format!("/v1/cluster/scopes/{}", escaped(leaf));
        let call = Call::put(path).json(&ScopeBody { read })?;
        self.0.send(call).await?.json()
    }

    /// Adds write prefixes to one leaf with a scope, or to all. They can never be removed.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if no leaf with a scope has this name.
    /// [`Conflict`](crate::ProblemKind::Conflict) if a prefix overlaps that of another leaf.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn add_write_prefixes(
        &self,
        body: &WritePrefixesBody,
    ) -> Result<WritePrefixesReport> {
        let call = Call::post("/v1/cluster/scopes").json(body)?;
        self.0.send(call).await?.json()
    }

    /// Removes a leaf, alive or not, and revokes its key, its invitation and its access tokens.
    /// `leaf` is its name, its replica id or its key.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// [`Conflict`](crate::ProblemKind::Conflict) if it is a hub.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn lock_out(&self, leaf: &str) -> Result<LockOutReport> {
        let path = format!("/v1/cluster/members/{}", escaped(leaf));
        let call = Call::delete(path).parameter("revoke", "true");
        self.0.send(call).await?.json()
    }

    /// Closes the leaf `name`: it refuses writes, sends its last ones, and is then locked out.
    ///
    /// If cancelled, the leaf may still leave, and keep its key.
    ///
    /// # Errors
    /// [`NotConverged`](crate::ProblemKind::NotConverged) if the leaf has not confirmed that within
    /// `wait`. Nothing has ended then. Also the [common errors](crate::ClientError#common-errors).
    pub async fn close_leaf(&self, name: &str, wait: Duration) -> Result<LockOutReport> {
        let path = format!("/v1/cluster/members/{}", escaped(name));
        let call = Call::delete(path).parameter("revoke", "true");
        let call = call.parameter("wait", format!("{}ms", wait.as_millis()));
        self.0.send(call.timeout(wait + WAIT_MARGIN)).await?.json()
    }

    /// Removes the member with the replica id `replica` from the member list, because it will not
    /// come back.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// [`Conflict`](crate::ProblemKind::Conflict) if the member is alive.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn forget(&self, replica: &str) -> Result<()> {
        let path = format!("/v1/cluster/members/{}", escaped(replica));
        self.0.send(Call::delete(path)).await.map(drop)
    }
}

fn convergence_call(wait: Duration) -> Call {
    Call::get("/v1/cluster/convergence")
        .parameter("wait", format!("{}ms", wait.as_millis()))
        .timeout(wait + WAIT_MARGIN)
}
