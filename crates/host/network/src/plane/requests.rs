//! Follows the requests that a container is working on at one moment, until each has its response.
//!
//! The kernel knows no requests, so they are told from the direction of the data: the client has spoken last, or a
//! response waits for the client to read it. On a stream or an idle connection, the server has spoken last. Later requests
//! are not followed, because a client that keeps its connection always has another.

use super::TaskSockets;
use crate::kernel::{Connection, KernelError, Transfer};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

/// How long a request is awaited. Data that has gone unanswered for longer is taken for a message on a stream.
pub const REQUEST_LIMIT: Duration = Duration::from_secs(30);
/// An upload arrives in larger pieces than this many bytes.
const LARGEST_MESSAGE: u32 = 512;
/// The polls without a backlog after which a response is complete. Its head and its body are often written apart.
const CALM_POLLS: u8 = 3;

/// The requests of a container that have no complete response yet.
#[derive(Debug)]
pub struct RunningRequests {
    sockets: TaskSockets,
    ports: BTreeSet<u16>,
    running: BTreeMap<Connection, Request>,
}

impl TaskSockets {
    /// The requests that are running now. Only routers connect to the `routed` ends.
    ///
    /// # Errors
    /// When the kernel cannot be queried.
    pub fn requests(self, routed: &BTreeSet<SocketAddr>) -> Result<RunningRequests, KernelError> {
        let ports = self.listening()?;
        let all = self.tcp.transfers(&ports)?.into_iter();
        let running = all.filter_map(|(connection, transfer)| {
            let request = Request::on(transfer, routed.contains(&connection.local))?;
            Some((connection, request))
        });
        Ok(RunningRequests {
            running: running.collect(),
            sockets: self,
            ports,
        })
    }
}

impl RunningRequests {
    /// Whether all have their responses. Call it at intervals of some tens of milliseconds.
    ///
    /// # Errors
    /// When the kernel cannot be queried.
    pub fn have_ended(&mut self) -> Result<bool, KernelError> {
        if !self.running.is_empty() {
            let all = self.sockets.tcp.transfers(&self.ports)?;
            self.running
                .retain(|connection, it| all.get(connection).is_some_and(|now| it.goes_on(*now)));
        }
        Ok(self.running.is_empty())
    }
}

#[derive(Debug)]
struct Request {
    last: Transfer,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Unanswered,
    Uploading,
    Answering { calm_polls: u8 },
}

impl Request {
    fn on(last: Transfer, is_routed: bool) -> Option<Request> {
        // A router sends its next request within the tick of the last response. By now it has closed its idle connections.
        let follows_at_once = is_routed && last.segments_in > 1 && last.since_in == last.since_out;
        let is_unanswered = last.segments_in > 0
            && last.since_in < REQUEST_LIMIT
            && (last.segments_out == 0 || last.since_in < last.since_out || follows_at_once);
        let phase = match (last.has_backlog, is_unanswered) {
            (true, _) => Phase::Answering { calm_polls: 0 },
            (false, true) => Phase::Unanswered,
            (false, false) => return None,
        };
        Some(Request { last, phase })
    }

    fn goes_on(&mut self, now: Transfer) -> bool {
        let last = std::mem::replace(&mut self.last, now);
        let has_more = now.segments_in != last.segments_in;
        let is_small = now.bytes_in.wrapping_sub(last.bytes_in) < LARGEST_MESSAGE;
        self.phase = match self.phase {
            _ if now.has_backlog => Phase::Answering { calm_polls: 0 },
            // The client has begun its next request.
            Phase::Answering { .. } if has_more => return false,
            Phase::Answering { calm_polls } => Phase::Answering {
                calm_polls: calm_polls + 1,
            },
            _ if now.segments_out != last.segments_out => Phase::Answering { calm_polls: 0 },
            // After a handshake, the client sends messages that need no answer.
            Phase::Unanswered if has_more && is_small && now.segments_out > 0 => return false,
            Phase::Unanswered if has_more => Phase::Uploading,
            phase => phase,
        };
        !matches!(self.phase, Phase::Answering { calm_polls } if calm_polls >= CALM_POLLS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is the time between two polls. The client sends a message (`>`) or much data (`U`), the server sends
    /// (`<`) or has a backlog (`B`), or both send within a tick (`=`). Returns how many polls after `|` the request lasts.
    fn awaited(script: &str, is_routed: bool) -> usize {
        let (mut now, mut request, mut polls) = (Transfer::default(), None, 0);
        for step in script.chars() {
            now.since_in += Duration::from_secs(1);
            now.since_out += Duration::from_secs(1);
            now.has_backlog = step == 'B' || (step == '|' && now.has_backlog);
            if ">U=".contains(step) {
                now.bytes_in += if step == 'U' { 4000 } else { 100 };
                (now.segments_in, now.since_in) = (now.segments_in + 1, Duration::ZERO);
            }
            if "<B=".contains(step) {
                (now.segments_out, now.since_out) = (now.segments_out + 1, Duration::ZERO);
            }
            request = match step {
                '|' => Request::on(now, is_routed),
                _ => request.and_then(|mut it: Request| it.goes_on(now).then_some(it)),
            };
            polls += usize::from(request.is_some());
        }
        polls
    }

    #[test]
    fn a_request_is_awaited_until_its_response_is_complete() {
        for (script, polls) in [
            (">|......<......", 10),
            ("><>|......<......", 10),
            ("><U|UUU>..<......", 10),
            (">B|BBBBBBB......", 10),
            // The next request on the connection is not awaited.
            (">|..<>......", 4),
        ] {
            assert_eq!(awaited(script, false), polls, "{script}");
        }
        assert_eq!(awaited(">=|......<......", true), 10);
    }

    #[test]
    fn streams_and_idle_connections_are_not_awaited() {
        let silent = format!("><>{}|......", ".".repeat(30));
        for script in ["|......", "><|......", ">=|......", "><<|<<<<<<", &silent] {
            assert_eq!(awaited(script, false), 0, "{script}");
        }
        assert_eq!(awaited("=|......", true), 0);
        assert_eq!(awaited("><>|>>>>>>", false), 1);
        assert_eq!(awaited(">==|======", true), 2);
    }
}
