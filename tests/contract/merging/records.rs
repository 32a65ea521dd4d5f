//! The histories of maps with nested values.

use proptest::{collection::vec, prelude::*, sample::select};

use super::{
    cluster::{
        LONG_MS,
        Request::{
            self, Add, AddToExisting, Delete, Expire, Patch, PatchCreatingAll, PutAgain, PutRecord,
            Remove, Set,
        },
        SHORT_MS, Step,
    },
    histories::{check_evictions, check_random_history, check_short_histories, run, step_with},
    node::Protocol,
    reference::{DataType, NEVER},
};

const RECORDS: [&str; 3] = [
    r#"{"title": ?, "note": {"a": ?, "b": {"x": ?, "y": ?}}}"#,
    r#"{"note": {"a": {"x": ?}, "c": ?}}"#,
    r#"{"title": ?}"#,
];

const PATCHES: [&str; 13] = [
    r#"{"note": {"a": ?}}"#,
    r#"{"note": {"b": {"x": ?}}}"#,
    r#"{"note": {"b": null}}"#,
    r#"{"note": {"$replace": {"b": {"y": ?}, "c": ?}}}"#,
    r#"{"note": null}"#,
    r#"{"note": ?}"#,
    r#"{"note": {}}"#,
    r#"{"note": {"a": {"y": ?}, "b": ?}}"#,
    r#"{"note": {"a": null, "b": {"y": null}}}"#,
    r#"{"note": {"b": {"$replace": {"x": ?, "z": ?}}}}"#,
    r#"{"title": ?}"#,
    r#"{"title": null}"#,
    r#"{"title": ?, "note": {"c": ?}}"#,
];

fn few_requests() -> Vec<Request> {
    [&[PutRecord(RECORDS[0]), Delete], &PATCHES.map(Patch)[..4]].concat()
}

fn edits() -> Vec<Request> {
    [&PATCHES.map(Patch)[..], &[Delete; 2]].concat()
}

fn random_step(more: &[Request]) -> impl Strategy<Value = Step> + use<> {
    let requests = [&edits()[..], &RECORDS.map(PutRecord)].concat();
    let offline = [&requests[..], &PATCHES.map(PatchCreatingAll)].concat();
    step_with([&requests, more].concat(), vec(select(offline), 1..4))
}

