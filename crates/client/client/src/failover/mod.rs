//! Sends the requests of a context to whichever manager of its swarm can serve them.
//!
//! - A manager gets a request only after it has shown that it is in the same swarm.
//! - A write that may have arrived is repeated only with its ID, and only if both managers honour that.
//! - A change of one host's own objects goes to no other host.
//! - After a build, whatever uses images goes only to the host that has built.

mod connection;
mod kind;
mod managers;
mod search;
#[cfg(test)]
mod tests;

pub use managers::Managers;

use crate::{Connection, Error, Host, Result};
use api_types::ErrorResponse;
use api_types::managers::{Quorum, REPEAT_AFTER, REQUEST_ID};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Method, Request, Response, Uri};
use isolation::lock;
use kind::Kind;
use notation::reason::Code;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How often a request is sent at most. A swarm of seven managers survives the loss of three.
const MAX_ATTEMPTS: usize = 4;
/// After this time a manager is confirmed again before it gets a write or a stream, which are costly to lose.
const CONFIRMED_FOR: Duration = Duration::from_secs(2);

/// The managers of a context, and the one that is in use.
pub struct Failover {
    own: Host,
    state: Mutex<State>,
    /// The result of the last search. It is locked during the next.
    last_search: tokio::sync::Mutex<Option<Target>>,
}

struct State {
    managers: Managers,
    current: Target,
    searched_at: Option<Instant>,
    builder: Option<Target>,
    idle: Vec<(Host, connection::Sender)>,
    notice: Option<String>,
}

#[derive(Clone)]
struct Target {
    host: Host,
    /// Without it, the daemon may ignore request IDs.
    quorum: Option<Quorum>,
}

impl Failover {
    /// Returns `None` unless the host comes from the context of a swarm.
    pub fn of(host: &Host) -> Option<Arc<Failover>> {
        let mut own = host.clone();
        let managers = *own.managers.take()?;
        let current = Target {
            host: own.clone(),
            quorum: None,
        };
        let state = State {
            managers,
            current,
            searched_at: None,
            builder: None,
            idle: Vec::new(),
            notice: None,
        };
        Some(Arc::new(Failover {
            own,
            state: Mutex::new(state),
            last_search: None.into(),
        }))
    }

    /// The manager that is in use.
    pub fn current(&self) -> Host {
        lock(&self.state).current.host.clone()
    }

    pub(crate) fn managers(&self) -> Managers {
        lock(&self.state).managers.clone()
    }

    pub(crate) fn take_notice(&self) -> Option<String> {
        lock(&self.state).notice.take()
    }

    fn has_others(&self) -> bool {
        !lock(&self.state).managers.others(&self.own).is_empty()
    }

    pub(crate) fn require_own(&self, host: &Host, what: &str) -> Result<()> {
        if *host == self.own {
            return Ok(());
        }
        Err(Error::Failed(format!(
            "{what} concerns the context's own host {}, which was not available as a manager: use a context of the host that you mean",
            self.own
        )))
    }

    /// Lets the next build choose its manager, if another has taken over from that of the last one.
    pub(crate) async fn leave_lost_builder(&self) -> bool {
        if lock(&self.state).builder.is_none() || !self.has_others() {
            return false;
        }
        let Some(next) = self.search().await else {
            return false;
        };
        let mut state = lock(&self.state);
        state.builder.take_if(|it| it.host != next.host).is_some()
    }

    /// Chooses the daemon for a request, and tells whether no other may get it.
    async fn target(
        &self,
        kind: Kind,
        uses_images: bool,
        confirms: bool,
    ) -> Result<(Target, bool)> {
        let searched_at = lock(&self.state).searched_at;
        if searched_at.is_none_or(|at| confirms && at.elapsed() > CONFIRMED_FOR) {
            // If no manager can serve, the request itself brings the reason. Some need no quorum.
            self.search().await;
        }
        let mut state = lock(&self.state);
        let current = state.current.clone();
        if kind == Kind::Local {
            self.require_own(&current.host, "this request")?;
            return Ok((current, true));
        }
        if kind == Kind::Build && state.builder.is_none() {
            state.builder = Some(current.clone());
        }
        Ok(match &state.builder {
            Some(builder) if uses_images => (builder.clone(), true),
            _ => (current, false),
        })
    }

