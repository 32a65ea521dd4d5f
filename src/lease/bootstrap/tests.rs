//! The rules of the bootstrap in every interleaving, checked with `stateright`.
//!
//! Operators run commands at any time. A command hears from any set of members, reaches them in any
//! order, and may never end. Nodes learn a founded group at any time, or never.

use stateright::{Checker as _, Model, Property};

use super::*;

const NODES: usize = 3;

/// The voters that a command names, and whether it has `--anew`.
type CommandLine = (&'static [usize], bool);

struct Bootstrap {
    commands: Vec<CommandLine>,
    /// A fault: a node accepts a proposal whatever it has accepted before.
    forgets_proposals: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Progress {
    NotStarted,
    /// The proposal, and the stores that have accepted it.
    Proposing(Groups, BTreeSet<Uuid>),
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

    /// Returns the groups in which a majority votes.
    fn working(&self) -> BTreeMap<GroupId, &VoterGroup> {
        let votes = |id: &VoterId, _: &Voter| {
            let mut seats = self.nodes.iter().filter_map(NodeState::active_seat);
            seats.any(|seat| seat.id == *id)
        };
        let groups = self.nodes.iter().filter_map(|node| node.groups.current());
        let working = groups.filter(|group| group.has_majority(votes));
        working.map(|group| (group.id, group)).collect()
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
                Progress::Proposing(..) => {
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
                let Plan::Propose(proposal) = plan(&request, &before.survey(responders)).ok()?
                else {
                    return None;
                };
                *progress = Progress::Proposing(proposal, BTreeSet::new());
            }
            (Action::Accept(_, node), Progress::Proposing(proposal, agreeing)) => {
                let state = &mut world.nodes[node];
                state.proposal.take_if(|_| self.forgets_proposals);
                state.accept(store(node), proposal).then_some(())?;
                agreeing.insert(store(node));
            }
            (Action::Found(_), Progress::Proposing(proposal, agreeing)) => {
                check_quorum(proposal, &members(), agreeing).ok()?;
                *progress = Progress::Founded(found(proposal));
            }
            (Action::Learn(_, node), Progress::Founded(groups)) => world.nodes[node].learn(groups),
            _ => return None,
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("at most one group works", |_, world: &World| {
                world.working().len() <= 1
            }),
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
        forgets_proposals: false,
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
}

#[test]
fn the_model_finds_two_groups_if_nodes_forget_what_they_accepted() {
    let model = Bootstrap {
        commands: vec![(&[0], false), (&[2], false)],
        forgets_proposals: true,
    };
    let checker = model.checker().spawn_dfs().join();
    checker.assert_any_discovery("at most one group works");
}
