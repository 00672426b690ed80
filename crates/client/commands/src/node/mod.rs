//! `node`: manages swarm nodes.

mod drain;
mod pretty;
mod reboot;
mod usage;

use crate::parse::lists::label;
use crate::plan::PlanFlags;
use crate::service::last_copies;
use crate::tasks::{self, PsFlags, node_id};
use api_types::Filters;
use api_types::starling::{Change, Drain};
use api_types::swarm::{Node, TlsInfo};
use api_types::system::Info;
use api_types::task::Task;
use clap::{Args, Subcommand};
use client::{BoxedFuture, DRY_RUN, Error, Result};
use console::inspect::{InspectFormat, Pretty, inspect_pretty};
use console::listing::{Format, Layout, Row, natural_order, row};
use console::session::{Session, filter_query, filters, object};
use console::table::capitalized;

const LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "ID"),
        ("Self", ""),
        ("Hostname", "HOSTNAME"),
        ("Status", "STATUS"),
        ("Availability", "AVAILABILITY"),
        ("ManagerStatus", "MANAGER STATUS"),
        ("EngineVersion", "ENGINE VERSION"),
        ("TLSStatus", "TLS STATUS"),
        ("Memory", "MEMORY"),
        ("Disk", "DISK"),
        ("Largest", "LARGEST"),
    ],
    table: r"{{.ID}} {{if .Self}}*{{else}} {{end}}\t{{.Hostname}}\t{{.Status}}\t{{.Availability}}\t{{.ManagerStatus}}\t{{.EngineVersion}}",
};

const WITH_USAGE: Layout = Layout {
    table: r"{{.Hostname}}\t{{.Status}}\t{{.Availability}}\t{{.Memory}}\t{{.Disk}}\t{{.Largest}}",
    ..LAYOUT
};

/// The subcommands for nodes.
#[derive(Debug, Clone, Subcommand)]
pub enum NodeCommand {
    /// List nodes in the swarm
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// Display detailed information on one or more nodes
    Inspect(InspectArgs),
    /// List tasks running on one or more nodes
    Ps(PsArgs),
    /// Update a node
    #[command(
        after_help = "Examples:\n  starling node update --availability drain w1\n  starling node update --label-add disk=ssd w1"
    )]
    Update(UpdateArgs),
    /// Remove one or more nodes from the swarm
    #[command(visible_alias = "remove")]
    Rm(RmArgs),
    /// Promote one or more nodes to manager in the swarm
    Promote(RoleArgs),
    /// Demote one or more nodes from manager in the swarm
    Demote(RoleArgs),
    /// Move all tasks off one or more nodes, and stop scheduling new ones there
    #[command(
        after_help = "Without options, the tasks of each service move as in its updates, and each stays until its successor has a node.\n\nExamples:\n  starling node drain --wait w1\n  starling node drain --wait --order stop-first w1"
    )]
    Drain(DrainArgs),
    /// Make one or more nodes available for tasks again
    Activate(ActivateArgs),
    /// Reboot hosts one at a time, while their services run elsewhere
    #[command(
        after_help = "A host obeys only if its daemon has a reboot-command.\n\nExamples:\n  starling node reboot --all --if-needed\n  starling node reboot --window 'CRON_TZ=Europe/Berlin 0 3 * * *'"
    )]
    Reboot(reboot::RebootArgs),
}

/// Flags of `node ls`.
#[derive(Debug, Clone, Default, Args)]
pub struct ListArgs {
    /// Filter by id=, name=, label=, node.label=, membership= or role=
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub filter: Vec<String>,
    /// Show the memory and disk in use, with the fields Memory, Disk and Largest
    #[arg(long, conflicts_with = "quiet")]
    pub usage: bool,
    #[command(flatten)]
    pub(crate) format: Format,
}

/// Flags of `node inspect`.
#[derive(Debug, Clone, Default, Args)]
pub struct InspectArgs {
    /// Node names or IDs; 'self' is the current node
    #[arg(required = true, value_name = "self|NODE")]
    pub nodes: Vec<String>,
    /// Print the information in a human friendly format
    #[arg(long)]
    pub pretty: bool,
    #[command(flatten)]
    pub(crate) format: InspectFormat,
}

/// Flags of `node ps`.
#[derive(Debug, Clone, Default, Args)]
pub struct PsArgs {
    /// Node names or IDs (default: the current node)
    #[arg(value_name = "NODE", default_value = "self")]
    pub nodes: Vec<String>,
    #[command(flatten)]
    pub(crate) flags: PsFlags,
}

