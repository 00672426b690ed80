//! Routes requests to their handlers.

use crate::body::{self, Body, RequestBody};
use crate::hijack::Connection;
use crate::peer::Peer;
use crate::query::Query;
use crate::routes::node_engine;
use crate::routes::{
    attach, claims, commit, container_files, container_logs, container_usage, containers,
    disk_usage, doctor, events, exec, images, life, login, logs, missing, network_endpoints,
    networks, nodes, secrets_and_configs, service_actions, service_update, services, swarm, system,
    tasks, volumes,
};
use crate::version::{self, Version};
use crate::{Api, ApiError, build, origin, query};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use model::SecretOrConfigKind;

/// A request as handlers see it.
pub(crate) struct Call {
    pub(crate) api: Api,
    pub(crate) version: Version,
    pub(crate) query: Query,
    pub(crate) headers: HeaderMap,
    pub(crate) body: RequestBody,
    /// The connection, if the client requests an upgrade.
    pub(crate) upgrade: Option<OnUpgrade>,
    /// The connection, for a client that requests no upgrade. `None` if other requests share it.
    pub(crate) connection: Option<Connection>,
    pub(crate) peer: Peer,
}

impl Call {
    /// The engine that runs this host's containers.
    pub(crate) fn engine(&self) -> Result<engine::Engine, ApiError> {
        let none = || {
            ApiError::new(
                StatusCode::NOT_IMPLEMENTED,
                "this API cannot run containers",
            )
        };
        self.api.engine.clone().ok_or_else(none)
    }
}

pub(crate) async fn route(
    api: Api,
    peer: Peer,
    request: Request<Incoming>,
) -> Result<Response<Body>, ApiError> {
    origin::check(&request)?;
    if let Some(target) = node_engine::Target::of(request.uri()).filter(|_| peer == Peer::Client) {
        return node_engine::pass_on(&api, target, request).await;
    }
    let (mut parts, body) = request.into_parts();
    let body = RequestBody::new(body);
    if parts.method == Method::OPTIONS {
        return Ok(body::empty(StatusCode::OK));
    }
    let (version, path) = version::split(parts.uri.path())?;
    let segments: Vec<String> = path
        .trim_start_matches('/')
        .split('/')
        .map(query::decode)
        .collect();
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let query = Query::parse(parts.uri.query().unwrap_or_default());
    let call = Call {
        api,
        version,
        query,
        headers: parts.headers,
        body,
        upgrade: parts.extensions.remove::<OnUpgrade>(),
        connection: parts.extensions.remove(),
        peer,
    };
    call.peer.admit(&call, &parts.method, &segments)?;
    match segments[0] {
        "services" => services(call, &parts.method, &segments).await,
        "secrets" | "configs" => secrets_and_configs(call, &parts.method, &segments).await,
        "tasks" | "nodes" | "swarm" => cluster(call, &parts.method, &segments).await,
        "images" | "distribution" => image_routes(call, &parts.method, &segments).await,
        _ => host(call, &parts.method, &segments).await,
    }
}

async fn cluster(call: Call, method: &Method, path: &[&str]) -> Result<Response<Body>, ApiError> {
    match (method.as_str(), path) {
        ("GET", ["swarm"]) => swarm::inspect(call).await,
        ("POST", ["swarm", "init"]) => swarm::init(call).await,
        ("POST", ["swarm", "join"]) => swarm::join(call).await,
        ("POST", ["swarm", "leave"]) => swarm::leave(call).await,
        ("POST", ["swarm", "update"]) => swarm::update(call).await,
        ("GET", ["swarm", "doctor"]) => doctor::examine(call).await,
        ("GET", ["swarm", "unlockkey"]) => swarm::unlock_key(call).await,
        ("POST", ["swarm", "unlock"]) => swarm::unlock(call).await,
        ("POST", ["swarm", "tokens"]) => swarm::create_token(call).await,
        ("DELETE", ["swarm", "tokens", name]) => swarm::remove_token(call, name).await,
        ("DELETE", ["swarm", "claims", volume]) => claims::release(call, volume).await,
        ("GET", ["nodes"]) => nodes::list(call).await,
        ("GET", ["nodes", id]) => nodes::inspect(call, id).await,
        ("POST", ["nodes", id, "update"]) => nodes::update(call, id).await,
        ("DELETE", ["nodes", id]) => nodes::remove(call, id).await,
        ("GET", ["tasks"]) => tasks::list(call).await,
        ("GET", ["tasks", id]) => tasks::inspect(call, id).await,
        ("GET", ["tasks", id, "logs"]) => logs::of_task(call, id).await,
        _ => missing::refuse(call, method, path).await,
    }
}

