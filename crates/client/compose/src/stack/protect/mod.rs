//! `stack deploy --protect`: a file that was written for one host, changed so that it survives the loss of any.

mod names;

pub use names::{anonymous_volume, directory_volume};

/// The label of each service of a protected stack, by which later deploys keep the option.
pub const PROTECTED: &str = "starling.stack.protect";
