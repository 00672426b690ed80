//! `service rollback` and `service history`: earlier revisions of a spec.

use super::progress::{self, Wait};
use super::update;
use crate::going_back::{BackFlags, described};
use crate::parse::flag;
use crate::plan::PlanFlags;
use api_types::Timestamp;
use api_types::starling::{DryRunPlan, Revision};
use clap::Args;
use client::{DRY_RUN, Error, Result};
use console::listing::{Format, Layout, Row, row};
use console::session::{Session, object};
use console::table::short_id;
use console::{program, reference};
use notation::units::human_duration;

/// Flags of `service rollback`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    after_help = "Examples:\n  starling service rollback web           to the spec before the last update\n  starling service rollback --to 3 web    to revision 3, see 'service history'"
)]
pub struct RollbackArgs {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    pub service: String,
    /// Roll back to this revision (default: the spec before the last update)
    #[arg(long, value_name = "N")]
    pub to: Option<u64>,
    /// Exit immediately instead of waiting for the service to converge
    #[arg(short = 'd', long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub detach: Option<bool>,
    /// Suppress progress output
    #[arg(short = 'q', long)]
    pub quiet: bool,
    #[command(flatten)]
    pub(crate) back: BackFlags,
    #[command(flatten)]
    pub(crate) plan: PlanFlags,
}

/// Flags of `service history`.
#[derive(Debug, Clone, Default, Args)]
pub struct HistoryArgs {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    pub service: String,
    /// Do not truncate output
    #[arg(long)]
    pub no_trunc: bool,
    #[command(flatten)]
    pub(crate) format: Format,
}

const LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "REVISION"),
        ("Number", "REVISION"),
        ("Current", ""),
        ("Rollback", ""),
        ("CreatedAt", "CREATED AT"),
        ("Created", "CREATED"),
        ("Cause", "CAUSE"),
        ("Image", "IMAGE"),
        ("ImageID", "IMAGE ID"),
        ("User", "USER"),
        ("Spec", "SPEC"),
    ],
    table: r"{{.Number}}{{if .Current}} *{{end}}\t{{.Created}}\t{{.Cause}}\t{{.Image}}\t{{.User}}",
};

/// For a service with pins, whose revisions may have the same tag and different images.
const LAYOUT_WITH_IDS: Layout = Layout {
    headings: LAYOUT.headings,
    table: r"{{.Number}}{{if .Current}} *{{end}}\t{{.Created}}\t{{.Cause}}\t{{.Image}}\t{{.ImageID}}\t{{.User}}",
};

/// Rolls back a service and waits until it converges.
pub(super) async fn rollback(session: &mut Session, args: &RollbackArgs) -> Result<()> {
    let service = update::read(session, &args.service).await?;
    let revision = args.to.map(|number| number.to_string());
    let mut query = vec![("rollback", "previous")];
    query.extend(revision.as_deref().map(|number| ("revision", number)));
    query.push(args.back.query());
    let trial = [&query[..], &[DRY_RUN]].concat();
    let plan_in = |answer: &[u8]| api_types::from_json::<DryRunPlan>(answer).unwrap_or_default();
    if args.plan.dry_run {
        let answer = update::post(session, &service, &trial).await?;
        let of = match args.to {
            Some(number) => format!("a rollback of {} to revision {number}", args.service),
            None => format!("a rollback of {}", args.service),
        };
        return args
            .plan
            .write(session, &answer, &of, |_| String::new())
            .await;
    }
    let mut plan = DryRunPlan::default();
    // Docker, which has no history, has no dry run either.
    if (args.back.code_only || !args.back.yes) && read(session, &args.service).await.is_ok() {
        plan = plan_in(&update::post(session, &service, &trial).await?);
    }
    if !args.quiet && args.back.code_only {
        session
            .console
            .line_err(format!("{} gets its earlier code:", args.service));
        for difference in &plan.diff {
            session
                .console
                .line_err(format!("  {}", described(difference)));
        }
    } else if !args.quiet {
        print_target(session, args).await;
    }
    args.back
        .confirm(session, &plan.switches, plan.diff.iter())?;
    update::write(session, &service, &query).await?;
    session.console.line(&args.service)?;
    if args.detach == Some(true) {
        return Ok(());
    }
    progress::wait(session, Wait::new(&args.service, args.quiet).of_rollback()).await
}

/// Further changes to a spec are only counted.
const MAX_CHANGES: usize = 5;

/// Prints the target revision before the rollback. Prints nothing if the daemon has no history, like Docker's.
async fn print_target(session: &Session, args: &RollbackArgs) {
    let Ok(revisions) = read(session, &args.service).await else {
        return;
    };
    for line in destination(&revisions, &args.service, args.to) {
        session.console.line_err(line);
    }
}

fn destination(revisions: &[Revision], service: &str, to: Option<u64>) -> Vec<String> {
    let is_it = |revision: &&Revision| match to {
        Some(number) => revision.number == number,
        None => revision.rollback.is_some(),
    };
    let Some(revision) = revisions.iter().find(is_it) else {
        return Vec::new();
    };
    let (number, image) = (revision.number, image(revision));
    let target = match short_id(&revision.image_id).as_str() {
        "" => format!("revision {number} ({image})"),
        id => format!("revision {number} ({image}, image ID {id})"),
    };
    let rollback = revision.rollback.as_ref().filter(|_| to.is_none());
    let diff = rollback.map_or(&[][..], |rollback| &rollback.diff);
    let is_current = revisions.last().is_some_and(|last| last == revision);
    let mut lines = vec![if is_current && to.is_none() {
        format!("{service} stays at {target}; its last change is reverted:")
    } else {
        format!("{service} goes back to {target}")
    }];
    let shown = diff.iter().take(MAX_CHANGES);
    lines.extend(shown.map(|difference| format!("  {}", described(difference))));
    if let Some(more) = diff.len().checked_sub(MAX_CHANGES).filter(|more| *more > 0) {
        lines.push(format!("  and {more} more"));
    }
    lines
}

