//! `stack rollback` and `stack promote`, which switch all services to one revision.

use api_types::stack::{StackPromoteResponse, StackRevision, StackRollbackResponse};
use api_types::starling::DryRunPlan;
use clap::Args;
use notation::reason::released::without_rpc_prefix;
use serde::de::DeserializeOwned;

use super::{history, outcome};
use client::{DRY_RUN, Error, Result};
use commands::service::progress;
use console::session::Session;

/// Flags of `stack rollback`.
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Volumes and finished migrations stay as they are.\n\nExamples:\n  starling stack rollback --dry-run shop\n  starling stack rollback --to 3 shop"
)]
pub struct RollbackArgs {
    /// Return to this revision (default: the one that 'stack history' names)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    #[command(flatten)]
    common: SwitchArgs,
}

/// The flags that `stack promote` and `stack rollback` share.
#[derive(Debug, Clone, Args)]
pub struct SwitchArgs {
    /// Stack name
    stack: String,
    /// Exit immediately instead of waiting for the services to converge
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = commands::parse::flag)]
    detach: Option<bool>,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
    /// Only show what would change. The exit code is 3 if a task would find no node or an update would fail
    #[arg(long)]
    dry_run: bool,
}

impl SwitchArgs {
    /// Returns the response, and the revision that was the last one before.
    async fn send<T: DeserializeOwned>(
        &self,
        session: &Session,
        rest: &str,
        to: Option<u64>,
    ) -> Result<(T, StackRevision)> {
        let read = history::read(session, &self.stack, history::RECENT).await;
        let last = read
            .map_err(history::needed_by("this command"))?
            .revisions
            .pop()
            .unwrap_or_default();
        let (to, after) = (to.map(|it| it.to_string()), last.number.to_string());
        let mut query = Vec::from_iter(to.as_deref().map(|it| ("to", it)));
        query.extend((last.number != 0).then_some(("after", after.as_str())));
        query.extend(self.dry_run.then_some(DRY_RUN));
        let path = history::path(&self.stack, rest)?;
        match session.client.post_json(&path, &query, None::<&()>).await {
            Err(Error::Api { message, .. }) => {
                Err(Error::Failed(without_rpc_prefix(&message).to_owned()))
            }
            answer => Ok((answer?, last)),
        }
    }
}

pub(super) async fn rollback(session: &mut Session, args: &RollbackArgs) -> Result<()> {
    let (to, args) = (args.to, &args.common);
    let (answer, _): (StackRollbackResponse, _) = args.send(session, "/rollback", to).await?;
    let what = format!("stack {} to revision {}", args.stack, answer.to);
    let mut text = history::changes(&answer.services, args.dry_run);
    text.extend(answer.notes.iter().map(|it| format!("Note: {it}\n")));
    if args.dry_run {
        return show(
            session,
            &format!("a rollback of {what}"),
            &text,
            answer.plan,
        )
        .await;
    }
    session.console.text(&format!(
        "Returning {what}, as revision {}:\n{text}",
        answer.revision
    ))?;
    match args.detach {
        Some(true) => Ok(()),
        _ => outcome::wait(session, &args.stack, answer.revision, args.quiet).await,
    }
}

pub(super) async fn promote(session: &mut Session, args: &SwitchArgs) -> Result<()> {
    let (answer, last): (StackPromoteResponse, _) = args.send(session, "/promote", None).await?;
    let lines = |verb: &str| {
        String::from_iter(
            answer
                .services
                .iter()
                .map(|it| format!("{verb} service {it}\n")),
        )
    };
    if args.dry_run {
        let of = format!("a promotion of stack {}", args.stack);
        return show(session, &of, &lines("  promote"), answer.plan).await;
    }
    session.console.text(&lines("Promoting"))?;
    match (args.detach, last.outcome.as_str()) {
        (Some(true), _) => Ok(()),
        (_, outcome::RUNNING | outcome::AWAITING) => {
            outcome::wait(session, &args.stack, last.number, args.quiet).await
        }
        // The canaries are not those of a revision.
        _ => {
            let services = answer.services.iter().map(|it| (it.as_str(), true));
            progress::wait_for_all(session, services.collect(), args.quiet).await
        }
    }
}

/// `--dry-run`.
async fn show(
    session: &mut Session,
    of: &str,
    changes: &str,
    plan: Option<DryRunPlan>,
) -> Result<()> {
    let plan = plan.unwrap_or_default();
    let mut text = format!("Plan for {of}; nothing was changed.\n\nServices:\n{changes}");
    let mut tasks = commands::plan::tasks(session, &plan).await?;
    tasks.extend(plan.notes.iter().map(|it| format!("  {it}\n")));
    if !tasks.is_empty() {
        text += &format!("\nTasks:\n{tasks}");
    }
    session.console.text(&text)?;
    match plan.fails || !plan.unplaced.is_empty() {
        true => Err(Error::WouldFail(format!("{of} would not succeed"))),
        false => Ok(()),
    }
}
