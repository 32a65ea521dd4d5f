//! Runtimes whose workers never wait for the disk.
//!
//! Most reads find their pages in memory, so they run on the workers of the runtime. A worker that
//! must wait for the disk first hands its other tasks to another thread.

use std::{any::Any, cell::Cell, time::Duration};

use tokio::{
    runtime::{Builder, Handle, RuntimeFlavor},
    task::{JoinError, JoinHandle, block_in_place, spawn_blocking},
};

/// An idle blocking thread ends after this time. Idle threads get tasks in turn. So with tokio's
/// 10 s, a light load would keep hundreds alive after a burst, each with a heap of its own.
const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(500);

thread_local! {
    /// True on the threads of [`runtime_builder`]. Elsewhere, `block_in_place` may panic.
    static CAN_HAND_OVER: Cell<bool> = const { Cell::new(false) };
}

/// Returns the builder of a multi-threaded runtime in which a read from the disk delays no other
/// task. In other runtimes, such a read blocks its worker. Its blocking threads must not read
/// from a store inside a `LocalSet`.
#[must_use]
pub fn runtime_builder() -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.enable_all().thread_keep_alive(THREAD_KEEP_ALIVE);
    builder.on_thread_start(|| CAN_HAND_OVER.set(true));
    builder
}

/// Runs `read`, which waits for the disk or takes long. Other tasks go on meanwhile.
pub fn blocking<T>(read: impl FnOnce() -> T) -> T {
    // A blocking thread may run a runtime of its own.
    let has_workers = |runtime: Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    if CAN_HAND_OVER.get() && Handle::try_current().is_ok_and(has_workers) {
        block_in_place(read)
    } else {
        read()
    }
}

/// A result of any type. Code that only passes it on is compiled once, and not for each type.
pub struct Erased(Box<dyn Any + Send>);

impl Erased {
    /// Hides the type of `value`.
    pub fn new(value: impl Any + Send) -> Self {
        Self(Box::new(value))
    }

    /// Returns the value. Panics unless `T` is the type that [`Self::new`] got.
    #[must_use]
    pub fn into_inner<T: Any>(self) -> T {
        *self.0.downcast().expect("the caller has erased this type")
    }
}

/// Like [`spawn_blocking`], but the code that runs the task is compiled once for all callers.
pub fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> + Send {
    let task = spawn_erased(Box::new(|| Erased::new(work())));
    async { task.await.map(Erased::into_inner) }
}

fn spawn_erased(work: Box<dyn FnOnce() -> Erased + Send>) -> JoinHandle<Erased> {
    spawn_blocking(work)
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{Arc, Barrier, mpsc},
        time::Instant,
    };

    use super::*;

    #[test]
    fn other_tasks_run_while_the_only_worker_waits() {
        let runtime = runtime_builder().worker_threads(1).build();
        let runtime = runtime.expect("a runtime starts");
        let waiting = runtime.spawn(async {
            let (sender, receiver) = mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            blocking(|| receiver.recv_timeout(Duration::from_secs(30)))
        });
        let received = runtime.block_on(waiting).expect("the task does not panic");
        assert_eq!(received, Ok(()));
    }

    #[test]
    fn the_threads_of_a_burst_end_under_a_light_load() {
        const THREADS: usize = 64;
        let (stop, stopped) = mpsc::channel();
        let mut builder = runtime_builder();
        builder.on_thread_stop(move || _ = stop.send(()));
        let runtime = builder.build().expect("a runtime starts");
        let barrier = Arc::new(Barrier::new(THREADS));
        for barrier in vec![barrier; THREADS] {
            runtime.spawn_blocking(move || barrier.wait());
        }
        let deadline = Instant::now() + Duration::from_secs(30);
        let mut count = 0;
        while count < THREADS / 2 {
            assert!(Instant::now() < deadline, "only {count} threads have ended");
            match stopped.recv_timeout(Duration::from_millis(50)) {
                Ok(()) => count += 1,
                Err(_) => drop(runtime.spawn_blocking(|| ())),
            }
        }
    }

    #[tokio::test]
    async fn a_runtime_with_one_thread_reads_on_that_thread() {
        assert_eq!(blocking(|| 7), 7);
    }
}
