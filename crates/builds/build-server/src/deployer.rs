//! The server as a deployer sees it: its own sessions, and only the calls that `stack deploy --build` makes.

use crate::rendezvous::Rendezvous;
use crate::{BuildServer, session};
use builder::{Error, Result};
use buildkit::{grpc, names};
use std::sync::Arc;
use tokio::sync::{Mutex, MutexGuard, OwnedSemaphorePermit, Semaphore};

/// The calls of one deployer at a time. Each image of a stack takes two.
const MAX_CALLS: usize = 256;
/// The size limit of its requests in bytes, which stay in memory while their builds wait. Files are not part of them.
const MAX_REQUEST: usize = 256 << 10;
const ONLY_STACKS: &str =
    "a deployer builds only for its own stacks: use 'starling stack deploy --build'";

/// What the connections of one deployer share.
pub(crate) struct UserState {
    sessions: Rendezvous<session::Link>,
    calls: Arc<Semaphore>,
    turn: Mutex<()>,
}

#[derive(Clone)]
pub(crate) struct Deployer {
    state: Arc<UserState>,
    has_stack: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

impl BuildServer {
    /// The server for the gRPC calls and sessions of the deployer `name`.
    pub fn for_deployer(
        mut self,
        name: &str,
        has_stack: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> BuildServer {
        let state = {
            let mut all = isolation::lock(&self.deployers);
            all.retain(|_, state| Arc::strong_count(state) > 1);
            Arc::clone(all.entry(name.to_owned()).or_insert_with(|| {
                Arc::new(UserState {
                    sessions: Rendezvous::new("session"),
                    calls: Arc::new(Semaphore::new(MAX_CALLS)),
                    turn: Mutex::default(),
                })
            }))
        };
        self.sessions = state.sessions.clone();
        self.deployer = Some(Deployer {
            state,
            has_stack: Arc::new(has_stack),
        });
        self
    }
}

impl Deployer {
    pub(crate) fn admit(&self, call: &mut grpc::Call) -> Result<OwnedSemaphorePermit> {
        if ![
            names::INFO,
            names::LIST_WORKERS,
            names::SOLVE,
            names::STATUS,
        ]
        .contains(&call.method.as_str())
        {
            return Err(Error::invalid(ONLY_STACKS));
        }
        call.input.max_message = MAX_REQUEST;
        let permit = self.state.calls.clone().try_acquire_owned();
        permit.map_err(|_| {
            Error::failed("too many of your builds are waiting: try again when they have ended")
        })
    }

    /// Checks the stack that a build names.
    pub(crate) fn check_stack(&self, stack: Option<&str>) -> Result<()> {
        match stack.is_some_and(&*self.has_stack) {
            true => Ok(()),
            false => Err(Error::invalid(ONLY_STACKS)),
        }
    }

    /// Only one of its builds is in the builder's queue, so deployers take turns.
    pub(crate) async fn turn(&self) -> MutexGuard<'_, ()> {
        self.state.turn.lock().await
    }
}
