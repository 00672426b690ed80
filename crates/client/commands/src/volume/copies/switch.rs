//! `volume use`: checks a plan, carries it out, and waits for the tasks.

use super::inventory::{BACKUP, Entry, Inventory, Kind, LOCAL, RETIRED, retired_id};
use super::plan::{self, Operation, UsePlan, VolumeHost, refusal};
use super::{add_backups, by_swarm, read_copies, services};
use crate::service::progress::wait_for_all;
use crate::volume::{backup, claim, moves, standbys};
use api_types::service::Service;
use api_types::starling::{VolumeClaim, VolumeReinstated};
use api_types::swarm::Node;
use api_types::system::Info;
use clap::Args;
use client::{DRY_RUN, Error, Result};
use console::confirm::confirmed;
use console::session::{Session, object};
use console::wait::poll;
use std::io::IsTerminal;

/// The most nodes that are tried for the restore of a backup. Each takes a request.
const MAX_TRIED_NODES: usize = 50;
/// The most characters of a volume's name that go into the name of a restored backup. The limit leaves room for the suffix.
const NAME_PREFIX: usize = 200;

/// Flags of `volume use`.
#[derive(Debug, Clone, Default, Args)]
pub struct UseArgs {
    /// Volume name
    #[arg(value_name = "VOLUME")]
    volume: String,
    /// A name from 'volume copies'
    #[arg(value_name = "COPY")]
    copy: String,
    /// Restore a backup on this node (default: the volume's own, or else one that fits its services)
    #[arg(long, value_name = "NODE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    node: Option<String>,
    /// Only show what would be lost and kept
    #[arg(long)]
    dry_run: bool,
    /// Do not prompt for confirmation on a terminal
    #[arg(short, long)]
    yes: bool,
    /// Confirm that the volume's host is off, if it is down; if it still runs, both hosts accept writes. Implies --yes
    #[arg(short, long)]
    force: bool,
    /// With --force, let the standby take over although the volume's host seems to work, as when its disk hangs
    #[arg(long, requires = "force")]
    failover: bool,
}

pub(in crate::volume) async fn use_copy(session: &mut Session, args: &UseArgs) -> Result<()> {
    let inventory = read(session, args).await?;
    let entry = plan::find(&inventory, &args.copy)?;
    let mut operation = plan::operation(&inventory, entry, args.force)?;
    if args.failover {
        operation = plan::failover(entry)?;
    }
    let info: Info = session.client.get("/info", &[]).await?;
    let in_swarm = info.swarm.local_node_state != "inactive";
    let mut mounting = match in_swarm {
        true => services::mounting(session, &inventory).await?,
        false => Vec::new(),
    };
    let companions = services::companions(&inventory, &mounting);
    mounting.retain(services::is_active);
    let place = match operation {
        Operation::Restore { .. } if in_swarm || args.node.is_some() => {
            place_backup(session, args, &inventory, entry, &companions).await?
        }
        _ => place_copy(session, args, entry, &operation).await?,
    };
    let plan = UsePlan {
        inventory: &inventory,
        entry,
        operation,
        place,
        services: mounting.iter().map(|it| it.spec.name.clone()).collect(),
        companions,
    };
    for line in plan.describe() {
        session.console.line(line)?;
    }
    if args.dry_run {
        return session.console.line("Nothing was changed.");
    }
    let is_sure = args.yes || args.force || plan.operation == Operation::Keep;
    let asks = !is_sure && session.console.terminal && std::io::stdin().is_terminal();
    if asks && !confirmed(session, "")? {
        return Err(Error::Failed("nothing was changed".into()));
    }
    let outcome = carry_out(session, args, &plan, &mounting).await?;
    let observed = observe(session, &plan, outcome.as_ref()).await;
    // The command to go back is printed even after a failure: it is needed most if the tasks do not run with the new data.
    if let Some(former) = outcome.and_then(|it| former_data(&plan, &it)) {
        let volume = &args.volume;
        (session.console).line(format!("to go back: starling volume use {volume} {former}"))?;
    }
    observed
}

