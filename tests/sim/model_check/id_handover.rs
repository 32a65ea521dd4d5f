//! A model check of the handover of a replica id (`docs/design/membership.md`).
//!
//! The model follows one id. Two machines have disks on which its node can start, and two hubs can
//! keep its permit. The search tries every order of writes, stops, starts, crashes, evictions,
//! copies of disks, snapshots of a hub's memory, and lost, late and repeated messages. Each rule is
//! switched off once, and a dot must then be used twice.

use stateright::{Checker, HasDiscoveries, Model, Property};

const MAX_WRITES: u8 = 2;
const UNIQUE_DOTS: &str = "no dot is used twice";
const CONTINUES: &str = "the id is used again after a second hub has kept it";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// Only a hub can give the permit. No file does.
    AsksHub,
    /// A deposit goes to one hub, even if no response comes.
    DepositsOnce,
    /// A hub reads one request from a connection.
    IgnoresRepeatedDeposit,
    /// A response reaches only the process that has asked.
    BindsResponseToConnection,
    /// A hub forgets a permit before it sends it.
    GivesOutOnce,
    /// The disk must end exactly where the permit says.
    ComparesFingerprint,
    /// A hub drops its permits when its clock jumps. For the same reason, it never saves them.
    ForgetsAfterSnapshot,
}

