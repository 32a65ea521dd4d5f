//! Checks histories: the states that are allowed at the end, and the responses that a session may
//! get on the way.

use std::collections::BTreeMap;

use super::history::{Call, Entry, Outcome, State};

/// Refusals that are allowed while the network is bad.
const EXPECTED: [&str; 2] = ["behind", "overloaded"];

/// The bounds of a counter.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) acknowledged: i64,
    /// The increments and decrements with an unknown result that may have been counted.
    pub(crate) max_increase: i64,
    pub(crate) max_decrease: i64,
}

impl Tally {
    fn holds(&self, value: i64) -> bool {
        let least = self.acknowledged - self.max_decrease;
        (least..=self.acknowledged + self.max_increase).contains(&value)
    }

    fn doubt(&mut self, by: i64) {
        if by < 0 {
            self.max_decrease -= by;
        } else {
            self.max_increase += by;
        }
    }

    /// An increment that was in doubt is certain now.
    fn settle(&mut self, by: i64) {
        if by < 0 {
            self.max_decrease += by;
        } else {
            self.max_increase -= by;
        }
    }
}

/// Everything that the histories allow.
#[derive(Debug, Default)]
pub(crate) struct Expectations {
    /// The allowed states of each entity: one, or more if a response was indeterminate.
    pub(crate) entities: BTreeMap<String, Vec<Option<State>>>,
    pub(crate) counters: BTreeMap<String, Tally>,
    /// Responses that were not allowed.
    pub(crate) violations: Vec<String>,
    pub(crate) figures: BTreeMap<String, usize>,
}

/// The state that a node shows at the end.
#[derive(Debug, Default)]
pub(crate) struct FinalState {
    pub(crate) entities: BTreeMap<String, Option<State>>,
    pub(crate) counters: BTreeMap<String, i64>,
}

/// The guarantees that one client has.
#[derive(Default)]
struct Session {
    counted: BTreeMap<String, i64>,
    /// The increments by counter and key, and whether each is certain.
    keyed: BTreeMap<(String, String), bool>,
}

/// Replays the history of each client.
pub(crate) fn expect(histories: &[Vec<Entry>]) -> Expectations {
    let mut expected = Expectations::default();
    for history in histories {
        let mut session = Session::default();
        for entry in history {
            expected.take(entry, &mut session);
        }
    }
    expected
}

impl Expectations {
    fn take(&mut self, entry: &Entry, session: &mut Session) {
        self.count(entry);
        if let Outcome::Refused(why) = &entry.outcome {
            if !EXPECTED.contains(&why.as_str()) {
                self.violations.push(format!("refused: {entry}"));
            }
            return;
        }
        let certain = !matches!(entry.outcome, Outcome::Indeterminate(_));
        match &entry.call {
            Call::Put(path, state) => self.write(path, certain, |_| Some(state.clone())),
            Call::Remove(path) => self.write(path, certain, |_| None),
            Call::Patch(path, fields) => self.write(path, certain, |before| {
                let mut state = before.clone().unwrap_or_default();
                state.extend(fields.clone());
                Some(state)
            }),
            Call::Count(counter, by, key) => {
                self.counts(counter, *by, key.as_ref(), certain, session);
            }
            Call::Read(path) => self.reads(path, entry),
            Call::ReadCounter(counter) => self.reads_counter(counter, entry, session),
        }
    }

    fn write(
        &mut self,
        path: &str,
        certain: bool,
        after: impl Fn(&Option<State>) -> Option<State>,
    ) {
        let allowed = self
            .entities
            .entry(path.to_owned())
            .or_insert_with(|| vec![None]);
        let mut then = if certain { Vec::new() } else { allowed.clone() };
        for before in allowed.iter() {
            let after = after(before);
            if !then.contains(&after) {
                then.push(after);
            }
        }
        *allowed = then;
    }

    fn counts(
        &mut self,
        counter: &str,
        by: i64,
        key: Option<&String>,
        certain: bool,
        session: &mut Session,
    ) {
        let tally = self.counters.entry(counter.to_owned()).or_default();
        if let Some(key) = key {
            let name = (counter.to_owned(), key.clone());
            match session.keyed.insert(name.clone(), certain) {
                Some(true) => {
                    session.keyed.insert(name, true);
                    return;
                }
                Some(false) if !certain => return,
                Some(false) => tally.settle(by),
                None => {}
            }
        }
        if certain {
            tally.acknowledged += by;
            *session.counted.entry(counter.to_owned()).or_default() += by;
        } else {
            tally.doubt(by);
        }
    }

    fn reads(&mut self, path: &str, entry: &Entry) {
        let Outcome::Read(state) = &entry.outcome else {
            return;
        };
        let nothing = vec![None];
        let allowed = self.entities.get(path).unwrap_or(&nothing);
        if !allowed.contains(state) {
            self.violations.push(format!(
                "read older data than was written: {entry}; allowed {allowed:?}"
            ));
        }
    }

    /// Checks a counter that only this client increments.
    fn reads_counter(&mut self, counter: &str, entry: &Entry, session: &Session) {
        let Outcome::Counter(value) = entry.outcome else {
            return;
        };
        let tally = self.counters.get(counter).copied().unwrap_or_default();
        let least = session.counted.get(counter).copied().unwrap_or_default();
        let max = tally.acknowledged + tally.max_increase;
        if !(least..=max).contains(&value) {
            self.violations.push(format!(
                "read the count {value}, not {least} to {max}: {entry}"
            ));
        }
    }

    fn count(&mut self, entry: &Entry) {
        let what = match (&entry.outcome, entry.call.is_write()) {
            (Outcome::Done, true) => "writes acknowledged".to_owned(),
            (Outcome::Done, false) => "new sessions".to_owned(),
            (Outcome::Read(_) | Outcome::Counter(_), _) => "reads answered".to_owned(),
            (Outcome::Refused(why), true) => format!("writes refused, {why}"),
            (Outcome::Refused(why), false) => format!("reads refused, {why}"),
            (Outcome::Indeterminate(why), true) => format!("writes indeterminate, {why}"),
            (Outcome::Indeterminate(why), false) => format!("reads without answer, {why}"),
        };
        *self.figures.entry(what).or_default() += 1;
    }

    /// Returns everything that is wrong in the final states.
    pub(crate) fn judge(&self, finals: &[FinalState]) -> Vec<String> {
        let mut wrong = Vec::new();
        for (node, actual) in finals.iter().enumerate() {
            for (path, allowed) in &self.entities {
                let state = actual.entities.get(path).unwrap_or(&None);
                if !allowed.contains(state) {
                    wrong.push(format!(
                        "node {node} lost a write: {path} shows {state:?}; allowed {allowed:?}"
                    ));
                }
            }
            for (counter, tally) in &self.counters {
                let value = actual.counters.get(counter).copied().unwrap_or_default();
                if !tally.holds(value) {
                    wrong.push(format!("node {node}: {counter} is {value}, not {tally:?}"));
                }
            }
            if actual.entities != finals[0].entities || actual.counters != finals[0].counters {
                wrong.push(format!("node {node} differs from the first"));
            }
        }
        wrong
    }
}
