//! Dry runs. The daemon runs its control loops on a copy of the state, and the client prints the result.

use crate::resolver::Resolver;
use api_types::routing::route_name;
use api_types::starling::{Difference, DryRunPlan, PlannedReplacement, PlannedTask};
use bytes::Bytes;
use clap::Args;
use client::{BoxedFuture, Error, Result};
use console::session::Session;
use console::table::align;
use console::template::{Missing, Template, unescape};
use serde_json::Value;

/// Longer spec values are truncated in the text format, unless that would hide their difference. JSON has them whole.
const VALUE_WIDTH: usize = 60;

/// Flags of the commands that support a dry run.
#[derive(Debug, Clone, Default, Args)]
pub struct PlanFlags {
    /// Only show which tasks would start, stop and move. The exit code is 3 if a task would find no node or the update
    /// would fail
    #[arg(long)]
    pub dry_run: bool,
    /// Format the dry run's output: 'json', or a Go TEMPLATE such as '{{len .Replace}}'
    #[arg(long, value_name = "FORMAT", requires = "dry_run")]
    pub format: Option<String>,
}

impl PlanFlags {
    /// Prints a plan in the requested format. `of` describes the change, and `apply` explains how to apply it.
    pub async fn write(
        &self,
        session: &mut Session,
        answer: &Bytes,
        of: &str,
        apply: impl FnOnce(&DryRunPlan) -> String,
    ) -> Result<()> {
        let wrong = |why: api_types::DecodeError| Error::Answer {
            path: "the dry run".to_owned(),
            why: why.to_string(),
        };
        let plan: DryRunPlan = api_types::from_json(answer).map_err(wrong)?;
        match self.format.as_deref().filter(|format| !format.is_empty()) {
            Some("json") => session
                .console
                .verbatim(String::from_utf8_lossy(answer).trim_end())?,
            Some(template) => {
                let value: Value = api_types::from_json(answer).map_err(wrong)?;
                let template = Template::parse(&unescape(template))?;
                session
                    .console
                    .verbatim(template.render(&value, Missing::Empty)?)?;
            }
            None => {
                let text = text(session, &plan, of, &apply(&plan)).await?;
                session.console.text(&text)?;
            }
        }
        match plan.unplaced.len() {
            0 if plan.fails => Err(Error::WouldFail("the update would not succeed".to_owned())),
            0 => Ok(()),
            1 => Err(Error::WouldFail("1 task would find no node".to_owned())),
            count => Err(Error::WouldFail(format!(
                "{count} tasks would find no node"
            ))),
        }
    }
}

/// Renders the plan as text.
async fn text(session: &Session, plan: &DryRunPlan, of: &str, apply: &str) -> Result<String> {
    let mut out = format!("Plan for {of}; nothing was changed.\n");
    if !plan.diff.is_empty() {
        out.push_str("\nSpec:\n");
        for difference in &plan.diff {
            out.push_str(&format!("  {}\n", changed(difference)));
        }
    }
    out.push_str("\nTasks:\n");
    out.push_str(&tasks(session, plan).await?);
    out.push_str(&format!("  {}\n", summary(plan)));
    if !plan.notes.is_empty() {
        out.push_str("\nNotes:\n");
        for note in &plan.notes {
            out.push_str(&format!("  {note}\n"));
        }
    }
    if !apply.is_empty() {
        out.push_str(&format!("\n{apply}\n"));
    }
    Ok(out)
}

/// Formats a difference on one line.
pub fn changed(difference: &Difference) -> String {
    let Difference { path, old, new } = difference;
    // The name of a secret or config comes last in its reference, where it would be cut off.
    let field = path.strip_prefix("TaskTemplate.ContainerSpec.");
    if matches!(field, Some("Secrets" | "Configs")) {
        return crate::going_back::described(difference);
    }
    // The options at the end of a route decide who may use it.
    let is_route = path.strip_prefix("Labels.").and_then(route_name).is_some();
    let short = |value: &Value| match is_route {
        true => value.to_string(),
        false => console::table::ellipsis(&value.to_string(), VALUE_WIDTH),
    };
    match (old.is_null(), new.is_null()) {
        (true, _) => format!("+ {path}: {}", short(new)),
        (_, true) => format!("- {path}: {}", short(old)),
        // The two sides of a difference are equal only if their values were redacted.
        _ if old == new => format!("~ {path}: {} (the hidden value changes)", short(new)),
        _ if short(old) == short(new) => format!("~ {path}: {old} -> {new}"),
        _ => format!("~ {path}: {} -> {}", short(old), short(new)),
    }
}

