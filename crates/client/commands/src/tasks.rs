//! Tables of tasks: `service ps` and `node ps`.

use crate::resolver::Resolver;
use api_types::Timestamp;
use api_types::swarm::Node;
use api_types::system::Info;
use api_types::task::Task;
use client::{BoxedFuture, Result};
use console::listing::{Format, Layout, Row, natural_order, row};
use console::reference;
use console::session::{Session, object};
use console::table::{capitalized, ellipsis, short_id};
use notation::units::human_duration;

/// The maximum width of the ERROR column without `--no-trunc`.
const ERROR_WIDTH: usize = 30;

const LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Image", "IMAGE"),
        ("Node", "NODE"),
        ("DesiredState", "DESIRED STATE"),
        ("CurrentState", "CURRENT STATE"),
        ("Error", "ERROR"),
        ("Ports", "PORTS"),
    ],
    table: r"{{.ID}}\t{{.Name}}\t{{.Image}}\t{{.Node}}\t{{.DesiredState}}\t{{.CurrentState}}\t{{.Error}}\t{{.Ports}}",
};

/// Flags of both commands.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct PsFlags {
    /// Filter by id=, name=, node=, label= or desired-state=
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub filter: Vec<String>,
    /// Do not map IDs to names
    #[arg(long)]
    pub no_resolve: bool,
    /// Do not truncate output
    #[arg(long)]
    pub no_trunc: bool,
    /// The output format.
    #[command(flatten)]
    pub format: Format,
}

/// Resolves a filter's value. `node=self` means the current node.
pub(crate) async fn node_reference(session: &Session, filter: &str, value: &str) -> Result<String> {
    if filter == "node" {
        node_id(session, value).await
    } else {
        Ok(value.to_owned())
    }
}

/// Resolves a node's name or ID to its ID. `self` is the current node.
pub async fn node_id(session: &Session, name: &str) -> Result<String> {
    if name == "self" {
        let info: Info = session.client.get("/info", &[]).await?;
        if info.swarm.node_id.is_empty() || !info.swarm.control_available {
            // Let the daemon return its own error for a node that is not a manager.
            let _: Vec<Node> = session.client.get("/nodes", &[]).await?;
        }
        session.client.require_own_host("the node 'self'")?;
        return Ok(info.swarm.node_id);
    }
    let node: Node = session
        .client
        .get(&object("/nodes", name, "")?, &[])
        .await?;
    Ok(node.id)
}

struct Line {
    name: String,
    node: String,
    is_node_down: bool,
    task: Task,
}

/// Returns whether the swarm has shut a task down. Such a task may be newer than the running one, as after a rollback.
fn is_given_up(task: &Task) -> bool {
    matches!(task.desired_state.as_str(), "shutdown" | "remove")
}

/// Prints the table by slot: the slot's current task first, then the others indented, newest first.
pub fn write<'a>(
    session: &'a mut Session,
    tasks: Vec<Task>,
    flags: &'a PsFlags,
) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let mut resolver = Resolver::new(flags.no_resolve);
        let mut lines = Vec::new();
        for task in tasks {
            let name = slot_name(session, &mut resolver, &task).await?;
            let node = resolver.node(session, &task.node_id).await?;
            let is_node_down = resolver.is_down(session, &task.node_id).await?;
            lines.push(Line {
                name,
                node,
                is_node_down,
                task,
            });
        }
        lines.sort_by(|a, b| {
            natural_order(&a.name, &b.name)
                .then_with(|| is_given_up(&a.task).cmp(&is_given_up(&b.task)))
                .then_with(|| b.task.created_at.cmp(&a.task.created_at))
        });
        let now = Timestamp::now();
        let rows = (0..lines.len()).map(|index| {
            let again =
                index > 0 && lines[index - 1].name == lines[index].name && flags.format.is_table();
            // Scripts need the full IDs.
            task_row(
                &lines[index],
                again,
                flags.no_trunc || flags.format.quiet,
                now,
            )
        });
        flags.format.write(session, &LAYOUT, rows.collect())
    })
}

/// `web.3`, and `web.NODE` for the task of a global service.
pub async fn slot_name(session: &Session, resolver: &mut Resolver, task: &Task) -> Result<String> {
    let service = resolver.service(session, &task.service_id).await?;
    Ok(match slot(session, resolver, task).await? {
        Some(slot) => format!("{service}.{slot}"),
        None => format!("{service}.{}", task.node_id),
    })
}

