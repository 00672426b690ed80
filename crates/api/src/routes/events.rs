//! `/events`.

use super::logs::point;
use crate::ApiError;
use crate::body::{self, Body};
use crate::events::{AUDIT, EventHub, EventsExpired, Replay, TASK};
use crate::router::Call;
use crate::version::Version;
use api_types::Filters;
use api_types::events::Event;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, future, stream};
use http::{HeaderMap, Response, StatusCode, header};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio_stream::wrappers::BroadcastStream;
use tokio_util::sync::CancellationToken;

/// RFC 7464: each event starts with a record separator.
const JSON_SEQUENCE: &str = "application/json-seq";
/// The content types that a client may choose. The others have one event on each line, like the default.
const CONTENT_TYPES: [&str; 3] = ["application/x-ndjson", "application/jsonl", JSON_SEQUENCE];

/// Route `system.events`: On a manager, the filter `type=task` selects events of tasks, which are not sent otherwise.
/// Service events have the attributes `canary.old` and `canary.new`. A stream that follows an index ends, without an error,
/// instead of skipping events: when its manager has missed some or is demoted, or when the reader is too slow. Connect
/// again with the last index.
/// - Query `sinceIndex` (`u64`): Continues after this `Starling.Index`, on any manager.
/// - Response 200 (`events::Event`): A stream of events.
/// - Response 410 (`ErrorResponse`): The events after `sinceIndex` are no longer kept: list the objects again.
pub(crate) async fn stream(call: Call) -> Result<Response<Body>, ApiError> {
    let filters = call.query.known_filters(&api_types::events::FILTERS)?;
    let since = point(call.query.get("since"))?.map(|t| t.0);
    let until = point(call.query.get("until"))?.map(|t| t.0);
    if since.zip(until).is_some_and(|(since, until)| since > until) {
        return Err(ApiError::bad_request(format!(
            "`since` time ({}) cannot be after `until` time ({})",
            call.query.get("since"),
            call.query.get("until")
        )));
    }
    let index = call.query.number("sinceIndex")?;
    if index.is_some() && since.is_some() {
        return Err(ApiError::bad_request(
            "`since` and `sinceIndex` cannot be given together",
        ));
    }
    let past = match (index, since) {
        (Some(index), _) => Replay::After(index),
        (None, Some(since)) => Replay::Since(since),
        (None, None) if until.is_some() => Replay::All,
        (None, None) => Replay::Nothing,
    };
    let wants_tasks = filters.values("type").any(|kind| kind == TASK);
    let is_admin = call.api.actor.grant.role == model::actor::UserRole::Admin;
    let wants_audit = is_admin && filters.values("type").any(|kind| kind == AUDIT);
    // These readers keep a copy of the state, which a gap would leave wrong. Docker's clients expect an endless stream.
    let gap = match wants_tasks || index.is_some() {
        true => call.api.events.next_gap(),
        false => CancellationToken::new(),
    };
    // The events of calls that have returned are in the past.
    call.api.events.flush().await;
    let (past, receiver) = call.api.events.subscribe(past, wants_tasks).map_err(gone)?;
    // A reader that is too slow would miss events, so its stream ends and it can reconnect.
    let coming = BroadcastStream::new(receiver)
        .take_while(|event| future::ready(event.is_ok()))
        .filter_map(|event| future::ready(event.ok()))
        .take_until(gap.cancelled_owned());
    let wait = until.map(|until| until - call.api.host.now());
    // The deadline applies only to new events. Past events are always sent, even if it has already passed.
    let events = stream::iter(past).chain(end_at(coming, wait, call.api.events.clone()));
    let actor = call.api.actor;
    let knows_image_create = call.version >= Version(1, 46);
    // Trim before filtering, so that a filter cannot test for hidden text.
    let is_monitor = actor.grant.role == model::actor::UserRole::Monitor;
    let events = events.filter_map(move |event| match is_monitor {
        true => future::ready(crate::monitor::event(event)),
        false => future::ready(Some(event)),
    });
    let events = events.filter(move |e| {
        future::ready(
            until.is_none_or(|u| e.time_nano <= u)
                && (wants_tasks || e.kind != TASK)
                && (knows_image_create || e.kind != "image" || e.action != "create")
                && crate::scope::shows(&actor, e)
                && (wants_audit || e.kind != AUDIT)
                && passes(&filters, e),
        )
    });
    let content_type = content_type(&call.headers);
    let lines = events.map(move |event| line(&event, content_type));
    Ok(body::stream(content_type, lines))
}

