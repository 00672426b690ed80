//! Dry-runs a deploy, in one request for all its services.

use client::{DRY_RUN, Error, Result};
use std::collections::BTreeMap;

use api_types::starling::DryRunPlan as Outcome;
use api_types::swarm_images::{IMAGE_ID, ImageNote};
use api_types::what_if::WhatIf;
use compose::Warning;
use compose::stack::protect::Report;
use compose::stack::{self, Action, DeployPlan, Step};
use serde_json::json;

use super::survey::Survey;
use super::write::{self, Notes};
use super::{DeployArgs, about};
use crate::project::invalid;
use commands::plan;
use console::session::Session;
use notation::reason::ImageReason;

/// The path of the difference with which a dry run reports changed credentials.
const CREDENTIALS: &str = "RegistryAuth";

/// The dry run results of the services that must be written, by name.
pub(super) type Outcomes = BTreeMap<String, Outcome>;

/// What a dry run says about several services.
#[derive(Default)]
pub(super) struct Whole {
    pub(super) warnings: Vec<String>,
    /// Only with `--dry-run`.
    pub(super) worse: Option<WhatIf>,
    /// Why the stack's writes would wait for its standbys, or an empty text.
    pub(super) open_exit: Option<String>,
}

/// Credentials expire, so new ones justify an update, but not another run of a job.
fn may_renew(args: &DeployArgs, survey: &Survey, step: &Step) -> bool {
    let current = survey.found.service(&step.spec.name);
    args.with_registry_auth && current.is_some_and(|it| it.job_status.is_none())
}

/// Whether the service may have to be written. Only the manager knows whether a tag still means the image that it is pinned to.
fn may_change(args: &DeployArgs, survey: &Survey, step: &Step) -> bool {
    let container = step.spec.task_template.container_spec.as_ref();
    let may_move = args.follows_tags() && container.is_some_and(|it| !it.image.contains('@'));
    step.action != Action::Keep || may_move || may_renew(args, survey, step)
}

/// Returns the answer for each of `steps`.
async fn try_services(
    session: &Session,
    args: &DeployArgs,
    (survey, plan): (&Survey, &DeployPlan),
    steps: &[&Step],
    after: Option<u64>,
) -> Result<(Vec<Outcome>, Whole)> {
    let mut whole = Whole::default();
    let check_orphans = || match args.prune {
        true => Ok(()),
        false => stack::ensure_no_orphan_is_joined(plan, &survey.found).map_err(invalid),
    };
    if let Some(after) = after.filter(|_| args.dry_run || !steps.is_empty())
        && let Some(answer) = write::try_whole(session, args, (survey, plan), steps, after).await?
    {
        (whole.warnings, whole.worse) = (answer.warnings, answer.worse);
        whole.open_exit = answer.open_exit;
        let plans = Vec::from_iter(answer.services.into_iter().filter_map(|it| it.plan));
        if plans.len() == steps.len() {
            if answer.unrecorded.is_some() {
                check_orphans()?;
            }
            return Ok((plans, whole));
        }
    }
    // The stack is too large for one request, or the leader runs 0.7.0.
    check_orphans()?;
    let mut plans = Vec::new();
    for step in steps {
        let spec = step.trial_alone(&survey.found);
        plans.push(write::send(session, args, survey, &spec, &[DRY_RUN]).await?);
    }
    Ok((plans, whole))
}

/// Fails with the first change that the daemon would reject. `after` is the last revision, if the swarm keeps revisions.
pub(super) async fn try_all(
    session: &Session,
    args: &DeployArgs,
    survey: &Survey,
    plan: &DeployPlan,
    after: Option<u64>,
) -> Result<(Outcomes, Whole)> {
    for network in &survey.networks {
        session
            .client
            .post("/networks/create", &[DRY_RUN], Some(network))
            .await
            .map_err(about("network", &network.name))?;
    }
    for write in &survey.secrets_and_configs.writes {
        write.send(session, &[DRY_RUN]).await?;
    }
    let steps = Vec::from_iter(plan.steps.iter().filter(|it| may_change(args, survey, it)));
    let (answers, mut whole) = try_services(session, args, (survey, plan), &steps, after).await?;
    let mut outcomes = Outcomes::new();
    for (step @ Step { action, spec, .. }, mut outcome) in steps.into_iter().zip(answers) {
        let counts_credentials = may_renew(args, survey, step) || *action != Action::Keep;
        outcome
            .diff
            .retain(|it| it.path == IMAGE_ID || (it.path == CREDENTIALS && counts_credentials));
        match action {
            Action::Keep if outcome.diff.is_empty() => {
                // No update follows that could warn of this.
                let sent = outcome.image_note.as_ref();
                let mut notes = outcome.notes.iter();
                let kept =
                    notes.find(|it| ImageNote::reason_of(it, sent) == Some(ImageReason::Kept));
                if let Some(note) = kept {
                    let warning = format!("WARNING: {}: {note}", spec.name);
                    session.console.warn(warning);
                }
                continue;
            }
            Action::Update(differences) => outcome.diff.extend(differences.clone()),
            _ => {}
        }
        outcomes.insert(spec.name.clone(), outcome);
    }
    (whole.warnings).retain(|it| outcomes.values().all(|known| !known.notes.contains(it)));
    Ok((outcomes, whole))
}

