//! `node drain`: moves tasks off nodes and optionally waits until they run elsewhere.

mod moves;
mod wait;

use super::{DrainArgs, post, read, set_drain, write};
use api_types::starling::{Drain, DryRunPlan};
use api_types::swarm::Node;
use client::{DRY_RUN, Error, Result};
use console::session::Session;
use std::time::Duration;

/// How long a drain waits for its dry run, in which hosts have 3 s to answer.
const DRY_RUN_LIMIT: Duration = Duration::from_secs(5);

impl DrainArgs {
    /// Returns the drain settings. With `None`, the tasks of each service move as in its updates.
    fn config(&self) -> Option<Drain> {
        if self.parallelism.is_none() && self.order.is_none() {
            return None;
        }
        Some(Drain {
            parallelism: self.parallelism.unwrap_or(0),
            order: self.order.clone().unwrap_or_default(),
        })
    }
}

pub(super) async fn drain(session: &mut Session, args: &DrainArgs) -> Result<()> {
    // The nodes stay active meanwhile, so that a task can restart there if its move fails.
    if args.move_volumes {
        let mut ids = Vec::new();
        for name in &args.nodes {
            ids.push(read(session, name).await?.id);
        }
        match crate::volume::moves::empty(session, &ids).await {
            // A script must not go on to shut the host down.
            Err(Error::Detached) => {
                return Err(Error::Failed(
                    "no node was drained: run the command again".into(),
                ));
            }
            moved => moved?,
        }
    }
    let mut drained: Vec<(String, Node)> = Vec::new();
    let mut had = Vec::new();
    let result = session
        .each(&args.nodes, async |session: &mut Session, name: &str| {
            let mut node = read(session, name).await?;
            "drain".clone_into(&mut node.spec.availability);
            set_drain(&mut node, args.config());
            if args.plan.dry_run {
                let answer = post(session, &node, &[DRY_RUN]).await?;
                let of = format!("a drain of {name}");
                args.plan
                    .write(session, &answer, &of, |_| String::new())
                    .await?;
                return Ok(String::new());
            }
            warn(session, &node).await;
            // A task may be gone before the wait first looks.
            let tasks = match args.wait {
                true => wait::tasks_on(session, &node.id).await?,
                false => Vec::new(),
            };
            write(session, &node).await?;
            had.extend(tasks);
            crate::volume::claims::warn_of_drain(session, &node.id).await;
            drained.push((name.to_owned(), node));
            Ok(name.to_owned())
        })
        .await;
    if args.wait && !drained.is_empty() {
        let timeout = args.timeout.map(i64::unsigned_abs);
        wait::wait(session, &drained, had, timeout.map(Duration::from_nanos)).await?;
    }
    result
}

/// Prints what a dry run has to say. Nothing that goes wrong here keeps a node from being drained.
async fn warn(session: &mut Session, node: &Node) {
    let answer = tokio::time::timeout(DRY_RUN_LIMIT, post(session, node, &[DRY_RUN])).await;
    let plan = answer
        .ok()
        .and_then(|it| api_types::from_json::<DryRunPlan>(&it.ok()?).ok());
    for note in plan.into_iter().flat_map(|it| it.notes) {
        session.console.line_err(note);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_given_options_are_sent() {
        assert_eq!(DrainArgs::default().config(), None);
        let args = DrainArgs {
            order: Some("start-first".into()),
            ..DrainArgs::default()
        };
        assert_eq!(args.config().unwrap().parallelism, 0);
        let args = DrainArgs {
            parallelism: Some(1),
            ..DrainArgs::default()
        };
        assert_eq!(args.config().unwrap().order, "");
    }
}
