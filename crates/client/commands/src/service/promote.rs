//! `service promote`: continues an update beyond its canaries.

use super::progress::{self, Wait};
use super::running::WaitFlags;
use crate::plan::PlanFlags;
use clap::Args;
use client::{DRY_RUN, Result};
use console::session::{Session, object};

/// Flags of `service promote`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    after_help = "Example:\n  starling service update --update-canary 1 --image nginx:1.28 web\n  starling service promote web"
)]
pub struct PromoteArgs {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    pub service: String,
    /// Promote only if the canaries still run this revision, as shown by 'service history'
    #[arg(long, value_name = "N")]
    pub revision: Option<u64>,
    #[command(flatten)]
    pub(crate) wait: WaitFlags,
    #[command(flatten)]
    pub(crate) plan: PlanFlags,
}

/// Promotes an update and waits until it is over.
pub(super) async fn promote(session: &mut Session, args: &PromoteArgs) -> Result<()> {
    let revision = args.revision.map(|number| number.to_string());
    let mut query = Vec::from_iter(revision.as_deref().map(|number| ("revision", number)));
    query.extend(args.plan.dry_run.then_some(DRY_RUN));
    let path = object("/services", &args.service, "/promote")?;
    let answer = session.client.post(&path, &query, None::<&()>).await?;
    if args.plan.dry_run {
        let of = format!("a promotion of {}", args.service);
        let apply = |_: &_| String::new();
        return args.plan.write(session, &answer, &of, apply).await;
    }
    session.console.line(&args.service)?;
    if args.wait.detach == Some(true) {
        return Ok(());
    }
    progress::wait(session, Wait::new(&args.service, args.wait.quiet)).await
}