/// Returns a task's slot number as in its container's name, or `None` if its slot is its node. The API numbers job
/// slots from 0 and omits the 0.
pub async fn slot(session: &Session, resolver: &mut Resolver, task: &Task) -> Result<Option<i64>> {
    if task.job_iteration.is_none() {
        return Ok(Some(task.slot).filter(|slot| *slot != 0));
    }
    let numbered = task.slot != 0
        || resolver
            .is_replicated_job(session, &task.service_id)
            .await?;
    Ok(numbered.then_some(task.slot + 1))
}

fn current_state(line: &Line, now: Timestamp) -> String {
    let status = &line.task.status;
    // The API has no such state, and keeps the last one that the node reported.
    if line.is_node_down && status.state == "running" {
        return "Unknown (node down)".to_owned();
    }
    let age = human_duration(now.since(status.timestamp)).to_lowercase();
    let unready = if status.unready { " (unready)" } else { "" };
    format!("{} {age} ago{unready}", capitalized(&status.state))
}

fn task_row(line: &Line, again: bool, no_trunc: bool, now: Timestamp) -> Row {
    let task = &line.task;
    let image = task
        .spec
        .container_spec
        .as_ref()
        .map_or("", |container| &container.image);
    let error = if no_trunc {
        task.status.err.clone()
    } else {
        ellipsis(&task.status.err, ERROR_WIDTH)
    };
    let ports = task.status.port_status.ports.iter().map(|port| {
        let address = if port.host_ip.is_empty() {
            "*"
        } else {
            &port.host_ip
        };
        let socket_address =
            crate::container::socket_address(address, &port.published_port.to_string());
        format!("{socket_address}->{}/{}", port.target_port, port.protocol)
    });
    row([
        (
            "ID",
            if no_trunc {
                task.id.clone()
            } else {
                short_id(&task.id)
            }
            .into(),
        ),
        (
            "Name",
            format!("{}{}", if again { r" \_ " } else { "" }, line.name).into(),
        ),
        (
            "Image",
            if no_trunc {
                image.to_owned()
            } else {
                reference::display(image)
            }
            .into(),
        ),
        ("Node", line.node.clone().into()),
        ("DesiredState", capitalized(&task.desired_state).into()),
        ("CurrentState", current_state(line, now).into()),
        (
            "Error",
            if error.is_empty() {
                String::new()
            } else {
                format!("\"{error}\"")
            }
            .into(),
        ),
        ("Ports", ports.collect::<Vec<_>>().join(",").into()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use api_types::task::{ContainerSpec, TaskSpec, TaskStatus};

    #[test]
    fn a_line() {
        let now = Timestamp::new(1_000_000, 0);
        let status = TaskStatus {
            state: "failed".into(),
            timestamp: Timestamp::new(999_995, 0),
            err: "task: non-zero exit (1): and much more than that".into(),
            ..TaskStatus::default()
        };
        let spec = TaskSpec {
            container_spec: Some(ContainerSpec {
                image: "nginx:1@sha256:aa".into(),
                ..ContainerSpec::default()
            }),
            ..TaskSpec::default()
        };
        let task = Task {
            id: "0123456789abcdef".into(),
            spec,
            status,
            desired_state: "shutdown".into(),
            ..Task::default()
        };
        let line = Line {
            name: "web.1".into(),
            node: "h1".into(),
            is_node_down: true,
            task,
        };
        let mut lost = Line {
            name: String::new(),
            node: String::new(),
            is_node_down: true,
            task: line.task.clone(),
        };
        lost.task.status.state = "running".into();
        assert_eq!(current_state(&lost, now), "Unknown (node down)");
        let check = |again: bool, no_trunc: bool, expected: &str| {
            let format = Format {
                format: Some(LAYOUT.table.to_owned()),
                quiet: false,
            };
            assert_eq!(
                format
                    .render(&LAYOUT, vec![task_row(&line, again, no_trunc, now)])
                    .unwrap(),
                expected
            );
        };
        check(
            true,
            false,
            "0123456789ab\t \\_ web.1\tnginx:1\th1\tShutdown\tFailed 5 seconds ago\t\"task: non-zero exit (1): and …\"\t\n",
        );
        check(
            false,
            true,
            "0123456789abcdef\tweb.1\tnginx:1@sha256:aa\th1\tShutdown\tFailed 5 seconds ago\t\"task: non-zero exit (1): and much more than that\"\t\n",
        );
    }
}