/// The first of the types in `Accept` that has the highest weight.
fn content_type(headers: &HeaderMap) -> &'static str {
    let mut best = ("application/json", 0.0);
    let values = headers.get_all(header::ACCEPT).iter();
    for accepted in values.flat_map(|value| value.to_str().unwrap_or_default().split(',')) {
        let mut parts = accepted.split(';').map(str::trim);
        let name = parts.next().unwrap_or_default();
        let weight = parts.find_map(|part| part.strip_prefix("q=")?.parse::<f32>().ok());
        let weight = weight.unwrap_or(1.0);
        let known = CONTENT_TYPES
            .iter()
            .find(|it| it.eq_ignore_ascii_case(name));
        if let Some(known) = known.filter(|_| weight > best.1) {
            best = (*known, weight);
        }
    }
    best.0
}

/// 410: the requested events are no longer retained.
fn gone(gone: EventsExpired) -> ApiError {
    let text = match gone.kept_after {
        Some(index) => format!(
            "events are kept from index {} on: list the objects, then retry with sinceIndex={index} or later",
            index.saturating_add(1)
        ),
        None => "this host keeps no events by index: it is not a manager, or is just becoming one; use another manager, or omit sinceIndex".to_owned(),
    };
    ApiError::new(StatusCode::GONE, text)
}

fn line(event: &Arc<Event>, content_type: &str) -> io::Result<Bytes> {
    let mut line = Vec::from_iter((content_type == JSON_SEQUENCE).then_some(0x1e_u8));
    serde_json::to_writer(&mut line, &**event)?;
    line.push(b'\n');
    Ok(line.into())
}

/// Ends the stream after `nanos` nanoseconds, once all that has happened by then has been sent.
fn end_at<T>(
    items: impl Stream<Item = T>,
    nanos: Option<i64>,
    hub: EventHub,
) -> impl Stream<Item = T> {
    let wait = nanos.map(|n| Duration::from_nanos(u64::try_from(n).unwrap_or(0)));
    let end = async move {
        match wait {
            Some(wait) => tokio::time::sleep(wait).await,
            None => future::pending().await,
        }
        hub.flush().await;
    };
    let (mut items, mut end) = (Box::pin(items), Box::pin(future::maybe_done(end)));
    stream::poll_fn(move |cx| {
        let is_over = end.as_mut().poll(cx).is_ready();
        // Without a budget, the channel is pending only if it is empty.
        match pin!(tokio::task::unconstrained(items.next())).poll(cx) {
            Poll::Pending if is_over => Poll::Ready(None),
            next => next,
        }
    })
}

/// Whether an image's name is the wanted one, with or without its tag and digest.
fn is_image(name: &str, wanted: &str) -> bool {
    let bare = name.split('@').next().unwrap_or(name);
    let untagged = match bare.rsplit_once(':') {
        // A colon before a slash starts a port, not a tag.
        Some((before, tag)) if !tag.contains('/') => before,
        _ => bare,
    };
    !name.is_empty() && [name, bare, untagged].contains(&wanted)
}

fn passes(filters: &Filters, event: &Event) -> bool {
    let attributes = &event.actor.attributes;
    let name = attributes.get("name").map_or("", String::as_str);
    // Names match by prefix, as IDs do.
    let of_kind = |kind: &str| {
        filters.any(kind, |wanted| {
            event.kind == kind && (event.actor.id.starts_with(wanted) || name.starts_with(wanted))
        })
    };
    let action = event.action.split(':').next().unwrap_or_default();
    filters.any("event", |wanted| wanted == event.action || wanted == action)
        && filters.exact("type", &event.kind)
        && filters.exact("scope", &event.scope)
        && filters.labels("label", attributes)
        && filters.any("image", |wanted| {
            let image = attributes.get("image").map_or("", String::as_str);
            (event.kind == "image" && (event.actor.id == wanted || is_image(name, wanted)))
                || is_image(image, wanted)
        })
        && [
            "container",
            "network",
            "node",
            "service",
            "secret",
            "config",
            "volume",
            "plugin",
            "daemon",
        ]
        .iter()
        .all(|kind| of_kind(kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_match_with_and_without_their_tags() {
        let name = "r.example:5000/app:1@sha256:aa";
        for wanted in [name, "r.example:5000/app:1", "r.example:5000/app"] {
            assert!(is_image(name, wanted), "{wanted}");
        }
        assert!(is_image("r.example:5000/app", "r.example:5000/app"));
        for other in ["r.example:5000/ap", "r.example", "app", ""] {
            assert!(!is_image(name, other), "{other}");
        }
        assert!(!is_image("", ""));
    }
}
