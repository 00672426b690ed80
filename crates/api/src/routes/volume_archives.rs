//! `/volumes/{name}/export` and `/import`. A manager passes the request on to the node that has the volume.

use super::volume_backups::history::{Files, Replacement, has_backup};
use super::{container_files, copies, node_engine, nodes};
use crate::backend::LocalState;
use crate::body::{self, Body};
use crate::router::Call;
use crate::{Api, ApiError, Peer};
use api_types::starling::VolumeImported;
use engine::contents::VolumeImport;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::BodyExt;
use model::control::{Found, Query, Selector, TaskSelector, Write};
use model::service::SAVING_LIMIT;
use model::volume::backup::MAX_PAUSE;
use model::volume::copies::{VolumeCopy, chain, chain_after};
use model::{Claim, Mark, Node, NodeState, volume::restore};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::io::{StreamReader, SyncIoBridge};

/// The header in which a manager tells a node the mark of the volume's claim.
const MARK_HEADER: &str = "starling-claim";
/// The header with the earlier marks that the claim's mark succeeds, separated by spaces.
const CHAIN_HEADER: &str = "starling-chain";
/// The header that tells a node that the volume was claimed on another node until now.
const ARRIVES_HEADER: &str = "starling-claim-arrives";

/// How long an export waits for writers that are stopping. It covers the longest stop without a written grace period,
/// and a minute for the running requests before it and the report after it.
const STOP_LIMIT: Duration = Duration::from_secs(SAVING_LIMIT.as_secs() + 60);
/// The time between its looks at their tasks.
const STOP_POLL: Duration = Duration::from_millis(200);

/// The node that a request is for, and the volume's claim on any node.
struct ChosenNode {
    node: Arc<Node>,
    claim: Option<Arc<Claim>>,
    /// The claims and copies; empty if the request ignores them.
    found: Found,
}

impl ChosenNode {
    /// Finds the node and the claim for a request. Returns `None` if this host handles the request without consulting the swarm.
    async fn of(call: &Call, name: &str) -> Result<Option<ChosenNode>, ApiError> {
        let (local, named) = (call.api.swarm.local(), call.query.get("node"));
        let ignores_claim = call.query.flag("noClaim");
        if matches!(call.peer, Peer::Manager { .. })
            || (named.is_empty() && (ignores_claim || !local.control_available))
        {
            return Ok(None);
        }
        if !local.control_available {
            let text = "--node works only on a manager: run the command there, or without --node on the volume's host";
            return Err(ApiError::bad_request(text));
        }
        let mut found = Found::default();
        if !ignores_claim {
            found = call.api.swarm.query(Query::Claims).await.map_err(|error| {
                let error = ApiError::from(error);
                let text = format!("cannot look up the claim of volume {name} (--no-claim uses this host's volume): {error}");
                ApiError::new(error.status, text)
            })?;
        }
        let claim = copies::claim_of(&found, name).cloned();
        if let Some(claim) = claim.as_ref().filter(|_| named.is_empty())
            && let Some(lost) = loss(&found, claim)
        {
            return Err(conflict(format!(
                "volume {name} is claimed on {}, which {lost}: bring it back, {}, or put an archive in its place with {}",
                claim.host,
                restore::advice(name),
                restore::import_command(name)
            )));
        }
        let reference = match (named, &claim) {
            ("", Some(claim)) => claim.node.as_str(),
            ("", None) => local.node_id.as_str(),
            (named, _) => named,
        };
        let node = nodes::find(&call.api, reference).await?.node;
        Ok(Some(ChosenNode { node, claim, found }))
    }

    fn is_remote(&self, api: &Api) -> bool {
        self.node.id.as_str() != api.swarm.local().node_id
    }

