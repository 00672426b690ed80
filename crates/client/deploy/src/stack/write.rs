//! Writes the services of a deploy: together as a revision, or one by one if the swarm cannot record it.

use std::collections::BTreeSet;

use api_types::service::{ServiceSpec, ServiceUpdateResponse};
use api_types::stack::{StackDeployRequest, StackDeployResponse, StackServiceWrite, StackSource};
use api_types::stack_record::StackRecord;
use api_types::starling::DryRunPlan;
use api_types::starling::KNOWN_LABELS;
use api_types::swarm_images::{BUILT_IMAGE, IMAGE_ID, ImageNote, RESOLVE_IMAGE};
use compose::stack::{self, Action, DeployPlan, IMAGE, Stack, Step};
use notation::reason::ImageReason;
use serde::de::DeserializeOwned;

use super::protect::{UNRECORDED, unrecorded};
use super::survey::Survey;
use super::trial::Outcomes;
use super::{DeployArgs, about, history, remove};
use crate::project::invalid;
use client::{DRY_RUN, Error, Query, Result};
use console::session::{Session, object};

/// The largest body that the daemon reads, in bytes. It may close the connection on a larger one.
const MAX_BODY: usize = 4 << 20;

/// The deploy has compared the stack's protection with its options, and its files say how many replicas share a volume.
const ACCEPTED: (&str, &str) = (notation::conditions::ACCEPT, "unprotected,several-writers");

/// The IDs of the images whose note has been printed. One image may have a name for each service.
#[derive(Default)]
pub(super) struct Notes(BTreeSet<String>);

impl Notes {
    /// Returns a service's notes, without the one on an image that an earlier service has too.
    pub(super) fn unseen(
        &mut self,
        trial: &DryRunPlan,
        mut notes: Vec<String>,
        sent: Option<&ImageNote>,
    ) -> Vec<String> {
        let pin = trial.diff.iter().find(|it| it.path == IMAGE_ID);
        let id = pin.and_then(|it| it.new.as_str());
        notes.retain(|it| {
            ImageNote::reason_of(it, sent) != Some(ImageReason::Pinned)
                || self.0.insert(id.unwrap_or(it).to_owned())
        });
        notes
    }
}

/// What a revision gets beside its services.
pub(super) struct Extras {
    pub(super) source: Option<StackSource>,
    pub(super) record: Option<StackRecord>,
    pub(super) may_return: bool,
}

/// The settings that an update changes, such as `image, Env`.
fn changed(trial: &DryRunPlan) -> String {
    /// The further settings are counted.
    const MAX_LISTED: usize = 5;
    let mut names = Vec::new();
    for path in trial.diff.iter().map(|it| it.path.as_str()) {
        let outer = ["TaskTemplate.", "ContainerSpec.", "Starling."];
        let inner = outer
            .iter()
            .fold(path, |rest, it| rest.strip_prefix(it).unwrap_or(rest));
        let name = match inner.split(['.', '[']).next().unwrap_or(inner) {
            name if name == "Image" || path == IMAGE_ID => "image",
            name => name,
        };
        names.extend((!names.contains(&name)).then_some(name));
    }
    match names.is_empty() {
        true => String::new(),
        false => format!(": {}", notation::text::listed(names, MAX_LISTED)),
    }
}

