//! Loads the files of a deploy. A protected stack supplies the variables and secrets that `--keep` names.

use api_types::network::Network;
use api_types::service::Service;
use client::Result;
use compose::stack::protect;
use compose::{Loaded, Project};
use console::session::Session;

use super::DeployArgs;
use super::checkout::ProjectFiles;
use super::protect::{refused, swarm};
use crate::project::{self, Disk, invalid};

/// Also returns whether the daemon has answered, so that a mistake in the files is reported even without one.
pub(super) async fn project(session: &Session, args: &DeployArgs) -> Result<(Project, Result<()>)> {
    let (deployed, answer) = match super::parts::<Service>(session, "/services", &args.stack).await
    {
        Ok(deployed) => (deployed, Ok(())),
        Err(err) => (Vec::new(), Err(err)),
    };
    let mut project = load(session, args, &deployed).await?;
    let translates = protect::traefik_routes(args.protect.traefik_routes, &project, &deployed);
    if translates == Some(true) && answer.is_ok() {
        let networks: Vec<Network> = session.client.get("/networks", &[]).await?;
        let replaced = protect::replace_traefik_networks(&mut project, &networks);
        project::warn(session, &replaced);
    }
    Ok((project, answer))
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
