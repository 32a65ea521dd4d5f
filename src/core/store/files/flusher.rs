//! The flusher: a thread that writes the memtable to `data.redb`, one frozen memtable at a time.
//!
//! It also rebuilds a damaged file. Meanwhile, writes go on until the memtable is full.
//!
//! It owns `data.redb` and returns it when it ends. It never waits for the writer. If it falls
//! behind, the writer slows down ([`wait_for_space`](Publication::wait_for_space)). A stop waits
//! for it too, so it must not have a lower priority than other threads.

use std::{
    sync::Arc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use super::{
    data::Data,
    rebuild::{Losses, Rebuild},
};
use crate::{
    State, StoreError,
    error::Fault,
    integrity::catch_corruption,
    maintenance::alarm::Alarm,
    snapshot::FrozenMemtable,
    writing::publication::{Publication, Work},
};

/// The running thread. If this handle is dropped, the thread flushes everything and then ends.
#[derive(Debug)]
pub(crate) struct Flusher {
    publication: Arc<Publication>,
    thread: Option<JoinHandle<FlusherExit>>,
}

/// The result of a flusher that has ended.
#[derive(Debug)]
pub(crate) enum FlusherExit {
    /// It was told to end.
    Stopped(Data),
    /// The file failed, and must be reopened.
    Failed(Data),
    /// A new file has replaced this damaged one, and must be opened.
    Rebuilt(Data),
}

impl Flusher {
    /// Starts the thread over `data`, which is in the state `state`. If the file fails, the thread
    /// raises the alarm of `rebuild`.
    pub(crate) fn start(
        publication: Arc<Publication>,
        data: Data,
        state: State,
        rebuild: Rebuild,
    ) -> Result<Self, StoreError> {
        let shared = publication.clone();
        let thread = thread::Builder::new()
            .name("store-flusher".to_owned())
            .spawn(move || {
                let _guard = PanicGuard {
                    publication: &shared,
                    alarm: &rebuild.alarm,
                };
                run(&shared, data, state, &rebuild)
            })
            .map_err(StoreError::Thread)?;
        Ok(Self {
            publication,
            thread: Some(thread),
        })
    }

    /// Ends the thread, after it has flushed everything if `drain` is true. Returns `None` if the
    /// thread has panicked.
    pub(crate) fn end(mut self, drain: bool) -> Option<FlusherExit> {
        self.publication.end_flusher(drain);
        self.thread.take()?.join().ok()
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        if self.thread.is_some() {
            self.publication.end_flusher(true);
        }
    }
}

/// Reports a panic of the flusher to the writer, which would otherwise wait for space for ever.
struct PanicGuard<'a> {
    publication: &'a Publication,
    alarm: &'a Alarm,
}

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.publication
                .flusher_failed(Fault::new("the thread that writes data.redb panicked"));
            self.alarm.raise();
        }
    }
}

/// How long the thread waits for the readers of a memtable that it has flushed.
const MAX_READ_WAIT: Duration = Duration::from_millis(100);

/// Frees the memory of a memtable that no new reader sees. Freeing takes tens of milliseconds. So
/// this thread waits for the last readers: otherwise a reader or the writer would free it.
fn free(frozen: Arc<FrozenMemtable>) {
    let deadline = Instant::now() + MAX_READ_WAIT;
    while Arc::strong_count(&frozen) > 1 && Instant::now() < deadline {
        thread::sleep(Duration::from_millis(1));
    }
    drop(frozen);
}

fn run(publication: &Publication, data: Data, mut state: State, rebuild: &Rebuild) -> FlusherExit {
    let result = loop {
        match publication.next_work() {
            Work::End => return FlusherExit::Stopped(data),
            Work::Rebuild => break rebuild.run(&data.database, Losses::Known),
            Work::Apply(frozen) => match flush(publication, &data, &mut state, frozen) {
                Ok(()) => {}
                Err(error @ StoreError::Corrupted(_)) => {
                    data.alarm.report(&error);
                    break rebuild.run(&data.database, Losses::Known);
                }
                Err(error) => break Err(error),
            },
        }
    };
    let exit = match result {
        Ok(_) => {
            publication.flusher_failed(Fault::new("data.redb was rebuilt"));
            FlusherExit::Rebuilt(data)
        }
        Err(error) => {
            tracing::error!(%error, "cannot write data.redb");
            publication.flusher_failed(Fault::from(&error));
            FlusherExit::Failed(data)
        }
    };
    rebuild.alarm.raise();
    exit
}

/// Writes a memtable to `data`, which is in the state `state`.
fn flush(
    publication: &Publication,
    data: &Data,
    state: &mut State,
    frozen: Arc<FrozenMemtable>,
) -> Result<(), StoreError> {
    let started = Instant::now();
    catch_corruption(|| data.apply(&frozen.rows, state, &frozen.state, &frozen.mark))?;
    let view = data.view()?;
    // Otherwise the next write to each of them would decode and index it again, on the writer.
    frozen
        .rows
        .visit_large_entities(|key, stored| view.entity_cache.insert(key, stored.clone()));
    let elapsed = started.elapsed();
    publication
        .histograms
        .batch_seconds
        .observe(elapsed.as_secs_f64());
    *state = frozen.state.clone();
    publication.applied(view);
    tracing::debug!(
        rows = frozen.rows.len(),
        commit = frozen.mark.number,
        elapsed_ms = elapsed.as_millis(),
        "flushed the memtable to data.redb"
    );
    free(frozen);
    Ok(())
}
