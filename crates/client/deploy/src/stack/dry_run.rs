//! `stack deploy --dry-run`: asks about the deploy as a whole, and shows all that was found.

use api_types::stack::StackDeployResponse;
use api_types::standby::STANDBY_LABEL;
use client::Result;
use compose::Project;
use console::session::Session;

use super::deploy::Tried;
use super::{DeployArgs, trial, warnings, write};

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
        built,
        ..
    } = tried;
    (args.rehearsal).keep((project, stack), (plan, outcomes), report, built);
    let mut whole = StackDeployResponse::default();
    if let Some(after) = tried.after {
        let has_standbys = (plan.steps.iter()).any(|it| it.spec.labels.contains_key(STANDBY_LABEL));
        match write::try_whole(session, args, survey, plan, outcomes, after).await {
            // The plan is of use without it, as during an atomic deploy.
            Err(_) if !has_standbys && !args.strict => {}
            answer => whole = answer?,
        }
    }
    // A new stack makes every loss worse.
    whole.worse.take_if(|_| args.rehearsal.is_on());
    for warning in &whole.warnings {
        session.console.warn(warning);
    }
    let found = trial::Findings {
        report,
        builds: built,
        warnings: warnings::flush(session),
        worse: whole.worse.as_ref(),
    };
    let shown = trial::show(session, args, survey, plan, outcomes, found).await;
    if tried.options.traefik_routes != Some(true) {
        super::traefik_labels::show(session, stack).await;
    }
    shown.and(trial::show_worse(session, args, whole.worse))
}