/// Flags of `node update`.
#[derive(Debug, Clone, Default, Args)]
pub struct UpdateArgs {
    /// Node name or ID
    #[arg(value_name = "NODE")]
    pub node: String,
    /// Availability of the node: active, pause (no new tasks) or drain (no tasks)
    #[arg(long, value_name = "AVAILABILITY", value_parser = ["active", "pause", "drain"])]
    pub availability: Option<String>,
    /// Role of the node
    #[arg(long, value_name = "ROLE", value_parser = ["worker", "manager"])]
    pub role: Option<String>,
    /// Add or update a label (NAME=VALUE)
    #[arg(long, value_name = "LABEL", value_parser = label)]
    pub label_add: Vec<(String, String)>,
    /// Remove a label
    #[arg(long, value_name = "NAME")]
    pub label_rm: Vec<String>,
    #[command(flatten)]
    pub(crate) plan: PlanFlags,
}

/// Flags of `node drain`.
#[derive(Debug, Clone, Default, Args)]
pub struct DrainArgs {
    /// Node names or IDs
    #[arg(required = true, value_name = "NODE")]
    pub nodes: Vec<String>,
    /// Wait until the nodes run no task and the successors are running; fail if one finds no node or keeps failing
    #[arg(long)]
    pub wait: bool,
    /// Maximum number of tasks moved simultaneously per drained node, across all services, 0 for no such limit (default 0)
    #[arg(long, value_name = "N", value_parser = crate::parse::unsigned)]
    pub parallelism: Option<u64>,
    /// Whether a task stops before or after its replacement starts; stop-first also stops a task that cannot move (default: as
    /// in each service's updates)
    #[arg(long, value_name = "ORDER", value_parser = ["start-first", "stop-first"])]
    pub order: Option<String>,
    /// First move the nodes' claimed volumes to other nodes; drain only if all have moved
    #[arg(long, conflicts_with = "dry_run")]
    pub move_volumes: bool,
    /// Maximum time to wait, e.g. 10m (default: no limit)
    #[arg(long, value_name = "DURATION", value_parser = notation::units::parse_positive_duration, requires = "wait")]
    pub timeout: Option<i64>,
    #[command(flatten)]
    pub(crate) plan: PlanFlags,
}

/// Flags of `node activate`.
#[derive(Debug, Clone, Default, Args)]
pub struct ActivateArgs {
    /// Node names or IDs
    #[arg(required = true, value_name = "NODE")]
    pub nodes: Vec<String>,
}

/// Flags of `node rm`.
#[derive(Debug, Clone, Default, Args)]
pub struct RmArgs {
    /// Node names or IDs
    #[arg(required = true, value_name = "NODE")]
    pub nodes: Vec<String>,
    /// Force the removal of a node that is not down
    #[arg(short, long)]
    pub force: bool,
}

/// Flags of `node promote` and `node demote`.
#[derive(Debug, Clone, Default, Args)]
pub struct RoleArgs {
    /// Node names or IDs
    #[arg(required = true, value_name = "NODE")]
    pub nodes: Vec<String>,
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a NodeCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        match command {
            NodeCommand::Ls(args) => list(session, args).await,
            NodeCommand::Inspect(args) => {
                let pretty = args.pretty.then_some(pretty::node as Pretty);
                inspect_pretty(session, &args.nodes, &args.format, pretty, inspect_one).await
            }
            NodeCommand::Ps(args) => ps(session, args).await,
            NodeCommand::Update(args) => update(session, args).await,
            NodeCommand::Rm(args) => {
                let query: &[(&str, &str)] = if args.force { &[("force", "1")] } else { &[] };
                session
                    .each(&args.nodes, async |session: &mut Session, name: &str| {
                        let mut warnings = last_copies::warnings(&session.client, name).await;
                        warnings.extend(
                            crate::volume::claims::warnings_of_removal(session, name).await,
                        );
                        for warning in warnings {
                            session.console.line_err(format!("WARNING: {warning}"));
                        }
                        session
                            .client
                            .delete(&object("/nodes", name, "")?, query)
                            .await?;
                        Ok(name.to_owned())
                    })
                    .await
            }
            NodeCommand::Promote(args) => change_role(session, &args.nodes, "manager").await,
            NodeCommand::Demote(args) => change_role(session, &args.nodes, "worker").await,
            NodeCommand::Drain(args) => drain::drain(session, args).await,
            NodeCommand::Reboot(args) => reboot::run(session, args).await,
            NodeCommand::Activate(args) => {
                session
                    .each(&args.nodes, async |session: &mut Session, name: &str| {
                        let mut node = read(session, name).await?;
                        "active".clone_into(&mut node.spec.availability);
                        set_drain(&mut node, None);
                        write(session, &node).await?;
                        Ok(name.to_owned())
                    })
                    .await
            }
        }
    })
}

