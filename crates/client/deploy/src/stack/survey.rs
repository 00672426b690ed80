//! Finds which parts of a stack exist in the swarm and which are missing, without changing anything.

use api_types::network::{CreateRequest, Network};
use api_types::service::Service;
use api_types::stack::{StackRevision, StackSettings};
use api_types::stack_record::StackRecord;
use api_types::user::Caller;
use compose::stack::{Found, Stack, is_predefined};

use super::builds::Builds;
use super::secrets_and_configs::SecretsAndConfigs;
use super::{DeployArgs, history, images, outcome, parts, rebuilt};
use crate::project::invalid;
use client::{Error, Result};
use commands::service::{list, progress, spec};
use console::session::Session;
use notation::stack_options::StackOptions;
use notation::stack_volumes::Origin;
use std::collections::BTreeMap;
use std::time::Duration;

/// How often the services are read while a restored swarm waits for its nodes.
const RESTORE_POLL: Duration = Duration::from_millis(500);

pub(super) struct Survey {
    pub(super) found: Found,
    pub(super) builds: Builds,
    /// The networks to create.
    pub(super) networks: Vec<CreateRequest>,
    pub(super) secrets_and_configs: SecretsAndConfigs,
}

/// What the swarm has of a stack.
#[derive(Clone, Default)]
pub(super) struct Deployed {
    pub(super) services: Vec<Service>,
    /// The number of its last revision; `None` if the swarm keeps none.
    pub(super) after: Option<u64>,
    /// The outcome of that revision; empty if there is none.
    pub(super) outcome: String,
    settings: Option<StackSettings>,
    /// Those of `stack env`.
    pub(super) variables: compose::Texts,
    /// That of a protected stack, once its files are loaded.
    pub(super) record: StackRecord,
}

impl Deployed {
    /// Fails if the swarm would refuse any deploy now. The revision is read first, so that the leader notices a later one.
    pub(super) async fn read(session: &Session, args: &DeployArgs) -> Result<Deployed> {
        session.client.require_starling("'stack deploy'").await?;
        let stack = &args.stack;
        let history = match args.atomic {
            true => Some(history::read(session, stack, history::RECENT).await?),
            false => history::find(session, stack, history::RECENT).await?,
        };
        let last = history.as_ref().and_then(|it| it.revisions.last());
        if let Some(last) = last.filter(|it| it.atomic) {
            ensure_has_ended(stack, last)?;
        }
        let names = history.as_ref().map_or(&[][..], |it| &it.variables);
        Ok(Deployed {
            variables: super::env::values(session, stack, names).await?,
            record: StackRecord::default(),
            services: services(session, stack, args.dry_run).await?,
            after: history.is_some().then(|| last.map_or(0, |it| it.number)),
            outcome: last.map(|it| it.outcome.clone()).unwrap_or_default(),
            settings: history.and_then(|it| it.settings),
        })
    }

    /// The options that the swarm has stored. Under a hold, only the services have them.
    pub(super) fn options(&self) -> Option<StackOptions> {
        self.settings.as_ref().map(|it| it.options.clone().into())
    }

    /// The origins of the stack's volumes, by their names.
    pub(super) fn origins(&self) -> BTreeMap<String, Origin> {
        let volumes = self.settings.iter().flat_map(|it| &it.volumes);
        volumes.map(|it| (it.name.clone(), it.origin())).collect()
    }
}

fn ensure_has_ended(stack: &str, atomic: &StackRevision) -> Result<()> {
    let advice = match atomic.outcome.as_str() {
        outcome::RUNNING => "wait for it".to_owned(),
        outcome::AWAITING => format!("run 'stack promote {stack}'"),
        _ => return Ok(()),
    };
    Err(Error::Failed(format!(
        "the atomic deploy of revision {} is still {}: {advice}, or end it with 'stack rollback {stack}'",
        atomic.number, atomic.outcome
    )))
}

