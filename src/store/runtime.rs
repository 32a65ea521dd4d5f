//! Runtimes whose workers never wait for the disk.
//!
//! Most reads find their pages in memory, so they run on the workers of the runtime. A worker that
//! must wait for the disk first hands its other tasks to another thread.

use std::cell::Cell;

use tokio::{
    runtime::{Builder, Handle, RuntimeFlavor},
    task::block_in_place,
};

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
    builder.enable_all();
    builder.on_thread_start(|| CAN_HAND_OVER.set(true));
    builder
}

/// Runs `read`, which waits for the disk.
pub(crate) fn blocking<T>(read: impl FnOnce() -> T) -> T {
    // A blocking thread may run a runtime of its own.
    let has_workers = |runtime: Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    if CAN_HAND_OVER.get() && Handle::try_current().is_ok_and(has_workers) {
        block_in_place(read)
    } else {
        read()
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, time::Duration};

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

    #[tokio::test]
    async fn a_runtime_with_one_thread_reads_on_that_thread() {
        assert_eq!(blocking(|| 7), 7);
    }
}