/// A disk is the number of writes of the id that it has. A permit names the disk that it needs.
type Disk = u8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Process {
    /// It is stopped, or uses another id.
    #[default]
    Other,
    Claiming,
    Writing,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Machine {
    disk: Disk,
    process: Process,
    /// A permit on its way to this machine.
    response: Option<Disk>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Hub {
    permit: Option<Disk>,
    /// A permit on its way to this hub.
    deposit: Option<Disk>,
    /// The permit in a snapshot of its memory.
    snapshot: Option<Disk>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    machines: [Machine; 2],
    hubs: [Hub; 2],
    backup: Disk,
    /// The number of dots that are in use.
    writes: u8,
    has_reused_dot: bool,
    was_passed_on: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Write(usize),
    Stop {
        machine: usize,
        hub: usize,
    },
    Start(usize),
    /// Also the timeout of a claim, and a jump of the clock.
    Crash(usize),
    Backup(usize),
    /// Also makes a clone, because the backup can be of the other machine.
    Restore(usize),
    /// A claim arrives. It can be late or repeated, so its machine may have another disk by now.
    Claim {
        machine: usize,
        hub: usize,
        disk: Disk,
    },
    ReceiveResponse(usize),
    LoseResponse(usize),
    ReceiveDeposit(usize),
    LoseDeposit(usize),
    StopHub(usize),
    /// Also an eviction of the id.
    CrashHub(usize),
    SnapshotHub(usize),
    RestoreHub(usize),
}

struct Handover {
    broken: Option<Rule>,
}

impl Handover {
    fn follows(&self, rule: Rule) -> bool {
        self.broken != Some(rule)
    }

    /// Moves a permit. Without the rule, a copy stays behind.
    fn take(&self, rule: Rule, permit: &mut Option<Disk>) -> Option<Disk> {
        if self.follows(rule) {
            permit.take()
        } else {
            *permit
        }
    }

    fn claim(&self, machine: &mut Machine, hub: &mut Hub, disk: Disk) {
        if hub.permit == Some(disk) || !self.follows(Rule::ComparesFingerprint) {
            let permit = self.take(Rule::GivesOutOnce, &mut hub.permit);
            let is_connected = machine.process == Process::Claiming && machine.disk == disk;
            if is_connected || !self.follows(Rule::BindsResponseToConnection) {
                machine.response = permit;
            }
        }
    }

    fn end_process(&self, machine: &mut Machine) {
        machine.process = Process::Other;
        self.take(Rule::BindsResponseToConnection, &mut machine.response);
    }
}

/// Returns the machine if it runs this process.
fn running(machine: &mut Machine, process: Process) -> Option<&mut Machine> {
    (machine.process == process).then_some(machine)
}

impl Model for Handover {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut state = State::default();
        state.machines[0].process = Process::Writing;
        vec![state]
    }

    fn actions(&self, _state: &State, actions: &mut Vec<Action>) {
        for machine in 0..2 {
            let kinds = [
                Action::Write,
                Action::Start,
                Action::Crash,
                Action::Backup,
                Action::Restore,
                Action::ReceiveResponse,
                Action::LoseResponse,
            ];
            actions.extend(kinds.map(|kind| kind(machine)));
            for hub in 0..2 {
                actions.push(Action::Stop { machine, hub });
                actions.extend((0..=MAX_WRITES).map(|disk| Action::Claim { machine, hub, disk }));
            }
        }
        for hub in 0..2 {
            let kinds = [
                Action::ReceiveDeposit,
                Action::LoseDeposit,
                Action::StopHub,
                Action::CrashHub,
                Action::SnapshotHub,
                Action::RestoreHub,
            ];
            actions.extend(kinds.map(|kind| kind(hub)));
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        let machines = &mut state.machines;
        let hubs = &mut state.hubs;
        match action {
            Action::Write(machine) => {
                let machine = running(&mut machines[machine], Process::Writing)?;
                machine.disk += 1;
                state.has_reused_dot |= machine.disk <= state.writes;
                state.writes = state.writes.max(machine.disk);
            }
            Action::Stop { machine, hub } => {
                let machine = running(&mut machines[machine], Process::Writing)?;
                self.end_process(machine);
                hubs[hub].deposit = Some(machine.disk);
                if !self.follows(Rule::DepositsOnce) {
                    hubs[1 - hub].deposit = Some(machine.disk);
                }
            }
            Action::Start(machine) => {
                let machine = running(&mut machines[machine], Process::Other)?;
                machine.process = if self.follows(Rule::AsksHub) {
                    Process::Claiming
                } else {
                    Process::Writing
                };
            }
            Action::Crash(machine) => self.end_process(&mut machines[machine]),
            Action::Backup(machine) => state.backup = machines[machine].disk,
            Action::Restore(machine) => {
                running(&mut machines[machine], Process::Other)?.disk = state.backup;
            }
            Action::Claim { machine, hub, disk } => {
                self.claim(&mut machines[machine], &mut hubs[hub], disk);
            }
            Action::ReceiveResponse(machine) => {
                // The response stays in the network, so it can arrive again.
                let machine = running(&mut machines[machine], Process::Claiming)?;
                machine.response?;
                machine.process = Process::Writing;
            }
            Action::LoseResponse(machine) => machines[machine].response = None,
            Action::ReceiveDeposit(hub) => {
                let permit = self.take(Rule::IgnoresRepeatedDeposit, &mut hubs[hub].deposit)?;
                hubs[hub].permit = Some(permit);
            }
            Action::LoseDeposit(hub) => hubs[hub].deposit = None,
            Action::StopHub(hub) => {
                hubs[1 - hub].deposit = Some(hubs[hub].permit.take()?);
                state.was_passed_on = true;
            }
            Action::CrashHub(hub) => hubs[hub].permit = None,
            Action::SnapshotHub(hub) => hubs[hub].snapshot = hubs[hub].permit,
            Action::RestoreHub(hub) => {
                let forgets = self.follows(Rule::ForgetsAfterSnapshot);
                hubs[hub].permit = hubs[hub].snapshot.filter(|_| !forgets);
            }
        }
        (state.writes <= MAX_WRITES).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(UNIQUE_DOTS, |_, state: &State| !state.has_reused_dot),
            Property::sometimes(CONTINUES, |_, state: &State| {
                state.was_passed_on && state.machines[0].process == Process::Writing
            }),
        ]
    }
}

#[test]
fn a_replica_id_that_is_handed_over_never_names_two_writes_alike() {
    let checker = Handover { broken: None }.checker().spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn without_any_one_rule_a_dot_is_used_twice() {
    for rule in [
        Rule::AsksHub,
        Rule::DepositsOnce,
        Rule::IgnoresRepeatedDeposit,
        Rule::BindsResponseToConnection,
        Rule::GivesOutOnce,
        Rule::ComparesFingerprint,
        Rule::ForgetsAfterSnapshot,
    ] {
        let checker = Handover { broken: Some(rule) }.checker();
        let checker = checker
            .finish_when(HasDiscoveries::AnyFailures)
            .spawn_bfs()
            .join();
        assert!(checker.discovery(UNIQUE_DOTS).is_some(), "{rule:?}");
    }
}
