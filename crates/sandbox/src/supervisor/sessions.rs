//! Programs in containers that outlive the daemon which asked for them, and how they ended.

use std::collections::{HashMap, VecDeque};

use super::container::Asker;
use super::server::Server;
use crate::protocol::{Refusal, RefusalKind, Reply};
use crate::streams::{Session, SessionState};

/// Sessions whose end is remembered for a daemon that comes back; each takes some 400 bytes.
const MAX_ENDED: usize = 1024;

#[derive(Default)]
pub(super) struct Sessions {
    /// By id.
    live: HashMap<String, Live>,
    /// The latest first.
    ended: VecDeque<SessionState>,
}

struct Live {
    /// Its program's.
    number: u64,
    state: SessionState,
    /// For its end.
    waiting: Vec<Asker>,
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

    pub(super) fn born(&mut self, id: &str, pid: i32) {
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
    /// Answers when it has ended.
    pub(super) fn await_session(&mut self, asker: Asker, id: &str) {
        if let Some(live) = self.sessions.live.get_mut(id) {
            live.waiting
                .retain(|other| self.connections.contains_key(&other.connection));
            return live.waiting.push(asker);
        }
        let ended = self.sessions.ended.iter().find(|s| s.session.id == id);
        let answer = match ended.and_then(|state| state.exit_code) {
            Some(exit_code) => Ok(Reply::SessionEnded { exit_code }),
            None => Err(Refusal::new(
                RefusalKind::Conflict,
                format!("No such exec instance: {id}"),
            )),
        };
        self.reply(asker, answer);
    }

    pub(super) fn session_ended(&mut self, id: &str, exit_code: i32) {
        let Some(mut live) = self.sessions.live.remove(id) else {
            return;
        };
        live.state.exit_code = Some(exit_code);
        self.sessions.ended.truncate(MAX_ENDED - 1);
        self.sessions.ended.push_front(live.state);
        for asker in live.waiting {
            self.reply(asker, Ok(Reply::SessionEnded { exit_code }));
        }
    }
}
