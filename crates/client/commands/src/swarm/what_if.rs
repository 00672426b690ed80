//! `swarm what-if`.

use api_types::what_if::{HostLoss, WhatIf};
use clap::Args;
use client::{Error, Result};
use console::session::Session;

pub(super) const HELP: &str = "\
Run this on a manager. It simulates that one host loses power and stays off, and changes nothing.
The times do not include pulls of images, or an application's own recovery.

Examples:
  starling swarm what-if
  starling swarm what-if w1
  starling swarm what-if --strict";

/// Flags of `swarm what-if`.
#[derive(Debug, Clone, Args)]
pub struct WhatIfArgs {
    /// Node name or ID (default: each node that is not down)
    #[arg(value_name = "NODE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    node: Option<String>,
    /// Exit with code 3 unless the swarm would recover by itself from each loss, and protected services have no files
    /// outside of their mounts
    #[arg(long)]
    strict: bool,
    /// Format the output: 'json', or a Go TEMPLATE such as '{{len .Hosts}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
}

fn needs_person(loss: &HostLoss) -> bool {
    loss.effects.iter().any(|effect| effect.needs_person)
}

pub(super) async fn run(session: &mut Session, args: &WhatIfArgs) -> Result<()> {
    let node = match args.node.as_deref() {
        Some("self") => Some(crate::tasks::node_id(session, "self").await?),
        other => other.map(str::to_owned),
    };
    let query = Vec::from_iter(node.as_deref().map(|node| ("node", node)));
    let answer: WhatIf = session.client.get("/swarm/what-if", &query).await?;
    let verdict = |loss: &HostLoss| match needs_person(loss) {
        true => "the swarm needs you:",
        false if loss.effects.is_empty() => "nothing stops.",
        false => "the swarm recovers by itself:",
    };
    super::print(
        session,
        args.format.as_deref(),
        &answer,
        &describe(&answer, verdict),
    )?;
    let failing = Vec::from_iter(
        answer
            .hosts
            .iter()
            .filter(|loss| needs_person(loss))
            .map(|loss| loss.host.as_str()),
    );
    if args.strict && !failing.is_empty() {
        return Err(Error::WouldFail(format!(
            "the swarm would not recover by itself from the loss of {}",
            failing.join(" or ")
        )));
    }
    if !args.strict {
        return Ok(());
    }
    if answer.unexamined > 0 {
        return Err(Error::WouldFail("some hosts were not examined".into()));
    }
    match crate::service::unmounted_data(session).await? {
        lines if lines.is_empty() => Ok(()),
        lines => Err(Error::WouldFail(format!(
            "a lost host could take files along that nothing protects:\n  {}",
            lines.join("\n  ")
        ))),
    }
}

/// The effects of each host, after its `verdict`, and then each remedy once.
pub fn describe(answer: &WhatIf, verdict: fn(&HostLoss) -> &'static str) -> String {
    let (mut lines, mut remedies) = (Vec::new(), Vec::new());
    for loss in &answer.hosts {
        lines.push(format!("If {} is lost, {}", loss.host, verdict(loss)));
        for effect in &loss.effects {
            lines.push(format!("  {}: {}", effect.summary, effect.reason));
            if !effect.remedy.is_empty() && !remedies.contains(&&effect.remedy) {
                remedies.push(&effect.remedy);
            }
        }
        lines.extend((loss.omitted > 0).then(|| format!("  and {} more", loss.omitted)));
    }
    lines.extend((!remedies.is_empty()).then(|| "What to change:".into()));
    lines.extend(remedies.iter().map(|remedy| format!("  {remedy}")));
    lines.extend(answer.notes.iter().map(|note| format!("Note: {note}")));
    if answer.unexamined > 0 {
        lines.push(format!(
            "The swarm is too large to examine all hosts at once, so {} are missing: name one.",
            answer.unexamined
        ));
    }
    lines.join("\n")
}
