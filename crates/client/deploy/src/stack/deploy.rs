//! `stack deploy`. Everything is read and dry-run before the first write, and only differences are written.

use api_types::network::CreateResponse;
use api_types::routing::{UNHEALTHY_LABEL, route_name};
use api_types::service::{Service, ServiceSpec, ServiceUpdateResponse};
use api_types::swarm_images::RESOLVE_IMAGE;
use compose::stack::{self, IMAGE, Stack};
use serde::de::DeserializeOwned;

use super::survey::{Survey, survey};
use super::trial::{self, Outcomes};
use super::{DeployArgs, about, label, remove};
use crate::project::{self, Disk, invalid};
use client::{Error, Result};
use commands::service::progress;
use console::session::{Session, object};

pub(super) async fn deploy(session: &mut Session, args: &DeployArgs) -> Result<()> {
    label(&args.stack)?;
    let project =
        project::load(session, &args.files.options(Some(&args.stack))?).map_err(invalid)?;
    // The file may have been found in a parent directory.
    if args.files.compose_file.is_empty() {
        session
            .console
            .line_err(format!("Using {}", project.files.join(", ")));
    }
    let mut warnings = Vec::new();
    let stack = stack::convert(&project, &Disk, &mut warnings).map_err(invalid)?;
    let built = project.services.iter().filter(|it| it.1.build.is_some());
    let built: Vec<String> = built.map(|it| it.0.clone()).collect();
    if args.build {
        let keys = Vec::from_iter(built.iter().map(|name| format!("services.{name}.build")));
        warnings.retain(|it| !keys.contains(&it.about));
    }
    project::warn(session, &warnings);
    if let Some(label) = stack.services.iter().find_map(routing_label) {
        commands::route::require(session, &format!("the label {label}")).await?;
    }
    if args.build {
        // A build on a worker would be wasted.
        super::parts::<Service>(session, "/services", &stack.name).await?;
        crate::compose::build_for_stack(session, &project, built.clone(), args.quiet).await?;
    }
    let built: Vec<String> = built.iter().map(|it| project.image_of(it)).collect();
    let mut survey = survey(session, args, &stack, &built).await?;
    let plan = stack::plan(&stack, &survey.found, args.prune).map_err(invalid)?;
    let outcomes = trial::try_all(session, args, &survey, &plan).await?;
    crate::project::warn(session, &plan.warnings);
    if !args.prune && !plan.orphans.is_empty() {
        session.console.line_err(format!(
            "WARNING: not in the files, and left running without --prune: {}",
            plan.orphans.join(", ")
        ));
    }
    project::warn(session, &trial::waits(&plan, &outcomes));
    if args.dry_run {
        return trial::show(session, args, &survey, &plan, &outcomes).await;
    }
    for task in outcomes.values().filter_map(|it| it.unplaced.first()) {
        session.console.line_err(format!(
            "WARNING: service {}: {}",
            task.service_name, task.reason
        ));
    }
    create_shared(session, &mut survey).await?;
    write_services(session, args, &stack, &survey, &outcomes).await?;
    ensure_none_is_held_back(session, &stack, &survey).await?;
    if args.detach == Some(false) {
        let services = stack
            .services
            .iter()
            .map(|it| (it.name.as_str(), outcomes.contains_key(&it.name)));
        progress::wait_for_all(session, services.collect(), args.quiet).await?;
    }
    survey.secrets_and_configs.sweep(session, &stack.name).await
}

/// A label of the service that a daemon without routes would store and ignore.
fn routing_label(spec: &ServiceSpec) -> Option<&String> {
    let containers = spec.task_template.container_spec.iter();
    let mut keys = spec
        .labels
        .keys()
        .chain(containers.flat_map(|it| it.labels.keys()));
    keys.find(|key| route_name(key).is_some() || *key == UNHEALTHY_LABEL)
}

/// Fails if the file has not corrected a service that starts no task.
async fn ensure_none_is_held_back(session: &Session, stack: &Stack, survey: &Survey) -> Result<()> {
    let reason = |service: &Service| service.starling.as_ref()?.held_back.clone();
    let before = stack
        .services
        .iter()
        .filter_map(|it| survey.found.service(&it.name));
    for service in before.filter(|it| reason(it).is_some()) {
        let path = object("/services", &service.id, "")?;
        if let Some(why) = reason(&session.client.get(&path, &[]).await?) {
            return Err(Error::Failed(format!(
                "service {} is held back and starts no new task, because it has {} {}: reduce them to at most {}",
                service.spec.name, why.count, why.what, why.limit
            )));
        }
    }
    Ok(())
}

/// Creates networks, secrets and configs, and records their IDs.
async fn create_shared(session: &mut Session, survey: &mut Survey) -> Result<()> {
    for network in &survey.networks {
        session
            .console
            .line(format!("Creating network {}", network.name))?;
        let made = session
            .client
            .post_json("/networks/create", &[], Some(network))
            .await;
        let made: CreateResponse = made.map_err(about("network", &network.name))?;
        survey.found.networks.insert(network.name.clone(), made.id);
    }
    for write in &survey.secrets_and_configs.writes {
        let verb = if write.current.is_some() {
            "Updating"
        } else {
            "Creating"
        };
        session
            .console
            .line(format!("{verb} {} {}", write.kind.name(), write.spec.name))?;
        let version = (write.spec.name.clone(), write.send(session, &[]).await?);
        survey
            .found
            .secrets_and_configs
            .insert((write.kind, write.first.clone()), version);
    }
    Ok(())
}

async fn write_services(
    session: &mut Session,
    args: &DeployArgs,
    stack: &Stack,
    survey: &Survey,
    outcomes: &Outcomes,
) -> Result<()> {
    // Plan again, now that all IDs are known.
    let plan = stack::plan(stack, &survey.found, args.prune).map_err(invalid)?;
    for orphan in plan
        .orphans
        .iter()
        .filter(|_| args.prune)
        .filter_map(|name| survey.found.service(name))
    {
        remove::one(session, "service", &orphan.spec.name, &orphan.id).await?;
    }
    for step in &plan.steps {
        let name = &step.spec.name;
        if !outcomes.contains_key(name) {
            session
                .console
                .line(format!("Service {name} is up to date"))?;
            continue;
        }
        let current = survey.found.service(name);
        session.console.line(match current {
            Some(current) => format!("Updating service {name} (id: {})", current.id),
            None => format!("Creating service {name}"),
        })?;
        let answer: ServiceUpdateResponse = send(session, args, current, &step.spec, &[]).await?;
        for warning in answer.warnings.unwrap_or_default() {
            session.console.line_err(warning);
        }
    }
    Ok(())
}

/// Creates or updates a service, sending only the credentials for its own image.
pub(super) async fn send<T: DeserializeOwned>(
    session: &Session,
    args: &DeployArgs,
    current: Option<&Service>,
    spec: &ServiceSpec,
    query: &[(&str, &str)],
) -> Result<T> {
    if let Some(image) = spec.labels.get(IMAGE).filter(|_| args.with_registry_auth) {
        session.use_registry_auth(image, true)?;
    }
    let resolves = args.follows_tags().then_some((RESOLVE_IMAGE, "1"));
    let query: &[(&str, &str)] = &[query, resolves.as_slice()].concat();
    let answer = match current {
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
