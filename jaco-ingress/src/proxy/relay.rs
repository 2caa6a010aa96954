//! Copies bytes between two connections in both directions, including half-closes, until one fails or both are silent
//! for too long.

use std::{
    cell::Cell,
    future::{Future as _, poll_fn},
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::Instant,
};

use super::websocket::FrameTracker;

/// The size of a copy buffer, in bytes.
const BUFFER_BYTES: usize = 32 * 1024;
/// The longest silence after one side has ended. The other one may have forgotten the connection.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(3600);

thread_local! {
    /// The copy buffer of this thread. A connection takes it along only while its receiver is not ready. So silent
    /// connections hold no memory, and new data is read into memory that is still in the CPU cache.
    static SPARE_BUFFER: Cell<Option<Box<[u8]>>> = const { Cell::new(None) };
}

/// The state of one direction.
#[derive(Debug, Default)]
struct RelayDirection {
    /// Data that was read and not yet written.
    pending: Option<PendingData>,
    /// The number of bytes that were written.
    forwarded_bytes: u64,
    /// True if written data may still be in a buffer of the receiving stream.
    unflushed: bool,
    /// True if the sender has closed its side.
    read_closed: bool,
    /// True if this was passed on to the receiver.
    write_closed: bool,
    /// Follows the frames of a WebSocket; `None` for other protocols.
    frames: Option<FrameTracker>,
}

#[derive(Debug)]
struct PendingData {
    buffer: Box<[u8]>,
    start: usize,
    end: usize,
}

impl RelayDirection {
    /// Copies the available data. Ready when the sender has closed its side and the receiver was told.
    fn poll<R, W>(
        &mut self,
        cx: &mut Context<'_>,
        mut from: Pin<&mut R>,
        mut to: Pin<&mut W>,
    ) -> Poll<io::Result<()>>
    where
        R: AsyncRead,
        W: AsyncWrite,
    {
        while !self.read_closed {
            if self.pending.is_none() {
                match read_next(cx, from.as_mut())? {
                    Poll::Ready(None) => self.read_closed = true,
                    Poll::Ready(pending) => self.pending = pending,
                    Poll::Pending => {
                        if self.unflushed {
                            ready!(to.as_mut().poll_flush(cx))?;
                            self.unflushed = false;
                        }
                        return Poll::Pending;
                    }
                }
            }
            ready!(self.write_pending(cx, to.as_mut()))?;
        }
        if !self.write_closed {
            ready!(to.poll_shutdown(cx))?;
            self.write_closed = true;
        }
        Poll::Ready(Ok(()))
    }

