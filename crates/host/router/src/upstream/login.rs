//! Connections that have carried a login of NTLM or Negotiate, which holds for the connection and not for the request.
//!
//! Such a connection never joins its task's pool. If the client's connection has one user and one request at a time, the
//! connection to the task serves that client's later requests. But a proxy's connection may have many users, and HTTP/2 has
//! no such logins. For those clients, the connection to the task is kept only from the task's challenge to the client's
//! answer, and never once the login is complete.

use super::Link;
use super::task::Task;
use crate::client::Client;
use crate::outbound::Origin;
use crate::service::Served;
use http::header::{AUTHORIZATION, FORWARDED, VIA, WWW_AUTHENTICATE};
use http::{HeaderMap, StatusCode};
use model::ServiceId;
use routes::fields;
use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;

/// The most connections to tasks that are kept for one connection of a client. A client needs one for each service, and
/// each costs a descriptor.
const MAX_KEPT: usize = 4;

/// What a request says about its user.
#[derive(Clone, Copy)]
pub(crate) struct Caller {
    /// Whether the request has credentials that may hold for the whole connection.
    pub(super) logs_in: bool,
    /// Whether the client's connection cannot stand for one user, because it comes from a proxy or uses HTTP/2.
    is_shared: bool,
    address: Option<IpAddr>,
}

impl Caller {
    pub(crate) fn of(client: &Client, headers: &HeaderMap, origin: Origin) -> Caller {
        let mut given = headers.get_all(AUTHORIZATION).into_iter();
        let logs_in = given.any(|it| fields::connection_login(it.as_bytes()).is_some());
        // A proxy that nobody has declared may share its connections too.
        let names_proxy = || {
            let names = [crate::decide::FORWARDED_FOR, FORWARDED, VIA];
            names.iter().any(|it| headers.contains_key(it))
        };
        Caller {
            logs_in,
            is_shared: origin.is_proxy || client.is_http2 || names_proxy(),
            address: origin.address,
        }
    }
}

/// An idle connection to a task that only one client may use.
pub(crate) struct Kept {
    service: ServiceId,
    task: Rc<Task>,
    caller: Caller,
    /// The connection. It is taken out and closed when its task leaves the table.
    pub(super) link: RefCell<Option<Link>>,
}

/// Takes the connection that is kept for this request, if it `fits` the route's port and protocol.
pub(super) fn take(
    client: &Client,
    served: &Served,
    caller: Caller,
    fits: impl Fn(&Task, &Link) -> bool,
) -> Option<(Rc<Task>, Link)> {
    let mut all = client.logins.borrow_mut();
    all.retain(|it| it.link.borrow().as_ref().is_some_and(Link::is_open));
    let at = all.iter().position(|kept| {
        kept.service == served.service.id
            && (kept.caller.is_shared, kept.caller.address) == (caller.is_shared, caller.address)
            && (caller.logs_in || !caller.is_shared)
            && (kept.link.borrow().as_ref()).is_some_and(|link| fits(&kept.task, link))
    })?;
    let kept = all.remove(at);
    let link = kept.link.take()?;
    Some((kept.task.clone(), link))
}

/// The client to which a connection in use belongs.
pub(super) struct Owner {
    pub(super) client: Rc<Client>,
    pub(super) service: ServiceId,
    pub(super) caller: Caller,
}

impl Owner {
    /// Whether the connection may be used again after this response.
    pub(super) fn may_keep(&self, status: StatusCode, headers: &HeaderMap) -> bool {
        let values = headers.get_all(WWW_AUTHENTICATE).into_iter();
        let mut challenges = values.flat_map(|it| fields::list(it.as_bytes()));
        let goes_on = status == StatusCode::UNAUTHORIZED
            && challenges
                .any(|it| fields::connection_login(it).is_some_and(|token| !token.is_empty()));
        !self.caller.is_shared || goes_on
    }

    pub(super) fn keep(&self, task: &Rc<Task>, link: Link) {
        let kept = Rc::new(Kept {
            service: self.service.clone(),
            task: task.clone(),
            caller: self.caller,
            link: RefCell::new(Some(link)),
        });
        task.note_login(&kept);
        let mut all = self.client.logins.borrow_mut();
        if all.len() >= MAX_KEPT {
            all.remove(0);
        }
        all.push(kept);
    }
}