pub(crate) async fn inspect_one(session: &mut Session, name: &str) -> Result<bytes::Bytes> {
    let id = if name == "self" {
        node_id(session, name).await?
    } else {
        name.to_owned()
    };
    session
        .client
        .get_bytes(&object("/nodes", &id, "")?, &[])
        .await
}

async fn list(session: &mut Session, args: &ListArgs) -> Result<()> {
    let filters = filter_query(&filters(&args.filter)?);
    let query: Vec<(&str, &str)> = filters
        .iter()
        .map(|filters| ("filters", filters.as_str()))
        .collect();
    let mut nodes: Vec<Node> = session.client.get("/nodes", &query).await?;
    let info: Info = if nodes.is_empty() || args.format.quiet {
        Info::default()
    } else {
        session.client.get("/info", &[]).await?
    };
    nodes.sort_by(|a, b| natural_order(&a.description.hostname, &b.description.hostname));
    let mut rows = Vec::from_iter(nodes.iter().map(|node| node_row(node, &info)));
    // Other formats get no new field, so that `json` stays as it is.
    if args.usage
        || args
            .format
            .format
            .as_deref()
            .is_some_and(usage::is_named_in)
    {
        usage::add(session, nodes.iter().zip(&mut rows)).await?;
    }
    args.format.write(
        session,
        if args.usage { &WITH_USAGE } else { &LAYOUT },
        rows,
    )?;
    if session.console.terminal && args.format.is_table() {
        for line in absences(&nodes) {
            session.console.line(line)?;
        }
    }
    Ok(())
}

/// Describes what happens to the tasks of unavailable nodes. This is printed below the table on a terminal only, so
/// that scripts are unaffected.
fn absences(nodes: &[Node]) -> impl Iterator<Item = String> {
    let away = nodes
        .iter()
        .filter(|node| node.status.state != "ready" && !node.status.message.is_empty());
    away.map(|node| format!("{}: {}", node.description.hostname, node.status.message))
}

fn node_row(node: &Node, info: &Info) -> Row {
    let manager = match &node.manager_status {
        Some(status) if status.leader => "Leader".to_owned(),
        Some(status) if status.starling.as_ref().is_some_and(|it| it.locked) => "Locked".to_owned(),
        Some(status) => capitalized(&status.reachability),
        None => String::new(),
    };
    let root = info.swarm.cluster.as_ref().map(|cluster| &cluster.tls_info);
    let unknown = TlsInfo::default();
    let tls = match root {
        Some(root) if *root != unknown && node.description.tls_info != unknown => {
            if *root == node.description.tls_info {
                "Ready"
            } else {
                "Needs Rotation"
            }
        }
        _ => "Unknown",
    };
    row([
        ("ID", node.id.clone().into()),
        (
            "Self",
            (!node.id.is_empty() && node.id == info.swarm.node_id).into(),
        ),
        ("Hostname", node.description.hostname.clone().into()),
        ("Status", capitalized(&node.status.state).into()),
        ("Availability", capitalized(&node.spec.availability).into()),
        ("ManagerStatus", manager.into()),
        (
            "EngineVersion",
            node.description.engine.engine_version.clone().into(),
        ),
        ("TLSStatus", tls.into()),
    ])
}

async fn ps(session: &mut Session, args: &PsArgs) -> Result<()> {
    let asked = filters(&args.flags.filter)?;
    let mut found: Vec<Task> = Vec::new();
    let mut errors = Vec::new();
    for name in &args.nodes {
        let id = match node_id(session, name).await {
            Ok(id) => id,
            Err(err) if err.is_not_found() => {
                errors.push(err.to_string());
                continue;
            }
            Err(err) => return Err(err),
        };
        let mut wanted: Filters = asked.clone();
        wanted.add("node", id);
        let tasks: Vec<Task> = session
            .client
            .get("/tasks", &[("filters", &wanted.to_json())])
            .await?;
        found.extend(tasks);
    }
    if errors.len() < args.nodes.len() {
        tasks::write(session, found, &args.flags).await?;
    }
    if errors.is_empty() {
        Ok(())
    } else {
        Err(Error::Failed(errors.join("\n")))
    }
}

async fn read(session: &Session, name: &str) -> Result<Node> {
    let id = if name == "self" {
        node_id(session, name).await?
    } else {
        name.to_owned()
    };
    session.client.get(&object("/nodes", &id, "")?, &[]).await
}

