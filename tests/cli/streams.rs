//! Commands take `-`, pipes, devices and symbolic links in place of files.

use crate::support::{
    process::{NodeProcess, Start},
    program::{run, shell, stdout_of},
};

/// Runs `script` in an empty directory, with a node that has the key `k`. Each line must succeed.
fn check(script: &str) {
    let data = tempfile::tempdir().expect("a directory");
    let directory = tempfile::tempdir().expect("a directory");
    let node = NodeProcess::start(Start::new("ann", data.path(), &[]));
    let script = format!(
        r#"set -ex
        fails() {{ text=$1; shift; if "$@" 2>error; then exit 1; fi; grep -q "$text" error; }}
        grapevine kv put k v
        {script}
        test ! -e ./-
        test -z "$(find . -name '*.partial' -o -name '.tmp*')""#
    );
    stdout_of(&run(shell(&script)
        .current_dir(&directory)
        .env("TMPDIR", directory.path())
        .env("GRAPEVINE_NODE", node.url())));
}

#[test]
fn backups_bundles_and_dumps_pass_through_pipes() {
    check(
        "grapevine backup -o - 2>summary | tee backup | grapevine restore - --data restored
        grep entities summary
        grapevine dump -o /dev/fd/1 | cat >dump
        grapevine kv delete k
        cat backup | grapevine recover /dev/fd/3 --foreign 3<&0
        grapevine kv get k
        grapevine kv delete k
        sed '1s/\"replica\"/\"unknown\"/' dump | grapevine load -
        grapevine kv get k
        grapevine bundle token -o - | grapevine bundle export --since - -o - |
            grapevine bundle import -",
    );
}

#[test]
fn links_named_pipes_and_open_descriptors_are_not_replaced() {
    check(
        "mkfifo fifo
        cat fifo >copy &
        trap 'kill $! || true' EXIT
        grapevine dump -o fifo
        test -p fifo
        wait
        trap - EXIT
        grep grapevine_dump copy
        mkdir store
        ln -s target store/link
        grapevine dump -o store/link
        test -L store/link
        ls -l store/target | grep '^-rw-------'
        echo first >log
        grapevine dump -o /dev/fd/3 3>>log
        grep first log
        grep grapevine_dump log",
    );
}

#[test]
fn a_failed_or_truncated_stream_is_an_error() {
    check(
        "grapevine backup -o backup
        head -c 100 backup | fails 'standard input' grapevine restore - --data restored
        test ! -e restored
        grapevine dump | sed '$d' | fails incomplete grapevine load -
        fails /dev/zero grapevine bundle import /dev/zero
        mkfifo unread
        exec 3<>unread 4>unread 3<&-
        fails 'cannot write' grapevine backup -o - >&4
        fails 'cannot write' grapevine dump >&4
        echo before >old
        fails reached grapevine dump -o old --node http://127.0.0.1:1
        grep before old",
    );
}

#[test]
fn secrets_pass_through_pipes_and_standard_input_serves_only_one_file() {
    check(
        "grapevine secret new --out - | grapevine secret show -
        grapevine cert new --key key --cert - | grapevine kv get k --ca -
        echo | fails 'only one' grapevine kv put k --file - --token-file -",
    );
}
