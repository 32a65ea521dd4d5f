//! The rules of the bootstrap in every interleaving, checked with `stateright`.
//!
//! Operators run commands at any time. A command hears from any set of members, reaches them in any
//! order, and may never end. Nodes learn a founded ensemble at any time, or never. Raft is not
//! modelled: a prepared change of the voters takes effect at any time. A node can be lost at any
//! time, in each way of [`Loss`].

use std::ops::Range;

use stateright::{Checker as _, HasDiscoveries, Model, Property};

use super::*;
use crate::membership::ensemble::Voter;

const NODES: usize = 4;
/// The number of members, unless a test needs all [`NODES`].
const MEMBERS: usize = 3;
const ONE_ENSEMBLE: &str = "at most one ensemble works";
/// Three voters become one, and the other two begin a new ensemble.
const SHRINK_AND_REPLACE: [CommandLine; 3] = [(&[0, 1, 2], false), (&[2], false), (&[0], true)];

/// The voters that a command names, and whether it has `--anew`.
type CommandLine = (&'static [usize], bool);

#[derive(Clone, Debug, Default)]
struct Bootstrap {
    /// The voters of an ensemble that all nodes know at the start.
    voters: &'static [usize],
    commands: Vec<CommandLine>,
    /// The loss that node 0 can have.
    loss: Option<Loss>,
    fault: Option<Fault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    /// The node stops for good, and is removed from four members.
    Node,
    /// The node stops for good, and an empty one replaces it on the member list.
    Disk,
    /// The node loses its lease file, and remains the same member. It does not accept a command
    /// that has surveyed it before, because a command takes only seconds.
    LeaseFile,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A node accepts a proposal whatever it has accepted before.
    ForgetsProposals,
    /// The voters change before most of them have stored the change.
    SkipsPreparation,
    /// A node accepts a proposal that lacks a change of which the node knows.
    IgnoresRevisions,
    /// Most members are enough, if most of the known voters respond or were removed.
    CountsLostVoters,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Progress {
    NotStarted,
    /// The proposal, and the stores that have accepted it. The flag is true if node 0 has lost
    /// its file since the survey.
    Proposing(Ensembles, Quorum, BTreeSet<Uuid>, bool),
    /// The ensembles with a pending change of the voters, and the voters that have stored it.
    Preparing(Ensembles, BTreeSet<VoterId>),
    /// The ensemble was founded, or its voters were changed.
    Founded(Ensembles),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    nodes: [NodeState; NODES],
    /// The seats in which each node has stopped for another ensemble.
    migrations: [BTreeMap<VoterId, EnsembleId>; NODES],
    members: Range<usize>,
    loss_is_due: bool,
    commands: Vec<Progress>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// A command hears from the nodes whose bits are set.
    Start(usize, u8),
    Accept(usize, usize),
    Found(usize),
    Learn(usize, usize),
    Lose,
}

fn store(node: usize) -> Uuid {
    Uuid::from_u128(node as u128)
}

fn request(number: usize, (voters, anew): CommandLine) -> Request {
    let voter = |node: &usize| {
        let voter = Voter {
            store: store(*node),
            ..Voter::default()
        };
        (store(100 + number * NODES + node), voter)
    };
    Request {
        voters: voters.iter().map(voter).collect(),
        uuid: store(number),
        anew,
        min_token: FencingToken::default(),
    }
}

impl World {
    fn new(members: usize) -> Self {
        Self {
            nodes: Default::default(),
            migrations: Default::default(),
            members: 0..members,
            loss_is_due: false,
            commands: Vec::new(),
        }
    }

    fn lose(&mut self, loss: Loss) {
        (self.nodes[0], self.migrations[0], self.loss_is_due) = Default::default();
        if loss != Loss::LeaseFile {
            self.members = 1..NODES;
        }
        for progress in &mut self.commands {
            if let Progress::Proposing(.., is_stale) = progress {
                *is_stale = true;
            }
        }
    }

    /// No ensemble is reported as serving: the checks must hold while its voters elect a leader.
    fn survey(&self, responders: u8) -> Survey {
        let nodes = self
            .members
            .clone()
            .filter(|node| responders >> node & 1 == 1);
        let states = nodes
            .clone()
            .map(|node| (store(node), self.nodes[node].clone()));
        let members = self.members.clone().map(store);
        Survey {
            possible_voters: members
                .clone()
                .map(|member| (member, String::new()))
                .collect(),
            members: members.collect(),
            states: states.collect(),
            migrations: nodes
                .flat_map(|node| self.migrations[node].clone())
                .collect(),
            ..Survey::default()
        }
    }

    /// Returns the ensembles in which a majority votes, each with the voters that are in charge.
    fn working(&self) -> BTreeMap<EnsembleId, Ensemble> {
        let votes = |id: &VoterId, _: &Voter| {
            let mut seats = self.nodes.iter().filter_map(NodeState::active_seat);
            seats.any(|seat| seat.id == *id)
        };
        let mut all = Ensembles::default();
        self.nodes
            .iter()
            .for_each(|node| all.merge(&node.ensembles));
        for progress in &self.commands {
            if let Progress::Founded(ensembles) = progress {
                all.merge(ensembles);
            }
        }
        let ensembles = all.current().into_iter().chain(all.former());
        let ensembles = ensembles.map(|ensemble| Ensemble {
            pending: Vec::new(),
            ..ensemble.clone()
        });
        let working = ensembles.filter(|ensemble| ensemble.has_majority(votes));
        working.map(|ensemble| (ensemble.id, ensemble)).collect()
    }

    /// Returns the newest ensembles that the nodes know, with a pending change to `voters`. Returns
    /// `None` unless the voters are in charge, and no other change has begun.
    fn pending(&self, voters: &Voters) -> Option<Ensembles> {
        let mut ensembles = Ensembles::default();
        self.nodes
            .iter()
            .for_each(|node| ensembles.merge(&node.ensembles));
        let ensemble = self.working().remove(&ensembles.current_id()?)?;
        let is_changing = |progress: &Progress| matches!(progress, Progress::Preparing(..));
        (ensemble.revision == 1 && !self.commands.iter().any(is_changing)).then_some(())?;
        let keep_id = |(id, voter): (&VoterId, &Voter)| {
            let seated = ensemble.voters.iter().find(|(_, other)| *other == voter);
            (*seated.map_or(id, |(id, _)| id), voter.clone())
        };
        ensembles.insert(&Ensemble {
            revision: 2,
            pending: vec![voters.iter().map(keep_id).collect()],
            ..ensemble
        });
        Some(ensembles)
    }

    fn succeeds(&self, command: CommandLine) -> bool {
        self.clone().run(9, command)
    }

    /// Runs a command while all nodes are connected. Returns true if its voters work afterwards.
    fn run(&mut self, number: usize, command: CommandLine) -> bool {
        let request = request(number, command);
        let Ok(Plan::Propose(proposal)) = plan(&request, &self.survey(u8::MAX)) else {
            return false;
        };
        let all_accept = self
            .members
            .clone()
            .all(|index| self.nodes[index].accept(store(index), &proposal));
        for node in &mut self.nodes[self.members.clone()] {
            node.learn(&found(&proposal));
        }
        let working = self.working();
        let voters = working.values().map(|ensemble| stores(&ensemble.voters));
        all_accept && voters.eq([stores(&request.voters)])
    }
}

impl Bootstrap {
    fn start(&self, world: &World, command: usize, responders: u8) -> Option<Progress> {
        let request = request(command, self.commands[command]);
        let mut survey = world.survey(responders);
        if self.fault == Some(Fault::CountsLostVoters) {
            let is_gone =
                |store| survey.states.contains_key(&store) || !survey.members.contains(&store);
            let mut ensembles = survey
                .states
                .values()
                .filter_map(|state| state.ensembles.current());
            if ensembles.all(|ensemble| ensemble.has_majority(|_, voter| is_gone(voter.store))) {
                survey
                    .possible_voters
                    .retain(|store, _| survey.states.contains_key(store));
            }
        }
        Some(match plan(&request, &survey).ok()? {
            Plan::Propose(proposal) => {
                Progress::Proposing(proposal, survey.quorum(), BTreeSet::new(), false)
            }
            Plan::Reconfigure => {
                Progress::Preparing(world.pending(&request.voters)?, BTreeSet::new())
            }
        })
    }

    fn assert_safe(self) {
        let checker = self.checker().spawn_dfs().join();
        println!(
            "{:?}: {} states",
            checker.model(),
            checker.unique_state_count()
        );
        checker.assert_properties();
    }

    fn assert_two_ensembles_with(mut self, fault: Fault) {
        self.fault = Some(fault);
        let violated = HasDiscoveries::AllOf([ONE_ENSEMBLE].into());
        let checker = self.checker().finish_when(violated).spawn_dfs().join();
        let history = checker.assert_any_discovery(ONE_ENSEMBLE).into_actions();
        println!("{:?}: {history:?}", checker.model());
    }
}

impl Model for Bootstrap {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let mut world = World::new(MEMBERS + usize::from(self.loss == Some(Loss::Node)));
        assert!(self.voters.is_empty() || world.run(8, (self.voters, false)));
        world.commands = vec![Progress::NotStarted; self.commands.len()];
        world.loss_is_due = self.loss.is_some();
        vec![world]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        actions.extend(world.loss_is_due.then_some(Action::Lose));
        for (command, progress) in world.commands.iter().enumerate() {
            match progress {
                Progress::NotStarted => {
                    let sets = (0..1 << world.members.end).step_by(1 << world.members.start);
                    actions.extend(sets.map(|nodes| Action::Start(command, nodes)));
                }
                Progress::Proposing(..) | Progress::Preparing(..) => {
                    actions.extend(
                        world
                            .members
                            .clone()
                            .map(|node| Action::Accept(command, node)),
                    );
                    actions.push(Action::Found(command));
                }
                Progress::Founded(_) => {
                    actions.extend(
                        world
                            .members
                            .clone()
                            .map(|node| Action::Learn(command, node)),
                    );
                }
            }
        }
    }

    fn next_state(&self, before: &World, action: Action) -> Option<World> {
        let mut world = before.clone();
        let (Action::Start(command, _)
        | Action::Accept(command, _)
        | Action::Found(command)
        | Action::Learn(command, _)) = action
        else {
            world.lose(self.loss?);
            return Some(world);
        };
        let progress = &mut world.commands[command];
        match (action, &mut *progress) {
            (Action::Start(_, responders), _) => {
                *progress = self.start(before, command, responders)?;
            }
            (Action::Accept(_, node), Progress::Proposing(proposal, _, agreeing, is_stale)) => {
                (node > 0 || !*is_stale).then_some(())?;
                let state = &mut world.nodes[node];
                match self.fault {
                    Some(Fault::ForgetsProposals) => state.proposal = None,
                    Some(Fault::IgnoresRevisions) => state.ensembles = Ensembles::default(),
                    Some(Fault::SkipsPreparation | Fault::CountsLostVoters) | None => {}
                }
                state.accept(store(node), proposal).then_some(())?;
                agreeing.insert(store(node));
                let stopped = before.nodes[node]
                    .active_seat()
                    .filter(|_| state.proposal.is_some());
                world.migrations[node].extend(stopped.map(|seat| (seat.id, seat.ensemble)));
            }
            (Action::Found(_), Progress::Proposing(proposal, quorum, agreeing, _)) => {
                quorum.check(proposal, agreeing).ok()?;
                *progress = Progress::Founded(found(proposal));
            }
            (Action::Accept(_, node), Progress::Preparing(ensembles, prepared)) => {
                let state = &mut world.nodes[node];
                let ensemble = ensembles.current()?;
                let (id, _) = ensemble
                    .all_voters()
                    .find(|(_, voter)| voter.store == store(node))?;
                if !ensemble.voters.contains_key(id) {
                    state.learn(ensembles);
                    let seat = Seat {
                        ensemble: ensemble.id,
                        id: *id,
                        since: 1,
                    };
                    state.join(seat, None);
                }
                if state.prepare(ensembles, *id) {
                    prepared.insert(*id);
                }
            }
            (Action::Found(_), Progress::Preparing(ensembles, prepared)) => {
                let mut ensemble = ensembles.current()?.clone();
                let skips = self.fault == Some(Fault::SkipsPreparation);
                (skips || ensemble.has_majority(|id, _| prepared.contains(id))).then_some(())?;
                (ensemble.revision, ensemble.voters) = (3, ensemble.pending.pop()?);
                ensembles.insert(&ensemble);
                *progress = Progress::Founded(ensembles.clone());
            }
            (Action::Learn(_, node), Progress::Founded(ensembles)) => {
                world.nodes[node].learn(ensembles);
            }
            _ => return None,
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_ENSEMBLE, |_, world: &World| world.working().len() <= 1),
            Property::always("--anew ends every mess", |model: &Self, world: &World| {
                model.fault.is_some() || world.succeeds((&[1], true))
            }),
            Property::always("an interrupted command can be repeated", |model, world| {
                let Self { commands, .. } = model;
                let World { commands: all, .. } = world;
                let is_alone = all[1..]
                    .iter()
                    .all(|progress| *progress == Progress::NotStarted);
                let is_interrupted = matches!(all[0], Progress::Proposing(..));
                !(is_alone && is_interrupted) || world.succeeds(commands[0])
            }),
            Property::sometimes("an ensemble replaces another", |_, world: &World| {
                world.working().keys().any(|id| id.epoch > 0)
            }),
        ]
    }
}

