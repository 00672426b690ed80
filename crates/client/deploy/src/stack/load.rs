//! Loads the files of a deploy. A protected stack supplies the variables and secrets that `--keep` names.

use api_types::network::Network;
use api_types::service::Service;
use client::Result;
use compose::stack::protect;
use compose::{Loaded, Project};
use console::session::Session;

use super::checkout::ProjectFiles;
use super::protect::{refused, swarm};
use super::{DeployArgs, history};
use crate::project::{self, Disk, invalid};

/// Adds the options of a removed stack to `args`. Also returns whether the daemon has answered, so that a mistake in the
/// files is reported even without one.
pub(super) async fn project(
    session: &Session,
    args: &mut DeployArgs,
) -> Result<(Project, Result<()>)> {
    let (deployed, answer) = match find(session, args).await {
        Ok(deployed) => (deployed, Ok(())),
        Err(err) => (Vec::new(), Err(err)),
    };
    let mut project = load(session, args, &deployed).await?;
    let kept = args.protect.removed.as_deref().cloned();
    let kept = kept.unwrap_or_else(|| protect::remembered(&project, &deployed));
    let translates = args.protect.traefik_routes.or(kept.traefik_routes);
    if translates == Some(true) && answer.is_ok() {
        let networks: Vec<Network> = session.client.get("/networks", &[]).await?;
        let replaced = protect::replace_traefik_networks(&mut project, &networks);
        project::warn(session, &replaced);
    }
    Ok((project, answer))
}

/// Returns the stack's services.
async fn find(session: &Session, args: &mut DeployArgs) -> Result<Vec<Service>> {
    let stack = &args.stack;
    let deployed: Vec<Service> = super::parts(session, "/services", stack).await?;
    if deployed.is_empty() {
        let history = history::find(session, stack, history::RECENT).await?;
        let removed = history.and_then(|it| it.removed);
        args.protect.removed = removed
            .filter(|it| *it != Default::default())
            .map(|it| Box::new(it.into()));
    }
    if args.protect.removed.is_some() {
        session.console.line_err(format!(
            "Stack {stack} has kept its volumes since its removal, and so its options."
        ));
    }
    Ok(deployed)
}

async fn load(session: &Session, args: &DeployArgs, deployed: &[Service]) -> Result<Project> {
    let options = compose::Options {
        is_protected: args.protect.is_on(deployed),
        ..args.files.options(Some(&args.stack))?
    };
    if !options.is_protected || deployed.is_empty() {
        return project::load(session, &options).map_err(invalid);
    }
    let record = swarm(session, &args.stack, deployed, "").await?.record;
    let running = protect::Running {
        record: &record.unwrap_or_default(),
        deployed,
        keep: &args.protect.keep,
        accept: &args.protect.accept,
    };
    let checkout = |directory: &str| Box::new(ProjectFiles::of(directory));
    let Loaded {
        mut project,
        warnings,
    } = protect::load(options, &Disk, &running, checkout).map_err(invalid)?;
    project::warn(session, &warnings);
    let kept = protect::spellings(running.keep);
    match &protect::keep_secrets(&mut project, deployed, &kept, &Disk)[..] {
        [] => Ok(project),
        losses => Err(refused(&[], losses)),
    }
}
