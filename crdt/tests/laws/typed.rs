//! The laws of the trait `Crdt`, for each of its types.

use std::fmt::Debug;

use grapevine_crdt::{Crdt, GCounter, LwwMap, LwwRegister, OrSet, PnCounter, Replica};
use proptest::prelude::*;
use serde::{Serialize, de::DeserializeOwned};

#[derive(Clone, Debug)]
enum Step {
    /// Any replica changes any copy.
    Change {
        copy: usize,
        replica: usize,
        input: u8,
    },
    /// The delta may have been made for another copy, so it can leave a gap.
    Send {
        from: usize,
        made_for: usize,
        to: usize,
    },
}

fn histories() -> impl Strategy<Value = Vec<Step>> {
    let three = || 0..3_usize;
    let change = (three(), three(), any::<u8>()).prop_map(|(copy, replica, input)| Step::Change {
        copy,
        replica,
        input,
    });
    let send = (three(), three(), three()).prop_map(|(from, made_for, to)| Step::Send {
        from,
        made_for,
        to,
    });
    prop::collection::vec(prop_oneof![change, send], 0..24)
}

fn merged<T: Crdt + Clone>(one: &T, other: &T) -> T {
    let mut merged = one.clone();
    merged.merge(other);
    merged
}

fn assert_round_trips<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let mut cbor = Vec::new();
    let standard = bincode::config::standard();
    ciborium::into_writer(value, &mut cbor).expect("CBOR");
    let json = serde_json::to_string(value).expect("JSON");
    let bytes = bincode::serde::encode_to_vec(value, standard).expect("bincode");
    let decoded: [T; 3] = [
        ciborium::from_reader(&cbor[..]).expect("CBOR"),
        serde_json::from_str(&json).expect("JSON"),
        bincode::serde::decode_from_slice(&bytes, standard)
            .expect("bincode")
            .0,
    ];
    assert_eq!(decoded.each_ref(), [value; 3]);
}

/// Checks the laws after a history, and returns the merge of all copies.
fn assert_laws<T>(history: &[Step], mut change: impl FnMut(&mut T, &mut Replica, u8)) -> T
where
    T: Crdt + Clone + Default + PartialEq + Debug + Serialize + DeserializeOwned,
{
    let mut replicas = [0, 0, 9_000].map(|now_ms| Replica::new(move || now_ms));
    let mut copies: [T; 3] = Default::default();
    for step in history {
        match *step {
            Step::Change {
                copy,
                replica,
                input,
            } => change(&mut copies[copy], &mut replicas[replica], input),
            Step::Send { from, made_for, to } => {
                let delta = copies[from].delta(&copies[made_for].version());
                copies[to].merge(&delta);
            }
        }
    }
    let [a, b, c] = &copies;
    let all = merged(&merged(a, b), c);
    assert_eq!(merged(a, a), *a);
    assert_eq!(merged(a, b), merged(b, a));
    assert_eq!(merged(a, &merged(b, c)), all);
    let by_deltas = [b, c].into_iter().fold(a.clone(), |state, other| {
        merged(&state, &other.delta(&state.version()))
    });
    assert_eq!(by_deltas, all);
    assert_eq!(all.delta(&all.version()), T::default());
    assert_round_trips(&(a.clone(), a.version(), b.delta(&a.version())));
    all
}

proptest! {
    #[test]
    fn a_g_counter_has_every_count(history in histories()) {
        let mut sum = 0;
        let all = assert_laws(&history, |counter: &mut GCounter, replica, input| {
            counter.increment(replica, input.into()).expect("it is small");
            sum += u128::from(input);
        });
        prop_assert_eq!(all.value(), sum);
    }

    #[test]
    fn a_pn_counter_keeps_the_laws_and_shows_each_change(history in histories()) {
        assert_laws(&history, |counter: &mut PnCounter, replica, input| {
            if input < 64 {
                counter.reset(replica);
                return assert_eq!(counter.value(), 0);
            }
            let before = counter.value();
            let by = i128::from(input) - 160;
            assert!(counter.add(replica, i128::MAX).is_err());
            counter.add(replica, by).expect("it is small");
            assert_eq!(counter.value(), before + by);
        });
    }

    #[test]
    fn a_register_keeps_the_laws_and_shows_each_change(history in histories()) {
        assert_laws(&history, |register: &mut LwwRegister<u8>, replica, input| {
            let value = (input >= 64).then_some(input);
            match value {
                Some(value) => register.set(replica, value),
                None => register.clear(replica),
            }
            assert_eq!(register.get().copied(), value);
        });
    }

    #[test]
    fn a_map_keeps_each_value_until_a_writer_has_seen_it(history in histories()) {
        let mut live = Vec::new();
        let mut next = 0_u32;
        let values = |map: &LwwMap<_, u32>, key: (bool, u8)| -> Vec<u32> {
            map.get(&key).into_iter().chain(map.conflicts(&key)).copied().collect()
        };
        let all = assert_laws(&history, |map, replica, input| {
            let key = (true, input % 2);
            live.retain(|value| !values(map, key).contains(value));
            if input < 64 {
                map.remove(replica, &key);
            } else {
                next += 1;
                map.insert(replica, key, next);
                live.push(next);
            }
        });
        let mut stored = [values(&all, (true, 0)), values(&all, (true, 1))].concat();
        stored.sort_unstable();
        prop_assert_eq!(stored, live);
    }

    #[test]
    fn a_set_keeps_the_laws_and_shows_each_change(history in histories()) {
        assert_laws(&history, |set: &mut OrSet<u8>, replica, input| {
            if input < 128 {
                set.insert(replica, input % 3);
            } else {
                set.remove(replica, &(input % 3));
            }
            assert_eq!(set.contains(&(input % 3)), input < 128);
        });
    }
}