async fn post(session: &Session, node: &Node, more: &[(&str, &str)]) -> Result<bytes::Bytes> {
    let version = node.version.index.to_string();
    let query = [more, &[("version", version.as_str())]].concat();
    let path = object("/nodes", &node.id, "/update")?;
    session.client.post(&path, &query, Some(&node.spec)).await
}

async fn write(session: &Session, node: &Node) -> Result<()> {
    post(session, node, &[]).await.map(drop)
}

/// Sets the node's drain settings. `None` clears earlier settings, and adds nothing to a spec that has none.
fn set_drain(node: &mut Node, drain: Option<Drain>) {
    match drain {
        Some(drain) => node.spec.starling.get_or_insert_default().drain = Change::Set(drain),
        None => {
            if let Some(ours) = &mut node.spec.starling {
                ours.drain = Change::Clear;
            }
        }
    }
}

async fn update(session: &mut Session, args: &UpdateArgs) -> Result<()> {
    let mut node = read(session, &args.node).await?;
    if let Some(availability) = &args.availability {
        node.spec.availability.clone_from(availability);
    }
    if let Some(role) = &args.role {
        node.spec.role.clone_from(role);
    }
    for name in &args.label_rm {
        if node.spec.labels.remove(name).is_none() {
            return Err(Error::usage(format!(
                "key {name} doesn't exist in node's labels"
            )));
        }
    }
    node.spec.labels.extend(args.label_add.iter().cloned());
    if args.plan.dry_run {
        let answer = post(session, &node, &[DRY_RUN]).await?;
        let of = format!("a change of node {}", args.node);
        return args
            .plan
            .write(session, &answer, &of, |_| String::new())
            .await;
    }
    write(session, &node).await?;
    if args.availability.as_deref() == Some("drain") {
        crate::volume::claims::warn_of_drain(session, &node.id).await;
    }
    session.console.line(&args.node)
}

async fn change_role(session: &mut Session, nodes: &[String], role: &str) -> Result<()> {
    for name in nodes {
        let mut node = read(session, name).await?;
        if node.spec.role == role {
            session
                .console
                .line(format!("Node {name} is already a {role}."))?;
            continue;
        }
        role.clone_into(&mut node.spec.role);
        write(session, &node).await?;
        let done = if role == "manager" {
            "promoted to a manager"
        } else {
            "demoted"
        };
        session.console.line(format!(
            "{} {name} {done} in the swarm.",
            if role == "manager" { "Node" } else { "Manager" }
        ))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use api_types::swarm::ManagerStatus;

    #[test]
    fn nodes_that_are_away_say_what_becomes_of_their_tasks() {
        let node = |name: &str, state: &str, message: &str| {
            let mut node = Node::default();
            node.description.hostname = name.into();
            node.status.state = state.into();
            node.status.message = message.into();
            node
        };
        let nodes = [
            node("w1", "disconnected", "the daemon was stopped"),
            node("w2", "ready", "x"),
            node("w3", "down", ""),
        ];
        let lines: Vec<String> = absences(&nodes).collect();
        assert_eq!(lines, ["w1: the daemon was stopped"]);
    }

    #[test]
    fn the_current_node_has_a_star() {
        let node = |id: &str, status: Option<ManagerStatus>| {
            let mut node = Node {
                id: id.into(),
                manager_status: status,
                ..Node::default()
            };
            node.description.hostname = format!("host-{id}");
            node.status.state = "ready".into();
            node.spec.availability = "drain".into();
            node
        };
        let mut info = Info::default();
        info.swarm.node_id = "a".into();
        let rows = vec![
            node_row(
                &node(
                    "a",
                    Some(ManagerStatus {
                        leader: true,
                        ..ManagerStatus::default()
                    }),
                ),
                &info,
            ),
            node_row(
                &node(
                    "b",
                    Some(ManagerStatus {
                        reachability: "reachable".into(),
                        ..ManagerStatus::default()
                    }),
                ),
                &info,
            ),
            node_row(&node("c", None), &info),
        ];
        let text = Format::default().render(&LAYOUT, rows).unwrap();
        let expected = [
            "ID        HOSTNAME   STATUS    AVAILABILITY   MANAGER STATUS   ENGINE VERSION",
            "a *       host-a     Ready     Drain          Leader           ",
            "b         host-b     Ready     Drain          Reachable        ",
            "c         host-c     Ready     Drain                           ",
            "",
        ];
        assert_eq!(text, expected.join("\n"));
    }
}
