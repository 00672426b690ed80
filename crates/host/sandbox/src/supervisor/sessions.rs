//! Tracks exec sessions, which outlive the daemon that requested them, and their exits.

use std::collections::{HashMap, VecDeque};

use super::container::Requester;
use super::server::Server;
use crate::protocol::{Refusal, RefusalKind, Reply};
use crate::streams::{Session, SessionState};

/// The number of exited sessions remembered for a returning daemon. Each uses about 400 bytes.
const MAX_ENDED: usize = 1024;

#[derive(Default)]
pub(super) struct Sessions {
    /// The running sessions by ID.
    live: HashMap<String, Live>,
    /// The exited sessions, the most recent first.
    ended: VecDeque<SessionState>,
}

struct Live {
    /// The number of the session's exec.
    number: u64,
    state: SessionState,
    /// The requests that wait for its exit.
    waiting: Vec<Requester>,
}

impl Sessions {
    pub(super) fn begin(&mut self, number: u64, container: &str, session: Session) {
        let id = session.id.clone();
        let state = SessionState {
            session,
            container: container.into(),
            pid: 0,
            exit_code: None,
        };
        self.live.insert(
            id,
            Live {
                number,
                state,
                waiting: Vec::new(),
            },
        );
    }

    pub(super) fn set_pid(&mut self, id: &str, pid: i32) {
        if let Some(live) = self.live.get_mut(id) {
            live.state.pid = pid;
        }
    }

    pub(super) fn number_of(&self, id: &str) -> Option<u64> {
        self.live.get(id).map(|live| live.number)
    }

    pub(super) fn list(&self) -> Vec<SessionState> {
        let live = self.live.values().map(|live| &live.state);
        live.chain(&self.ended).cloned().collect()
    }
}

impl Server {
    /// Replies once the session has exited.
    pub(super) fn await_session(&mut self, requester: Requester, id: &str) {
        if let Some(live) = self.sessions.live.get_mut(id) {
            live.waiting
                .retain(|other| self.connections.contains_key(&other.connection));
            return live.waiting.push(requester);
        }
        let ended = self.sessions.ended.iter().find(|s| s.session.id == id);
        let answer = match ended.and_then(|state| state.exit_code) {
            Some(exit_code) => Ok(Reply::SessionEnded { exit_code }),
            None => Err(Refusal::new(
                RefusalKind::Conflict,
                format!("No such exec instance: {id}"),
            )),
        };
        self.reply(requester, answer);
    }

    pub(super) fn session_ended(&mut self, id: &str, exit_code: i32) {
        let Some(mut live) = self.sessions.live.remove(id) else {
            return;
        };
        live.state.exit_code = Some(exit_code);
        self.sessions.ended.truncate(MAX_ENDED - 1);
        self.sessions.ended.push_front(live.state);
        for requester in live.waiting {
            self.reply(requester, Ok(Reply::SessionEnded { exit_code }));
        }
    }
}
