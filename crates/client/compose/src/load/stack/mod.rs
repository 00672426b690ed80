//! Where Docker's stacks read a file differently from Compose.
//!
//! Two rules apply. What Docker deploys is accepted, with a warning for each part that is ignored. Where both accept a
//! file but read it differently, Compose's reading applies, with a warning.

mod document;
mod merge;
mod pre_start;
mod project;

pub(super) use document::accept_document;
pub(super) use merge::reconcile;
pub(super) use pre_start::make_jobs;
pub(super) use project::{accept_tree, break_cycles, for_checks};

use crate::Warning;
use crate::yaml::Node;

fn warn(warnings: &mut Vec<Warning>, node: &Node, path: &str, why: impl std::fmt::Display) {
    let warning = node.location.warning(format!("{path}: {why}"));
    if !warnings.contains(&warning) {
        warnings.push(warning);
    }
}

/// Whether a network, volume, secret or config is declared as external.
fn is_external(node: &Node) -> bool {
    use crate::schema::Field;
    node.get("external")
        .is_some_and(|it| bool::read(it, "").unwrap_or(false))
}
