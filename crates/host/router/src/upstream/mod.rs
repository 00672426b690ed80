//! Sends a request to a task, and to another if that is safe.
//!
//! HTTP/1.1 is spoken by a small client that runs in the request's own task. hyper's would cost a channel and a second
//! task for each request, and would not tell whether any byte was sent.

mod dial;
mod http1;
mod http2;
mod response;
mod task;
mod tunnel;

pub(crate) use dial::socket;
pub(crate) use http1::{Http1Body, Http1Request};
pub(crate) use http2::{Http2Body, Http2Request};
pub(crate) use task::{Task, retire};
pub(crate) use tunnel::Tunnel;

use crate::body::Content;
use crate::exchange::Exchange;
use crate::outbound::{Message, Outbound};
use crate::page::Failure;
use dial::Search;
use http::Response;
use std::rc::Rc;
use task::Socket;
use tokio::time::Instant;

/// How often one request is given to a connection.
const MAX_ATTEMPTS: usize = 3;

/// How far a failed attempt got.
enum Failed {
    /// The task has seen nothing of the request.
    Unsent,
    /// The connection ended before any byte of a response.
    Unanswered,
    /// Another attempt would not help.
    Finally(Failure),
}

pub(crate) async fn forward(
    exchange: &mut Exchange,
    outbound: &mut Outbound,
) -> Result<Response<Content>, Failure> {
    let Outbound {
        served,
        sticky,
        is_repeatable,
        message,
        first,
        h2c,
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
        let chosen = first.take().map(task::Lease::new);
        let mut lease = chosen.or_else(|| search.next(now)).ok_or(search.failure)?;
        let port = served.target(&lease).port;
        // After one idle connection has failed, the others probably would too.
        let max_idle = (attempt == 0).then_some(if *is_repeatable {
            task::MAX_IDLE
        } else {
            limits.fresh
        });
        let idle = max_idle.and_then(|max_idle| match message {
            Message::Http1(_) => lease.take_http1(port, now, max_idle).map(Link::Http1),
            Message::Http2(_) => lease.share_http2(port, now, max_idle).map(Link::Http2),
        });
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
                request.send(&client, lease, link).await
            }
            (Message::Http1(request), Link::New(socket)) => {
                request.send(&client, lease, http1::Link::new(socket)).await
            }
            (Message::Http2(request), link) => Box::pin(request.send(lease, link)).await,
            (Message::Http1(_), Link::Http2(_)) => {
                unreachable!("the link was chosen by the message")
            }
        };
        search.failure = if task.is_dead() {
            Failure::Timeout
        } else {
            Failure::BadGateway
        };
        match outcome {
            Ok(mut response) => {
                exchange.answered_by(&task, search.sticky, response.headers_mut());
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
            Err(Failed::Unsent) => {}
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
