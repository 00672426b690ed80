//! `/networks`: local networks and cluster networks.

use crate::body::{self, Body, json, json_with, read_json};
use crate::convert::local_network;
use crate::convert::own_labels::{self, Labelled};
use crate::events::event;
use crate::filter::{self, Expressions};
use crate::router::Call;
use crate::routes::{network_members, network_status};
use crate::version::Version;
use crate::{Api, ApiError, convert};
use api_types::network::{CreateRequest, CreateResponse, Network, PruneReport};
use api_types::{Filters, Timestamp};
use engine::networks::{NetworkError, NetworkSandbox, TASKS_GATEWAY_ID};
use http::{Response, StatusCode};
use model::NetworkId;
use model::control::{ControlError, Query, Selector, Write, Written};
use model::network::OVERLAY;
use model::task::{BRIDGE_NETWORK, BRIDGE_NETWORK_ID, HOST_NETWORK, HOST_NETWORK_ID};
use std::sync::Arc;

const PREDEFINED: [&str; 4] = [BRIDGE_NETWORK, HOST_NETWORK, "none", "default"];
const FILTERS: [&str; 7] = ["dangling", "driver", "id", "label", "name", "scope", "type"];
const PRUNE_FILTERS: [&str; 3] = ["label", "label!", "until"];

/// The local networks.
fn local(api: &Api) -> Vec<Network> {
    let networks = match &api.engine {
        Some(engine) => {
            let mut networks = engine.networks().list();
            networks.extend(engine.networks().tasks_gateway().map(Arc::new));
            networks
        }
        None => engine::networks::Network::predefined().map(Arc::new).into(),
    };
    networks
        .iter()
        .map(|network| local_network::show(network))
        .collect()
}

fn is_local(network: &Network) -> bool {
    network.driver != OVERLAY
}

fn is_predefined(network: &Network) -> bool {
    network.id == TASKS_GATEWAY_ID
        || (is_local(network) && PREDEFINED.contains(&network.name.as_str()))
}

/// `host` and `bridge` are offered to services, too.
fn in_scope(mut network: Network, scope: &str) -> Option<Network> {
    if scope == "swarm" && [BRIDGE_NETWORK_ID, HOST_NETWORK_ID].contains(&network.id.as_str()) {
        network.scope = scope.into();
    }
    (scope.is_empty() || scope == network.scope).then_some(network)
}

/// The network sandboxes of running standalone containers.
fn container_sandboxes(api: &Api) -> Vec<Arc<NetworkSandbox>> {
    api.engine
        .iter()
        .flat_map(|engine| engine.networks().places())
        .collect()
}

/// Runs `work` to completion even if the client disconnects.
async fn run_to_completion<T: Send + 'static>(
    work: impl Future<Output = Result<T, NetworkError>> + Send + 'static,
) -> Result<T, ApiError> {
    let done = isolation::spawn(work).await;
    Ok(done.map_err(|error| ApiError::internal(error.to_string()))??)
}

/// The cluster networks that are set up on this host.
fn local_cluster_networks(api: &Api) -> Vec<Arc<model::Network>> {
    api.engine
        .iter()
        .flat_map(engine::Engine::carried_networks)
        .collect()
}

/// All networks that this host knows. Only managers know all cluster networks.
async fn all(api: &Api) -> Result<Vec<Network>, ApiError> {
    let mut networks = local(api);
    match api.swarm.query(Query::Networks(Selector::All)).await {
        Ok(found) => networks.extend(found.networks.iter().map(|n| convert::network(n))),
        Err(ControlError::NotManager(_)) => networks.extend(
            local_cluster_networks(api)
                .iter()
                .map(|n| convert::network(n)),
        ),
        Err(error) => return Err(error.into()),
    }
    Ok(networks)
}

fn is_listed(filters: &Filters, network: &Network) -> bool {
    let kind = if is_predefined(network) {
        "builtin"
    } else {
        "custom"
    };
    filters.exact("driver", &network.driver)
        && filters.exact("scope", &network.scope)
        && filters.labels("label", &network.labels)
        && filters.any("type", |wanted| wanted == kind)
}

pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let filters = call.query.filters(&FILTERS)?;
    if !filters
        .values("type")
        .all(|t| matches!(t, "builtin" | "custom"))
    {
        return Err(ApiError::bad_request(
            "invalid filter: 'type' must be 'builtin' or 'custom'",
        ));
    }
    let (mut networks, asked) = (all(&call.api).await?, filters.clone());
    let is_costly = ["id", "name"]
        .iter()
        .any(|it| Expressions::are_costly(&filters, it));
    let listed = filter::apply(is_costly, move || {
        let (ids, names) = (
            Expressions::read(&asked, "id")?,
            Expressions::read(&asked, "name")?,
        );
        networks
            .retain(|it| is_listed(&asked, it) && ids.is_match(&it.id) && names.is_match(&it.name));
        Ok::<_, ApiError>(networks)
    });
    let mut listed = listed.await?;
    if filters.values("dangling").next().is_some() {
        let used = used(&call.api).await?;
        listed.retain(|network| {
            let dangles = !is_predefined(network) && !used.contains(&network.id);
            filters.any("dangling", |wanted| {
                matches!(wanted, "true" | "1") == dangles
            })
        });
    }
    if call.version < Version(1, 28) {
        for network in &mut listed {
            network_members::add_containers(&call.api, network);
        }
    }
    Ok(json(&listed))
}

/// Networks that services or running containers are on, by id.
async fn used(api: &Api) -> Result<Vec<String>, ApiError> {
    // A worker has only the cluster networks that are in use.
    let mut on_worker = Vec::new();
    let services = match api.swarm.query(Query::Services(Selector::All)).await {
        Ok(found) => found.services,
        Err(ControlError::NotManager(_)) => {
            on_worker = local_cluster_networks(api);
            Vec::new()
        }
        Err(error) => return Err(error.into()),
    };
    let addresses = services.iter().flat_map(|s| &s.endpoint.addresses);
    let addresses = addresses.map(|a| a.network.to_string());
    let requested = services.iter().flat_map(|s| s.spec.task.joined_networks());
    let places = container_sandboxes(api);
    let own = places
        .iter()
        .flat_map(|place| place.endpoints())
        .map(|e| e.network_id.clone());
    Ok(addresses
        .chain(requested.map(str::to_owned))
        .chain(own)
        .chain(on_worker.iter().map(|network| network.id.to_string()))
        .collect())
}

pub(crate) async fn inspect(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let verbose = call.query.boolean("verbose")?;
    let mut network = find(&call.api, id, call.query.get("scope")).await?;
    if !is_local(&network) {
        network_members::fill(&call.api, &mut network, verbose).await?;
    }
    network_members::add_containers(&call.api, &mut network);
    if call.version >= Version(1, 52) {
        network.status = network_status::of(&call.api, &network).await?;
    }
    Ok(json(&network))
}

/// Finds a network by ID, name or ID prefix, within `scope` unless that is empty.
pub(super) async fn find(api: &Api, text: &str, scope: &str) -> Result<Network, ApiError> {
    let mut own = local(api)
        .into_iter()
        .filter_map(|network| in_scope(network, scope));
    if let Some(network) = own.find(|network| network.id == text || network.name == text) {
        return Ok(network);
    }
    let networks = all(api).await?.into_iter();
    let mut networks: Vec<Network> = networks
        .filter_map(|network| in_scope(network, scope))
        .collect();
    let exact = networks.iter().position(|n| n.id == text);
    let exact = exact.or_else(|| networks.iter().position(|n| n.name == text));
    if let Some(at) = exact {
        return Ok(networks.swap_remove(at));
    }
    networks.retain(|network| !text.is_empty() && network.id.starts_with(text));
    match networks.len() {
        0 => Err(ApiError::not_found(format!("network {text} not found"))),
        1 => Ok(networks.swap_remove(0)),
        many => Err(ApiError::bad_request(format!(
            "{many} matches found based on ID prefix: network {text} is ambiguous"
        ))),
    }
}

