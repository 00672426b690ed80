//! Reasons as values, and the messages of older daemons.

use api_types::ErrorResponse;
use api_types::from_json;
use api_types::service::UpdateStatus;
use api_types::swarm_images::ImageNote;
use api_types::task::TaskStatus;
use notation::reason::{Code, Field, ImageReason, Reason};

#[test]
fn a_value_decides_whatever_the_message_says() {
    let update = |json: &str| from_json::<UpdateStatus>(json.as_bytes()).unwrap();
    assert!(update(r#"{"Message":"after db","Reason":"dependency"}"#).awaits_dependency());
    assert!(update(r#"{"Message":"waits for db to be started"}"#).awaits_dependency());
    assert!(!update(r#"{"Message":"waits for the night","Reason":"window"}"#).awaits_dependency());

    let sent: ImageNote = from_json(br#"{"Reason":"kept","Message":"as before"}"#).unwrap();
    let kept = Some(ImageReason::Kept);
    assert_eq!(ImageNote::reason_of("as before", Some(&sent)), kept);
    let old = "the service keeps its image, because";
    assert_eq!(ImageNote::reason_of(old, Some(&sent)), None);
    assert_eq!(ImageNote::reason_of(old, None), None);

    let task = br#"{"Err":"nothing fits","Reason":"no-suitable-node"}"#;
    let task: TaskStatus = from_json(task).unwrap();
    assert_eq!(task.waits_for(), Some(Reason::NoSuitableNode));

    let error =
        br#"{"message":"no network image; CpuShares","code":"not-found","field":"CpuPeriod"}"#;
    let error: ErrorResponse = from_json(error).unwrap();
    assert_eq!(error.known_code(404), Some(Code::NotFound));
    assert_eq!(error.known_field(), Some(Field::CpuPeriod));
}
