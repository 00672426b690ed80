//! Requests about reboots. Whether a host can be spared is checked at its turn.

use super::{Planned, Rejected, RequestContext, invalid, not_found, precondition};
use crate::reboots::{self, window};
use model::control::Written;
use model::reason::Field;
use model::reboot::{MAX_HOSTS, Options, RebootWrite, Step, Window};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The range of a step's time limit and of a window's length. A longer one is more likely a wrong unit.
const DURATIONS: RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_secs(48 * 3600);
/// The bytes of a window's expression: far more than five fields and a zone need.
const MAX_CRON_BYTES: usize = 256;

fn check_duration(flag: &str, duration: Duration) -> Result<(), Rejected> {
    match DURATIONS.contains(&duration) {
        true => Ok(()),
        false => invalid(format!("{flag} must be from 10s to 48h")),
    }
}

fn check_options(options: Options) -> Result<(), Rejected> {
    check_duration("--timeout", options.timeout)
}

pub(super) fn write(context: &mut RequestContext<'_>, write: RebootWrite) -> Planned {
    let view = context.view;
    let mut state = view.reboots().clone();
    match write {
        RebootWrite::Begin { nodes, options } => {
            check_options(options)?;
            if !(1..=MAX_HOSTS).contains(&nodes.len()) {
                return invalid(format!("name from 1 to {MAX_HOSTS} nodes, or set a window"));
            }
            if let Some(why) = reboots::busy(view) {
                return precondition(why);
            }
            let mut queue = Vec::new();
            for id in &nodes {
                match view.node(id).map(|node| reboots::host(node)) {
                    None => return not_found("node", id.as_str()),
                    Some(host) if queue.contains(&host) => {}
                    Some(host) => queue.push(host),
                }
            }
            state.run = Some(reboots::new_run(queue, options, context.now, context.ids));
        }
        RebootWrite::Cancel => match &mut state.run {
            Some(run) if run.step < Step::Done => run.is_canceled = true,
            Some(run) if run.step == Step::Failed => {
                (run.step, run.is_canceled, run.since) = (Step::Canceled, true, context.now)
            }
            _ => return precondition("no reboot is in progress, and none has failed"),
        },
        RebootWrite::SetWindow(new) => {
            check_options(new.options)?;
            check_duration("--window-length", new.length)?;
            let (_, times) = model::cron::split_zone(&new.cron);
            if new.cron.len() > MAX_CRON_BYTES || model::cron::interval(times).is_some() {
                return invalid("--window needs a time of day, such as '0 3 * * *'");
            }
            if let Err(error) = window::calendar(&new) {
                return invalid(error.0.replacen(Field::Cron.name(), "--window", 1));
            }
            let set_at = Some(context.now);
            state.window = Some(Window { set_at, ..new });
            // A canceled run is forgotten, because it could keep the new window closed.
            state.run.take_if(|run| run.step == Step::Canceled);
        }
        RebootWrite::RemoveWindow => state.window = None,
    }
    Ok((vec![reboots::replace(state)], Written::Done))
}
