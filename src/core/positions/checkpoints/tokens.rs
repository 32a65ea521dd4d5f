//! Replaces the writes of a session token by a moment.
//!
//! Invariant 36: the checkpoint of that moment is durable before the token names it. After a crash,
//! nobody could write that checkpoint any more.

use grapevine_model::{Moment, Origin, SessionToken};
use grapevine_store::{State, StoreError};

use super::{Checkpoints, LastCheckpoint};
use crate::CutView;

impl Checkpoints {
    /// Shortens a session token by replacing its writes with a moment. It first tries the last
    /// moment that a token got, which needs no new checkpoint. If the token is still too long, it
    /// uses the current moment.
    pub async fn shorten(&self, token: &mut SessionToken) -> Result<(), StoreError> {
        let mut last = self.last_checkpoint.lock().await;
        let ours = self.store.replica().map(Origin::from);
        if let Some((moment, state)) = &last.token_moment
            && Some(moment.origin) == ours
        {
            self.replace_writes(token, *moment, state);
            if token.to_short_text().is_some() {
                return Ok(());
            }
        }
        self.add_current_moment(&mut last, token).await
    }

    /// Makes a token name all writes of the current cut.
    pub async fn cover_current_cut(&self, token: &mut SessionToken) -> Result<(), StoreError> {
        let mut last = self.last_checkpoint.lock().await;
        self.add_current_moment(&mut last, token).await
    }

    /// Waits until a session token gets a new moment. Busy sessions leave many checkpoints to
    /// prune.
    pub async fn wait_for_token_moment(&self) {
        self.new_token_moment.notified().await;
    }

    async fn add_current_moment(
        &self,
        last: &mut LastCheckpoint,
        token: &mut SessionToken,
    ) -> Result<(), StoreError> {
        // The incarnation may end during the write.
        loop {
            let view = self.publish_locked(last, |_, _| true).await?;
            if let Some(position) = self.positions.at(&view) {
                self.replace_writes(token, position.moment, &view.state);
                last.token_moment = Some((position.moment, view.state));
                self.new_token_moment.notify_one();
                return Ok(());
            }
        }
    }

    /// Replaces the writes and the moments of `token` that `state` includes by `moment`.
    fn replace_writes(&self, token: &mut SessionToken, moment: Moment, state: &State) {
        let view = CutView {
            state: state.clone(),
            ..self.positions.view()
        };
        for earlier in token.moments().collect::<Vec<_>>() {
            if self.positions.includes(&view, earlier).unwrap_or(false) {
                token.forget_moment(earlier.origin);
            }
        }
        token.forget(|partition| &state.partition(partition).vector);
        token.insert_moment(moment);
    }
}