/// Reads the copies, and the backups only if one is wanted: a destination that does not answer must not delay a failover.
async fn read(session: &Session, args: &UseArgs) -> Result<Inventory> {
    let is_backup = args.copy.starts_with(BACKUP);
    if args.node.is_some() && !is_backup {
        return Err(Error::usage(
            "--node is only for a backup: a copy is used on its own host",
        ));
    }
    let (mut inventory, mut gap) = read_copies(session, &args.volume).await?;
    if is_backup && gap.is_none() {
        gap = add_backups(session, &mut inventory, std::time::Duration::MAX).await;
        gap.take_if(|_| plan::find(&inventory, &args.copy).is_ok());
    }
    gap.map_or(Ok(inventory), |gap| Err(Error::Failed(gap.text)))
}

async fn node(session: &Session, entry: &Entry, reference: &str) -> Result<Node> {
    let node: Node = session
        .client
        .get(&object("/nodes", reference, "")?, &[])
        .await?;
    let host = &node.description.hostname;
    match plan::takes_tasks(&node) {
        true => Ok(node),
        false => Err(refusal(
            entry,
            format!(
                "{host} starts no tasks: it must be ready, and active ('starling node activate {host}')"
            ),
        )),
    }
}

fn place_of(node: Node) -> VolumeHost {
    VolumeHost {
        node: node.id,
        host: node.description.hostname,
    }
}

/// The host of a copy, if it can take the volume. The swarm checks that itself for a move or a failover.
async fn place_copy(
    session: &Session,
    args: &UseArgs,
    entry: &Entry,
    operation: &Operation,
) -> Result<VolumeHost> {
    let mut place = VolumeHost {
        node: entry.node.clone(),
        host: entry.host.clone(),
    };
    let name = match operation {
        Operation::Keep | Operation::Move | Operation::FailOver => return Ok(place),
        Operation::Claim => &args.volume,
        Operation::Reinstate { name } => name,
        Operation::Restore { id } => {
            place.host = LOCAL.into();
            id
        }
    };
    // A copy that only the claim lists is known by its host's name.
    let is_unreported = entry.is_reachable.is_none() && matches!(entry.kind, Kind::Old { .. });
    let reference = if is_unreported {
        &entry.host
    } else {
        &entry.node
    };
    if !reference.is_empty() {
        place = place_of(node(session, entry, reference).await?);
    }
    let checked = reinstate(session, args, (name.as_str(), None), &place, true).await;
    checked
        .map(|_| place)
        .map_err(|error| explain(entry, error))
}

/// Chooses the node on which a backup is restored: the first candidate that the daemon accepts. If it accepts none, the
/// error says why it refused the best one.
async fn place_backup(
    session: &Session,
    args: &UseArgs,
    inventory: &Inventory,
    entry: &Entry,
    companions: &[&VolumeClaim],
) -> Result<VolumeHost> {
    let nodes = match &args.node {
        Some(named) => vec![node(session, entry, named).await?],
        None => {
            let all = session.client.get("/nodes", &[]).await?;
            plan::hosts_for_backup(inventory, companions, all)
        }
    };
    let (name, mut first) = (restored_name(inventory, &entry.id), None);
    for place in nodes.into_iter().take(MAX_TRIED_NODES).map(place_of) {
        let is_own = inventory.claim().is_some_and(|it| it.node_id == place.node);
        match reinstate(session, args, (name.as_str(), None), &place, true).await {
            Ok(_) => return Ok(place),
            // The next node is tried, unless the volume's own has refused: a volume leaves a working host only if the user
            // asks for that.
            Err(error @ Error::Api { status: 409, .. }) if !is_own => first = first.or(Some(error)),
            Err(error) => return Err(explain(entry, error)),
        }
    }
    Err(first.map_or_else(
        || refusal(entry, "no node is ready and active: see 'starling node ls'"),
        |error| explain(entry, error),
    ))
}

