//! The rules of the bootstrap in every interleaving, checked with `stateright`.
//!
//! Operators run commands at any time. A command hears from any set of members, reaches them in any
//! order, and may never end. Nodes learn a founded group at any time, or never. Raft is not modelled:
//! a prepared change of the voters takes effect at any time.

use stateright::{Checker as _, HasDiscoveries, Model, Property};

use super::*;
use crate::group::Voter;

const NODES: usize = 3;
const ONE_GROUP: &str = "at most one group works";
/// Three voters become one, and the other two begin a new group.
const SHRINK_AND_REPLACE: [CommandLine; 3] = [(&[0, 1, 2], false), (&[2], false), (&[0], true)];

/// The voters that a command names, and whether it has `--anew`.
type CommandLine = (&'static [usize], bool);

struct Bootstrap {
    commands: Vec<CommandLine>,
    fault: Option<Fault>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// A node accepts a proposal whatever it has accepted before.
    ForgetsProposals,
    /// The voters change before most of them have stored the change.
    SkipsPreparation,
    /// A node accepts a proposal that lacks a change of which the node knows.
    IgnoresRevisions,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Progress {
    NotStarted,
    /// The proposal, and the stores that have accepted it.
    Proposing(Groups, BTreeSet<Uuid>),
    /// The groups with a pending change of the voters, and the voters that have stored it.
    Preparing(Groups, BTreeSet<VoterId>),
    /// The group was founded, or its voters were changed.
    Founded(Groups),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    nodes: [NodeState; NODES],
    commands: Vec<Progress>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// A command hears from the nodes whose bits are set.
    Start(usize, u8),
    Accept(usize, usize),
    Found(usize),
    Learn(usize, usize),
}

fn store(node: usize) -> Uuid {
    Uuid::from_u128(node as u128)
}

fn members() -> BTreeSet<Uuid> {
    (0..NODES).map(store).collect()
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
        min_token: Token::default(),
    }
}

impl World {
    /// No group is reported as serving: the checks must hold while its voters elect a leader.
    fn survey(&self, responders: u8) -> Survey {
        let nodes = (0..NODES).filter(|node| responders >> node & 1 == 1);
        let states = nodes.map(|node| (store(node), self.nodes[node].clone()));
        Survey {
            members: members(),
            states: states.collect(),
            ..Survey::default()
        }
    }

    /// Returns the groups in which a majority votes, each with the voters that are in charge.
    fn working(&self) -> BTreeMap<GroupId, VoterGroup> {
        let votes = |id: &VoterId, _: &Voter| {
            let mut seats = self.nodes.iter().filter_map(NodeState::active_seat);
            seats.any(|seat| seat.id == *id)
        };
        let mut all = Groups::default();
        self.nodes.iter().for_each(|node| all.merge(&node.groups));
        for progress in &self.commands {
            if let Progress::Founded(groups) = progress {
                all.merge(groups);
            }
        }
        let groups = all.current().into_iter().chain(all.former());
        let groups = groups.map(|group| VoterGroup {
            pending: Vec::new(),
            ..group.clone()
        });
        let working = groups.filter(|group| group.has_majority(votes));
        working.map(|group| (group.id, group)).collect()
    }

    /// Returns the newest groups that the nodes know, with a pending change to `voters`. Returns
    /// `None` unless the voters are in charge, and no other change has begun.
    fn pending(&self, voters: &Voters) -> Option<Groups> {
        let mut groups = Groups::default();
        self.nodes.iter().for_each(|it| groups.merge(&it.groups));
        let group = self.working().remove(&groups.current_id()?)?;
        let is_changing = |it: &Progress| matches!(it, Progress::Preparing(..));
        (group.revision == 1 && !self.commands.iter().any(is_changing)).then_some(())?;
        let keep_id = |(id, voter): (&VoterId, &Voter)| {
            let seated = group.voters.iter().find(|(_, it)| *it == voter);
            (*seated.map_or(id, |(id, _)| id), voter.clone())
        };
        groups.insert(&VoterGroup {
            revision: 2,
            pending: vec![voters.iter().map(keep_id).collect()],
            ..group
        });
        Some(groups)
    }

    /// Runs a command while all nodes are connected. Returns true if its voters work afterwards.
    fn succeeds(&self, command: CommandLine) -> bool {
        let (mut world, request) = (self.clone(), request(9, command));
        let Ok(Plan::Propose(proposal)) = plan(&request, &world.survey(u8::MAX)) else {
            return false;
        };
        let all_accept = (0..NODES).all(|node| world.nodes[node].accept(store(node), &proposal));
        for node in &mut world.nodes {
            node.learn(&found(&proposal));
        }
        let working = world.working();
        let voters = working.values().map(|group| stores(&group.voters));
        all_accept && voters.eq([stores(&request.voters)])
    }
}

impl Model for Bootstrap {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            nodes: Default::default(),
            commands: vec![Progress::NotStarted; self.commands.len()],
        }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        for (command, progress) in world.commands.iter().enumerate() {
            match progress {
                Progress::NotStarted => {
                    actions.extend((1..1 << NODES).map(|nodes| Action::Start(command, nodes)));
                }
                Progress::Proposing(..) | Progress::Preparing(..) => {
                    actions.extend((0..NODES).map(|node| Action::Accept(command, node)));
                    actions.push(Action::Found(command));
                }
                Progress::Founded(_) => {
                    actions.extend((0..NODES).map(|node| Action::Learn(command, node)));
                }
            }
        }
    }

    fn next_state(&self, before: &World, action: Action) -> Option<World> {
        let mut world = before.clone();
        let (Action::Start(command, _)
        | Action::Accept(command, _)
        | Action::Found(command)
        | Action::Learn(command, _)) = action;
        let progress = &mut world.commands[command];
        match (action, &mut *progress) {
            (Action::Start(_, responders), _) => {
                let request = request(command, self.commands[command]);
                *progress = match plan(&request, &before.survey(responders)).ok()? {
                    Plan::Propose(proposal) => Progress::Proposing(proposal, BTreeSet::new()),
                    Plan::Reconfigure => {
                        Progress::Preparing(before.pending(&request.voters)?, BTreeSet::new())
                    }
                };
            }
            (Action::Accept(_, node), Progress::Proposing(proposal, agreeing)) => {
                let state = &mut world.nodes[node];
                match self.fault {
                    Some(Fault::ForgetsProposals) => state.proposal = None,
                    Some(Fault::IgnoresRevisions) => state.groups = Groups::default(),
                    Some(Fault::SkipsPreparation) | None => {}
                }
                state.accept(store(node), proposal).then_some(())?;
                agreeing.insert(store(node));
            }
            (Action::Found(_), Progress::Proposing(proposal, agreeing)) => {
                check_quorum(proposal, &members(), agreeing).ok()?;
                *progress = Progress::Founded(found(proposal));
            }
            (Action::Accept(_, node), Progress::Preparing(groups, prepared)) => {
                let (state, group) = (&mut world.nodes[node], groups.current()?);
                let (id, _) = group.all_voters().find(|(_, it)| it.store == store(node))?;
                if !group.voters.contains_key(id) {
                    state.learn(groups);
                    let seat = Seat {
                        group: group.id,
                        id: *id,
                        since: 1,
                    };
                    state.join(seat, None);
                }
                if state.prepare(groups, *id) {
                    prepared.insert(*id);
                }
            }
            (Action::Found(_), Progress::Preparing(groups, prepared)) => {
                let mut group = groups.current()?.clone();
                let skips = self.fault == Some(Fault::SkipsPreparation);
                (skips || group.has_majority(|id, _| prepared.contains(id))).then_some(())?;
                (group.revision, group.voters) = (3, group.pending.pop()?);
                groups.insert(&group);
                *progress = Progress::Founded(groups.clone());
            }
            (Action::Learn(_, node), Progress::Founded(groups)) => world.nodes[node].learn(groups),
            _ => return None,
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_GROUP, |_, world: &World| world.working().len() <= 1),
            Property::always("--anew ends every mess", |_, world: &World| {
                world.succeeds((&[1], true))
            }),
            Property::always("an interrupted command can be repeated", |model, world| {
                let (Self { commands, .. }, World { commands: all, .. }) = (model, world);
                let is_alone = all[1..].iter().all(|it| *it == Progress::NotStarted);
                let is_interrupted = matches!(all[0], Progress::Proposing(..));
                !(is_alone && is_interrupted) || world.succeeds(commands[0])
            }),
            Property::sometimes("a group replaces another", |_, world: &World| {
                world.working().keys().any(|id| id.epoch > 0)
            }),
        ]
    }
}

