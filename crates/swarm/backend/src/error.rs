//! The error of a backend's call.

use engine::RemoveError;
use http::StatusCode;
use model::control::ControlError;

/// Why a backend has refused a call or has failed. The API turns it into a response.
#[derive(Debug)]
pub enum Error {
    /// Docker's status and text.
    Status(StatusCode, String),
    /// The swarm's refusal.
    Control(ControlError),
    /// A container that uses the volume could not be removed.
    Container(RemoveError),
}