    /// Waits while all tasks that write to the volume are stopping, as after `stack rm`. Some save their data only then.
    async fn wait_for_last_writes(&self, api: &Api, name: &str) -> Result<(), ApiError> {
        let deadline = tokio::time::Instant::now() + STOP_LIMIT;
        loop {
            let on_node = Query::Tasks(TaskSelector::Nodes(vec![self.node.id.clone()]));
            let tasks = api.swarm.query(on_node).await?.tasks;
            let mut writers = Vec::from_iter(tasks.iter().map(|it| &it.task));
            writers.retain(|task| {
                let mut volumes = task.local_volumes().into_iter();
                task.may_run() && volumes.any(|it| it.writable && it.name == name)
            });
            let goes_on = writers.iter().any(|it| it.is_wanted());
            let Some(stopping) = writers.first().filter(|_| !goes_on) else {
                return Ok(());
            };
            if tokio::time::Instant::now() >= deadline {
                return Err(conflict(format!(
                    "task {} is still stopping, and may write to volume {name}: try again when it has ended, or pass --live",
                    stopping.name()
                )));
            }
            tokio::time::sleep(STOP_POLL).await;
        }
    }

    /// Whether an import replaces the volume's claim.
    async fn takes_over(&self, api: &Api, claim: &Claim, force: bool) -> Result<bool, ApiError> {
        let mut known = copies::all(&self.found.nodes);
        let cluster = api.swarm.query(Query::Cluster).await?.cluster;
        let recovery = cluster.as_ref().and_then(|it| it.backups.recovery.as_ref());
        let import = restore::Import {
            claim,
            node: &self.node,
            force,
            is_lost: loss(&self.found, claim).is_some(),
            is_in_doubt: known.any(|(_, copy)| copy.volume == claim.volume && !copy.is_settled),
            awaits_nodes: recovery.is_some_and(|it| !it.awaited.is_empty()),
        };
        import.replaces_claim().map_err(conflict)
    }

    /// The earlier marks that a new claim with this mark succeeds: those of the present claim, and of all known copies of
    /// the volume.
    fn chain(&self, name: &str, mark: &str) -> Vec<String> {
        let claimed = self.claim.as_deref().map(VolumeCopy::of);
        let known = copies::all(&self.found.nodes).map(|(_, copy)| copy);
        chain_after(
            mark,
            claimed.iter().chain(known.filter(|it| it.volume == name)),
        )
    }
}

/// The node that has the volume of a request, unless that is this host.
pub(super) async fn remote_node(call: &Call, name: &str) -> Result<Option<Arc<Node>>, ApiError> {
    let to = ChosenNode::of(call, name).await?;
    Ok(to.filter(|to| to.is_remote(&call.api)).map(|to| to.node))
}

/// What has happened to the claim's node, if it cannot be reached.
pub(super) fn loss(found: &Found, claim: &Claim) -> Option<&'static str> {
    match found.nodes.iter().find(|it| it.node.id == claim.node) {
        None => Some("was removed"),
        Some(it) => (it.node.status.state == NodeState::Down).then_some("is down"),
    }
}

/// Route `volume.export`: Returns a volume's files.
/// - Query `node` (`String`): The node that has the volume. The default is the node of its claim, or else this host.
/// - Query `noClaim` (`bool`): Ignores the volume's claim.
/// - Query `live` (`bool`): Reads the files while they are being written, instead of a snapshot.
/// - Query `maxPause` (`String`): The longest time for which a snapshot pauses the writers, such as `5s`.
/// - Response 200 (`application/x-tar`)
pub(crate) async fn export(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let max_pause = max_pause(call.query.get("maxPause"))?;
    if let Some(to) = ChosenNode::of(&call, name).await? {
        if !call.query.flag("live") && to.node.status.state == NodeState::Ready {
            to.wait_for_last_writes(&call.api, name).await?;
        }
        if to.is_remote(&call.api) {
            return forward(call, &to.node).await;
        }
    }
    let tar = call
        .engine()?
        .export_volume(name, call.query.flag("live"), max_pause)
        .await?;
    Ok(container_files::tar(tar))
}

fn max_pause(text: &str) -> Result<Option<Duration>, ApiError> {
    if text.is_empty() {
        return Ok(None);
    }
    let nanos = notation::units::parse_positive_duration(text).map_err(ApiError::bad_request)?;
    let pause = Duration::from_nanos(nanos.unsigned_abs());
    if !MAX_PAUSE.contains(&pause) {
        let (least, most) = (MAX_PAUSE.start(), MAX_PAUSE.end());
        return Err(ApiError::bad_request(format!(
            "--max-pause must be from {least:?} to {most:?}"
        )));
    }
    Ok(Some(pause))
}

