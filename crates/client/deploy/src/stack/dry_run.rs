//! `stack deploy --dry-run`: shows all that the trial has found.

use client::Result;
use compose::Project;
use console::session::Session;

use super::deploy::Tried;
use super::{DeployArgs, trial, warnings};

pub(super) async fn show(
    session: &mut Session,
    args: &DeployArgs,
    project: &Project,
    tried: &Tried,
) -> Result<()> {
    let Tried {
        stack,
        report,
        survey,
        plan,
        outcomes,
        whole,
        built,
        ..
    } = tried;
    (args.rehearsal).keep((project, stack), (plan, outcomes), report, built);
    // A new stack makes every loss worse.
    let worse = whole.worse.as_ref().filter(|_| !args.rehearsal.is_on());
    for warning in &whole.warnings {
        session.console.warn(warning);
    }
    let found = trial::Findings {
        report,
        builds: built,
        warnings: warnings::flush(session),
        worse,
    };
    let shown = trial::show(session, args, survey, plan, outcomes, found).await;
    if tried.options.traefik_routes != Some(true) {
        super::traefik_labels::show(session, stack).await;
    }
    shown.and(trial::show_worse(session, args, worse))
}