async fn services(call: Call, method: &Method, path: &[&str]) -> Result<Response<Body>, ApiError> {
    match (method.as_str(), &path[1..]) {
        ("GET", []) => services::list(call).await,
        ("POST", ["create"]) => services::create(call).await,
        ("POST", ["rebalance"]) => service_actions::rebalance(call).await,
        ("GET", [id]) => services::inspect(call, id).await,
        ("DELETE", [id]) => services::remove(call, id).await,
        ("POST", [id, "update"]) => service_update::update(call, id).await,
        ("POST", [id, "restart"]) => service_actions::restart(call, id).await,
        ("GET", [id, "history"]) => service_actions::history(call, id).await,
        ("GET", [id, "logs"]) => logs::of_service(call, id).await,
        _ => missing::refuse(call, method, path).await,
    }
}

async fn secrets_and_configs(
    call: Call,
    method: &Method,
    path: &[&str],
) -> Result<Response<Body>, ApiError> {
    let kind = if path[0] == "secrets" {
        SecretOrConfigKind::Secret
    } else {
        SecretOrConfigKind::Config
    };
    match (method.as_str(), &path[1..]) {
        ("GET", []) => secrets_and_configs::list(call, kind).await,
        ("POST", ["create"]) => secrets_and_configs::create(call, kind).await,
        ("GET", [id]) => secrets_and_configs::inspect(call, kind, id).await,
        ("DELETE", [id]) => secrets_and_configs::remove(call, kind, id).await,
        ("POST", [id, "update"]) => secrets_and_configs::update(call, kind, id).await,
        _ => missing::refuse(call, method, path).await,
    }
}

/// Image names contain slashes, so the verb is the last path segment.
async fn image_routes(
    call: Call,
    method: &Method,
    path: &[&str],
) -> Result<Response<Body>, ApiError> {
    match (method.as_str(), path) {
        ("GET", ["images", "json"]) => images::list(call),
        ("POST", ["images", "create"]) => images::create(call).await,
        ("POST", ["images", "prune"]) => images::prune(call).await,
        ("GET", ["images", "search"]) => images::search(call).await,
        ("POST", ["images", name @ .., "push"]) => images::push(call, &name.join("/")).await,
        ("GET", ["distribution", name @ .., "manifest"]) => {
            images::manifest(call, &name.join("/")).await
        }
        ("POST", ["distribution", name @ .., "manifest"]) => {
            images::push_list(call, &name.join("/")).await
        }
        ("POST", ["images", "load"]) => images::load(call).await,
        ("GET", ["images", "get"]) => {
            let names = call.query.all("names");
            images::save(call, names).await
        }
        ("GET", ["distribution", name @ .., "json"]) => {
            images::distribution(call, &name.join("/")).await
        }
        ("GET", ["images", name @ .., "json"]) => images::inspect(call, &name.join("/")),
        ("GET", ["images", name @ .., "history"]) => images::history(call, &name.join("/")),
        ("GET", ["images", name @ .., "get"]) => images::save(call, vec![name.join("/")]).await,
        ("POST", ["images", name @ .., "tag"]) => images::tag(call, &name.join("/")).await,
        ("DELETE", ["images", name @ ..]) => images::remove(call, &name.join("/")).await,
        _ => missing::refuse(call, method, path).await,
    }
}

