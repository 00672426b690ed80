//! Sends a request to a task, and to another if that is safe.
//!
//! HTTP/1.1 is spoken by a small client that runs in the request's own Tokio task. hyper's client would cost a channel and
//! a second Tokio task for each request, and would not tell whether any byte was sent.

mod dial;
mod http1;
mod http2;
mod login;
mod replay;
mod response;
mod silence;
mod socket;
mod task;
pub(crate) mod tls;
mod tunnel;

pub(crate) use dial::socket;
pub(crate) use http1::{Http1Body, Http1Request};
pub(crate) use http2::{Http2Body, Http2Request};
pub(crate) use login::{Caller, Kept};
pub(crate) use task::{Task, retire};
pub(crate) use tunnel::Tunnel;

use crate::body::Content;
use crate::exchange::Exchange;
use crate::outbound::{Message, Outbound};
use crate::page::Failure;
use dial::Search;
use http::Response;
use login::Owner;
use socket::Socket;
use std::rc::Rc;
use task::Lease;
use tokio::time::Instant;

/// The most attempts to send one request.
const MAX_ATTEMPTS: usize = 3;

/// How far a failed attempt got.
enum Failed {
    /// The task has seen nothing of the request.
    Unsent,
    /// The task has said that it did not process the request.
    Refused,
    /// The connection ended before any byte of a response.
    Unanswered,
    /// Another attempt would not help.
    Finally(Failure),
}

/// Sends a request to a task. As long as none has seen it, it may wait for one in its service's queue.
pub(crate) async fn forward(
    exchange: &mut Exchange,
    outbound: &mut Outbound,
) -> Result<Response<Content>, Failure> {
    loop {
        let mut is_unseen = true;
        let failure = match send(exchange, outbound, &mut is_unseen).await {
            Err(failure) if is_unseen => failure,
            outcome => return outcome,
        };
        let (worker, queue) = (&exchange.client.worker, outbound.served.queue());
        let is_silent = failure == Failure::Timeout;
        if !Box::pin(queue.wait(worker, exchange.started, is_silent)).await {
            return Err(failure);
        }
        // The successor may have another port. A request that was admitted under other options does not reach it.
        let current = worker.state.borrow().current(&outbound.served).cloned();
        let current = current.filter(|it| it.admits_like(&outbound.served));
        outbound.served = current.ok_or(Failure::NoTask)?;
    }
}

/// Tries the tasks that are ready now. Clears `is_unseen` if one of them may have acted on the request.
async fn send(
    exchange: &mut Exchange,
    outbound: &mut Outbound,
    is_unseen: &mut bool,
) -> Result<Response<Content>, Failure> {
    let Outbound {
        served,
        sticky,
        is_repeatable,
        caller,
        message,
        first,
        h2c,
        is_question,
    } = outbound;
    let client = exchange.client.clone();
    let limits = client.limits();
    let mut search = Search {
        served,
        sticky: sticky.as_deref(),
        h2c: *h2c,
        tried: Vec::new(),
        failure: Failure::NoTask,
    };
    for attempt in 0..MAX_ATTEMPTS {
        let now = Instant::now();
        let chosen = first.take().map(Lease::new);
        let fits = |task: &Task, link: &Link| link.fits(message, served.upstream(task).port);
        let (mut lease, own) = match login::take(&client, served, *caller, fits) {
            Some((task, link)) => (Lease::new(task), Some(link)),
            None => (
                chosen.or_else(|| search.next(now)).ok_or(search.failure)?,
                None,
            ),
        };
        let owner = (caller.logs_in || own.is_some()).then(|| {
            Box::new(Owner {
                client: client.clone(),
                service: served.service.id.clone(),
                caller: *caller,
            })
        });
        let port = served.upstream(&lease).port;
        // Only the first attempt takes a connection from the pool. After one idle connection has failed, the others
        // probably would too.
        let max_idle = (attempt == 0 && owner.is_none()).then_some(if *is_repeatable {
            task::MAX_IDLE
        } else {
            limits.fresh
        });
        let idle = max_idle.and_then(|max_idle| match message {
            Message::Http1(_) => lease.take_http1(port, now, max_idle).map(Link::Http1),
            Message::Http2(_) => lease.share_http2(port, now, max_idle).map(Link::Http2),
        });
        let idle = own.or(idle);
        let is_reused = idle.is_some();
        let link = match idle {
            Some(link) => link,
            None => {
                let socket;
                (lease, socket) = Box::pin(search.connect(&client.worker, lease)).await?;
                Link::New(socket)
            }
        };
        let task = Rc::clone(&lease);
        let outcome = match (&mut *message, link) {
            (Message::Http1(request), Link::Http1(link)) => {
                request.send(exchange, lease, link, owner).await
            }
            (Message::Http1(request), Link::New(socket)) => {
                request
                    .send(exchange, lease, http1::Link::new(socket), owner)
                    .await
            }
            (Message::Http2(request), link) => Box::pin(request.send(lease, link, owner)).await,
            (Message::Http1(_), Link::Http2(_)) => {
                unreachable!("the link was chosen by the message")
            }
        };
        search.failure = if task.is_dead() {
            Failure::Timeout
        } else {
            Failure::BadGateway
        };
        *is_unseen &= matches!(outcome, Err(Failed::Unsent | Failed::Refused));
        match outcome {
            Ok(mut response) => {
                if !*is_question {
                    exchange.answered_by(&task, search.sticky, response.headers_mut());
                }
                return Ok(response);
            }
            Err(Failed::Finally(failure)) => {
                if matches!(failure, Failure::BadGateway | Failure::Timeout) {
                    search.note(&client.worker, &task, &"it gave no valid response");
                }
                return Err(failure);
            }
            Err(Failed::Unsent) if !is_reused => {
                task.avoid(limits.avoid);
                search.tried.push(task);
            }
            // The task may be stopping, so it is avoided. It does not count as tried, because it may be the only task.
            Err(Failed::Refused) if !is_reused => task.avoid(limits.avoid),
            Err(Failed::Unsent | Failed::Refused) => {}
            Err(Failed::Unanswered) if *is_repeatable && (is_reused || task.is_dead()) => {}
            Err(Failed::Unanswered) => {
                let why = "it closed the connection without a response";
                search.note(&client.worker, &task, &why);
                break;
            }
        }
    }
    Err(search.failure)
}

/// A connection to a task.
enum Link {
    New(Socket),
    Http1(http1::Link),
    Http2(Rc<http2::Link>),
}

impl Link {
    /// Whether an unused connection can take another request.
    fn is_open(&self) -> bool {
        match self {
            Link::New(socket) | Link::Http1(http1::Link { socket, .. }) => socket.is_quiet(),
            Link::Http2(link) => link.has_room(),
        }
    }

    /// Whether it leads to `port`, and has the protocol of `message`.
    fn fits(&self, message: &Message, port: u16) -> bool {
        match (self, message) {
            (Link::Http1(link), Message::Http1(_)) => link.socket.port == port,
            (Link::Http2(link), Message::Http2(_)) => link.port == port,
            _ => false,
        }
    }
}