    fn write_pending<W: AsyncWrite>(
        &mut self,
        cx: &mut Context<'_>,
        mut to: Pin<&mut W>,
    ) -> Poll<io::Result<()>> {
        while let Some(pending) = &mut self.pending {
            let unwritten = &pending.buffer[pending.start..pending.end];
            let length = ready!(to.as_mut().poll_write(cx, unwritten))?;
            if length == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            if let Some(frames) = &mut self.frames {
                frames.advance(&unwritten[..length]);
            }
            pending.start += length;
            self.forwarded_bytes += length as u64;
            self.unflushed = true;
            if pending.start == pending.end {
                SPARE_BUFFER.set(self.pending.take().map(|pending| pending.buffer));
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// Reads the next data. Returns `None` at the end of the stream.
fn read_next<R: AsyncRead>(
    cx: &mut Context<'_>,
    from: Pin<&mut R>,
) -> Poll<io::Result<Option<PendingData>>> {
    let mut buffer = SPARE_BUFFER.take().unwrap_or_else(|| vec![0; BUFFER_BYTES].into());
    let mut into = ReadBuf::new(&mut buffer);
    let read = from.poll_read(cx, &mut into);
    let end = into.filled().len();
    if end > 0 && matches!(read, Poll::Ready(Ok(()))) {
        return Poll::Ready(Ok(Some(PendingData { buffer, start: 0, end })));
    }
    SPARE_BUFFER.set(Some(buffer));
    read.map_ok(|()| None)
}

/// Copies data between two connections. It can be interrupted at any time, and continued with the same connections.
#[derive(Debug, Default)]
pub(super) struct ConnectionRelay {
    to: RelayDirection,
    back: RelayDirection,
}

impl ConnectionRelay {
    /// Creates a relay between the client and the server of a WebSocket.
    pub(super) fn for_websocket() -> Self {
        let mut relay = Self::default();
        relay.to.frames = Some(FrameTracker::default());
        relay.back.frames = Some(FrameTracker::default());
        relay
    }

    /// Copies data in both directions until both sides have ended. Returns the number of bytes from `a` to `b` and from
    /// `b` to `a`.
    ///
    /// # Errors
    /// A side fails, or no data is copied in either direction for `idle`, or for an hour after one side has ended.
    pub(super) async fn run<A, B>(
        &mut self,
        a: &mut A,
        b: &mut B,
        idle: Duration,
    ) -> io::Result<(u64, u64)>
    where
        A: AsyncRead + AsyncWrite + Unpin,
        B: AsyncRead + AsyncWrite + Unpin,
    {
        let Self { to, back } = self;
        let mut last = Instant::now();
        let mut idle_timer = pin!(tokio::time::sleep_until(last + idle));
        poll_fn(|cx| {
            let before =
                (to.forwarded_bytes, to.read_closed, back.forwarded_bytes, back.read_closed);
            let there = to.poll(cx, Pin::new(&mut *a), Pin::new(&mut *b))?;
            let here = back.poll(cx, Pin::new(&mut *b), Pin::new(&mut *a))?;
            if there.is_ready() && here.is_ready() {
                return Poll::Ready(Ok((to.forwarded_bytes, back.forwarded_bytes)));
            }
            if before
                != (to.forwarded_bytes, to.read_closed, back.forwarded_bytes, back.read_closed)
            {
                last = Instant::now();
            }
            let is_half_closed = to.read_closed || back.read_closed;
            let idle = if is_half_closed { idle.min(HALF_CLOSED_TIMEOUT) } else { idle };
            if idle_timer.deadline() > last + idle {
                idle_timer.as_mut().reset(last + idle);
            }
            // The timer is only moved when it fires, not with each copy.
            while idle_timer.as_mut().poll(cx).is_ready() {
                if last + idle <= idle_timer.deadline() {
                    return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                }
                idle_timer.as_mut().reset(last + idle);
            }
            Poll::Pending
        })
        .await
    }

    /// Returns the number of bytes that were copied so far, as [`Self::run`] does.
    pub(super) fn forwarded_bytes(&self) -> (u64, u64) {
        (self.to.forwarded_bytes, self.back.forwarded_bytes)
    }

    /// Returns true if a WebSocket can be closed by a frame of the proxy: the first value for a frame to `b`, the second
    /// for one to `a`. Both are false for other protocols.
    pub(super) fn accepts_close_frames(&self) -> (bool, bool) {
        let accepts = |direction: &RelayDirection| {
            let between = direction.frames.as_ref().is_some_and(FrameTracker::accepts_close_frame);
            between && !direction.write_closed
        };
        (accepts(&self.to), accepts(&self.back))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufStream, duplex, split};

    use super::*;
    use crate::l4::Target;

    const IDLE: Duration = Duration::from_secs(10);

    async fn relay<A, B>(mut a: A, mut b: B, idle: Duration) -> io::Result<(u64, u64)>
    where
        A: AsyncRead + AsyncWrite + Unpin,
        B: AsyncRead + AsyncWrite + Unpin,
    {
        ConnectionRelay::default().run(&mut a, &mut b, idle).await
    }

    #[tokio::test(start_paused = true)]
    async fn silence_is_counted_from_the_last_byte_of_either_side() {
        let (mut client, front) = duplex(64);
        let (back, mut server) = duplex(64);
        let began = Instant::now();
        let relaying = tokio::spawn(relay(front, back, IDLE));
        for n in 0..4 {
            tokio::time::sleep(Duration::from_secs(9)).await;
            let (from, to) =
                if n % 2 == 0 { (&mut client, &mut server) } else { (&mut server, &mut client) };
            from.write_all(b"x").await.expect("open");
            assert_eq!(to.read_u8().await.expect("open"), b'x');
        }
        let ended = relaying.await.expect("no panic");
        assert_eq!(ended.map_err(|error| error.kind()), Err(io::ErrorKind::TimedOut));
        assert_eq!(began.elapsed().as_secs(), 4 * 9 + 10);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_stays_while_both_sides_want_it() {
        let (mut client, front) = duplex(64);
        let (back, mut server) = duplex(64);
        let relaying = tokio::spawn(relay(front, back, Target::TCP_IDLE));
        // Two hours are the default of TCP keepalive.
        tokio::time::sleep(Duration::from_secs(3 * 3600)).await;
        client.write_all(b"x").await.expect("open");
        assert_eq!(server.read_u8().await.expect("open"), b'x');
        client.shutdown().await.expect("open");
        let began = Instant::now();
        let ended = relaying.await.expect("no panic");
        assert_eq!(ended.map_err(|error| error.kind()), Err(io::ErrorKind::TimedOut));
        assert_eq!(began.elapsed().as_secs(), 3600, "the server does not end");
    }

    #[tokio::test]
    async fn each_side_gets_all_that_the_other_sent_and_then_its_end() {
        // The pipes are smaller than a copy buffer, and one side buffers data until it is flushed.
        let (client, front) = duplex(1000);
        let (back, server) = duplex(300);
        let relaying = tokio::spawn(relay(BufStream::new(front), back, IDLE));
        let text =
            |seed: u8| -> Vec<u8> { (0..300_000_u32).map(|n| (n % 251) as u8 ^ seed).collect() };
        let asked = text(0);
        let answered = text(1);
        let (mut from_client, mut to_server) = split(client);
        let (mut from_server, mut to_client) = split(server);
        let ask = async {
            to_server.write_all(&asked).await?;
            to_server.shutdown().await
        };
        let hear = async {
            let mut heard = Vec::new();
            from_server.read_to_end(&mut heard).await.map(|_| heard)
        };
        let ((), heard) =
            tokio::try_join!(ask, hear).expect("the client has ended, the server not");
        assert!(heard == asked);
        let answer = async {
            to_client.write_all(&answered).await?;
            to_client.shutdown().await
        };
        let get = async {
            let mut got = Vec::new();
            from_client.read_to_end(&mut got).await.map(|_| got)
        };
        let ((), got) = tokio::try_join!(answer, get).expect("open");
        assert!(got == answered);
        let forwarded_bytes = relaying.await.expect("no panic").expect("both have ended");
        assert_eq!(forwarded_bytes, (300_000, 300_000));
    }

    #[tokio::test]
    async fn only_who_waits_for_a_receiver_holds_a_buffer() {
        let (mut client, mut front) = duplex(64);
        let (mut back, mut server) = duplex(2);
        let mut direction = RelayDirection::default();
        let mut poll_once = async |direction: &mut RelayDirection| {
            poll_fn(|cx| {
                let ended = direction.poll(cx, Pin::new(&mut front), Pin::new(&mut back));
                Poll::Ready(ended.is_ready())
            })
            .await
        };
        assert!(!poll_once(&mut direction).await && direction.pending.is_none());
        client.write_all(b"abc").await.expect("open");
        assert!(!poll_once(&mut direction).await && direction.pending.is_some());
        let mut three = [0; 3];
        server.read_exact(&mut three[..2]).await.expect("open");
        assert!(!poll_once(&mut direction).await && direction.pending.is_none());
        server.read_exact(&mut three[2..]).await.expect("open");
        assert_eq!(&three, b"abc");
        drop(client);
        assert!(poll_once(&mut direction).await);
        assert_eq!(direction.forwarded_bytes, 3);
        assert_eq!(server.read(&mut three).await.expect("open"), 0);
    }
}