async fn host(call: Call, method: &Method, path: &[&str]) -> Result<Response<Body>, ApiError> {
    match (method.as_str(), path) {
        ("GET" | "HEAD", ["_ping"]) => Ok(system::ping(&call, method == Method::HEAD)),
        ("GET", ["version"]) => Ok(system::version(&call)),
        ("GET", ["info"]) => system::info(call).await,
        ("POST", ["auth"]) => login::login(call).await,
        ("GET", ["containers", id, "logs"]) => container_logs::read(&call, id),
        ("GET", ["containers", id, "top"]) => container_usage::top(call, id).await,
        ("GET", ["containers", id, "stats"]) => container_usage::stats(call, id).await,
        ("GET", ["containers", id, "changes"]) => container_files::changes(call, id).await,
        ("GET", ["containers", id, "export"]) => container_files::export(call, id).await,
        ("HEAD", ["containers", id, "archive"]) => container_files::stat(call, id).await,
        ("GET", ["containers", id, "archive"]) => container_files::copy_out(call, id).await,
        ("PUT", ["containers", id, "archive"]) => container_files::copy_in(call, id).await,
        ("POST", ["containers", id, "attach"]) => Ok(attach::attach(call, id).await),
        ("GET", ["containers", id, "attach", "ws"]) => attach::websocket(call, id).await,
        ("POST", ["containers", id, "resize"]) => attach::resize(call, id).await,
        ("POST", ["containers", id, "exec"]) => exec::create(call, id).await,
        ("POST", ["exec", id, "start"]) => exec::start(call, id).await,
        ("POST", ["exec", id, "resize"]) => exec::resize(call, id).await,
        ("GET", ["exec", id, "json"]) => exec::inspect(&call, id),
        ("POST", ["commit"]) => commit::commit(call).await,
        ("GET", ["system", "df"]) => disk_usage::measure(call).await,
        ("POST", ["build", "prune"]) => build::cache::prune(call).await,
        ("POST", ["build"]) => build::classic::build(call).await,
        ("POST", ["build", "cancel"]) => build::classic::cancel(&call),
        ("POST", ["session"]) => build::session::open(call),
        ("POST", ["grpc"]) => build::control::open(call),
        ("GET", ["events"]) => events::stream(call),
        ("POST", ["containers", "create"]) => containers::create(call).await,
        ("POST", ["containers", id, "update"]) => containers::update(call, id).await,
        ("GET", ["containers", "json"]) => containers::list(call).await,
        ("GET", ["containers", id, "json"]) => containers::inspect(call, id).await,
        ("POST", ["containers", id, "start"]) => life::start(call, id).await,
        ("POST", ["containers", id, "stop"]) => life::stop(call, id).await,
        ("POST", ["containers", id, "restart"]) => life::restart(call, id).await,
        ("POST", ["containers", id, "kill"]) => life::kill(call, id).await,
        ("POST", ["containers", id, "pause"]) => life::pause(call, id).await,
        ("POST", ["containers", id, "unpause"]) => life::unpause(call, id).await,
        ("POST", ["containers", id, "wait"]) => life::wait(&call, id),
        ("POST", ["containers", id, "rename"]) => life::rename(call, id).await,
        ("POST", ["containers", id, "take-over"]) => life::take_over(call, id).await,
        ("POST", ["containers", "prune"]) => life::prune(call).await,
        ("DELETE", ["containers", id]) => life::remove(call, id).await,
        ("GET", ["volumes"]) => volumes::list(call).await,
        ("POST", ["volumes", "create"]) => volumes::create(call).await,
        ("POST", ["volumes", "prune"]) => volumes::prune(call).await,
        ("GET", ["volumes", name]) => volumes::inspect(call, name).await,
        ("DELETE", ["volumes", name]) => volumes::remove(call, name).await,
        // There are no plugins, and none can be installed.
        ("GET", ["plugins"]) => Ok(body::json(&[(); 0])),
        ("GET", ["networks"]) => networks::list(call).await,
        ("POST", ["networks", "create"]) => networks::create(call).await,
        ("POST", ["networks", "prune"]) => networks::prune(call).await,
        ("POST", ["networks", id, "connect"]) => network_endpoints::connect(call, id).await,
        ("POST", ["networks", id, "disconnect"]) => network_endpoints::disconnect(call, id).await,
        ("GET", ["networks", id]) => networks::inspect(call, id).await,
        ("DELETE", ["networks", id]) => networks::remove(call, id).await,
        _ => missing::refuse(call, method, path).await,
    }
}
