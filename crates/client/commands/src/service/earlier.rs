//! What a service ran at an earlier time.

use api_types::Timestamp;
use api_types::service::Service;
use api_types::starling::RevisionSummary;

/// The revision of a service that was in force at a time, if its image was another one than today's.
pub fn earlier_image(service: &Service, at: Timestamp) -> Option<&RevisionSummary> {
    let revisions = &service.starling.as_ref()?.revisions;
    let then = revisions.iter().rfind(|it| it.created_at <= at)?;
    (then.image != revisions.last()?.image).then_some(then)
}

#[cfg(test)]
mod tests {
    use super::*;
    use api_types::starling::StarlingService;

    #[test]
    fn only_another_image_counts_as_other_code() {
        let revisions = (1..).zip(["app:1", "app:2", "app:2"]);
        let revisions = revisions.map(|(number, image): (u64, _)| RevisionSummary {
            number,
            created_at: Timestamp::new(number.cast_signed() * 10, 0),
            image: image.into(),
            ..RevisionSummary::default()
        });
        let service = Service {
            starling: Some(StarlingService {
                revisions: revisions.collect(),
                ..StarlingService::default()
            }),
            ..Service::default()
        };
        let at = |second| earlier_image(&service, Timestamp::new(second, 0)).map(|it| it.number);
        assert_eq!([5, 15, 25, 35].map(at), [None, Some(1), None, None]);
    }
}
