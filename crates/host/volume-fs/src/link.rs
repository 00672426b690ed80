//! The server's end of one connection of a standby.

use crate::catch_up::{self, Listing};
use crate::compare;
use crate::gated::Gated;
use crate::outbox::{Outbox, Queue};
use crate::volume::{Streams, Volume};
use crate::wire::{self, Answer, Hello, Record};
use isolation::lock;
use rustix::io::Errno;
use std::io::{self, BufReader, BufWriter, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

/// The interval between signs of life.
pub(crate) const PING: Duration = Duration::from_millis(250);
/// How long a small change waits to be sent together with further changes, or with its sync.
const LINGER: Duration = Duration::from_millis(5);
/// The records that are taken from the queue at a time.
const BATCH: usize = 64;
/// The bytes that are buffered on each side of a connection.
pub(crate) const BUFFER: usize = 256 << 10;
/// The most blocks that a standby may have asked for at a time. That is several times the number of blocks under comparison.
const MAX_NEEDED: usize = 4096;
/// How long a flush waits for a standby that has no stream, or is silent.
pub(crate) const FLUSH_PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
struct Link<'a> {
    volume: &'a Arc<Volume>,
    socket: &'a UnixStream,
    session: u64,
    connection: u64,
}

/// Serves a connection until it breaks. If catching up fails, `report` is called with the reason.
pub(crate) fn serve(
    volume: &Arc<Volume>,
    standby: &str,
    mut socket: &UnixStream,
    report: impl FnOnce(Errno) + Send + 'static,
) -> io::Result<()> {
    let (hello, revision) = wire::read_greeting::<Hello>(&mut socket)?;
    let has_barriers = revision >= wire::OUTPUT_COMMIT;
    if hello.version != wire::VERSION {
        return Err(wire::invalid("it has another version"));
    }
    let resumed = volume.update(|outbox, now| {
        let session = outbox
            .session_of(standby)
            .filter(|it| Some(*it) == hello.session)?;
        // A standby that has lost records it had confirmed cannot resume. Its disk may have been restored from a snapshot.
        let queue = outbox
            .queue(session)
            .filter(|it| it.last_applied <= hello.applied)
            .filter(|it| has_barriers || !it.needs_barriers(hello.applied))?;
        queue.has_barriers = has_barriers;
        queue.resume(hello.applied, now);
        Some((session, queue.connection))
    });
    let (session, connection) = match resumed {
        Some(resumed) => resumed,
        None => (begin(volume, standby, &hello, has_barriers, report)?, 0),
    };
    socket.write_all(&wire::greeting(&session))?;
    let link = Link {
        volume,
        socket,
        session,
        connection,
    };
    link.connect()?;
    let end = |ended: io::Result<()>| ended.and(socket.shutdown(Shutdown::Both));
    std::thread::scope(|scope| {
        scope.spawn(|| end(link.send()));
        let ended = end(link.receive());
        link.disconnect();
        ended
    })
}

fn begin(
    volume: &Arc<Volume>,
    standby: &str,
    hello: &Hello,
    has_barriers: bool,
    report: impl FnOnce(Errno) + Send + 'static,
) -> io::Result<u64> {
    let (session, mut editor) = (crate::process::random()?, volume.edit());
    let mut streams = lock(&volume.streams);
    let queue = streams.outbox.begin(standby, session, volume.now());
    queue.ok_or(Errno::ACCESS)?.has_barriers = has_barriers;
    streams
        .gated
        .iter_mut()
        .for_each(Gated::repeat_dependencies);
    let earlier = hello.session.filter(|earlier| {
        let missed = streams.missed.get(earlier);
        missed.is_some_and(|it| it.standby == standby && it.covers(hello))
    });
    (streams.missed).retain(|id, missed| missed.standby != standby || Some(*id) == earlier);
    drop(streams);
    let listing = Listing::begin(volume, &mut editor.files.tree, session)?;
    editor.files.listings.push(listing);
    let volume = Arc::clone(volume);
    std::thread::spawn(move || catch_up::run(&volume, session, earlier).map_err(report));
    Ok(session)
}