pub(super) async fn survey(
    session: &Session,
    args: &DeployArgs,
    stack: &Stack,
    services: Vec<Service>,
    builds: Builds,
) -> Result<Survey> {
    let mut found = Found {
        services,
        ..Found::default()
    };
    // Only an alias beside the service's own name can depend on it.
    let mut attachments = stack
        .services
        .iter()
        .flat_map(|it| &it.task_template.networks);
    if attachments.any(|it| it.aliases.len() > 1) {
        let caller: Result<Caller> = session.client.get("/whoami", &[]).await;
        found.is_deployer = caller.is_ok_and(|it| it.spec.role == "deployer");
    }
    for service in &found.services {
        if let Some(why) = stalled(session, service).await? {
            found.stalled.insert(service.spec.name.clone(), why);
        }
    }
    let networks = networks(session, args, stack, &mut found).await?;
    let secrets_and_configs = SecretsAndConfigs::survey(session, stack, &mut found).await?;
    let only_here = images::resolve(session, args, stack, &builds, &mut found).await?;
    builds.warn_of_volumes(session, stack, &found).await;
    rebuilt::notice(session, args, &only_here, &mut found).await?;
    Ok(Survey {
        found,
        builds,
        networks,
        secrets_and_configs,
    })
}

/// The stack's services, once it is known which of them a restore has frozen: a deploy updates those even if they are
/// unchanged. The leader limits that wait, and would start no task before its end.
async fn services(session: &Session, stack: &str, is_dry_run: bool) -> Result<Vec<Service>> {
    let mut has_told = false;
    loop {
        let services: Vec<Service> = parts(session, "/services", stack).await?;
        let mut additions = services.iter().flat_map(|it| &it.starling);
        if is_dry_run || !additions.any(|it| it.awaits_restore) {
            return Ok(services);
        }
        if !std::mem::replace(&mut has_told, true) {
            let text = "Waiting until the restored swarm has heard from its nodes. 'starling node rm --force NODE' ends the wait for a lost one.";
            session.console.line_err(text);
        }
        tokio::time::sleep(RESTORE_POLL).await;
    }
}

/// Returns why a service cannot make progress unless it is updated again.
pub(super) async fn stalled(session: &Session, service: &Service) -> Result<Option<&'static str>> {
    if list::freeze(service).is_some() {
        return Ok(Some("it is frozen since the restore"));
    }
    if service.spec.schedule().is_some() {
        // The next run retries a failed one.
        let status = service
            .starling
            .as_ref()
            .and_then(|it| it.schedule.as_ref());
        let is_frozen = status.is_some_and(|it| it.next_run.is_none());
        return Ok(is_frozen.then_some("its schedule is not active"));
    }
    if service.job_status.is_some() {
        let has_failed = progress::has_given_up(session, &service.id).await?;
        return Ok(has_failed.then_some("its last run has failed"));
    }
    let status = service.update_status.clone().unwrap_or_default();
    // A waiting service resumes by itself, and a one-shot pauses its update simply by exiting.
    let is_paused = status.state.ends_with("paused")
        && !progress::awaits_promotion(service)
        && !status.awaits_dependency()
        && !progress::has_completed(session, &service.id).await?;
    Ok(is_paused.then_some("its update is paused"))
}

async fn networks(
    session: &Session,
    args: &DeployArgs,
    stack: &Stack,
    found: &mut Found,
) -> Result<Vec<CreateRequest>> {
    let all: Vec<Network> = session.client.get("/networks", &[]).await?;
    let (mut missing, mut warnings) = (Vec::new(), Vec::new());
    for wanted in &stack.networks {
        match wanted.find(&all, &mut warnings).map_err(invalid)? {
            Some(id) => drop(found.networks.insert(wanted.request.name.clone(), id)),
            None => missing.push(wanted.request.clone()),
        }
    }
    args.advice.warn(session, &warnings);
    for name in stack
        .services
        .iter()
        .flat_map(|it| &it.task_template.networks)
        .map(|it| &it.target)
    {
        if is_predefined(name) && !found.networks.contains_key(name) {
            found
                .networks
                .insert(name.clone(), spec::network_id(session, name).await?);
        }
    }
    Ok(missing)
}
