//! One connection: reads what arrives, answers it in order, and sends the messages of its
//! subscriptions.

pub(crate) mod client;
mod dispatch;
pub(crate) mod pipeline;
pub(crate) mod transaction;

use std::{io, pin::pin, sync::Arc};

use grapevine_server::{ArrivalDeadline, ConnectionPermit, Reservation};
use grapevine_service::{
    Caller,
    access::{LimitKind, SharePermit},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy, sink},
    time::{Duration, Instant, sleep, sleep_until, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{
    connection::{
        client::Client,
        dispatch::{alone, take},
        pipeline::{IndexedReply, Pipeline},
        transaction::Transaction,
    },
    protocol::{decoder::Decoder, reply::Reply},
};

/// The maximum number of commands that share a read or a commit.
const MAX_PIPELINE_COMMANDS: usize = 4_096;
/// How much is read at once: at first, and at most.
const READ_BYTES: [usize; 2] = [8 * 1_024, 256 * 1_024];
/// A command that has begun to arrive counts as memory from this size on, and replies that wait for
/// the client do.
const SMALL_BYTES: usize = 64 * 1_024;
/// How long a client that must leave may still send.
const LINGER: Duration = Duration::from_secs(1);
/// An idle connection of a user checks at this period whether the user was blocked.
const ACCESS_CHECK_PERIOD: Duration = Duration::from_secs(1);

/// A connection of a client.
pub(super) struct Connection<S> {
    stream: S,
    client: Client,
    decoder: Decoder,
    /// The replies that were not sent yet.
    out: Vec<u8>,
    permit: Arc<ConnectionPermit>,
    /// The memory of a large command that has begun to arrive, and its size.
    reserved: Option<(Reservation, SharePermit, usize)>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub(super) fn new(stream: S, client: Client, permit: Arc<ConnectionPermit>) -> Self {
        Self {
            stream,
            decoder: Decoder::new(client.limits()),
            client,
            out: Vec::new(),
            permit,
            reserved: None,
        }
    }

    /// Replies to commands until the client leaves or `closing` is cancelled.
    pub(super) async fn serve(mut self, closing: &CancellationToken) -> io::Result<()> {
        let [mut read_bytes, max_bytes] = READ_BYTES;
        // When more of a command, or of a large transaction, must have arrived.
        let mut deadline: Option<ArrivalDeadline> = None;
        let mut closed = pin!(closing.cancelled());
        loop {
            let has_replied = self.process_input().await?;
            self.flush().await?;
            if self.client.has_ended {
                return close_gracefully(self.stream).await;
            }
            let transaction = self.client.transaction.as_ref();
            let queued_bytes = transaction.map_or(0, Transaction::buffered_bytes);
            let is_large = queued_bytes > SMALL_BYTES;
            if self.decoder.buffered_bytes() == 0 && !is_large {
                deadline = None;
            } else if (has_replied && !is_large) || deadline.is_none() {
                let period = Duration::from_millis(self.client.service.config.request_timeout_ms);
                deadline = Some(ArrivalDeadline::new(period, self.client.is_public()));
            }
            if let Some(deadline) = &mut deadline {
                deadline.note_size((queued_bytes + self.decoder.buffered_bytes()) as u64);
            }
            if self.client.subscriptions.is_empty() {
                self.permit.mark_idle();
            } else {
                self.permit.mark_busy();
            }
            let late = async {
                match deadline {
                    Some(deadline) => sleep_until(deadline.at()).await,
                    None => std::future::pending().await,
                }
            };
            let user = self
                .client
                .caller()
                .ok()
                .filter(|caller| caller.is_user())
                .cloned();
            let buffer = self.decoder.space(read_bytes);
            let spare = buffer.capacity() - buffer.len();
            tokio::select! {
                read = self.stream.read_buf(buffer) => {
                    let bytes = read?;
                    if bytes == 0 {
                        return Ok(());
                    }
                    read_bytes = if bytes == spare { max_bytes.min(spare * 2) } else { READ_BYTES[0] };
                }
                message = self.client.subscriptions.next() => match message {
                    Some(message) => message.encode(self.client.protocol, &mut self.out),
                    None => return Ok(()),
                },
                () = late => {
                    let late = "the rest of the command or transaction did not arrive in time";
                    self.end(format!("ERR Protocol error: {late}"));
                }
                () = access_ended(user) => {}
                () = &mut closed => return Ok(()),
            }
            // A stranger cannot keep its permit by reading slowly.
            if !self.client.is_public() {
                self.permit.mark_busy();
            }
            self.count_memory().await;
        }
    }

    /// Notes that a budget of the whole node is used up.
    fn note_refusal(&self, kind: LimitKind) {
        self.client
            .service
            .clients
            .users()
            .refusals()
            .note(kind, None);
    }

    /// Ends the connection with an error.
    fn end(&mut self, error: String) {
        self.put((None, Reply::Error(error.into())));
        self.client.has_ended = true;
    }

    /// Counts the memory of a large command while it arrives and until it is answered.
    async fn count_memory(&mut self) {
        let buffered = self.decoder.buffered_bytes();
        if buffered <= SMALL_BYTES {
            return;
        }
        let memory = &self.client.service.memory;
        let (reservation, share, reserved) = self.reserved.get_or_insert_with(|| {
            (
                memory.reservation(self.client.caller().is_err()),
                self.client.share(LimitKind::RequestMemory),
                0,
            )
        });
        if let Err(error) = share.resize(buffered) {
            self.end(format!("ERR {error}"));
            return;
        }
        let more = u32::try_from(buffered.saturating_sub(*reserved)).unwrap_or(u32::MAX);
        *reserved = buffered.max(*reserved);
        if !reservation.try_take(more) {
            match reservation.wait(more).await {
                Ok(more) => reservation.keep(more),
                Err(full) => {
                    self.note_refusal(LimitKind::RequestMemory);
                    self.end(format!("ERR {full}"));
                }
            }
        }
    }

    /// Replies to the commands that have arrived completely. Returns true if there were any.
    async fn process_input(&mut self) -> io::Result<bool> {
        let began = Instant::now();
        let mut has_replied = false;
        let mut pipeline = Pipeline::default();
        self.client.check_access();
        while !self.client.has_ended {
            self.decoder.limit(self.client.limits());
            let arguments = match self.decoder.next_command() {
                Ok(Some(arguments)) => arguments,
                Ok(None) => break,
                Err(error) => {
                    self.run(&mut pipeline).await?;
                    self.end(format!("ERR Protocol error: {error}"));
                    break;
                }
            };
            has_replied = true;
            let account = self.client.account();
            if let Some(account) = &account {
                account.wait_for_rate().await;
            } else if self.client.service.clients.issuer().is_some()
                && self.client.caller().is_err()
            {
                // The command may have a JWT.
                let users = self.client.service.clients.users();
                users
                    .wait_for_signature_check(self.client.address.ip())
                    .await;
            }
            if let Some((index, arguments)) = take(&mut self.client, arguments, &mut pipeline) {
                self.run(&mut pipeline).await?;
                let reply = alone(&mut self.client, index, &arguments, &mut pipeline);
                let reply = match account {
                    Some(account) => account.handlers.run(Box::pin(reply)).await,
                    None => reply.await,
                };
                self.put((Some(index), reply));
                if self.out.len() > SMALL_BYTES {
                    self.flush().await?;
                }
                pipeline.give_way().await;
            }
            if pipeline.len() == MAX_PIPELINE_COMMANDS {
                self.run(&mut pipeline).await?;
            }
        }
        self.run(&mut pipeline).await?;
        if has_replied {
            self.reserved = None;
            self.client.service.meter.took(began.elapsed());
        }
        Ok(has_replied)
    }

    /// Runs the commands of `pipeline`, and sends the replies if they are large.
    async fn run(&mut self, pipeline: &mut Pipeline) -> io::Result<()> {
        while pipeline.len() > 0 {
            let caller = self.client.caller();
            let replies = pipeline.run_some(&self.client.service, caller);
            let replies = match self.client.account() {
                Some(account) => account.handlers.run(Box::pin(replies)).await,
                None => replies.await,
            };
            for reply in replies {
                self.put(reply);
            }
            if self.out.len() > SMALL_BYTES {
                self.flush().await?;
            }
            pipeline.give_way().await;
        }
        Ok(())
    }

    fn put(&mut self, (index, mut reply): IndexedReply) {
        self.client.service.meter.record_command(index, &reply);
        if let Reply::Error(error) = &mut reply
            && self.client.caller().is_ok_and(Caller::is_user)
        {
            error.redact();
        }
        reply.encode(self.client.protocol, &mut self.out);
    }

    /// Sends the replies. Large ones count as memory until the client has read them.
    async fn flush(&mut self) -> io::Result<()> {
        if self.out.is_empty() {
            return Ok(());
        }
        if self.out.len() <= SMALL_BYTES {
            self.stream.write_all(&self.out).await?;
            self.out.clear();
        } else {
            let out = std::mem::take(&mut self.out);
            let response_memory = match self.client.caller() {
                Ok(_) => &self.client.service.response_memory,
                Err(_) => &self.client.service.anonymous_response_memory,
            };
            let mut share = self.client.share(LimitKind::ResponseMemory);
            share.resize(out.len()).map_err(io::Error::other)?;
            let pending = response_memory.reserve(out.len(), self.permit.abort_token());
            let pending = pending
                .await
                .inspect_err(|_| self.note_refusal(LimitKind::ResponseMemory))
                .map_err(io::Error::other)?;
            for chunk in out.chunks(SMALL_BYTES) {
                self.stream.write_all(chunk).await?;
                pending.note_read();
            }
        }
        self.stream.flush().await
    }
}

/// Waits until `user` is no longer admitted; for ever without a user.
async fn access_ended(user: Option<Caller>) {
    let Some(user) = user else {
        return std::future::pending().await;
    };
    while user.rights().check_valid().is_ok() {
        sleep(ACCESS_CHECK_PERIOD).await;
    }
}

/// Ends a connection, and reads for a moment what the client still sends. Closing at once would
/// destroy the last reply on its way.
pub(super) async fn close_gracefully<S: AsyncRead + AsyncWrite + Unpin>(
    mut stream: S,
) -> io::Result<()> {
    stream.shutdown().await?;
    let _late = timeout(LINGER, copy(&mut stream, &mut sink())).await;
    Ok(())
}