/// Names the services that will wait for one that finds no node.
pub(super) fn waits(plan: &DeployPlan, outcomes: &Outcomes) -> Vec<Warning> {
    let unplaced = outcomes.iter().filter(|it| !it.1.unplaced.is_empty());
    let mut blocked: Vec<&String> = unplaced.map(|it| it.0).collect();
    let mut warnings = Vec::new();
    // Steps come after those that they depend on.
    for Step { spec, .. } in plan
        .steps
        .iter()
        .filter(|it| outcomes.contains_key(&it.spec.name))
    {
        let needs = spec.starling.iter().filter_map(|it| it.depends_on.value());
        if let Some(on) = needs.flatten().find(|on| blocked.contains(&&on.service)) {
            warnings.push(Warning {
                about: format!("service {}", spec.name),
                message: format!(
                    "it will wait for {} (depends_on), which cannot start all its tasks",
                    on.service
                ),
            });
            blocked.push(&spec.name);
        }
    }
    warnings
}

/// Fails if a new service could start nowhere, or a service lacks the source of a bind.
pub(super) fn ensure_all_can_start(plan: &DeployPlan, outcomes: &Outcomes) -> Result<()> {
    for Step { action, spec, .. } in &plan.steps {
        let Some(outcome) = outcomes.get(&spec.name).filter(|it| it.fails) else {
            continue;
        };
        let containers = spec.task_template.container_spec.iter();
        let has_bind = containers
            .flat_map(|it| &it.mounts)
            .any(|it| it.kind == "bind");
        // A service that is removed may make room.
        let has_no_node =
            *action == Action::Create && outcome.start.is_empty() && plan.orphans.is_empty();
        let why = match outcome.unplaced.first() {
            Some(task) if has_no_node => task.reason.clone(),
            None if has_bind => outcome.notes.join("\n"),
            _ => continue,
        };
        return Err(Error::Failed(format!(
            "service {} would fail to run, and nothing was changed: {why}",
            spec.name
        )));
    }
    Ok(())
}

/// What a dry run shows besides the steps.
pub(super) struct Findings<'a> {
    pub(super) report: &'a Report,
    /// The keys of the services whose images would be built.
    pub(super) builds: &'a [String],
    /// As they were printed.
    pub(super) warnings: Vec<String>,
    pub(super) worse: Option<&'a WhatIf>,
}

/// `--dry-run`.
pub(super) async fn show(
    session: &mut Session,
    args: &DeployArgs,
    survey: &Survey,
    plan: &DeployPlan,
    outcomes: &Outcomes,
    found: Findings<'_>,
) -> Result<()> {
    match args.format {
        Some(_) => {
            (session.console).verbatim(json(args, survey, plan, outcomes, found).to_string())?
        }
        None => {
            let text = text(session, args, survey, plan, outcomes, &found).await?;
            session.console.text(&text)?;
        }
    }
    let failing: Vec<&str> = outcomes
        .iter()
        .filter(|it| it.1.fails)
        .map(|it| it.0.as_str())
        .collect();
    match failing.is_empty() {
        true => Ok(()),
        false => Err(Error::WouldFail(format!(
            "would fail to run: {}",
            failing.join(", ")
        ))),
    }
}