/// Route `volume.import`: Fills a volume from an archive. In a swarm, it also claims the volume.
/// - Query `node` (`String`): The node that has the volume. The default is the node of its claim, or else this host.
/// - Query `noClaim` (`bool`): Ignores the volume's claim, and makes none.
/// - Query `force` (`bool`): Replaces the volume's files, and takes the claim from a node that is lost.
/// - Query `label` (`Vec<String>`): Labels of the volume, each as `KEY=VALUE`.
/// - Body (`application/x-tar`)
/// - Response 200 (`starling::VolumeImported`)
pub(crate) async fn import(mut call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let import = Import::prepare(&mut call, name).await?;
    let api = call.api.clone();
    let is_alone = api.swarm.local().state == LocalState::Inactive;
    let has_history = (is_alone || import.to.as_ref().is_some_and(|to| to.claim.is_some()))
        && has_backup(&api, name).await;
    if let Some(node) = import.remote_node() {
        let response = forward(call, node).await?;
        if !response.status().is_success() {
            return Ok(response);
        }
    } else {
        let (engine, how) = (call.engine()?, import_options(&call));
        let tar = SyncIoBridge::new(StreamReader::new(Box::pin(body::incoming(call.body))));
        engine.import_volume(name, how, tar).await?;
    }
    let replacement = match has_history {
        true => Replacement::begin(&api, name, Files::Other).await,
        false => Replacement::default(),
    };
    Ok(body::json(&import.finish(replacement).await?))
}

/// The swarm's part of an import or a restore, before and after the files are written.
pub(super) struct Import {
    api: Api,
    name: String,
    to: Option<ChosenNode>,
    /// The mark of the claim that is made afterwards.
    new_mark: Option<Mark>,
    answer: VolumeImported,
}

impl Import {
    /// Finds the node, refuses what the claim forbids, and puts the volume's marks into the request's headers.
    pub(super) async fn prepare(call: &mut Call, name: &str) -> Result<Import, ApiError> {
        Import::begin(call, name, false).await
    }

    /// As [`Import::prepare`], but the volume always gets a new claim, as when an old copy is reinstated. The caller has
    /// checked that the present claim may be replaced.
    pub(super) async fn with_new_claim(call: &mut Call, name: &str) -> Result<Import, ApiError> {
        Import::begin(call, name, true).await
    }

    async fn begin(call: &mut Call, name: &str, replaces_claim: bool) -> Result<Import, ApiError> {
        if !matches!(call.peer, Peer::Manager { .. }) {
            call.headers.remove(MARK_HEADER);
            call.headers.remove(ARRIVES_HEADER);
        }
        let mut import = Import {
            api: call.api.clone(),
            name: name.into(),
            to: ChosenNode::of(call, name).await?,
            new_mark: None,
            answer: VolumeImported::default(),
        };
        let Some(to) = &import.to else {
            return Ok(import);
        };
        let (api, answer, host) = (&import.api, &mut import.answer, to.node.hostname());
        let is_to_be_claimed = match &to.claim {
            Some(_) if replaces_claim => true,
            Some(claim) => to.takes_over(api, claim, call.query.flag("force")).await?,
            None if call.query.flag("noClaim") => false,
            None => {
                let objection = objection_to_claim(api, name).await?;
                answer.warnings.extend(objection.map(|why| {
                    format!("volume {name} is not claimed, because {why}: only tasks on {host} find the imported files")
                }));
                answer.warnings.is_empty()
            }
        };
        if is_to_be_claimed || to.claim.is_some() {
            answer.claimed_on = host.into();
        }
        if to.claim.as_ref().is_some_and(|it| it.node != to.node.id) {
            (call.headers).insert(ARRIVES_HEADER, HeaderValue::from_static("1"));
        }
        // The mark is written with the files, so that a restored swarm learns of the import even if no task has run since.
        import.new_mark = is_to_be_claimed.then(|| copies::new_mark(api));
        let marks = match (&import.new_mark, &to.claim) {
            (Some(mark), _) => Some((mark, to.chain(name, mark.as_str()))),
            (None, claim) => claim.as_ref().map(|it| (&it.mark, it.follows.clone())),
        };
        if let Some((mark, follows)) = marks {
            for (header, text) in [
                (MARK_HEADER, mark.as_str()),
                (CHAIN_HEADER, &follows.join(" ")),
            ] {
                let value = HeaderValue::from_str(text);
                let value = value.map_err(|error| ApiError::internal(error.to_string()))?;
                call.headers.insert(header, value);
            }
        }
        Ok(import)
    }

