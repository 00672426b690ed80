//! Loads the files of a deploy. A protected stack supplies the variables and secrets that `--keep` names.

use api_types::network::Network;
use client::Result;
use compose::stack::protect;
use compose::{Loaded, Project};
use console::session::Session;

use super::DeployArgs;
use super::checkout::ProjectFiles;
use super::protect::{refused, swarm};
use super::survey::Deployed;
use crate::project::{self, Disk, invalid};

/// Also returns what the swarm has of the stack. Its error comes last, so that a mistake in the files is reported even
/// without a daemon.
pub(super) async fn project(
    session: &Session,
    args: &DeployArgs,
) -> Result<(Project, Result<Deployed>)> {
    let (mut answer, none) = (Deployed::read(session, args).await, Deployed::default());
    if let Ok(deployed) = &mut answer
        && args.protect.is_on(deployed)
        && !deployed.services.is_empty()
    {
        let found = swarm(session, &args.stack, &deployed.services, "").await?;
        deployed.record = found.record.unwrap_or_default();
        if !args.dry_run {
            args.advice.follow(&deployed.record.advice);
        }
    }
    let deployed = answer.as_ref().unwrap_or(&none);
    let stored = deployed.options();
    if deployed.services.is_empty() && stored.iter().any(|it| *it != Default::default()) {
        session.console.line_err(format!(
            "Stack {} has kept its volumes or variables since its removal, and so its options.",
            args.stack
        ));
    }
    let mut project = load(session, args, deployed).await?;
    for (file, names) in &project.inputs.replaced {
        let names = notation::text::listed(names, super::env::MAX_LISTED);
        (session.console).line_err(format!(
            "The swarm's values replace those in {file}: {names}"
        ));
    }
    let kept = stored.unwrap_or_else(|| protect::remembered(&project, &deployed.services));
    let translates = args.protect.traefik_routes.or(kept.traefik_routes);
    if translates == Some(true) && answer.is_ok() {
        let networks: Vec<Network> = session.client.get("/networks", &[]).await?;
        let replaced = protect::replace_traefik_networks(&mut project, &networks);
        args.advice.warn(session, &replaced);
    }
    Ok((project, answer))
}

async fn load(session: &Session, args: &DeployArgs, stored: &Deployed) -> Result<Project> {
    let deployed = &stored.services[..];
    let mut swarm_variables = args.rehearsal.variables().clone();
    swarm_variables.extend(stored.variables.clone());
    let options = compose::Options {
        swarm_variables,
        is_protected: args.protect.is_on(stored),
        ..args.files.options(Some(&args.stack))?
    };
    if !options.is_protected || deployed.is_empty() {
        return project::load(session, &options).map_err(invalid);
    }
    let running = protect::Running {
        record: &stored.record,
        deployed,
        keep: &args.protect.keep,
        accept: &args.protect.accept,
    };
    let checkout = |directory: &str| Box::new(ProjectFiles::of(directory));
    let Loaded {
        mut project,
        warnings,
    } = protect::load(options, &Disk, &running, checkout).map_err(invalid)?;
    args.advice.warn(session, &warnings);
    let kept = protect::spellings(running.keep);
    match &protect::keep_secrets(&mut project, deployed, &kept, &Disk)[..] {
        [] => Ok(project),
        losses => Err(refused(&[], losses)),
    }
}