fn check(commands: &[CommandLine]) {
    let model = Bootstrap {
        commands: commands.to_vec(),
        fault: None,
    };
    let checker = model.checker().spawn_dfs().join();
    println!("{commands:?}: {} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn two_commands_never_leave_two_working_groups() {
    for first in [&[0][..], &[0, 1, 2]] {
        for second in [&[0][..], &[2], &[0, 1, 2]] {
            check(&[(first, false), (second, true)]);
        }
    }
}

#[test]
#[ignore = "takes minutes: .ci/nemesis runs it"]
fn three_commands_never_leave_two_working_groups() {
    check(&[(&[0], false), (&[2], true), (&[2], true)]);
    check(&[(&[0, 1, 2], false), (&[1], false), (&[2], true)]);
    check(&[(&[0], false), (&[1], true), (&[2], true)]);
    check(&[(&[0], false), (&[2], false), (&[1], true)]);
    check(&SHRINK_AND_REPLACE);
}

#[test]
fn the_model_finds_two_groups_if_nodes_forget_what_they_accepted() {
    let model = Bootstrap {
        commands: vec![(&[0], false), (&[2], false)],
        fault: Some(Fault::ForgetsProposals),
    };
    let checker = model.checker().spawn_dfs().join();
    checker.assert_any_discovery(ONE_GROUP);
}

#[test]
#[ignore = "takes minutes: .ci/nemesis runs it"]
fn the_model_finds_two_groups_if_a_bootstrap_can_overlook_a_change_of_the_voters() {
    for fault in [Fault::SkipsPreparation, Fault::IgnoresRevisions] {
        let model = Bootstrap {
            commands: SHRINK_AND_REPLACE.to_vec(),
            fault: Some(fault),
        };
        let violated = HasDiscoveries::AllOf([ONE_GROUP].into());
        let checker = model.checker().finish_when(violated).spawn_dfs().join();
        checker.assert_any_discovery(ONE_GROUP);
    }
}

#[test]
fn anew_is_refused_while_a_member_that_still_has_to_hand_over_its_leases_is_away() {
    let mut nodes: [NodeState; NODES] = Default::default();
    let mut survey = Survey::default();
    for (number, command) in [(&[0][..], false), (&[1], true)].into_iter().enumerate() {
        let world = World {
            nodes: nodes.clone(),
            commands: Vec::new(),
        };
        survey = world.survey(u8::MAX);
        let Ok(Plan::Propose(proposal)) = plan(&request(number, command), &survey) else {
            panic!("all members respond");
        };
        for (node, state) in nodes.iter_mut().enumerate() {
            assert!(state.accept(store(node), &proposal));
            state.learn(&found(&proposal));
        }
    }
    survey.states = [1, 2].map(|it| (store(it), nodes[it].clone())).into();
    let again = request(2, (&[1], true));
    let refused = plan(&again, &survey).expect_err("node 0 is away");
    assert!(refused.contains("handed over"), "{refused}");

    let mut has_taken_over = survey.clone();
    has_taken_over.complete.extend(nodes[1].groups.current_id());
    survey.members.remove(&store(0));
    assert!(plan(&again, &has_taken_over).is_ok() && plan(&again, &survey).is_ok());
}
