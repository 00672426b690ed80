//! Compares a running stack with what a deploy would make of it, and finds the losses.
//!
//! A *loss* is a mount that gets an empty volume in place of its data, a port that is published more widely than the file asks,
//! or a setting that the file still needs and this deploy lacks. What a commit explicitly changes or removes is not a loss.
//! The old state is the running services' specs and the stack's record. The new state is the new specs and the new record.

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

use api_types::stack_record::StackRecord;

use super::Work;
use super::files::Checkout;
use super::places::quoted;
use crate::stack::Stack;

/// The most names in one message.
const MAX_LISTED: usize = 12;

/// Something that a deploy would remove or expose, although the user has not asked for that.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Loss {
    /// What would happen.
    what: String,
    /// Remedies other than `--accept`. Commands and flags are in backticks.
    remedies: Vec<String>,
    /// The names that `--accept` takes for it. The first one is shown. Without any, it cannot be accepted.
    names: Vec<String>,
    /// A running service and a path in it. It is not a loss if the service has no file there.
    pub unless_empty: Option<(String, String)>,
    /// The loss to report instead, if the service has no file there.
    pub otherwise: Option<Box<Loss>>,
    /// The services that the last remedy stops.
    stops: Vec<String>,
}

impl Loss {
    /// A loss that cannot be accepted.
    pub(super) fn new(what: String, remedies: Vec<String>) -> Loss {
        Loss {
            what,
            remedies,
            ..Loss::default()
        }
    }

    /// A loss that `--accept NAME` accepts.
    pub(super) fn named(what: String, remedies: Vec<String>, name: String) -> Loss {
        Loss {
            names: vec![name],
            ..Loss::new(what, remedies)
        }
    }

    /// Adds `--accept` for `harmless` to the last remedy, if that stops its service. `harmless` is not a loss because the
    /// service has no file at its path, but the next deploy cannot check that in a stopped service.
    pub fn also_accept(&mut self, harmless: &Loss) {
        let Some((service, path)) = &harmless.unless_empty else {
            return;
        };
        if let (true, [.., remedy], [name, ..]) = (
            self.stops.contains(service),
            &mut self.remedies[..],
            &harmless.names[..],
        ) {
            *remedy += &format!(
                ", and add `--accept {}`, since {path} has no file",
                quoted(name)
            );
        }
    }

    /// What would happen, and then one line for each remedy.
    pub fn lines(&self) -> Vec<String> {
        let accept = self.names.first();
        let accept = accept.map(|it| format!("accept that with `--accept {}`", quoted(it)));
        let mut remedies = self.remedies.iter().cloned().chain(accept);
        let mut lines = vec![format!("{}:", self.what)];
        lines.extend(remedies.next());
        lines.extend(remedies.map(|it| format!("or {it}")));
        lines
    }
}

/// The first of `names`, and how many more there are.
pub(super) fn listed(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    notation::text::listed(names, MAX_LISTED)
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
    let mut variables = variables::compare(work);
    variables.extend(variables::of_developer(work, after));
    let is_whole = work.refusals.is_empty();
    let data = is_whole.then(|| data::compare(work, stack, after));
    let (mut data, leaves_data) = data.unwrap_or_default();
    data.retain(|loss| !loss.names.iter().any(|it| work.options.empty.contains(it)));
    let ports = ports::compare(work, stack, !files.is_empty());
    let opens_port = !ports::widened(work, stack).is_empty();
    let unread = settings::of_unread_override(work, leaves_data || opens_port);
    let uploads = Vec::from_iter(work.uploads.iter().filter_map(settings::of_upload));
    let all = [
        files,
        Vec::from_iter(unread),
        variables,
        uploads,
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
