//! The one comparison of what a stack has with what a deploy would give it.
//!
//! A *loss* is data that falls out of use while an empty volume begins, a port that opens wider than the file asks, or a
//! setting that the file still asks for and this deploy would not bring. What a commit plainly changes or removes is none.
//! Before is the running services' specs and the stack's record, and after is the new specs and the new record.

mod carry;
mod changes;
mod data;
mod mounts;
mod ports;
mod routes;
mod settings;
mod variables;

pub(super) use carry::import;
pub use settings::keep_secrets;
pub(super) use settings::{Upload, lacking};
pub use variables::{Running, load};

use std::fmt;

use api_types::stack_record::StackRecord;

use super::Work;
use super::files::Checkout;
use super::places::quoted;
use crate::stack::Stack;
use crate::stack::writers::joining;

/// The names that one line lists.
const MAX_LISTED: usize = 12;

/// Something that a deploy would take away unasked.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Loss {
    /// What would happen.
    what: String,
    /// The ways on, besides accepting it. Commands and flags are in backticks.
    ways: Vec<String>,
    /// The names by which `--accept` knows it. The first one is shown. Without any, it cannot be accepted.
    names: Vec<String>,
    /// A running service and a path in it. It is not a loss if the service has no file there.
    pub unless_empty: Option<(String, String)>,
    /// The loss that there is instead, if the service has no file there.
    pub otherwise: Option<Box<Loss>>,
    /// The services that its first way stops.
    stops: Vec<String>,
}

impl Loss {
    /// One that cannot be accepted.
    pub(in crate::stack) fn new(what: String, ways: Vec<String>) -> Loss {
        Loss {
            what,
            ways,
            ..Loss::default()
        }
    }

    /// One that `--accept` knows by this name.
    pub(super) fn named(what: String, ways: Vec<String>, name: String) -> Loss {
        Loss {
            names: vec![name],
            ..Loss::new(what, ways)
        }
    }

    /// Notes that `harmless` is not a loss, since its service has no file there. If this one's way stops that service,
    /// the next deploy cannot see that.
    pub fn also_accept(&mut self, harmless: &Loss) {
        let Some((service, path)) = &harmless.unless_empty else {
            return;
        };
        if let (true, [way, ..], [name, ..]) = (
            self.stops.contains(service),
            &mut self.ways[..],
            &harmless.names[..],
        ) {
            *way += &format!(
                ", and add `--accept {}`, since {path} has no file",
                quoted(name)
            );
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let accept = self.names.first();
        let accept = accept.map(|it| format!("accept that with `--accept {}`", quoted(it)));
        let ways = Vec::from_iter(self.ways.iter().cloned().chain(accept));
        write!(f, "{}: {}", self.what, ways.join("; or "))
    }
}

/// The first of `names`, and how many more there are.
pub(super) fn listed(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut names = Vec::from_iter(names.into_iter().map(|it| it.as_ref().to_owned()));
    let more = names.split_off(names.len().min(MAX_LISTED)).len();
    match more {
        0 => names.join(", "),
        _ => format!("{} and {more} more", names.join(", ")),
    }
}

/// Fills in the report's losses and changes, and completes `after`. While `stack` lacks mounts that were refused, only
/// the settings are compared.
pub(super) fn compare(
    work: &mut Work<'_>,
    stack: &Stack,
    after: &mut StackRecord,
    checkout: &dyn Checkout,
) {
    let files = Vec::from_iter(settings::of_files(work, after, checkout));
    let variables = variables::compare(work);
    let is_whole = work.refusals.is_empty();
    let data = is_whole.then(|| data::compare(work, stack, after));
    let (mut data, leaves_data) = data.unwrap_or_default();
    data.retain(|loss| !loss.names.iter().any(|it| work.options.empty.contains(it)));
    let ports = ports::compare(work, stack, !files.is_empty());
    let opens_port = !ports::widened(work, stack).is_empty();
    let unread = settings::of_unread_override(work, leaves_data || opens_port);
    let uploads = Vec::from_iter(work.uploads.iter().filter_map(settings::of_upload));
    let writers = work
        .facts
        .keeps_orphans
        .then(|| joining(stack, &work.facts.deployed));
    let all = [
        files,
        Vec::from_iter(unread),
        variables,
        uploads,
        writers.unwrap_or_default(),
        data,
        ports,
        routes::compare(work, stack),
        std::mem::take(&mut work.losses),
    ];
    let is_accepted = |name: &String| work.options.accept.contains(name);
    let all = all.into_iter().flatten();
    work.report.losses = all.filter(|it| !it.names.iter().any(is_accepted)).collect();
    work.report.losses.dedup();
    work.report.changes = changes::list(work, stack, after);
}
