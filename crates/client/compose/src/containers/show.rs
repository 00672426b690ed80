//! Prints a plan for the user, with one line per object.

use std::fmt;

use super::{Action, UpPlan};

impl fmt::Display for UpPlan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut line = |verb: &str, kind: &str, name: &str, why: &str| {
            let colon = if why.is_empty() { "" } else { ": " };
            writeln!(out, "{verb:<8} {kind} {name}{colon}{why}")
        };
        for (container, why) in &self.removals {
            line("remove", "container", container.name(), why)?;
        }
        for (container, why) in &self.stops {
            line("stop", "container", container.name(), why)?;
        }
        for step in &self.networks {
            match step.changes.join(", ").as_str() {
                "" => line("create", "network", &step.request.name, "")?,
                keys => line(
                    "recreate",
                    "network",
                    &step.request.name,
                    &format!("{keys} changed"),
                )?,
            }
        }
        for volume in &self.volumes {
            line("create", "volume", &volume.name, "")?;
        }
        for step in self.steps.values().flatten() {
            let mut reasons = step.reasons.clone();
            let verb = match step.action {
                Action::Keep => "keep",
                Action::Create => "create",
                Action::Start => "start",
                Action::Unpause => "unpause",
                Action::Restart => "restart",
                Action::Recreate | Action::StartFirst => "recreate",
            };
            match (step.action, &step.old, &step.successor) {
                (_, _, Some(new)) => reasons.push(format!("{} takes over", new.name)),
                (Action::StartFirst, ..) => reasons.push("the new one starts first".to_owned()),
                (_, Some(old), _) if old.name() != step.name => {
                    reasons.push(format!("it was {}", old.name()))
                }
                _ => {}
            }
            line(verb, "container", &step.name, &reasons.join("; "))?;
        }
        Ok(())
    }
}
