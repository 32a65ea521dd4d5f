//! A connection that is closed if the client reads too slowly.
//!
//! A client that does not read its response keeps the response in memory and a connection open. So
//! once a write has to wait, the client must read [`LEAST_TAKEN_BYTES`] in each period, until no
//! write waits any more. If it reads less, the write fails, which ends the connection.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

/// The least that the client must read in each period. The operating system reports free space only
/// when a large part of its own buffer is free again, so a slow link must carry at least this much.
pub(crate) const LEAST_TAKEN_BYTES: usize = 64 * 1_024;

/// A connection that fails when the other side reads too slowly.
pub struct ReadDeadline<S> {
    inner: S,
    period: Duration,
    /// Set while the other side is slow: the deadline, and the bytes that it has taken so far.
    pending: Option<(Pin<Box<Sleep>>, usize)>,
}

impl<S> ReadDeadline<S> {
    /// Wraps a stream whose client must read enough in each `period`.
    pub const fn new(inner: S, period: Duration) -> Self {
        Self {
            inner,
            period,
            pending: None,
        }
    }

    /// Checks the result of a write, and fails if the other side was too slow.
    fn check_progress(
        &mut self,
        written: Poll<io::Result<usize>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let period = self.period;
        match (written, &mut self.pending) {
            (Poll::Ready(Ok(bytes)), Some((_, taken))) => {
                *taken += bytes;
                if *taken >= LEAST_TAKEN_BYTES {
                    self.pending = None;
                }
                Poll::Ready(Ok(bytes))
            }
            (Poll::Pending, pending) => {
                let (deadline, _) = pending.get_or_insert_with(|| (Box::pin(sleep(period)), 0));
                ready!(deadline.as_mut().poll(context));
                Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
            }
            (ready, _) => ready,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadDeadline<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadDeadline<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write(context, bytes);
        self.check_progress(written, context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write_vectored(context, pieces);
        self.check_progress(written, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    /// hyper flushes once nothing waits to be written, so the other side has kept up.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.inner).poll_flush(context);
        if flushed.is_ready() {
            self.pending = None;
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt, duplex},
        time::Instant,
    };

    use super::*;

    #[tokio::test]
    async fn a_slow_client_that_reads_enough_is_served() {
        const PERIOD: Duration = Duration::from_secs(2);
        let (near, mut far) = duplex(1_024);
        let mut near = ReadDeadline::new(near, PERIOD);
        let (stop, stopped) = tokio::sync::oneshot::channel();
        let written = tokio::spawn(async move {
            let mut stopped = stopped;
            while stopped.try_recv().is_err() {
                near.write_all(&vec![1; LEAST_TAKEN_BYTES]).await?;
            }
            near.flush().await
        });
        let began = Instant::now();
        let mut stop = Some(stop);
        let mut read = vec![0; LEAST_TAKEN_BYTES];
        while far
            .read(&mut read)
            .await
            .expect("the connection stays open")
            > 0
        {
            if began.elapsed() > PERIOD * 2
                && let Some(stop) = stop.take()
            {
                let _sent = stop.send(());
            }
        }
        written
            .await
            .expect("no panic")
            .expect("the slow client was served");
    }

    #[tokio::test]
    async fn a_client_that_reads_too_little_is_cut_off() {
        let (near, mut far) = duplex(1_024);
        let mut near = ReadDeadline::new(near, Duration::from_millis(200));
        let began = Instant::now();
        let written = tokio::spawn(async move { near.write_all(&vec![1; 1 << 20]).await });
        while !written.is_finished() {
            assert!(
                began.elapsed() < Duration::from_secs(30),
                "the connection is never closed"
            );
            let _byte = far.read_u8().await;
            sleep(Duration::from_millis(5)).await;
        }
        let error = written
            .await
            .expect("no panic")
            .expect_err("the connection fails");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn a_pause_in_which_nothing_waits_does_not_count_as_slowness() {
        const PERIOD: Duration = Duration::from_millis(50);
        let (near, mut far) = duplex(1_024);
        let mut near = ReadDeadline::new(near, PERIOD);
        let mut read = [0; 2_048];
        for _ in 0..2 {
            let (written, heard) = tokio::join!(
                async {
                    near.write_all(&[1; 2_048]).await?;
                    near.flush().await
                },
                far.read_exact(&mut read)
            );
            written.expect("the buffer is large enough");
            heard.expect("the connection stays open");
            sleep(PERIOD * 2).await;
        }
    }
}
