//! `stack rollback` and `stack promote`, which switch all services to one revision.

use api_types::stack::{StackPromoteResponse, StackRevision, StackRollbackResponse};
use api_types::starling::DryRunPlan;
use clap::Args;
use serde::de::DeserializeOwned;

use super::{history, outcome};
use client::{DRY_RUN, Error, Result};
use commands::going_back::{BackFlags, warnings};
use commands::service::progress;
use console::session::Session;

/// Flags of `stack rollback`.
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "A rollback restores no data in volumes, and undoes no finished migration.\n\nExamples:\n  starling stack rollback --dry-run shop\n  starling stack rollback --to 3 shop\n  starling stack rollback --code-only shop"
)]
pub struct RollbackArgs {
    /// Return to this revision (default: the one that 'stack history' names)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    #[command(flatten)]
    back: BackFlags,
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
    async fn last_revision(&self, session: &Session) -> Result<StackRevision> {
        let mut history = history::read(session, &self.stack, history::RECENT).await?;
        Ok(history.revisions.pop().unwrap_or_default())
    }

    /// Sends a request that is refused unless `last` is still the last revision.
    async fn send<T: DeserializeOwned>(
        &self,
        session: &Session,
        rest: &str,
        last: &StackRevision,
        more: &[(&str, &str)],
    ) -> Result<T> {
        let (after, mut query) = (last.number.to_string(), more.to_vec());
        query.extend((last.number != 0).then_some(("after", after.as_str())));
        let path = history::path(&self.stack, rest)?;
        match session.client.post_json(&path, &query, None::<&()>).await {
            Err(Error::Api { message, .. }) => Err(Error::Failed(message)),
            answer => answer,
        }
    }
}

pub(super) async fn rollback(session: &mut Session, args: &RollbackArgs) -> Result<()> {
    let (to, back, args) = (args.to.map(|it| it.to_string()), &args.back, &args.common);
    let last = args.last_revision(session).await?;
    let mut query = Vec::from_iter(to.as_deref().map(|it| ("to", it)));
    query.push(back.query());
    let mut answer = StackRollbackResponse::default();
    if args.dry_run || back.code_only || !back.yes {
        let trial = [&query[..], &[DRY_RUN]].concat();
        answer = args.send(session, "/rollback", &last, &trial).await?;
    }
    let tried = history::switches(&answer.services);
    if !args.dry_run {
        back.confirm(
            session,
            &tried,
            answer.services.iter().flat_map(|it| &it.diff),
        )?;
        answer = args.send(session, "/rollback", &last, &query).await?;
    }
    let part = if back.code_only { "the code of " } else { "" };
    let what = format!("{part}stack {} to revision {}", args.stack, answer.to);
    let mut text = history::changes(&answer.services, args.dry_run);
    let switches = history::switches(&answer.services);
    if args.dry_run || !back.asks(session) || switches != tried {
        text += &warnings(&switches);
    }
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
    let (last, query) = (
        args.last_revision(session).await?,
        args.dry_run.then_some(DRY_RUN),
    );
    let answer: StackPromoteResponse = args
        .send(session, "/promote", &last, query.as_slice())
        .await?;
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