fn check(commands: &[CommandLine]) {
    let model = Bootstrap {
        commands: commands.to_vec(),
        ..Bootstrap::default()
    };
    model.assert_safe();
}

/// Node 2 becomes the only voter, node 0 is lost, and node 1 begins anew.
fn lost_witness(voters: &'static [usize], loss: Loss) -> Bootstrap {
    Bootstrap {
        voters,
        commands: vec![(&[2], false), (&[1], true)],
        loss: Some(loss),
        fault: None,
    }
}

/// Node 2 was one of three voters, or it never voted, or its ensemble is the first one.
const EARLIER_VOTERS: [&[usize]; 3] = [&[0, 1, 2], &[0], &[]];

#[test]
fn a_lost_disk_hides_no_voters() {
    lost_witness(&[0], Loss::Disk).assert_safe();
}

#[test]
fn the_model_finds_two_ensembles_if_a_lost_disk_counts_as_a_witness() {
    lost_witness(&[0], Loss::Disk).assert_two_ensembles_with(Fault::CountsLostVoters);
}

#[test]
#[ignore = "takes minutes: .ci/nightly leases runs it"]
fn no_loss_of_a_node_hides_voters_unless_it_counts_as_a_witness() {
    for loss in [Loss::Disk, Loss::LeaseFile, Loss::Node] {
        for voters in EARLIER_VOTERS {
            lost_witness(voters, loss).assert_safe();
            // It takes two removals to hide a first ensemble that three of four members accepted.
            if loss != Loss::Node || !voters.is_empty() {
                lost_witness(voters, loss).assert_two_ensembles_with(Fault::CountsLostVoters);
            }
        }
    }
}