    /// The node that gets the files, unless that is this host.
    pub(super) fn remote_node(&self) -> Option<&Node> {
        let to = self.to.as_ref().filter(|to| to.is_remote(&self.api))?;
        Some(&to.node)
    }

    /// The old copy with this name on the node that gets the volume, if the swarm knows it.
    pub(super) fn copy(&self, name: &str) -> Option<&VolumeCopy> {
        self.to
            .as_ref()?
            .node
            .copies
            .list
            .iter()
            .find(|copy| copy.name == name)
    }

    /// Claims the volume, and records in its repository that its files were replaced. Call this once the files are in place.
    pub(super) async fn finish(self, replacement: Replacement) -> Result<VolumeImported, ApiError> {
        let claimed = self.claim().await;
        let warnings = replacement.end().await;
        claimed.map(|mut answer| {
            answer.warnings.extend(warnings);
            answer
        })
    }

    async fn claim(self) -> Result<VolumeImported, ApiError> {
        let (Some(to), Some(mark)) = (self.to, self.new_mark) else {
            return Ok(self.answer);
        };
        let (name, host) = (&self.name, to.node.hostname());
        let claim = Write::ClaimVolume {
            volume: name.clone(),
            node: to.node.id.clone(),
            mark,
            replace: to.claim.is_some(),
        };
        self.api.write(claim).await.map_err(|error| {
            conflict(format!(
                "volume {name} was imported on {host}, but not claimed: {error}; then run 'starling volume use {name} {host}'"
            ))
        })?;
        Ok(self.answer)
    }
}

/// How this host's engine is to import the volume of a request.
pub(super) fn import_options(call: &Call) -> VolumeImport {
    let label = |text: String| {
        let (key, value) = text.split_once('=').unwrap_or((&text, ""));
        (key.to_owned(), value.to_owned())
    };
    let header = |name: &str| call.headers.get(name).and_then(|it| it.to_str().ok());
    let mark = header(MARK_HEADER);
    let follows = header(CHAIN_HEADER).unwrap_or_default().split_whitespace();
    let follows = Vec::from_iter(follows.map(str::to_owned));
    VolumeImport {
        force: call.query.flag("force"),
        labels: call.query.all("label").into_iter().map(label).collect(),
        mark: mark.map(str::to_owned),
        follows: chain(mark.unwrap_or_default(), &follows),
        retires_existing: header(ARRIVES_HEADER).is_some(),
        is_in_swarm: call.api.swarm.local().state != LocalState::Inactive,
    }
}

/// Why an imported volume must not get a claim, if there is a reason. If the replicas of a service each have the volume on
/// their own host, a claim would move them all to one host.
async fn objection_to_claim(api: &Api, name: &str) -> Result<Option<String>, ApiError> {
    let cluster = api.swarm.query(Query::Cluster).await?.cluster;
    if !cluster.is_some_and(|cluster| cluster.spec.volume_claims) {
        return Ok(Some("volume claims are off".into()));
    }
    let services = api
        .swarm
        .query(Query::Services(Selector::All))
        .await?
        .services;
    let spread = services.iter().find(|service| {
        let mut volumes = service.spec.local_volumes(&service.id).into_iter();
        service.spec.replicas() > 1 && volumes.any(|v| v.name == name && v.writable && !v.per_slot)
    });
    Ok(spread.map(|service| format!("each host of service {} has its own", service.spec.name)))
}

/// Sends the request to the same route of a node.
pub(super) async fn forward(call: Call, node: &Node) -> Result<Response<Body>, ApiError> {
    let host = node.hostname();
    let mut request = Request::new(node_engine::streamed(call.body));
    *request.method_mut() = call.method;
    *request.uri_mut() = call.uri;
    *request.headers_mut() = call.headers;
    let response = node_engine::exchange(&call.api, &node.id, request).await?;
    node_engine::refuse_redirect(host, response.status())?;
    Ok(response.map(|body| body.map_err(std::io::Error::other).boxed_unsync()))
}

fn conflict(text: String) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, text)
}
