//! Manages the streams of all processes and the clients that attach to them.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use super::container::ReadAgain;
use super::keeping::copy;
use super::launch::StreamEnds;
use super::poller::Token;
use super::server::{Answer, Server};
use super::streams::{Client, Shared, Sink, Streams};
use crate::gate::{Marks, poll_pause};
use crate::protocol::{Refusal, RefusalKind, Reply, Target};
use crate::streams::{Process, StreamName, TerminalSize, Wanted};
use crate::sys;

/// How long the clients of an exited session still receive its children's output, as in Docker.
const LINGER: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct AllStreams {
    /// The streams by process number. They outlive the process until their clients have received everything.
    open: HashMap<u64, Streams>,
    /// The streams that may have data to move.
    due: BTreeSet<u64>,
    /// The streams whose output waits at a gate, and when the last of them began to wait.
    gated: BTreeSet<u64>,
    last_gated: Option<Instant>,
    /// The streams of exited sessions, with the time at which their clients are disconnected.
    lingering: VecDeque<(Instant, u64)>,
    /// Clients that attached before their process started, each under its own number.
    early: HashMap<u64, (Target, Client)>,
}

impl AllStreams {
    pub(super) fn wake(&mut self, number: u64) {
        self.due.insert(number);
    }

    pub(super) fn has_output(&mut self, number: u64, name: StreamName) {
        if let Some(streams) = self.open.get_mut(&number) {
            streams.has_output(name);
            self.wake(number);
        }
    }

    /// The time until the streams must be pumped again without an event.
    pub(super) fn pause(&self) -> Option<Duration> {
        if !self.due.is_empty() {
            return Some(Duration::ZERO);
        }
        let lingering = self.lingering.front().map(|it| it.0 - Instant::now());
        let gated = self.last_gated.map(|it| poll_pause(it.elapsed()));
        lingering.into_iter().chain(gated).min()
    }
}

impl Server {
    /// Registers the streams of a newly cloned process, and attaches waiting clients before its first byte.
    pub(super) fn open_streams(
        &mut self,
        number: u64,
        target: Option<Target>,
        ends: StreamEnds,
        sink: Sink,
        marks: Option<Rc<Marks>>,
    ) {
        let mut streams = Streams::new(number, ends, sink, marks, &self.poller);
        let early = &mut self.streams.early;
        for (_, (_, client)) in
            early.extract_if(|_, (awaited, _)| Some(&*awaited) == target.as_ref())
        {
            self.poller.remove(&client);
            streams.attach(client, &self.poller);
        }
        self.streams.open.insert(number, streams);
    }

    /// See [`Streams::finish`].
    pub(super) fn finish_streams(&mut self, number: u64) -> Sink {
        self.streams.wake(number);
        self.with_streams(number, Streams::finish)
            .unwrap_or_default()
    }

    /// See [`Streams::end`].
    pub(super) fn let_streams_linger(&mut self, number: u64) {
        self.streams.wake(number);
        self.with_streams(number, Streams::end);
        self.streams
            .lingering
            .push_back((Instant::now() + LINGER, number));
    }

    /// Pumps each due stream once.
    pub(super) fn pump_streams(&mut self) {
        while let Some(&(at, number)) = self.streams.lingering.front()
            && at <= Instant::now()
        {
            self.streams.lingering.pop_front();
            self.with_streams(number, Streams::dismiss_clients);
            self.streams.wake(number);
        }
        let AllStreams { due, gated, .. } = &mut self.streams;
        due.append(gated);
        self.streams.last_gated = None;
        for number in std::mem::take(&mut self.streams.due) {
            match self.with_streams(number, Streams::pump) {
                Some(ReadAgain::Now) => self.streams.wake(number),
                Some(ReadAgain::Ended) => drop(self.streams.open.remove(&number)),
                Some(ReadAgain::Later) | None => {}
            }
            let since = self
                .streams
                .open
                .get(&number)
                .and_then(Streams::gated_since);
            self.streams.gated.extend(since.and(Some(number)));
            self.streams.last_gated = self.streams.last_gated.max(since);
        }
    }

    fn with_streams<T>(
        &mut self,
        number: u64,
        work: impl FnOnce(&mut Streams, &mut Shared<'_>) -> T,
    ) -> Option<T> {
        let mut shared = Shared {
            poller: &self.poller,
            scratch: &mut self.scratch,
            entries: &mut self.entries,
        };
        Some(work(self.streams.open.get_mut(&number)?, &mut shared))
    }

    pub(super) fn attach(
        &mut self,
        connection: u64,
        target: Target,
        descriptor: i32,
        wanted: Wanted,
    ) -> Answer {
        let attach = || -> io::Result<()> {
            let daemon = self.connections.get(&connection);
            let daemon = daemon.ok_or(io::ErrorKind::NotConnected)?;
            let client = Client::new(copy(daemon.fd(), descriptor)?, wanted)?;
            if let Some(number) = self.number_of(&target) {
                self.with_streams(number, |streams, shared| {
                    streams.attach(client, shared.poller)
                });
                return Ok(());
            }
            let number = self.number();
            self.poller.add_end(&client, Token::EarlyClient(number))?;
            self.streams.early.insert(number, (target, client));
            Ok(())
        };
        attach().map_err(|error| {
            Refusal::new(RefusalKind::SetupFailed, format!("cannot attach: {error}"))
        })?;
        Ok(Reply::Attached { at: sys::now() })
    }

    /// Removes a client that disconnected before its process started.
    pub(super) fn early_client_left(&mut self, number: u64) {
        if let Some((_, client)) = self.streams.early.remove(&number) {
            self.poller.remove(client);
        }
    }

    pub(super) fn resize(&mut self, target: &Target, size: TerminalSize) -> Answer {
        let number = self.number_of(target);
        let streams = number.and_then(|number| self.streams.open.get_mut(&number));
        let streams = streams.ok_or_else(|| Refusal::not_running(&target.container))?;
        streams.resize(size).map_err(|error| {
            Refusal::new(
                RefusalKind::Conflict,
                format!("cannot resize the terminal: {error}"),
            )
        })?;
        Ok(Reply::Done)
    }

    /// The target's process number, while it is running.
    fn number_of(&self, target: &Target) -> Option<u64> {
        match &target.process {
            Process::Run(run) => {
                let (number, container) = self.find(&target.container).ok()?;
                (container.state.run == *run && container.live.is_some()).then_some(number)
            }
            Process::Session(id) => self.sessions.number_of(id),
        }
    }
}