    /// Opens a connection for one stream, upload or upgrade. It breaks when its manager is lost.
    pub fn connect<'a>(
        self: &'a Arc<Self>,
        method: &Method,
        uri: &Uri,
    ) -> BoxFuture<'a, Result<Box<dyn Connection>>> {
        let (kind, uses_images) = kind::of(method, uri, &[]);
        Box::pin(async move {
            let (Target { host, .. }, _) = self.target(kind, uses_images, true).await?;
            let mut link = self.link(&host).await?;
            self.watch(host, &mut link);
            Ok(Box::new(link) as Box<dyn Connection>)
        })
    }

    /// Sends a request, to further managers if that is necessary and safe, and returns the whole response.
    pub fn send(&self, request: Request<Bytes>) -> BoxFuture<'_, Result<Response<Bytes>>> {
        Box::pin(self.attempts(request))
    }

    async fn attempts(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>> {
        let (kind, uses_images) = kind::of(request.method(), request.uri(), request.body());
        let is_read = kind == Kind::Read;
        let (mut target, is_bound) = self.target(kind, uses_images, !is_read).await?;
        if kind == Kind::Replicated {
            request.headers_mut().insert(REQUEST_ID, new_id()?);
        }
        let (mut attempts, mut is_unanswered) = (0, false);
        let outcome = loop {
            attempts += 1;
            let honoured = target.quorum.as_ref().filter(|_| kind == Kind::Replicated);
            let mark = honoured.and_then(|it| HeaderValue::from_str(&it.last_request).ok());
            let may_repeat = is_read || mark.is_some();
            let mut is_sent = false;
            let outcome = tokio::select! {
                outcome = self.exchange(&target.host, &request, &mut is_sent) => outcome,
                () = self.lost(&target.host, is_bound || !may_repeat) => Err(silent(&target.host)),
            };
            let code = outcome.as_ref().ok().and_then(outage);
            if outcome.is_ok() && code.is_none() {
                return outcome;
            }
            is_unanswered |= is_sent && !is_read && outcome.is_err();
            if attempts == MAX_ATTEMPTS || (is_sent && !may_repeat) {
                break outcome;
            }
            if is_sent && let Some(mark) = mark {
                request.headers_mut().entry(REPEAT_AFTER).or_insert(mark);
            }
            let Some(next) = self.search().await else {
                break outcome;
            };
            let is_same = next.host == target.host;
            // A manager that has a quorum and yet is unavailable may be overloaded.
            if is_same && code == Some(Code::Unavailable) {
                break outcome;
            }
            if is_bound && !is_same {
                if kind == Kind::Local {
                    self.require_own(&next.host, "this request")?;
                }
                break Err(Error::Transport(format!(
                    "the image was built at {}, which is no longer available: run the command again to build it on another manager",
                    target.host
                )));
            }
            target = next;
        };
        let why = match outcome {
            outcome if !is_unanswered => return outcome,
            Ok(_) => "no manager has a quorum".to_owned(),
            Err(Error::Transport(why)) => why,
            Err(err) => err.to_string(),
        };
        Err(Error::Transport(format!(
            "{why}. The request may have been applied: check that before you try again"
        )))
    }
}

fn silent(host: &Host) -> Error {
    Error::Transport(format!("the manager at {host} does not respond"))
}

/// The code of a refusal that another manager might not give.
fn outage(response: &Response<Bytes>) -> Option<Code> {
    let status = Some(response.status()).filter(|it| it.is_server_error())?;
    let error = api_types::from_json::<ErrorResponse>(response.body()).ok()?;
    error.known_code(status.as_u16()).filter(|code| {
        matches!(
            code,
            Code::NotManager
                | Code::NotLeader
                | Code::NoLeader
                | Code::LeaderLost
                | Code::Unavailable
        )
    })
}

fn new_id() -> Result<HeaderValue> {
    let mut id = [0; 16];
    let filled = rustls::crypto::ring::default_provider()
        .secure_random
        .fill(&mut id);
    let id = filled
        .ok()
        .and_then(|()| HeaderValue::from_str(&notation::text::hex(&id)).ok());
    id.ok_or_else(|| {
        Error::Failed("cannot generate a request ID: the system has no random numbers".into())
    })
}