fn json(
    args: &DeployArgs,
    survey: &Survey,
    plan: &DeployPlan,
    outcomes: &Outcomes,
    found: Findings<'_>,
) -> serde_json::Value {
    let change = |kind: &str, name: &str, action: &str| json!({"Kind": kind, "Name": name, "Action": action});
    let builds = found.builds.iter().map(|key| change("image", key, "build"));
    let networks = survey
        .networks
        .iter()
        .map(|it| change("network", &it.name, "create"));
    let secrets = survey.secrets_and_configs.writes.iter().map(|it| {
        let action = it.current.as_ref().map_or("create", |_| "update");
        change(it.kind.name(), &it.spec.name, action)
    });
    let removed = plan.orphans.iter().filter(|_| args.prune);
    let removed = removed.map(|name| change("service", name, "remove"));
    let services = plan.steps.iter().map(|Step { action, spec, .. }| {
        let outcome = outcomes.get(&spec.name);
        let mut step = change(
            "service",
            &spec.name,
            match action {
                Action::Create => "create",
                _ => outcome.map_or("keep", |_| "update"),
            },
        );
        step["Plan"] = json!(outcome);
        step
    });
    let notes = super::warnings::merged(outcomes.values().flat_map(|it| it.notes.clone()));
    json!({
        "Stack": args.stack,
        "Decisions": found.report.decisions,
        "Summary": found.report.summary,
        "Differences": found.report.changes,
        "Warnings": ([found.warnings, notes].concat()),
        "Changes": Vec::from_iter(builds.chain(networks).chain(secrets).chain(removed).chain(services)),
        "Worse": found.worse,
        "Fails": outcomes.values().any(|it| it.fails),
    })
}

async fn text(
    session: &mut Session,
    args: &DeployArgs,
    survey: &Survey,
    plan: &DeployPlan,
    outcomes: &Outcomes,
    found: &Findings<'_>,
) -> Result<String> {
    let mut text = format!(
        "Plan for the stack {}; nothing was changed.\n\n{}",
        args.stack,
        super::protect::table(found.report, &args.advice)
    );
    text.extend(
        found
            .builds
            .iter()
            .map(|key| format!("build the image of {key}\n")),
    );
    for network in &survey.networks {
        text += &format!("create network {}\n", network.name);
    }
    for write in &survey.secrets_and_configs.writes {
        let (kind, name) = (write.kind.name(), &write.spec.name);
        let upload = found
            .report
            .decisions
            .iter()
            .find(|it| it.name == write.first);
        let source = upload.map_or("", |it| &it.source);
        text += &match write.current {
            None if !source.is_empty() => format!("upload {source} as secret {name}\n"),
            Some(_) => format!("update {kind} {name}: its labels have changed\n"),
            None if write.first == *name => format!("create {kind} {name}\n"),
            None => format!(
                "create {kind} {name}: the content of {} has changed\n",
                write.first
            ),
        };
    }
    for name in plan.orphans.iter().filter(|_| args.prune) {
        text += &format!("remove service {name}\n");
    }
    let mut notes = Notes::default();
    let mut shown = BTreeMap::new();
    for (name, outcome) in plan
        .steps
        .iter()
        .filter_map(|it| outcomes.get_key_value(&it.spec.name))
    {
        let own = notes.unseen(outcome, outcome.notes.clone(), outcome.image_note.as_ref());
        shown.insert(name, own);
    }
    // A note that several services have stands at the first of them.
    let in_order = plan.steps.iter().filter_map(|it| shown.get(&it.spec.name));
    let mut merged = super::warnings::merged(in_order.flatten().cloned());
    for Step { action, spec, .. } in &plan.steps {
        let (name, outcome) = (&spec.name, outcomes.get(&spec.name));
        text += &match action {
            Action::Create => format!("create service {name}\n"),
            Action::Retry(why) => format!("update service {name}: {why}\n"),
            _ if outcome.is_some() => format!("update service {name}\n"),
            _ => format!("keep service {name}\n"),
        };
        if let Some(outcome) = outcome {
            let own =
                merged.extract_if(.., |line| shown[name].iter().any(|it| line.starts_with(it)));
            let lines = outcome.diff.iter().map(plan::changed).chain(own);
            text.extend(lines.map(|line| format!("  {line}\n")));
            text += &plan::tasks(session, outcome).await?;
        }
    }
    Ok(text)
}

/// Warns of what the deploy changes in the answer of `swarm what-if`.
pub(super) fn show_worse(
    session: &mut Session,
    args: &DeployArgs,
    worse: Option<&WhatIf>,
) -> Result<()> {
    let failure = match worse.filter(|answer| answer.unexamined == 0) {
        Some(answer) if answer.hosts.is_empty() => return Ok(()),
        Some(answer) => {
            let text = commands::swarm::what_if::describe(
                answer,
                |_| "more harm is done after this deploy:",
            );
            session.console.line_err(text);
            "the loss of a host would do more harm after this deploy"
        }
        None => {
            "the loss of a host was not predicted, which needs a swarm and a stack within their limits"
        }
    };
    match args.strict {
        true => Err(Error::WouldFail(failure.into())),
        false => Ok(()),
    }
}