fn explain(entry: &Entry, error: Error) -> Error {
    match error {
        Error::Api {
            status: 409,
            message,
            ..
        } => refusal(entry, message),
        error => error,
    }
}

/// A name that no old copy has, for the volume into which a backup is restored.
pub(super) fn restored_name(inventory: &Inventory, backup: &str) -> String {
    let volume = String::from_iter(inventory.volume.chars().take(NAME_PREFIX));
    let id = backup.trim_start_matches(BACKUP);
    let is_free = |name: &String| {
        let taken = Kind::Old { name: name.clone() };
        inventory.entries.iter().all(|entry| entry.kind != taken)
    };
    let mut names = (1..=inventory.entries.len() + 1).map(|n| format!("{volume}{RETIRED}{id}-{n}"));
    names.find(is_free).unwrap_or_default()
}

impl UseArgs {
    /// The flags for a switch of a volume on a host that works.
    pub(super) fn of(volume: &str) -> UseArgs {
        UseArgs {
            volume: volume.into(),
            ..UseArgs::default()
        }
    }
}

pub(super) async fn reinstate(
    session: &Session,
    args: &UseArgs,
    (name, backup): (&str, Option<&str>),
    place: &VolumeHost,
    is_dry_run: bool,
) -> Result<VolumeReinstated> {
    let path = object("/volumes", &args.volume, "/reinstate")?;
    let mut query = vec![("copy", name)];
    query.extend(backup.map(|id| ("backup", id)));
    query.extend((!place.node.is_empty()).then_some(("node", place.node.as_str())));
    query.extend(args.force.then_some(("force", "1")));
    query.extend(is_dry_run.then_some(DRY_RUN));
    session.client.post_json(&path, &query, None::<&()>).await
}

/// Carries out the plan. Returns the result of a switch of the data, and `None` after a move or a
/// failover, or if the volume keeps its data.
async fn carry_out(
    session: &mut Session,
    args: &UseArgs,
    plan: &UsePlan<'_>,
    services: &[Service],
) -> Result<Option<VolumeReinstated>> {
    let (volume, place) = (args.volume.clone(), &plan.place);
    let node = Some(place.node.clone()).filter(|node| !node.is_empty());
    let retired = match &plan.operation {
        Operation::Keep => {
            let waits = |service: &Service| {
                service
                    .service_status
                    .iter()
                    .any(|it| it.running_tasks == 0)
            };
            // Claiming the current copy again settles which copy counts. It also reopens a copy that an interrupted move or
            // switch has left closed.
            if plan.inventory.is_in_doubt || services.iter().any(waits) {
                claim::give(session, &volume, &place.node).await?;
            }
            return Ok(None);
        }
        Operation::Move => {
            let how = moves::MoveArgs {
                name: volume,
                node,
                ..Default::default()
            };
            return moves::run(session, &how).await.map(|()| None);
        }
        Operation::FailOver => {
            let done = standbys::fail_over(session, &volume, &place.node, args.force).await;
            return done.map(|()| None);
        }
        Operation::Claim => None,
        Operation::Reinstate { name } => Some(name.clone()),
        // The services run meanwhile, and a restore that fails changes nothing.
        Operation::Restore { id } => {
            let name = restored_name(plan.inventory, &plan.entry.id);
            let restored =
                backup::restore_as_retired(session, &volume, &[("id", id)], &name, node.as_deref())
                    .await;
            if restored.is_err() && node.is_some() {
                session.console.line_err(format!(
                    "volume {volume} is unchanged; if {} cannot store the backup, choose another host with --node",
                    place.host
                ));
            }
            restored?;
            Some(name)
        }
    };
    let backup = match &plan.operation {
        Operation::Restore { id } => Some(id.as_str()),
        _ => None,
    };
    if !plan.to_stop().is_empty() {
        let copy = retired.as_ref().unwrap_or(&volume);
        let query = [
            ("copy", copy.as_str()),
            ("node", &place.node),
            ("backup", backup.unwrap_or("")),
        ];
        if let Some(switched) = by_swarm::switch(session, &volume, &query).await? {
            let claimed_on = place.host.clone();
            return Ok(Some(VolumeReinstated {
                claimed_on,
                ..switched
            }));
        }
    }
    let switch = async |session: &mut Session| match &retired {
        Some(name) => reinstate(session, args, (name.as_str(), backup), place, false).await,
        None => {
            let claimed = claim::give(session, &volume, &place.node).await;
            claimed.map(|()| VolumeReinstated {
                claimed_on: place.host.clone(),
                ..VolumeReinstated::default()
            })
        }
    };
    let mut nodes = vec![place.node.as_str()];
    nodes.extend(plan.inventory.claim().map(|claim| claim.node_id.as_str()));
    let switched = services::while_stopped(session, plan.to_stop(), &nodes, switch).await;
    if switched.is_err() && matches!(plan.operation, Operation::Restore { .. }) {
        session.console.line_err(format!(
            "the restored files stay on {}: see 'starling volume copies {volume}'",
            place.host
        ));
    }
    switched
        .map(Some)
        .map_err(|error| explain(plan.entry, error))
}