fn image(revision: &Revision) -> String {
    let container = revision.spec.task_template.container_spec.as_ref();
    reference::display(container.map_or("", |container| &container.image))
}

async fn read(session: &Session, service: &str) -> Result<Vec<Revision>> {
    let path = object("/services", service, "/history")?;
    session.client.get(&path, &[]).await
}

/// Lists the revisions, the current one last.
pub(super) async fn history(session: &mut Session, args: &HistoryArgs) -> Result<()> {
    let revisions = read(session, &args.service).await?;
    let last = revisions.len();
    let now = Timestamp::now();
    let rows = revisions
        .iter()
        .enumerate()
        .map(|(index, revision)| revision_row(revision, index + 1 == last, args.no_trunc, now))
        .collect::<Result<_>>()?;
    let has_pins = revisions.iter().any(|it| !it.image_id.is_empty());
    let layout = if has_pins { &LAYOUT_WITH_IDS } else { &LAYOUT };
    args.format.write(session, layout, rows)?;
    let target = revisions.iter().find(|it| it.rollback.is_some());
    if let Some(target) = target.filter(|_| session.console.terminal && args.format.is_table()) {
        let stays = revisions.last() == Some(target);
        let what = match stays {
            true => "reverts the last change within revision",
            false => "goes to revision",
        };
        let (program, service, number) = (program::name(), &args.service, target.number);
        let line = format!("'{program} service rollback {service}' {what} {number}");
        session.console.line(line)?;
    }
    Ok(())
}

fn revision_row(revision: &Revision, current: bool, no_trunc: bool, now: Timestamp) -> Result<Row> {
    let container = revision.spec.task_template.container_spec.as_ref();
    let image = match container {
        Some(container) if no_trunc => container.image.clone(),
        _ => image(revision),
    };
    let image_id = match no_trunc {
        true => revision.image_id.clone(),
        false => short_id(&revision.image_id),
    };
    let spec =
        serde_json::to_value(&revision.spec).map_err(|err| Error::Transport(err.to_string()))?;
    let mut cells = revision_cells(
        revision.number,
        current,
        revision.rollback.is_some(),
        revision.created_at,
        now,
    );
    cells.extend(row([
        ("Cause", revision.cause.clone().into()),
        ("Image", image.into()),
        ("ImageID", image_id.into()),
        ("User", revision.user.clone().into()),
        ("Spec", spec),
    ]));
    Ok(cells)
}

/// The fields that the revisions of services and stacks share.
pub fn revision_cells(
    number: u64,
    is_current: bool,
    is_target: bool,
    created_at: Timestamp,
    now: Timestamp,
) -> Row {
    let age = human_duration(now.since(created_at));
    row([
        ("ID", number.into()),
        ("Number", number.into()),
        ("Current", is_current.into()),
        ("Rollback", is_target.into()),
        ("CreatedAt", console::times::go_time(created_at).into()),
        ("Created", format!("{age} ago").into()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use api_types::starling::{Difference, Rollback};
    use serde_json::json;

    #[test]
    fn a_rollback_says_where_it_goes() {
        let revision = |number: u64, changes: usize| {
            let mut revision = Revision {
                number,
                ..Revision::default()
            };
            let container = &mut revision.spec.task_template.container_spec;
            container.get_or_insert_default().image = format!("app:{number}@sha256:aa");
            let change = Difference {
                path: "Mode.Replicated.Replicas".into(),
                old: json!(5),
                new: json!(3),
            };
            revision.rollback = (changes > 0).then(|| Rollback {
                diff: vec![change; changes],
            });
            revision
        };
        let check = |revisions: &[Revision], to: Option<u64>, expected: &[&str]| {
            assert_eq!(destination(revisions, "web", to), expected);
        };
        let change = "  ~ Mode.Replicated.Replicas: 5 -> 3";
        let back = "web goes back to revision 1 (app:1)";
        check(&[revision(1, 1), revision(2, 0)], None, &[back, change]);
        check(&[revision(1, 0), revision(2, 1)], Some(1), &[back]);
        let stays = "web stays at revision 2 (app:2); its last change is reverted:";
        check(&[revision(1, 0), revision(2, 1)], None, &[stays, change]);
        let many = destination(&[revision(1, 7), revision(2, 0)], "web", None);
        assert_eq!(
            (many.len(), many.last().unwrap().as_str()),
            (7, "  and 2 more")
        );
        check(&[revision(1, 0)], None, &[]);
        check(&[revision(1, 0)], Some(2), &[]);
    }

    #[test]
    fn the_last_one_is_current() {
        let now = Timestamp::new(1_000_000, 0);
        let revision = |number: u64, cause: &str, image: &str| {
            let mut revision = Revision {
                number,
                created_at: Timestamp::new(999_990, 0),
                cause: cause.into(),
                user: "ann".into(),
                ..Revision::default()
            };
            let container = &mut revision.spec.task_template.container_spec;
            container.get_or_insert_default().image = image.into();
            revision
        };
        let rows = vec![
            revision_row(&revision(1, "create", "a:1@sha256:aa"), false, false, now).unwrap(),
            revision_row(&revision(2, "update", "a:2"), true, false, now).unwrap(),
        ];
        let text = Format::default().render(&LAYOUT, rows).unwrap();
        assert_eq!(
            text,
            "REVISION   CREATED          CAUSE     IMAGE     USER\n1          10 seconds ago   create    a:1       ann\n2 *        10 seconds ago   update    a:2       ann\n"
        );
    }
}