#[test]
fn most_former_voters_begin_anew_without_a_silent_member_unless_they_have_lost_their_votes() {
    let mut world = World::new(MEMBERS);
    assert!(world.run(0, (&[0, 1, 2], false)));
    let anew = request(1, (&[1], true));
    assert!(plan(&anew, &world.survey(0b011)).is_ok());
    world.nodes[0].seat = None;
    assert!(plan(&anew, &world.survey(0b011)).is_err());
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn two_commands_never_leave_two_working_ensembles() {
    for first in [&[0][..], &[0, 1, 2]] {
        for second in [&[0][..], &[2], &[0, 1, 2]] {
            check(&[(first, false), (second, true)]);
        }
    }
}

#[test]
#[ignore = "takes minutes: .ci/nightly leases runs it"]
fn three_commands_never_leave_two_working_ensembles() {
    check(&[(&[0], false), (&[2], true), (&[2], true)]);
    check(&[(&[0, 1, 2], false), (&[1], false), (&[2], true)]);
    check(&[(&[0], false), (&[1], true), (&[2], true)]);
    check(&[(&[0], false), (&[2], false), (&[1], true)]);
    check(&SHRINK_AND_REPLACE);
}

#[test]
fn the_model_finds_two_ensembles_if_nodes_forget_what_they_accepted() {
    let model = Bootstrap {
        commands: vec![(&[0], false), (&[2], false)],
        ..Bootstrap::default()
    };
    model.assert_two_ensembles_with(Fault::ForgetsProposals);
}

#[test]
#[ignore = "takes minutes: .ci/nightly leases runs it"]
fn the_model_finds_two_ensembles_if_a_bootstrap_can_overlook_a_change_of_the_voters() {
    for fault in [Fault::SkipsPreparation, Fault::IgnoresRevisions] {
        let model = Bootstrap {
            commands: SHRINK_AND_REPLACE.to_vec(),
            ..Bootstrap::default()
        };
        model.assert_two_ensembles_with(fault);
    }
}

#[test]
fn anew_is_refused_while_a_member_that_still_has_to_migrate_its_leases_is_away() {
    let mut world = World::new(MEMBERS);
    assert!(world.run(0, (&[0], false)) && world.run(1, (&[1], true)));
    let mut survey = world.survey(0b110);
    let again = request(2, (&[1], true));
    let refused = plan(&again, &survey).expect_err("node 0 is away");
    assert!(refused.contains("handed over"), "{refused}");

    let mut has_taken_over = survey.clone();
    has_taken_over
        .complete
        .extend(world.nodes[1].ensembles.current_id());
    survey.members.remove(&store(0));
    assert!(plan(&again, &has_taken_over).is_ok() && plan(&again, &survey).is_ok());
}
