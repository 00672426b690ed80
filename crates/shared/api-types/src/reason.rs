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
    pub fn is_held(&self) -> bool {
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
        match sent {
            Some(sent) => ImageReason::named(&sent.reason).filter(|_| sent.message == note),
            None => released::image_reason(note),
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::from_json;

    #[test]
    fn a_value_decides_whatever_the_message_says() {
        let update = |json: &str| from_json::<UpdateStatus>(json.as_bytes()).unwrap();
        assert!(update(r#"{"Message":"after db","Reason":"dependency"}"#).is_held());
        assert!(update(r#"{"Message":"waits for db to be started"}"#).is_held());
        assert!(!update(r#"{"Message":"waits for the night","Reason":"window"}"#).is_held());

        let sent: ImageNote = from_json(br#"{"Reason":"kept","Message":"as before"}"#).unwrap();
        let kept = Some(ImageReason::Kept);
        assert_eq!(ImageNote::reason_of("as before", Some(&sent)), kept);
        let old = "the service keeps its image, because";
        assert_eq!(ImageNote::reason_of(old, Some(&sent)), None);
        assert_eq!(ImageNote::reason_of(old, None), kept);

        let task = br#"{"Err":"nothing fits","Reason":"no-suitable-node"}"#;
        let task: TaskStatus = from_json(task).unwrap();
        assert_eq!(task.waits_for(), Some(Reason::NoSuitableNode));

        let error =
            br#"{"message":"no network image; CpuShares","code":"not-found","field":"CpuPeriod"}"#;
        let error: ErrorResponse = from_json(error).unwrap();
        assert_eq!(error.known_code(404), Some(Code::NotFound));
        assert_eq!(error.known_field(), Some(Field::CpuPeriod));
    }
}
