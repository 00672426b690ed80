//! The states of a file system between steps.

pub(crate) use engine::step::view;
pub(crate) use images::Chain as Snapshot;