/// Waits until the claim is in its place and the tasks run, and says so.
async fn observe(
    session: &mut Session,
    plan: &UsePlan<'_>,
    switched: Option<&VolumeReinstated>,
) -> Result<()> {
    let (volume, place) = (&plan.inventory.volume, &plan.place);
    let is_on = format!("volume {volume} is on {}", place.host);
    for warning in switched.iter().flat_map(|it| &it.warnings) {
        session.console.line_err(format!("WARNING: {warning}"));
    }
    if !place.node.is_empty() && switched.is_none_or(|it| !it.claimed_on.is_empty()) {
        let claims = poll(session, async |session: &mut Session| {
            moves::claims(session).await.map(Some)
        });
        let claims = claims.await?.ok_or(Error::Detached)?;
        if !claims
            .iter()
            .any(|it| it.volume == *volume && it.node_id == place.node)
        {
            return Err(Error::Failed(format!(
                "the claim of volume {volume} is not on {}: see 'starling volume copies {volume}'",
                place.host
            )));
        }
    }
    if plan.services.is_empty() {
        return session.console.line(is_on);
    }
    if let Some(why) = plan.obstacle() {
        return Err(Error::Failed(format!("{is_on}, but {why}")));
    }
    await_tasks(session, &is_on, &plan.services).await
}

/// Waits until the services run, and then prints a line that begins with `done` and says so.
pub(super) async fn await_tasks(
    session: &mut Session,
    done: &str,
    services: &[String],
) -> Result<()> {
    let aside = session.console.aside(false);
    let console = std::mem::replace(&mut session.console, aside);
    let names = services.iter().map(|name| (name.as_str(), false));
    let waited = wait_for_all(session, names.collect(), false).await;
    session.console = console;
    waited.map_err(|error| match error {
        Error::Failed(why) => Error::Failed(format!("{done}, but its tasks do not run\n{why}")),
        error => error,
    })?;
    let verb = if services.len() == 1 { "runs" } else { "run" };
    (session.console).line(format!("{done}, and {} {verb}", services.join(", ")))
}

/// The name under which `volume copies` lists the data that was replaced.
fn former_data(plan: &UsePlan<'_>, switched: &VolumeReinstated) -> Option<String> {
    let former = plan.inventory.current()?;
    match former.node == plan.place.node {
        true if switched.retired.is_empty() => None,
        true => Some(retired_id(&former.id, &switched.retired)),
        false => Some(former.id.clone()),
    }
}