/// `after` is the last revision, if the swarm keeps revisions. Returns the revision that the stack is at now.
pub(super) async fn services(
    session: &mut Session,
    args: &DeployArgs,
    stack: &Stack,
    survey: &Survey,
    outcomes: &Outcomes,
    after: Option<u64>,
    extras: Extras,
) -> Result<Option<u64>> {
    // Plan again, now that all IDs are known.
    let plan = stack::plan(stack, &survey.found, args.prune).map_err(invalid)?;
    let mut recorded = None;
    if let Some(after) = after {
        let changed = plan
            .steps
            .iter()
            .map(|it| &it.spec)
            .filter(|it| outcomes.contains_key(&it.name));
        let mut request = request(session, args, survey, &plan, changed, after)?;
        (request.source, request.record) = (extras.source, extras.record);
        request.may_return = extras.may_return;
        recorded = record(session, args, &request).await?;
    }
    if let Some(why) = plan.needs_revision.as_ref().filter(|_| recorded.is_none()) {
        return Err(Error::Failed(why.clone()));
    }
    let orphans = plan.orphans.iter().filter(|_| args.prune);
    for orphan in orphans.filter_map(|it| survey.found.service(it)) {
        let name = &orphan.spec.name;
        match recorded {
            Some(_) => session.console.line(format!("Removing service {name}"))?,
            None => remove::one(session, "service", name, &orphan.id).await?,
        }
    }
    let (mut notes, is_brief) = (Notes::default(), args.advice.is_brief());
    if is_brief && outcomes.is_empty() && (!args.prune || plan.orphans.is_empty()) {
        (session.console).line(format!("Stack {} is up to date.", stack.name))?;
    }
    for Step { spec, .. } in &plan.steps {
        let name = &spec.name;
        if !outcomes.contains_key(name) {
            if !is_brief {
                (session.console).line(format!("Service {name} is up to date"))?;
            }
            continue;
        }
        let current = survey.found.service(name);
        session.console.line(match current {
            Some(_) if is_brief => format!("Updating service {name}{}", changed(&outcomes[name])),
            Some(current) => format!("Updating service {name} (id: {})", current.id),
            None => format!("Creating service {name}"),
        })?;
        let (mut warnings, note) = match &recorded {
            Some(answer) => {
                let written = answer.services.iter().find(|it| it.name == *name);
                let written = written.cloned().unwrap_or_default();
                (written.warnings, written.image_note)
            }
            None => {
                let answer: ServiceUpdateResponse = send(session, args, survey, spec, &[]).await?;
                (answer.warnings.unwrap_or_default(), answer.image_note)
            }
        };
        let mut additions = current.iter().flat_map(|it| &it.starling);
        if is_brief && additions.any(|it| !it.image_id.is_empty()) {
            warnings
                .retain(|it| ImageNote::reason_of(it, note.as_ref()) != Some(ImageReason::Pinned));
        }
        warnings.retain(|it| args.advice.is_new_about(name, it));
        for warning in notes.unseen(&outcomes[name], warnings, note.as_ref()) {
            session.console.warn(warning);
        }
    }
    for warning in recorded
        .iter()
        .filter(|_| !is_brief)
        .flat_map(|it| &it.warnings)
    {
        session.console.warn(warning);
    }
    super::warnings::flush(session);
    let revision = recorded.map(|it| it.revision);
    if let Some(number) =
        revision.filter(|_| !args.quiet && !extras.may_return && revision != after)
    {
        session.console.line_err(format!(
            "Recorded revision {number} of stack {}",
            stack.name
        ));
    }
    Ok(revision)
}

/// Tries these steps together. Returns `None` if they are too large for one request.
pub(super) async fn try_whole(
    session: &Session,
    args: &DeployArgs,
    (survey, plan): (&Survey, &DeployPlan),
    steps: &[&Step],
    after: u64,
) -> Result<Option<StackDeployResponse>> {
    let specs = steps.iter().map(|it| &it.trial);
    let mut request = request(session, args, survey, plan, specs, after)?;
    for (service, step) in request.services.iter_mut().zip(steps) {
        service.if_changed = step.action == Action::Keep;
    }
    let query = [DRY_RUN, ("whatIf", if args.dry_run { "1" } else { "0" })];
    let (unrecorded, answer) = match post(session, args, &request, &query).await? {
        Sent::Accepted(answer) => (answer.unrecorded.clone(), Some(answer)),
        Sent::TooLarge(why) => (Some(why), None),
    };
    if let Some(why) = unrecorded.filter(|_| args.dry_run) {
        warn_of_history(session, &why);
    }
    Ok(answer)
}

fn request<'a>(
    session: &Session,
    args: &DeployArgs,
    survey: &Survey,
    plan: &DeployPlan,
    specs: impl Iterator<Item = &'a ServiceSpec>,
    after: u64,
) -> Result<StackDeployRequest> {
    let services = specs.map(|it| entry(session, args, survey, it));
    let (remove, orphans) = match args.prune {
        true => (plan.orphans.clone(), Vec::new()),
        false => (Vec::new(), plan.orphans.clone()),
    };
    Ok(StackDeployRequest {
        after,
        services: services.collect::<Result<_>>()?,
        remove,
        orphans,
        atomic: args.atomic,
        may_return: false,
        source: None,
        record: None,
        timeout: args.timeout.unwrap_or(0),
    })
}

