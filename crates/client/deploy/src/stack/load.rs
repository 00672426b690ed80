//! Loads the files of a deploy. A protected stack supplies the variables and secrets that `--keep` names.

use api_types::service::Service;
use client::Result;
use compose::stack::protect;
use compose::{Fallback, Project};
use console::session::Session;

use super::DeployArgs;
use super::protect::{refused, swarm};
use crate::project::{self, Disk, invalid};

/// Also returns whether the daemon has answered, so that a mistake in the files is reported even without one.
pub(super) async fn project(session: &Session, args: &DeployArgs) -> Result<(Project, Result<()>)> {
    let (deployed, answer) = match super::parts::<Service>(session, "/services", &args.stack).await
    {
        Ok(deployed) => (deployed, Ok(())),
        Err(err) => (Vec::new(), Err(err)),
    };
    let mut options = compose::Options {
        is_protected: args.protect.is_on(&deployed),
        ..args.files.options(Some(&args.stack))?
    };
    if !options.is_protected || deployed.is_empty() {
        return Ok((project::load(session, &options).map_err(invalid)?, answer));
    }
    let record = swarm(session, &args.stack, &deployed, "").await?.record;
    let all = protect::fallbacks(&record.unwrap_or_default(), &deployed);
    let kept = protect::spellings(&args.protect.keep);
    let is_kept = |it: &&Fallback| kept.contains(&it.name) || kept.contains(&it.file);
    options.fallbacks = all.iter().filter(is_kept).cloned().collect();
    // If the files cannot do without some, the comparison names those, and the way to keep them.
    let mut project = project::load(session, &options).or_else(|err| {
        options.fallbacks = all;
        project::load(session, &options).map_err(|_| invalid(err))
    })?;
    match &protect::keep_secrets(&mut project, &deployed, &kept, &Disk)[..] {
        [] => Ok((project, answer)),
        losses => Err(refused(&[], losses)),
    }
}