impl Link<'_> {
    fn queue<'a>(&self, outbox: &'a mut Outbox) -> io::Result<&'a mut Queue> {
        Ok(outbox
            .queue(self.session)
            .filter(|it| it.connection == self.connection)
            .ok_or(Errno::CANCELED)?)
    }

    fn connect(&self) -> io::Result<()> {
        let Streams { outbox, gated, .. } = &mut *lock(&self.volume.streams);
        let queue = self.queue(outbox)?;
        queue.is_connected = true;
        queue.drop_dependencies(
            |other| gated.as_ref().is_some_and(|it| it.is_open(other)),
            |number| wire::frame(&(number, Record::Ping)),
        );
        Ok(())
    }

    /// Makes the writers wait again.
    fn disconnect(&self) {
        self.volume.update(|outbox, _| {
            (self.queue(outbox).into_iter()).for_each(|it| it.is_connected = false);
        });
    }

    fn send(&self) -> io::Result<()> {
        let (mut out, mut sent_at) = (
            BufWriter::with_capacity(BUFFER, self.socket),
            self.volume.now(),
        );
        loop {
            let mut streams = lock(&self.volume.streams);
            let mut frames = self.queue(&mut streams.outbox)?.take(BATCH);
            let idle = self.volume.now() - sent_at;
            if frames.is_empty() && idle < PING {
                // Shortly after sending, this thread polls, so that writers need not wake it for each change. Once it is idle,
                // the next change wakes it.
                let pause = if idle < LINGER { LINGER } else { PING - idle };
                streams.until_wake *= usize::from(idle < LINGER);
                drop(self.volume.queued.wait_timeout(streams, pause));
                continue;
            }
            drop(streams);
            if frames.is_empty() {
                frames.push(Arc::new(wire::frame(&(0_u64, Record::Ping))));
            }
            frames.iter().try_for_each(|frame| out.write_all(frame))?;
            out.flush()?;
            sent_at = self.volume.now();
        }
    }

    fn receive(&self) -> io::Result<()> {
        let (mut input, mut buffer) = (BufReader::new(self.socket), Vec::new());
        // The record after all early answers, once the standby is leaving.
        let mut last = None;
        loop {
            let answer = wire::read(&mut input, &mut buffer)?;
            if matches!(answer, Answer::Leaving) {
                self.disconnect();
                last = Some(self.volume.send(Some(self.session), &Record::Ping));
                self.volume.wake_senders();
            }
            let has_all = |last: &mut u64| matches!(answer, Answer::Applied(it) if it >= *last);
            let is_drained = last.take_if(has_all).is_some();
            let begun = self.volume.update(|outbox, now| {
                let queue = self.queue(outbox)?;
                match answer {
                    Answer::Applied(number) => queue.applied(number, now),
                    Answer::Synced(number) => queue.synced(number, now),
                    Answer::Needs(range) if queue.needed.len() < MAX_NEEDED => {
                        queue.needed.push(range)
                    }
                    Answer::Needs(_) => return Err(wire::invalid("it asks for too much")),
                    Answer::Leaving => {}
                    Answer::Wants(wanted) => {
                        let old = std::mem::replace(&mut queue.comparison, wanted);
                        return Ok(wanted.filter(|_| wanted != old));
                    }
                }
                Ok(None)
            })?;
            if is_drained {
                self.volume.send(Some(self.session), &Record::Drained);
            }
            if let Some(comparison) = begun {
                let (volume, session) = (Arc::clone(self.volume), self.session);
                std::thread::spawn(move || compare::run(&volume, session, comparison));
            }
        }
    }
}

/// Waits until a standby's disk has a complete copy with all changes so far. Calls `step` at least at each [`PING`].
pub(crate) fn flush(
    volume: &Volume,
    standby: &str,
    mut step: impl FnMut() -> io::Result<()>,
) -> io::Result<()> {
    let (began, mut sent) = (volume.now(), None);
    loop {
        step()?;
        let session = lock(&volume.streams).outbox.session_of(standby);
        if session != sent.map(|(session, _)| session) {
            sent = session.map(|session| (session, volume.send(Some(session), &Record::SyncAll)));
        }
        let has_it = |outbox: &mut Outbox| {
            sent.is_some_and(|(session, number)| {
                outbox.queue(session).is_some_and(|it| it.has(number))
            })
        };
        let waited = volume
            .answered
            .wait_timeout_while(lock(&volume.streams), PING, |it| !has_it(&mut it.outbox));
        let (outbox, now) = (&mut waited.expect("a panic aborts").0.outbox, volume.now());
        if has_it(outbox) {
            return Ok(());
        }
        let is_heard = session
            .and_then(|it| outbox.queue(it))
            .is_some_and(|it| it.silence(now) < FLUSH_PATIENCE);
        if !is_heard && now > began + FLUSH_PATIENCE {
            return Err(io::Error::other("the stream of changes is interrupted"));
        }
    }
}
