//! The access log: the last lines of this node's log, and those of all nodes merged.

use super::fan_out::{self, hostname, unanswered};
use crate::body::{Body, json};
use crate::router::Call;
use crate::{ApiError, scope};
use api_types::Timestamp;
use api_types::routing::{AccessLog, AccessLogLine, MAX_LOG_LINES};
use futures_util::StreamExt;
use http::Response;
use model::control::ControlError;
use std::collections::BTreeSet;

/// The lines that are returned without `tail`: a few screens.
const DEFAULT_LINES: u64 = 100;
/// The most services that are named in a request to the nodes, so that the names fit into a URL. With more, the nodes send
/// the lines of all services, and the manager filters them.
const MAX_NAMED_SERVICES: usize = 512;

/// The fields of a router's line by which it is selected and ordered.
#[derive(serde::Deserialize)]
struct Entry {
    time: Timestamp,
    service: String,
    /// The route's host and path.
    route: String,
}

/// The lines that a request asks for.
struct Selection {
    tail: usize,
    /// A host name as in routes; empty for all.
    host: String,
    /// The names of services; empty for all.
    services: BTreeSet<String>,
}

impl Selection {
    fn of(call: &Call) -> Result<Selection, ApiError> {
        let tail = call.query.number("tail")?.unwrap_or(DEFAULT_LINES);
        if !(1..=MAX_LOG_LINES).contains(&tail) {
            return Err(ApiError::bad_request(format!(
                "invalid tail {tail}: ask for 1 to {MAX_LOG_LINES} lines"
            )));
        }
        Ok(Selection {
            tail: tail as usize,
            host: model::route::normal_host(call.query.get("host")),
            services: BTreeSet::new(),
        })
    }

    /// The time of a line, if it is selected.
    fn time_of(&self, line: &str) -> Option<Timestamp> {
        let entry: Entry = serde_json::from_str(line).ok()?;
        let has_host = self.host.is_empty() || entry.route.split('/').next() == Some(&self.host);
        let has_service = self.services.is_empty() || self.services.contains(&entry.service);
        (has_host && has_service).then_some(entry.time)
    }

    /// The request for nodes. The names are those of existing routes and services, so they need no escaping.
    fn uri(&self) -> String {
        let mut uri = format!("/router/logs?tail={}&host={}", self.tail, self.host);
        if self.services.len() <= MAX_NAMED_SERVICES {
            uri.extend(self.services.iter().map(|it| format!("&service={it}")));
        }
        uri
    }
}

/// Route `router.logs`: Returns the last lines of this node's access log, oldest first.
/// - Query `tail` (`u64`): The number of lines, from 1 to 1000; 100 without it.
/// - Query `host` (`String`): Selects the routes with this host name.
/// - Query `service` (`Vec<String>`): Selects the routes of the services with these names.
/// - Response 200 (`Vec<String>`)
pub(crate) async fn of_node(call: Call) -> Result<Response<Body>, ApiError> {
    let mut selection = Selection::of(&call)?;
    selection.services.extend(call.query.all("service"));
    let tail = selection.tail;
    let wanted = Box::new(move |line: &str| selection.time_of(line).is_some());
    Ok(json(&call.api.host.access_log(tail, wanted).await?))
}

/// Route `route.logs`: Returns the last lines of the access logs of all nodes. A deployer gets those of its stacks.
/// - Query `tail` (`u64`): The number of lines, from 1 to 1000; 100 without it.
/// - Query `host` (`String`): Selects the routes with this host name.
/// - Response 200 (`routing::AccessLog`)
pub(crate) async fn of_swarm(call: Call) -> Result<Response<Body>, ApiError> {
    let mut selection = Selection::of(&call)?;
    let (api, mut log) = (call.api, AccessLog::default());
    let mut routes = super::visible(&api).await?;
    if !selection.host.is_empty() {
        routes.retain(|it| it.route.host == selection.host);
        if routes.is_empty() {
            let text = format!(
                "no route has the host name {:?}: 'starling route ls' lists them",
                selection.host
            );
            return Err(ControlError::NotFound(text).into());
        }
    }
    if scope::is_deployer(&api.actor) {
        // An empty set of services would select the lines of all services.
        if routes.is_empty() {
            return Ok(json(&log));
        }
        selection.services = routes.into_iter().map(|it| it.service_name).collect();
    }
    let mut answers = fan_out::ask::<Vec<String>>(&api, selection.uri()).await?;
    while let Some((node, answer)) = answers.next().await {
        let lines = answer.unwrap_or_else(|reason| {
            log.unanswered.push(unanswered(&node, reason));
            Vec::new()
        });
        log.lines.extend(lines.into_iter().filter_map(|line| {
            Some(AccessLogLine {
                time: selection.time_of(&line)?,
                node_id: node.id.to_string(),
                hostname: hostname(&node),
                line,
            })
        }));
        (log.lines).sort_by(|a, b| (a.time, &a.hostname).cmp(&(b.time, &b.hostname)));
        let excess = log.lines.len().saturating_sub(selection.tail);
        log.lines.drain(..excess);
    }
    log.unanswered.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    Ok(json(&log))
}
