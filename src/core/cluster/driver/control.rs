//! The way from the layers above into the event loop.

use tokio::sync::{mpsc, oneshot};

use super::executor::Executor;

/// A request from the layers above.
pub(super) type Control = Box<dyn FnOnce(&mut Executor) + Send>;

/// Queues work for the event loop, which does it in this order.
#[derive(Clone)]
pub(super) struct ControlSender(pub(super) mpsc::Sender<Control>);

impl ControlSender {
    /// Passes work to the event loop, unless it has stopped. Does not wait for the work.
    pub(super) async fn submit(&self, work: impl FnOnce(&mut Executor) + Send + 'static) {
        let _stopped = self.0.send(Box::new(work)).await;
    }

    /// Like [`Self::submit`], but drops the work if the queue is full.
    pub(super) fn try_submit(&self, work: impl FnOnce(&mut Executor) + Send + 'static) {
        let _busy = self.0.try_send(Box::new(work));
    }

    /// Asks the event loop. Returns the default once it has stopped.
    pub(super) async fn request<T: Default + Send + 'static>(
        &self,
        request: impl FnOnce(&mut Executor) -> T + Send + 'static,
    ) -> T {
        let (sender, response) = oneshot::channel();
        self.submit(move |executor| drop(sender.send(request(executor))))
            .await;
        response.await.unwrap_or_default()
    }
}