fn entry(
    session: &Session,
    args: &DeployArgs,
    survey: &Survey,
    spec: &ServiceSpec,
) -> Result<StackServiceWrite> {
    let current = survey.found.service(&spec.name);
    Ok(StackServiceWrite {
        spec: spec.clone(),
        version: current.map_or(0, |it| it.version.index),
        registry_auth: match spec.labels.get(IMAGE) {
            Some(image) if args.with_registry_auth => session.registry_auth(image)?,
            _ => String::new(),
        },
        built_image: survey.builds.id_for(spec).unwrap_or_default().to_owned(),
        if_changed: false,
    })
}

enum Sent {
    Accepted(StackDeployResponse),
    /// Nothing was written, for this reason, and the services must be sent one by one.
    TooLarge(String),
}

async fn post(
    session: &Session,
    args: &DeployArgs,
    request: &StackDeployRequest,
    query: Query<'_>,
) -> Result<Sent> {
    let why = if serde_json::to_vec(request).is_ok_and(|it| it.len() > MAX_BODY) {
        "the stack is too large for a revision".to_owned()
    } else {
        let path = history::path(&args.stack, "/deploy")?;
        let resolves = args.follows_tags().then_some((RESOLVE_IMAGE, "1"));
        let query: Query<'_> =
            &[query, resolves.as_slice(), &[(KNOWN_LABELS, "1"), ACCEPTED]].concat();
        match session.client.post_json(&path, query, Some(request)).await {
            Err(Error::Api {
                status, message, ..
            }) => match status {
                501 => message,
                _ => return Err(Error::Failed(message)),
            },
            answer => return answer.map(Sent::Accepted),
        }
    };
    match args.atomic {
        true => Err(Error::Failed(format!(
            "no service was changed, and this deploy works only without --atomic: {why}"
        ))),
        false => Ok(Sent::TooLarge(why)),
    }
}

fn warn_of_history(session: &Session, why: &str) {
    session.console.line_err(format!(
        "WARNING: this deploy is not recorded in the history: {why}"
    ));
}

/// Returns `None` if nothing was written, and the services must be sent one by one.
async fn record(
    session: &Session,
    args: &DeployArgs,
    request: &StackDeployRequest,
) -> Result<Option<StackDeployResponse>> {
    match post(session, args, request, &[]).await? {
        Sent::Accepted(answer) => Ok(Some(answer)),
        Sent::TooLarge(why) if request.record.is_some() && !args.protect.accepts(UNRECORDED) => {
            Err(unrecorded(&why))
        }
        Sent::TooLarge(why) => {
            warn_of_history(session, &why);
            Ok(None)
        }
    }
}

/// Creates or updates a service, sending only the credentials for its own image.
pub(super) async fn send<T: DeserializeOwned>(
    session: &Session,
    args: &DeployArgs,
    survey: &Survey,
    spec: &ServiceSpec,
    query: &[(&str, &str)],
) -> Result<T> {
    if let Some(image) = spec.labels.get(IMAGE).filter(|_| args.with_registry_auth) {
        session.use_registry_auth(image, true)?;
    }
    let resolves = args.follows_tags().then_some((RESOLVE_IMAGE, "1"));
    let built = survey.builds.id_for(spec).map(|id| (BUILT_IMAGE, id));
    let query: &[(&str, &str)] = &[
        query,
        &[(KNOWN_LABELS, "1"), ACCEPTED],
        resolves.as_slice(),
        built.as_slice(),
    ]
    .concat();
    let answer = match survey.found.service(&spec.name) {
        None => {
            session
                .client
                .post_json("/services/create", query, Some(spec))
                .await
        }
        Some(current) => {
            let (path, version) = (
                object("/services", &current.id, "/update")?,
                current.version.index.to_string(),
            );
            session
                .client
                .post_json(
                    &path,
                    &[query, &[("version", &version)]].concat(),
                    Some(spec),
                )
                .await
        }
    };
    session.client.forget_registry_auth();
    answer.map_err(about("service", &spec.name))
}
