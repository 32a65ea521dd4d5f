//! Finds and signals all descendants of this process.
//!
//! The process is a subreaper: a descendant whose parent ends becomes its child. So none can leave
//! the tree, whatever process group or session it starts.

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::process::ExitStatusExt as _,
    process::{Child, ExitStatus},
};

use rustix::{
    io::Errno,
    process::{Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, wait},
};

/// Indexes in `/proc/ID/stat`, counted from the field after the name.
const PARENT_FIELD: usize = 1;
const GROUP_FIELD: usize = 2;

/// Makes this process the parent of all its orphaned descendants.
pub(super) fn adopt_orphans() -> io::Result<()> {
    Ok(set_child_subreaper(Some(getpid()))?)
}

/// Collects the children that have ended, and the status of `child`. Returns true if none is left.
pub(super) fn reap(child: &Child, status: &mut Option<ExitStatus>) -> io::Result<bool> {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((id, ended))) if status.is_none() && id == Pid::from_child(child) => {
                *status = Some(ExitStatus::from_raw(ended.as_raw()));
            }
            Ok(Some(_)) | Err(Errno::INTR) => {}
            Ok(None) => return Ok(false),
            Err(Errno::CHILD) => return Ok(true),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Asks only `child` to end.
pub(super) fn terminate_child(child: &Child) {
    let _ended_before = kill_process(Pid::from_child(child), Signal::TERM);
}

/// Asks all descendants to end, the paused ones too.
pub(super) fn terminate() {
    for id in descendants() {
        let _ended_before = kill_process(id, Signal::TERM).and(kill_process(id, Signal::CONT));
    }
}

/// Kills all descendants that this process may signal. Returns how many there were.
pub(super) fn kill() -> usize {
    let killed = |id: &Pid| kill_process(*id, Signal::KILL).is_ok();
    descendants().into_iter().filter(killed).count()
}

/// Returns the descendants, parents first. So no parent sees its child end, and starts another.
fn descendants() -> Vec<Pid> {
    let mut children: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let id = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse().ok());
        if let Some((id, parent)) = id.and_then(|id| Some((id, stat_field(id, PARENT_FIELD)?))) {
            children.entry(parent).or_default().push(id);
        }
    }
    let mut found = vec![getpid().as_raw_nonzero().get()];
    let mut next = 0;
    while let Some(parent) = found.get(next) {
        found.extend(children.remove(parent).unwrap_or_default());
        next += 1;
    }
    found
        .into_iter()
        .skip(1)
        .filter_map(Pid::from_raw)
        .collect()
}

/// Returns the process group of `id`, or 0 if that group is outside of this PID namespace.
///
/// `rustix::process::getpgid` must not be called for such a group: its result cannot be 0.
pub(super) fn process_group(id: Pid) -> Option<i32> {
    stat_field(id.as_raw_nonzero().get(), GROUP_FIELD)
}

/// Reads `id (name) state parent group ...`. The name can have any bytes.
fn stat_field(id: i32, index: usize) -> Option<i32> {
    let stat = fs::read(format!("/proc/{id}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    let (_, rest) = stat.rsplit_once(')')?;
    rest.split_whitespace().nth(index)?.parse().ok()
}