/// Route `network.create`: Creates a network. Only a network of the swarm has a dry run.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the predicted effects.
/// - Response 200 (`starling::DryRunPlan`): The body is a plan only with `dryRun`.
pub(crate) async fn create(call: Call) -> Result<Response<Body>, ApiError> {
    let engine = call.engine();
    let asked: CreateRequest = read_json(&call.headers, call.body).await?;
    let name = &asked.name;
    if name.trim().is_empty() {
        return Err(ApiError::bad_request("invalid name: name is empty"));
    }
    if PREDEFINED.contains(&name.as_str()) {
        let text = format!("operation is not permitted on predefined {name} network ");
        return Err(ApiError::new(StatusCode::FORBIDDEN, text));
    }
    own_labels::check(Labelled::Network, &asked.labels, None)?;
    if asked.driver != OVERLAY {
        crate::scope::admins_only(
            &call.api.actor,
            "create a local network: use --driver overlay",
        )?;
    }
    // Managers check cluster names themselves. A leaderless cluster must not prevent creating local networks.
    let others = match asked.driver.as_str() {
        OVERLAY => local(&call.api),
        _ => all(&call.api).await.unwrap_or_default(),
    };
    // Creating a network with the gateway's name chooses its subnet.
    let is_taken = |other: &Network| other.name == *name && other.id != TASKS_GATEWAY_ID;
    if others.iter().any(is_taken) {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            format!("network with name {name} already exists"),
        )
        .with_code(model::reason::Code::AlreadyExists));
    }
    let dry_run = call.query.boolean("dryRun")?;
    if dry_run && asked.driver != OVERLAY {
        return Err(ApiError::not_built("dryRun for a local network"));
    }
    let mut warnings = Vec::new();
    let ipam_options = asked.ipam.as_ref().and_then(|ipam| ipam.options.as_ref());
    if ipam_options.is_some_and(|options| !options.is_empty()) {
        warnings.push("--ipam-opt (IPAM.Options) has no effect".to_owned());
    }
    let id = if asked.driver == OVERLAY {
        let write = Write::CreateNetwork(Arc::new(convert::network_spec(asked)?));
        if dry_run {
            return super::services::plan(&call.api, write, Vec::new()).await;
        }
        match call.api.write(write).await? {
            Written::Network(id) => id.to_string(),
            _ => {
                return Err(ApiError::internal(
                    "the network was created but the leader returned no ID",
                ));
            }
        }
    } else {
        let (network, engine) = (local_network::read(asked)?, engine?);
        let create = async move { Ok(engine.networks().create(network).await) };
        let made = run_to_completion(create).await?;
        let made = made.map_err(|error| match error {
            NetworkError::Conflict(_) => {
                ApiError::from(error).with_code(model::reason::Code::AlreadyExists)
            }
            _ => ApiError::from(error),
        })?;
        warnings.extend(made.unused_pools.iter().map(|pool| {
            let flag = if pool.gateway().is_ipv4() {
                "--ipv4"
            } else {
                "--ipv6"
            };
            format!("the subnet {} is not used without {flag}", *pool.subnet)
        }));
        made.id.clone()
    };
    Ok(json_with(
        StatusCode::CREATED,
        &CreateResponse {
            id,
            warning: warnings.join("; "),
        },
    ))
}

async fn delete(call: &Call, network: &Network) -> Result<(), ApiError> {
    let id = network.id.clone();
    if is_local(network) {
        let engine = call.engine()?;
        return run_to_completion(async move { engine.networks().remove(&id).await }).await;
    }
    call.api
        .write(Write::RemoveNetwork(NetworkId::from(id)))
        .await?;
    Ok(())
}

pub(crate) async fn remove(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let network = find(&call.api, id, "").await?;
    if is_predefined(&network) {
        let text = format!(
            "{} is a pre-defined network and cannot be removed",
            network.name
        );
        return Err(ApiError::new(StatusCode::FORBIDDEN, text));
    }
    delete(&call, &network).await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

/// Removes unused networks. A network that comes into use in the meantime stays.
pub(crate) async fn prune(call: Call) -> Result<Response<Body>, ApiError> {
    let filters = call.query.filters(&PRUNE_FILTERS)?;
    let until = crate::query::until(&filters)?;
    let used = used(&call.api).await?;
    let mut deleted = Vec::new();
    for network in all(&call.api).await? {
        let has_label = filters.labels("label", &network.labels);
        let is_spared =
            filters.values("label!").next().is_some() && filters.labels("label!", &network.labels);
        // It is unused between builds, and the next one would create it without an admin's settings.
        let is_for_builds = network.name == builder::DEPLOYERS_NETWORK;
        let stays = is_predefined(&network)
            || network.ingress
            || is_for_builds
            || used.contains(&network.id);
        let is_young = until.is_some_and(|until| network.created.unix_nanos() > until);
        if stays || !has_label || is_spared || is_young {
            continue;
        }
        match delete(&call, &network).await {
            Ok(()) => deleted.push(network.name),
            Err(error) if error.status.is_client_error() => {}
            Err(error) => return Err(error),
        }
    }
    let (reclaimed, now) = (
        [("reclaimed".into(), "0".into())].into(),
        Timestamp::now().unix_nanos(),
    );
    call.api
        .events
        .publish(event("network", "prune", "", reclaimed, "local", now));
    Ok(json(&PruneReport {
        networks_deleted: (!deleted.is_empty()).then_some(deleted),
    }))
}
