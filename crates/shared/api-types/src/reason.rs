//! Reads the values beside messages. Only if a daemon sends none is the message read instead.

use crate::ErrorResponse;
use crate::service::UpdateStatus;
use crate::swarm_images::ImageNote;
use crate::task::TaskStatus;
use notation::reason::{Code, Field, ImageReason, Reason, released};

impl UpdateStatus {
    /// Why the update waits, if it does.
    pub fn waits_for(&self) -> Option<Reason> {
        match self.reason.as_str() {
            "" => released::update_reason(&self.message),
            name => Reason::named(name),
        }
    }

    /// Whether the update waits for a dependency.
    pub fn awaits_dependency(&self) -> bool {
        matches!(
            self.waits_for(),
            Some(Reason::Dependency | Reason::DependencyPromotion)
        )
    }
}

impl TaskStatus {
    /// Why the task waits, if it does.
    pub fn waits_for(&self) -> Option<Reason> {
        match self.reason.as_str() {
            "" => released::task_reason(&self.err),
            name => Reason::named(name),
        }
    }
}

impl ImageNote {
    /// What `note` says about the image, in a response that has the image note `sent`.
    pub fn reason_of(note: &str, sent: Option<&ImageNote>) -> Option<ImageReason> {
        ImageReason::named(&sent.filter(|it| it.message == note)?.reason)
    }
}

impl ErrorResponse {
    /// Why the request failed with this HTTP status.
    pub fn known_code(&self, status: u16) -> Option<Code> {
        match self.code.as_str() {
            "" => released::code(status, &self.message),
            name => Code::named(name),
        }
    }

    /// The field of the request that the error is about.
    pub fn known_field(&self) -> Option<Field> {
        match self.field.as_str() {
            "" => released::field(&self.message),
            name => Field::named(name),
        }
    }
}
