//! Sets the voters.
//!
//! The first group begins only after all its voters and more than half of the members have agreed
//! to it, and a node never agrees to a second one. So two groups cannot begin, whoever asks for
//! them and when. Later, the voters themselves agree on who replaces one of them, and their leader
//! tells it to all members.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::sleep;

use super::{
    LeaseError, Leasing,
    group::{VOTER_COUNTS, Voter, VoterGroup, VoterId},
    leasing::STATUS_TIMEOUT,
    messages::{Call, Command, Reply, Response},
};

/// How long a node may take to agree to a group: it writes to its disk and begins to vote.
const AGREE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time between two messages of the leader that tell the members who votes.
const ANNOUNCE_PERIOD: Duration = Duration::from_secs(10);

fn refused(why: impl Into<String>) -> LeaseError {
    LeaseError::Voters(why.into())
}

impl Leasing {
    /// Makes the members with these names the voters. Returns the new group.
    ///
    /// With `anew`, the voters before them are lost for good: all leases end, and new tokens are
    /// greater than all before.
    pub async fn set_voters(
        &self,
        chosen: &[String],
        anew: bool,
    ) -> Result<VoterGroup, LeaseError> {
        let named = self.named(chosen).await?;
        let voters = self.introduced(named).await?;
        let known = self.learn().await;
        let epoch = match &known {
            Some(known) if anew => {
                self.check_lost(known).await?;
                known
                    .epoch
                    .checked_add(1)
                    .ok_or_else(|| refused("this cluster has lost its voters too often"))?
            }
            Some(known) if known.revision > 0 => return self.change(voters).await,
            Some(known) => known.epoch,
            None => 0,
        };
        let group = VoterGroup {
            epoch,
            revision: 0,
            voters,
        };
        self.bootstrap(group, known.filter(|_| anew)).await
    }

    /// Lets the voters replace themselves.
    async fn change(&self, voters: BTreeMap<VoterId, Voter>) -> Result<VoterGroup, LeaseError> {
        match self.command(Command::SetVoters(voters)).await? {
            Reply::Voters(group) => {
                self.announce(&group).await;
                Ok(group)
            }
            Reply::VotersRefused(why) => Err(refused(why)),
            _ => Err(refused("the voters gave an unexpected answer")),
        }
    }

    /// While this node leads the voters, tells the members who votes. So a voter that was away
    /// while it was replaced stops voting when it is back.
    pub(super) async fn announce_periodically(self) {
        loop {
            sleep(ANNOUNCE_PERIOD).await;
            let voter = self.0.voter.load_full();
            if voter.is_some_and(|voter| voter.is_leading())
                && let Some(group) = self.agreed()
            {
                self.announce(&group).await;
            }
        }
    }

    /// Tells all members that `group` works.
    async fn announce(&self, group: &VoterGroup) {
        let call = || Call::Agree {
            group: group.clone(),
            anew: true,
        };
        let members = self.members().await;
        self.call_all(members.iter(), call).await;
    }

    /// Finds the members with these names.
    async fn named(&self, chosen: &[String]) -> Result<Vec<Voter>, LeaseError> {
        if !VOTER_COUNTS.contains(&chosen.len()) {
            return Err(refused("name one, three or five voters"));
        }
        let members = self.members().await;
        let mut named: Vec<Voter> = Vec::new();
        for name in chosen {
            let mut found = members.iter().filter(|member| member.name == *name);
            let Some(member) = found.next() else {
                if self
                    .listed()
                    .await
                    .iter()
                    .any(|member| member.name == *name)
                {
                    return Err(refused(format!(
                        "{name:?} has a metered link and cannot vote, because voters need direct links to each other; name another member"
                    )));
                }
                return Err(refused(format!(
                    "there is no member with the name {name:?}"
                )));
            };
            if found.next().is_some() {
                return Err(refused(format!("several members have the name {name:?}")));
            }
            if named.contains(member) {
                return Err(refused(format!("{name:?} is named twice")));
            }
            named.push(member.clone());
        }
        Ok(named)
    }

    /// Asks each node for the id under which it votes.
    async fn introduced(&self, nodes: Vec<Voter>) -> Result<BTreeMap<VoterId, Voter>, LeaseError> {
        let mut voters = BTreeMap::new();
        for node in nodes {
            match self.call_node(&node, Call::Introduce, AGREE_TIMEOUT).await {
                Ok(Response::Voter(id)) => {
                    voters.insert(id, node);
                }
                Ok(_) => return Err(refused(format!("{} cannot vote", node.name))),
                Err(error) => {
                    let why = format!("{} does not answer: {error}", node.name);
                    return Err(refused(why));
                }
            }
        }
        Ok(voters)
    }

    /// Refuses to replace a group that still works.
    async fn check_lost(&self, known: &VoterGroup) -> Result<(), LeaseError> {
        if known.revision > 0 && self.check_working().await.is_ok() {
            let why = format!(
                "the voters {} still work; replace them one at a time, without founding them anew",
                known.names()
            );
            return Err(refused(why));
        }
        Ok(())
    }

    /// Asks all members to agree to `group`, and begins it. `lost` is the group that it replaces.
    async fn bootstrap(
        &self,
        group: VoterGroup,
        lost: Option<VoterGroup>,
    ) -> Result<VoterGroup, LeaseError> {
        let members = self.members().await;
        let mut agreed = Vec::new();
        for member in &members {
            let call = Call::Agree {
                group: group.clone(),
                anew: lost.is_some(),
            };
            let is_voter = group
                .voters
                .values()
                .any(|voter| voter.store == member.store);
            let within = if is_voter {
                AGREE_TIMEOUT
            } else {
                STATUS_TIMEOUT
            };
            match self.call_node(member, call, within).await {
                Ok(Response::Agreed) => agreed.push(member.store),
                Ok(Response::Disagreed(Some(other))) => {
                    let why = format!(
                        "{} has already agreed to the voters {}; name the same ones",
                        member.name,
                        other.names()
                    );
                    return Err(refused(why));
                }
                Ok(_) | Err(_) if is_voter => {
                    return Err(refused(format!("{} does not answer", member.name)));
                }
                Ok(_) | Err(_) => {}
            }
        }
        if agreed.len() * 2 <= members.len() {
            let why = format!(
                "only {} of {} members answer; more than half are needed, so that no other part of the cluster names other voters",
                agreed.len(),
                members.len()
            );
            return Err(refused(why));
        }
        if let Some(lost) = &lost {
            let is_lost = |voter: &&Voter| {
                let is_member = members.iter().any(|member| member.store == voter.store);
                !is_member || agreed.contains(&voter.store)
            };
            let gone = lost.voters.values().filter(is_lost).count();
            if gone * 2 <= lost.voters.len() {
                let why = format!(
                    "the voters {} may still work where this node cannot see them; first remove those that are lost with `grapevine cluster forget`",
                    lost.names()
                );
                return Err(refused(why));
            }
        }
        let first = group.voters.values().next();
        let first = first.ok_or_else(|| refused("there are no voters"))?;
        let call = Call::Begin { epoch: group.epoch };
        match self.call_node(first, call, AGREE_TIMEOUT).await {
            Ok(Response::Begun) => {}
            Ok(Response::Failed(why)) => return Err(refused(why)),
            Ok(_) | Err(_) => return Err(refused(format!("{} does not answer", first.name))),
        }
        // The voters elect a leader.
        self.check_working().await?;
        Ok(group)
    }

    /// Asks the leader of the voters for something. Waits until there is one.
    async fn check_working(&self) -> Result<(), LeaseError> {
        self.list(String::new(), String::new(), 1).await.map(drop)
    }
}
