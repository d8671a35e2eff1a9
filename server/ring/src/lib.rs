//! Sockets on io_uring: one system call sends and receives for all connections of a thread.
//!
//! Connections only change their slot, and list it as due. So does the runtime's epoll when a socket becomes ready. The
//! loop's driver task runs after them, submits the operations of these slots, and wakes the connections with results. The
//! kernel reads and writes only buffers of slots. A slot lives until its operations have ended, so a connection can be
//! dropped at any time.
//!
//! No operation waits for its socket. The kernel would finish it only on the thread that has submitted it, so no other thread
//! could take over the loop while that one waits for the disk.

use io_uring::{EnterFlags, IoUring, opcode, squeue, types};
use parking_lot::Mutex;
use rustix::net::{RecvFlags, SendFlags};
use std::cell::OnceCell;
use std::future::poll_fn;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::io::{Interest, ReadBuf};
use tokio::runtime::Handle;
use tokio::task::coop::unconstrained;

/// Number of operations that one system call submits.
const ENTRIES: u32 = 256;

/// Bytes of a connection's buffer for input, and at most of its buffer for output. Longer data goes directly to the socket.
const BUFFER: usize = 8 << 10;

/// Pause after the kernel has refused a submission, for example for lack of memory.
const RETRY_AFTER: Duration = Duration::from_millis(10);

/// The kinds of operations, in the lowest bit of their tags.
const RECEIVE: u64 = 0;
const SEND: u64 = 1;

thread_local! {
    static RING: OnceCell<Arc<Ring>> = const { OnceCell::new() };
}

/// The connections of a loop.
#[derive(Debug, Default)]
pub struct Ring(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    slots: Vec<Option<Slot>>,
    free: Vec<usize>,
    /// Slots that may need an operation.
    due: Vec<usize>,
    driver: Option<Waker>,
}

/// Lists a slot as due when its socket becomes ready.
struct Bell(Arc<Ring>, usize);

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.0.0.lock().set_due(self.1);
    }
}

/// The state of a connection.
#[derive(Debug)]
struct Slot {
    socket: AsyncFd<Arc<TcpStream>>,
    bell: Waker,
    /// The last receive may have left bytes in the socket, for which epoll reports no new event.
    may_have_input: bool,
    /// The socket has refused the last send.
    is_full: bool,
    /// The kernel writes to its spare capacity while `is_receiving` is set. Otherwise its bytes from `read` on are unread.
    input: Vec<u8>,
    read: usize,
    wants_input: bool,
    is_receiving: bool,
    /// The client has closed its side.
    has_ended: bool,
    /// The kernel reads these bytes while `is_sending` is set.
    output: Vec<u8>,
    /// Bytes that follow `output`.
    waiting: Vec<u8>,
    is_sending: bool,
    /// The code of the socket's error.
    error: Option<i32>,
    /// The stream was dropped.
    is_dropped: bool,
    waker: Option<Waker>,
    /// The task waits for room or for a flush.
    awaits_send: bool,
}

impl Slot {
    fn check(&self) -> io::Result<()> {
        self.error.map_or(Ok(()), |code| Err(io::Error::from_raw_os_error(code)))
    }

    fn unsent(&self) -> usize {
        self.output.len() + self.waiting.len()
    }