/// Describes what a dry run would do to tasks.
pub fn tasks<'a>(session: &'a Session, plan: &'a DryRunPlan) -> BoxedFuture<'a, String> {
    Box::pin(async move {
        let mut resolver = Resolver::new(false);
        let mut lines = String::new();
        for replacement in &plan.replace {
            let old = &replacement.old;
            let name = slot_name(session, &mut resolver, old).await?;
            let from = node_name(session, &mut resolver, &old.node_id).await?;
            let to = node_name(session, &mut resolver, &replacement.new_node_id).await?;
            let verb = if moves(replacement) {
                "move"
            } else {
                "replace"
            };
            lines.push_str(&format!("  {verb}\t{name}\t{from} -> {to}\n"));
        }
        for (verb, list) in [("start", &plan.start), ("stop", &plan.stop)] {
            for task in list {
                let name = slot_name(session, &mut resolver, task).await?;
                let node = node_name(session, &mut resolver, &task.node_id).await?;
                lines.push_str(&format!("  {verb}\t{name}\ton {node}\n"));
            }
        }
        for unplaced in &plan.unplaced {
            let slot = match unplaced.slot {
                0 => String::new(),
                slot => format!(".{slot}"),
            };
            lines.push_str(&format!(
                "  no node\t{}{slot}\t{}\n",
                unplaced.service_name, unplaced.reason
            ));
        }
        Ok(align(&lines))
    })
}

/// `web.3`, and `web.h1` for the task of a global service on h1.
async fn slot_name(
    session: &Session,
    resolver: &mut Resolver,
    task: &PlannedTask,
) -> Result<String> {
    let slot = match task.slot {
        0 => node_name(session, resolver, &task.node_id).await?,
        slot => slot.to_string(),
    };
    Ok(format!("{}.{slot}", task.service_name))
}

async fn node_name(session: &Session, resolver: &mut Resolver, id: &str) -> Result<String> {
    if id.is_empty() {
        Ok("(no node)".to_owned())
    } else {
        resolver.node(session, id).await
    }
}

/// Returns whether the replacement runs on another node. A task that finds no node does not count as moved.
fn moves(replacement: &PlannedReplacement) -> bool {
    let (from, to) = (&replacement.old.node_id, &replacement.new_node_id);
    !from.is_empty() && !to.is_empty() && from != to
}

fn summary(plan: &DryRunPlan) -> String {
    let moves = plan.replace.iter().filter(|one| moves(one)).count();
    format!(
        "{} to replace, {moves} to move, {} to start, {} to stop, {} without a node, {} unchanged",
        plan.replace.len() - moves,
        plan.start.len(),
        plan.stop.len(),
        plan.unplaced.len(),
        plan.unchanged
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn differences() {
        let check = |old: Value, new: Value, expected: &str| {
            let difference = Difference {
                path: "A.B".into(),
                old,
                new,
            };
            assert_eq!(changed(&difference), expected);
        };
        check(json!("a"), json!("b"), r#"~ A.B: "a" -> "b""#);
        check(json!(null), json!(["x"]), r#"+ A.B: ["x"]"#);
        check(json!(1), json!(null), "- A.B: 1");
        check(
            json!(null),
            json!("x".repeat(100)),
            &format!("+ A.B: \"{}…", "x".repeat(58)),
        );
        let [old, new] = ["1", "2"].map(|end| json!("x".repeat(70) + end));
        let whole = format!("~ A.B: {old} -> {new}");
        check(old, new, &whole);
    }

    #[test]
    fn a_changed_secret_is_not_shown_as_two_equal_texts() {
        let line = |field: &str, old: Value, new: Value| {
            let path = format!("TaskTemplate.ContainerSpec.{field}");
            changed(&Difference { path, old, new })
        };
        let file = json!({"Name": "password", "UID": "0", "GID": "0", "Mode": 292});
        for (field, key) in [("Secrets", "SecretName"), ("Configs", "ConfigName")] {
            let used = |name: &str| json!([{"File": file, key: name}]);
            assert_eq!(
                line(field, used("key"), used("key.v2")),
                format!(r#"~ TaskTemplate.ContainerSpec.{field}: ["key"] -> ["key.v2"]"#)
            );
        }
        assert_eq!(
            line("Env", json!(["KEY=..."]), json!(["KEY=..."])),
            r#"~ TaskTemplate.ContainerSpec.Env: ["KEY=..."] (the hidden value changes)"#
        );
    }

    #[test]
    fn counts() {
        let task = |node: &str| PlannedTask {
            node_id: node.into(),
            ..PlannedTask::default()
        };
        let replace = |from: &str, to: &str| api_types::starling::PlannedReplacement {
            old: task(from),
            new_node_id: to.into(),
        };
        let plan = DryRunPlan {
            replace: vec![replace("a", "a"), replace("a", "b"), replace("a", "")],
            start: vec![task("a")],
            unchanged: 3,
            ..DryRunPlan::default()
        };
        assert_eq!(
            summary(&plan),
            "2 to replace, 1 to move, 1 to start, 0 to stop, 0 without a node, 3 unchanged"
        );
    }
}