#[test]
fn all_short_histories_of_two_nodes_match_the_model() {
    check_short_histories(DataType::Map, &few_requests());
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn an_eviction_changes_no_result() {
    check_evictions(DataType::Map, &few_requests());
}

#[test]
fn an_offline_patch_that_creates_the_map_keeps_the_counts_of_other_fields() {
    check_random_history(
        DataType::Map,
        &[
            Step::Run(0, Add("title"), Protocol::Redis),
            Step::EditOffline(1, false, vec![Patch(PATCHES[0])]),
        ],
    );
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn each_edit_of_a_client_that_has_read_a_conflict_matches_the_model() {
    let concurrent = [
        PutRecord(RECORDS[1]),
        Patch(PATCHES[1]),
        Patch(PATCHES[3]),
        Patch(PATCHES[4]),
        Patch(PATCHES[5]),
    ];
    for first in concurrent {
        for second in concurrent {
            for edit in [&edits()[..], &RECORDS.map(PutRecord)].concat() {
                let steps = [
                    run(0, PutRecord(RECORDS[0])),
                    Step::Sync,
                    run(1, first),
                    run(0, second),
                    Step::Sync,
                    Step::EditOffline(0, true, vec![edit, edit]),
                ];
                check_random_history(DataType::Map, &steps);
            }
        }
    }
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_put_removes_the_hidden_values_of_a_record_that_was_created_twice() {
    for first in PATCHES {
        for second in PATCHES {
            let steps = [
                run(0, Patch(first)),
                run(1, Patch(second)),
                Step::Sync,
                Step::EditOffline(0, true, vec![PutRecord(RECORDS[1])]),
            ];
            check_random_history(DataType::Map, &steps);
        }
    }
}

#[test]
fn a_record_that_is_stored_again_settles_only_what_it_changes() {
    let concurrent = [
        &PATCHES.map(Patch)[..6],
        &[PutRecord(RECORDS[1]), Patch(PATCHES[10])],
    ]
    .concat();
    for first in &concurrent {
        for second in &concurrent {
            for changes in [PATCHES[0], PATCHES[1], PATCHES[10]] {
                let steps = [
                    run(0, PutRecord(RECORDS[0])),
                    Step::Sync,
                    run(1, *first),
                    run(0, *second),
                    Step::Sync,
                    run(0, Expire(SHORT_MS)),
                    run(0, PutAgain(changes)),
                    Step::Sync,
                    Step::Wait,
                    run(1, PutAgain(changes)),
                    run(1, *second),
                ];
                check_random_history(DataType::Map, &steps);
            }
        }
    }
}

#[test]
fn a_field_that_is_removed_and_typed_again_does_not_expire_with_another_generation() {
    let steps = [
        run(0, Patch(PATCHES[10])),
        run(1, Set("note")),
        run(0, Expire(SHORT_MS)),
        Step::Sync,
        Step::EditOffline(
            0,
            true,
            vec![Patch(PATCHES[4]), PatchCreatingAll(PATCHES[0])],
        ),
        Step::Merge(0),
    ];
    check_random_history(DataType::Map, &steps);
}

#[test]
fn the_removal_of_the_last_field_hides_no_late_edit() {
    let steps = [
        run(0, PutRecord(RECORDS[2])),
        Step::EditOffline(0, true, vec![Patch(PATCHES[5])]),
        run(0, Patch(PATCHES[11])),
        Step::Sync,
        Step::CleanUp(0),
        Step::Merge(0),
    ];
    check_random_history(DataType::Map, &steps);
}

#[test]
fn an_edit_after_the_backup_wins_whether_it_arrives_before_the_recovery_or_after() {
    for (mistake, overwrite) in [(Delete, false), (PutRecord(RECORDS[0]), true)] {
        for edit in [0, 1, 3, 5, 10].map(|index| Patch(PATCHES[index])) {
            for arrival in [Step::Pull(0, 1), Step::Wait] {
                let steps = [
                    run(0, PutRecord(RECORDS[0])),
                    Step::Sync,
                    run(1, edit),
                    run(0, Patch(PATCHES[12])),
                    Step::BackUp(0),
                    run(0, mistake),
                    arrival,
                    Step::Recover(0, overwrite),
                ];
                check_random_history(DataType::Map, &steps);
            }
        }
    }
}

fn recovery_step() -> impl Strategy<Value = Step> {
    let requests = [&edits()[..], &RECORDS.map(PutRecord)].concat();
    prop_oneof![
        8 => step_with(requests, Just(Vec::new())),
        1 => (0..3_usize).prop_map(Step::BackUp),
        2 => (0..3_usize, any::<bool>()).prop_map(|(node, all)| Step::Recover(node, all)),
    ]
}

proptest! {
    #[test]
    fn random_histories_with_recoveries_match_the_model(steps in vec(recovery_step(), 0..60)) {
        check_random_history(DataType::Map, &steps);
    }

    #[test]
    fn random_histories_match_the_model(steps in vec(random_step(&[]), 0..60)) {
        check_random_history(DataType::Map, &steps);
    }

    #[test]
    fn random_histories_with_counts_and_lifetimes_match_the_model(
        steps in vec(random_step(&[
            Set("note"), Remove("note"), Add("note"), Add("title"),
            AddToExisting("title"), AddToExisting("title"),
            Expire(SHORT_MS), Expire(LONG_MS), Expire(NEVER),
        ]), 0..60),
    ) {
        check_random_history(DataType::Map, &steps);
    }
}
