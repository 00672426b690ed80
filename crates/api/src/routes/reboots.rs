//! `/swarm/reboots`: reboots of hosts, one at a time.

use super::{nodes, swarm};
use crate::ApiError;
use crate::body::{Body, empty, json, read_json};
use crate::router::Call;
use api_types::reboot::{
    AskingHost, PlannedReboot, RebootPlan, RebootRequest, RebootRun, RebootStatus, RebootWindow,
};
use http::{Response, StatusCode};
use model::control::{Query, Write};
use model::reboot::{
    DEFAULT_LENGTH, DEFAULT_TIMEOUT, Forecast, Host, MAX_HOSTS, Options, RebootWrite, Selection,
    Window,
};
use std::time::Duration;

/// A duration from a request. A negative one becomes zero, which the leader refuses as too short.
fn duration(nanos: Option<i64>, default: Duration) -> Duration {
    nanos.map_or(default, |nanos| {
        Duration::from_nanos(nanos.max(0).cast_unsigned())
    })
}

fn options(accepts_pause: bool, timeout: Option<i64>) -> Options {
    Options {
        accepts_pause,
        timeout: duration(timeout, DEFAULT_TIMEOUT),
    }
}

/// Route `swarm.reboots`: Returns the window for reboots, and their current or last run.
/// - Query `hosts` (`bool`): Also lists the hosts that ask for a reboot, which may take 3 s.
/// - Response 200 (`reboot::RebootStatus`)
pub(crate) async fn status(call: Call) -> Result<Response<Body>, ApiError> {
    let state = swarm::cluster(&call.api).await?.reboots.clone();
    let time = |at: model::Timestamp| api_types::Timestamp::from_unix_nanos(at.0);
    let nanos = |duration: Duration| i64::try_from(duration.as_nanos()).ok();
    let names = |hosts: Vec<Host>| hosts.into_iter().map(|host| host.name).collect();
    let window = state.window.map(|window| RebootWindow {
        cron: window.cron,
        length: nanos(window.length),
        accept_pause: window.options.accepts_pause,
        timeout: nanos(window.options.timeout),
    });
    let run = state.run.map(|run| RebootRun {
        id: run.id,
        scheduled: run.is_scheduled,
        canceled: run.is_canceled,
        began_at: time(run.began_at),
        done: names(run.done),
        queue: names(run.queue),
        step: run.step.name().into(),
        since: time(run.since),
        reason: run.reason,
    });
    let requests = match call.query.boolean("hosts")? {
        true => {
            call.api
                .swarm
                .query(Query::RebootRequests)
                .await?
                .reboot_requests
        }
        false => Vec::new(),
    };
    let asking = Vec::from_iter(requests.into_iter().map(|request| AskingHost {
        node_id: request.host.node.to_string(),
        host: request.host.name,
        since: time(request.since),
        obstacle: request.obstacle,
    }));
    Ok(json(&RebootStatus {
        window,
        run,
        asking,
    }))
}

fn refusal(forecast: &Forecast, accepts_pause: bool) -> Option<String> {
    let name = &forecast.host.name;
    if let Some(why) = forecast.obstacles.first() {
        return Some(format!("cannot reboot {name}: {why}"));
    }
    let pause = forecast.pauses.first().filter(|_| !accepts_pause)?;
    Some(format!(
        "cannot reboot {name} without --accept-pause: {pause}"
    ))
}

/// Route `swarm.reboot`: Begins to reboot hosts, one at a time. Fails if any of them has an obstacle or a pause that is not accepted.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the obstacles and pauses instead of failing.
/// - Body (`reboot::RebootRequest`)
/// - Response 200 (`reboot::RebootPlan`)
pub(crate) async fn begin(call: Call) -> Result<Response<Body>, ApiError> {
    let dry_run = call.query.boolean("dryRun")?;
    let request: RebootRequest = read_json(&call.headers, call.body).await?;
    if request.all != request.nodes.is_empty() || request.nodes.len() > MAX_HOSTS {
        return Err(ApiError::bad_request(format!(
            "give either --all or up to {MAX_HOSTS} nodes"
        )));
    }
    let mut selection = Selection {
        nodes: Vec::new(),
        if_needed: request.if_needed,
    };
    for name in &request.nodes {
        selection
            .nodes
            .push(nodes::find(&call.api, name).await?.node.id.clone());
    }
    let forecasts = call
        .api
        .swarm
        .query(Query::Reboots(selection))
        .await?
        .reboots;
    let mut plan = RebootPlan::default();
    if !dry_run && !forecasts.is_empty() {
        if let Some(why) = forecasts
            .iter()
            .find_map(|forecast| refusal(forecast, request.accept_pause))
        {
            return Err(ApiError::new(StatusCode::CONFLICT, why));
        }
        let begin = RebootWrite::Begin {
            nodes: forecasts
                .iter()
                .map(|forecast| forecast.host.node.clone())
                .collect(),
            options: options(request.accept_pause, request.timeout),
        };
        call.api.write(Write::Reboots(begin)).await?;
        let cluster = swarm::cluster(&call.api).await?;
        plan.id
            .extend(cluster.reboots.run.as_ref().map(|run| run.id.as_str()));
    }
    plan.hosts
        .extend(forecasts.into_iter().map(|forecast| PlannedReboot {
            node_id: forecast.host.node.to_string(),
            host: forecast.host.name,
            actions: forecast.actions,
            pauses: forecast.pauses,
            obstacles: forecast.obstacles,
        }));
    Ok(json(&plan))
}

/// Route `swarm.cancel_reboots`: Ends the run as soon as no host is rebooting, or forgets one that has failed.
/// - Response 204
pub(crate) async fn cancel(call: Call) -> Result<Response<Body>, ApiError> {
    call.api.write(Write::Reboots(RebootWrite::Cancel)).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Route `swarm.set_reboot_window`: Sets when the swarm reboots the hosts that ask for it.
/// - Body (`reboot::RebootWindow`)
/// - Response 204
pub(crate) async fn set_window(call: Call) -> Result<Response<Body>, ApiError> {
    let asked: RebootWindow = read_json(&call.headers, call.body).await?;
    let window = Window {
        cron: asked.cron,
        length: duration(asked.length, DEFAULT_LENGTH),
        options: options(asked.accept_pause, asked.timeout),
        set_at: None,
    };
    call.api
        .write(Write::Reboots(RebootWrite::SetWindow(window)))
        .await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Route `swarm.remove_reboot_window`: Removes the window. A reboot in progress continues.
/// - Response 204
pub(crate) async fn remove_window(call: Call) -> Result<Response<Body>, ApiError> {
    call.api
        .write(Write::Reboots(RebootWrite::RemoveWindow))
        .await?;
    Ok(empty(StatusCode::NO_CONTENT))
}
