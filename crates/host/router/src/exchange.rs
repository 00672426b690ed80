//! One request, from its head to the end of its response.

use crate::body::{Content, Reply};
use crate::client::Client;
use crate::decide::{Step, decide};
use crate::gzip;
use crate::limits::BUFFER_BYTES;
use crate::outbound::Origin;
use crate::page::Failure;
use crate::service::Served;
use crate::upstream;
use http::header::{CONNECTION, CONTENT_LENGTH, SET_COOKIE};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use serde_json::{Value, json};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// The status in the access log if the client left before the response, as in nginx.
const CLIENT_LEFT: u16 = 499;

pub(crate) struct Exchange {
    pub(crate) client: Rc<Client>,
    pub(crate) started: Instant,
    /// The bytes of the response's body so far.
    pub(crate) sent: u64,
    served: Option<Rc<Served>>,
    is_secure: bool,
    is_head: bool,
    wants_gzip: bool,
    /// Whether responses with status 1xx can be passed on, which needs HTTP/1.1. HTTP/1.0 has no such status, and in HTTP/2
    /// hyper gives no access to the stream.
    takes_interim: bool,
    /// The request's line in the access log, as far as it is known; `None` if its route has no log.
    entry: Option<Box<Value>>,
}

/// Answers a request. Everything that needs the request's headers happens before the future is first polled, so that their
/// memory is freed early.
pub(crate) fn handle(
    client: &Rc<Client>,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Response<Reply>, Infallible>> + use<> {
    client.active.set(client.active.get() + 1);
    client
        .active_of_address
        .set(client.active_of_address.get() + 1);
    let mut exchange = Exchange {
        client: client.clone(),
        started: Instant::now(),
        sent: 0,
        served: None,
        is_secure: false,
        is_head: request.method() == http::Method::HEAD,
        wants_gzip: false,
        takes_interim: request.version() == Version::HTTP_11,
        entry: None,
    };
    let mut step = match client.worker.is_closed.get() {
        true => Err(Failure::OutOfService),
        false => decide(&mut exchange, request),
    };
    async move {
        let outcome = loop {
            match step {
                Ok(Step::Forward(ref mut outbound)) => {
                    break upstream::forward(&mut exchange, outbound).await;
                }
                Ok(Step::Verify(login)) => step = Box::pin(login.verify(&exchange)).await,
                Ok(Step::Ask(question)) => step = Box::pin(question.ask(&mut exchange)).await,
                Ok(Step::Answer(response)) => break Ok(*response),
                Err(failure) => break Err(failure),
            }
        };
        Ok(exchange.finish(outcome))
    }
}

impl Exchange {
    pub(crate) fn set_route(
        &mut self,
        served: &Rc<Served>,
        request: &Request<Incoming>,
        host: &str,
        origin: Origin,
    ) {
        let route = served.route();
        self.served = Some(served.clone());
        self.is_secure = origin.is_secure;
        self.wants_gzip = route.compress && gzip::is_wanted(request);
        self.entry = route.log.then(|| {
            let now = SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default();
            Box::new(json!({
                "time": notation::time::format_fixed(now.as_secs() as i64, now.subsec_nanos()),
                "service": served.service.name,
                "route": route.key(),
                "client": origin.address,
                "method": request.method().as_str(),
                "host": host,
                "path": request.uri().path(),
                "protocol": format!("{:?}", request.version()),
                "status": CLIENT_LEFT,
            }))
        });
    }

    /// Records which task has answered. On a sticky route, sets the cookie for that task, unless the client's cookie,
    /// `sticky`, names it already.
    pub(crate) fn answered_by(
        &mut self,
        task: &upstream::Task,
        sticky: Option<&[u8]>,
        headers: &mut HeaderMap,
    ) {
        if let Some(entry) = &mut self.entry {
            entry["task"] = task.id.as_str().into();
        }
        if let Some(served) = &self.served
            && let Some(name) = &served.cookie
            && sticky != Some(task.cookie().as_bytes())
        {
            let (path, secure) = (
                &served.route().path,
                if self.is_secure { "; Secure" } else { "" },
            );
            let cookie = format!(
                "{name}={}; Path={path}; HttpOnly; SameSite=Lax{secure}",
                task.cookie()
            );
            if let Ok(cookie) = HeaderValue::try_from(cookie) {
                headers.append(SET_COOKIE, cookie);
            }
        }
    }

    /// Passes on a task's response with status 1xx, unless the client is behind in reading them. hyper sends 100 itself.
    pub(crate) fn inform(&self, status: StatusCode, headers: &mut HeaderMap) {
        let mut waiting = self.client.interim.borrow_mut();
        if !self.takes_interim || status == StatusCode::CONTINUE || waiting.len() >= BUFFER_BYTES {
            return;
        }
        if let Some(served) = &self.served {
            served.set_headers(headers, self.is_secure);
        }
        let reason = status.canonical_reason().unwrap_or_default();
        waiting.extend(format!("HTTP/1.1 {} {reason}\r\n", status.as_str()).bytes());
        for (name, value) in &*headers {
            waiting.extend([name.as_ref(), &b": "[..], value.as_bytes(), b"\r\n"].concat());
        }
        waiting.extend(b"\r\n");
    }

    fn finish(mut self, outcome: Result<Response<Content>, Failure>) -> Response<Reply> {
        // Interim responses that are not written yet are dropped, because they would follow the final response.
        self.client.interim.take();
        let closes = self.client.worker.is_draining.get()
            || outcome.as_ref().is_err_and(|it| it.ends_connection());
        let mut response = outcome.unwrap_or_else(Failure::response);
        let status = response.status();
        // The router's own page is removed from a response to HEAD, because in HTTP/2 hyper would send it.
        if self.is_head
            && let Content::Fixed(page) = response.body_mut()
        {
            let length = std::mem::take(page).len();
            response.headers_mut().insert(CONTENT_LENGTH, length.into());
        }
        if let Some(served) = &self.served {
            served.set_headers(response.headers_mut(), self.is_secure);
            if served.route().compress {
                let encoders = &self.client.worker.shared.encoders;
                response = gzip::apply(response, self.wants_gzip, encoders);
            }
            served.count(status.as_u16(), self.started.elapsed());
        }
        if let Some(entry) = &mut self.entry {
            entry["status"] = status.as_u16().into();
        }
        if closes && !self.client.is_http2 && status != StatusCode::SWITCHING_PROTOCOLS {
            response
                .headers_mut()
                .insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response.map(|content| Reply {
            content,
            exchange: self,
        })
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        let (client, now) = (&self.client, Instant::now());
        client.active.set(client.active.get() - 1);
        client
            .active_of_address
            .set(client.active_of_address.get() - 1);
        client.idle_since.set(Some(now));
        client.input.borrow_mut().resume();
        if let Some(mut entry) = self.entry.take() {
            entry["bytes"] = self.sent.into();
            entry["duration_ms"] = ((now - self.started).as_micros() as f64 / 1000.0).into();
            client.worker.shared.access_log.write(&entry);
        }
    }
}