    fn wake_with(&mut self, context: &Context<'_>) {
        match &mut self.waker {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
    }

    /// Takes the socket's event for a kind of operation. If there is none, the next one rings the bell.
    fn take_event(&self, kind: u64) -> bool {
        let mut context = Context::from_waker(&self.bell);
        let polled = match kind {
            SEND => self.socket.poll_write_ready(&mut context),
            _ => self.socket.poll_read_ready(&mut context),
        };
        polled.map_ok(|mut event| event.clear_ready()).is_ready()
    }

    /// Adds the operations that this slot needs.
    fn operations(&mut self, at: usize, entries: &mut Vec<squeue::Entry>) {
        let (socket, tag) = (types::Fd(self.socket.as_raw_fd()), |kind| (at as u64) << 1 | kind);
        if self.is_dropped || self.error.is_some() {
            return;
        }
        if !self.is_sending && self.unsent() > 0 && (!self.is_full || self.take_event(SEND)) {
            self.output.append(&mut self.waiting);
            let send = opcode::Send::new(socket, self.output.as_ptr(), self.output.len() as u32);
            let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
            entries.push(send.flags(flags.bits() as i32).build().user_data(tag(SEND)));
            self.is_sending = true;
        }
        if self.wants_input
            && !self.is_receiving
            && self.input.is_empty()
            && (self.take_event(RECEIVE) || self.may_have_input)
        {
            self.input.reserve_exact(BUFFER);
            let receive = opcode::Recv::new(socket, self.input.as_mut_ptr(), BUFFER as u32);
            let flags = RecvFlags::DONTWAIT;
            entries.push(receive.flags(flags.bits() as i32).build().user_data(tag(RECEIVE)));
            self.is_receiving = true;
        }
    }

    /// Notes the result of an operation. Returns whether the slot needs another one.
    fn complete(&mut self, kind: u64, result: i32) -> bool {
        let len = usize::try_from(result).ok();
        let error = len.is_none().then(|| io::Error::from_raw_os_error(-result));
        let is_repeated = error.as_ref().is_some_and(is_transient);
        let is_refused = error.is_some_and(|error| error.kind() == ErrorKind::WouldBlock);
        self.error = self.error.or((len.is_none() && !is_repeated).then_some(-result));
        if kind == SEND {
            (self.is_sending, self.is_full) = (false, is_refused);
            self.output.drain(..len.unwrap_or(0));
        } else {
            (self.is_receiving, self.wants_input, self.has_ended) =
                (false, is_repeated, len == Some(0));
            self.may_have_input = len.map_or(!is_refused, |len| len == BUFFER);
            // SAFETY: the kernel has written this many bytes, and at most `BUFFER`, to the start of the empty vector.
            unsafe { self.input.set_len(len.unwrap_or(0)) };
        }
        if is_repeated {
            return true;
        }
        if kind == RECEIVE || self.error.is_some() || std::mem::take(&mut self.awaits_send) {
            self.waker.iter().for_each(Waker::wake_by_ref);
        }
        kind == SEND && self.unsent() > 0
    }
}

fn is_transient(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

impl State {
    fn slot(&mut self, at: usize) -> &mut Slot {
        self.slots[at].as_mut().expect("a slot outlives its stream and its operations")
    }

    fn set_due(&mut self, at: usize) {
        self.due.push(at);
        self.driver.take().into_iter().for_each(Waker::wake);
    }

    /// Frees the slot of a dropped stream once the kernel has ended its operations.
    fn free_if_over(&mut self, at: usize) {
        if self.slots[at]
            .take_if(|it| it.is_dropped && !it.is_receiving && !it.is_sending)
            .is_some()
        {
            self.free.push(at);
        }
    }
}

impl Ring {
    /// Starts the driver of this thread, which must run a runtime with one thread and timers until the process ends.
    pub fn start() -> io::Result<()> {
        Self::on(&Handle::current()).map(|ring| ring.adopt())
    }

    /// Starts a driver on such a runtime. Each thread that runs it must call [`Ring::adopt`].
    pub fn on(runtime: &Handle) -> io::Result<Arc<Self>> {
        let mut uring =
            IoUring::builder().setup_coop_taskrun().setup_submit_all().build(ENTRIES)?;
        try_out(&mut uring)?;
        // The driver must not end while the kernel uses buffers, so its state is never freed.
        let ring: &Arc<Self> = Box::leak(Box::default());
        // A spent budget would hide the events of sockets.
        runtime.spawn(unconstrained(ring.drive(Box::leak(Box::new(uring)))));
        Ok(Arc::clone(ring))
    }

    /// Makes this the ring of the calling thread.
    pub fn adopt(self: &Arc<Self>) {
        RING.with(|ring| drop(ring.set(Arc::clone(self))));
    }

    async fn drive(&self, uring: &mut IoUring) {
        let (mut entries, mut running) = (Vec::new(), 0);
        loop {
            poll_fn(|context| {
                let mut state = self.0.lock();
                if !state.due.is_empty() {
                    return Poll::Ready(());
                }
                state.driver = Some(context.waker().clone());
                Poll::Pending
            })
            .await;
            while self.turn(uring, &mut entries, &mut running).is_err() {
                tokio::time::sleep(RETRY_AFTER).await;
            }
            after_others().await;
        }
    }

    /// Submits the operations of the due slots, and handles all results. After an error, `entries` keeps the operations
    /// that did not fit the queue, and the caller must retry. `running` counts the queued ones without a result.
    fn turn(
        &self,
        uring: &mut IoUring,
        entries: &mut Vec<squeue::Entry>,
        running: &mut u32,
    ) -> io::Result<()> {
        let mut state = self.0.lock();
        for index in 0..state.due.len() {
            let at = state.due[index];
            state.slots[at].iter_mut().for_each(|slot| slot.operations(at, entries));
            state.free_if_over(at);
        }
        state.due.clear();
        let mut left = &entries[..];
        while !left.is_empty() || *running > 0 {
            let mut queue = uring.submission();
            let (now, later) = left.split_at(left.len().min((ENTRIES - *running) as usize));
            // SAFETY: each entry points into a buffer of a slot. Until its result arrives, the flags of the slot keep
            // the slot, its socket and that buffer unchanged.
            unsafe { queue.push_multiple(now) }.expect("the queue has room");
            let count = queue.len() as u32;
            drop(queue);
            *running += now.len() as u32;
            // SAFETY: the call has no further arguments. After an error, the entries stay queued for the next call.
            let entered = unsafe {
                uring.submitter().enter::<()>(count, *running, EnterFlags::GETEVENTS.bits(), None)
            };
            for result in uring.completion() {
                *running -= 1;
                let at = (result.user_data() >> 1) as usize;
                if state.slot(at).complete(result.user_data() & 1, result.result()) {
                    state.due.push(at);
                }
                state.free_if_over(at);
            }
            left = later;
            if let Err(error) = entered {
                let queued = entries.len() - left.len();
                entries.drain(..queued);
                return Err(error);
            }
        }
        entries.clear();
        Ok(())
    }
}

/// Sends and receives on a pair of sockets. A sandbox may allow the setup, and refuse to submit or to run an operation.
fn try_out(uring: &mut IoUring) -> io::Result<()> {
    let (socket, mut peer) = UnixStream::pair()?;
    peer.write_all(b"?")?;
    let (socket, flags) = (types::Fd(socket.as_raw_fd()), RecvFlags::DONTWAIT.bits() as i32);
    let send = opcode::Send::new(socket, b"!".as_ptr(), 1).flags(flags);
    let receive = opcode::Recv::new(socket, Box::leak(Box::new(0_u8)), 1).flags(flags);
    // SAFETY: both entries point to a byte that is never freed, and to which nothing else refers.
    unsafe { uring.submission().push_multiple(&[send.build(), receive.build()]) }
        .expect("the queue is empty");
    while uring.completion().len() < 2 {
        match uring.submit_and_wait(2) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
    }
    let code = uring.completion().map(|done| done.result()).min().filter(|code| *code < 0);
    code.map_or(Ok(()), |code| Err(io::Error::from_raw_os_error(-code)))
}

/// Lets the woken tasks run first. Unlike `yield_now`, it does not make the runtime look for ready sockets.
async fn after_others() {
    let mut has_waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// A connection on the ring of a thread. Like a socket, it accepts some bytes before it has sent the earlier ones.
#[derive(Debug)]
pub struct RingStream {
    ring: Arc<Ring>,
    at: usize,
    socket: Arc<TcpStream>,
    /// The last input filled its buffer, so more is probably waiting.
    has_more: bool,
    /// [`RingStream::is_flushed`] waits for the kernel.
    pub is_closing: bool,
}

impl RingStream {
    /// Adds a socket that does not block to this thread's ring. Returns the socket if the thread has none, or epoll
    /// refuses it.
    pub fn new(socket: TcpStream) -> Result<Self, TcpStream> {
        let Some(ring) = RING.with(|ring| ring.get().cloned()) else { return Err(socket) };
        let (socket, both) = (Arc::new(socket), Interest::READABLE | Interest::WRITABLE);
        // SAFETY: the registration shares the socket, whose descriptor thus stays open.
        let registered = unsafe { AsyncFd::register_with_interest(Arc::clone(&socket), both) }.ok();
        let Some(registered) = registered else {
            return Err(Arc::into_inner(socket).expect("the registration has failed"));
        };
        let mut state = ring.0.lock();
        let at = state.free.pop().unwrap_or(state.slots.len());
        let slot = Slot {
            socket: registered,
            bell: Arc::new(Bell(Arc::clone(&ring), at)).into(),
            may_have_input: false,
            is_full: false,
            input: Vec::new(),
            read: 0,
            wants_input: false,
            is_receiving: false,
            has_ended: false,
            output: Vec::new(),
            waiting: Vec::new(),
            is_sending: false,
            error: None,
            is_dropped: false,
            waker: None,
            awaits_send: false,
        };
        if at == state.slots.len() {
            state.slots.push(None);
        }
        state.slots[at] = Some(slot);
        drop(state);
        Ok(Self { ring, at, socket, has_more: false, is_closing: false })
    }

    /// The socket.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Adds received bytes to `buffer`, and none at the end of the input.
    pub fn poll_read(
        &mut self,
        context: &Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.ring.0.lock();
        let slot = state.slot(self.at);
        if !slot.is_receiving && !slot.input.is_empty() {
            let len = buffer.remaining().min(slot.input.len() - slot.read);
            buffer.put_slice(&slot.input[slot.read..][..len]);
            (slot.read, self.has_more) = (slot.read + len, slot.input.len() == BUFFER);
            if slot.read == slot.input.len() {
                slot.input.clear();
                slot.read = 0;
            }
            return Poll::Ready(Ok(()));
        }
        if slot.has_ended || slot.error.is_some() {
            return Poll::Ready(slot.check());
        }
        // At most one direct read follows each input from the ring, or a client that never pauses would keep the thread.
        if std::mem::take(&mut self.has_more) && !slot.is_receiving {
            let room = buffer.remaining().min(32 * BUFFER);
            match (&*self.socket).read(buffer.initialize_unfilled_to(room)) {
                Err(error) if is_transient(&error) => {}
                read => return Poll::Ready(read.map(|len| buffer.advance(len))),
            }
        }
        slot.wake_with(context);
        if !slot.is_receiving && !std::mem::replace(&mut slot.wants_input, true) {
            state.set_due(self.at);
        }
        Poll::Pending
    }

    /// Accepts a part of `bytes`. If there are none, fails with `WouldBlock` until all earlier ones are sent.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut state = self.ring.0.lock();
        let slot = state.slot(self.at);
        slot.check()?;
        if slot.unsent() > 0 && (bytes.is_empty() || slot.unsent() + bytes.len() > BUFFER) {
            return Err(ErrorKind::WouldBlock.into());
        }
        if bytes.len() > BUFFER {
            match (&*self.socket).write(bytes) {
                // Sending the first bytes through the ring waits for room.
                Err(error) if is_transient(&error) => {}
                written => return written,
            }
        }
        let len = bytes.len().min(BUFFER);
        let buffer = if slot.is_sending || !slot.waiting.is_empty() {
            &mut slot.waiting
        } else {
            &mut slot.output
        };
        buffer.extend_from_slice(&bytes[..len]);
        state.set_due(self.at);
        Ok(len)
    }

    /// Completes when all accepted bytes are sent.
    pub fn poll_write_ready(&self, context: &Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.ring.0.lock();
        let slot = state.slot(self.at);
        if slot.unsent() == 0 || slot.error.is_some() {
            return Poll::Ready(slot.check());
        }
        slot.wake_with(context);
        slot.awaits_send = true;
        Poll::Pending
    }

    /// Number of accepted bytes that the kernel has not taken yet.
    pub fn unsent(&self) -> usize {
        self.ring.0.lock().slot(self.at).unsent()
    }

    /// Returns false while a closing stream has bytes that are not sent.
    pub fn is_flushed(&self) -> bool {
        !self.is_closing || self.unsent() == 0
    }

    /// Returns whether the client has sent bytes that were not read.
    pub fn has_input(&self) -> bool {
        let has_received = |slot: &mut Slot| !slot.is_receiving && !slot.input.is_empty();
        has_received(self.ring.0.lock().slot(self.at))
            || matches!(self.socket.peek(&mut [0]), Ok(1..))
    }
}

impl Drop for RingStream {
    fn drop(&mut self) {
        let mut state = self.ring.0.lock();
        state.slot(self.at).is_dropped = true;
        state.set_due(self.at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use io_uring::register::Restriction;

    /// Returns the trial's result on a ring that allows only these operations; `None` if the system has no io_uring.
    fn tried_with(allowed: &[u8]) -> Option<io::Result<()>> {
        let mut uring = IoUring::builder().setup_r_disabled().setup_submit_all().build(4).ok()?;
        let mut rules = Vec::from_iter(allowed.iter().map(|code| Restriction::sqe_op(*code)));
        uring.submitter().register_restrictions(&mut rules).ok()?;
        uring.submitter().register_enable_rings().ok()?;
        Some(try_out(&mut uring))
    }

    #[test]
    fn a_ring_that_refuses_one_operation_is_not_used() {
        let needed = [opcode::Send::CODE, opcode::Recv::CODE];
        let Some(with_both) = tried_with(&needed) else { return };
        with_both.unwrap();
        for only in needed {
            let refusal = tried_with(&[only]).unwrap().unwrap_err();
            assert_eq!(refusal.kind(), ErrorKind::PermissionDenied);
        }
    }
}
