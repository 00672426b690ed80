//! The receivers of notifications.

use super::volume_backups::nanos;
use super::{text, time};
use model::notify::*;
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;

fn notice() -> BoxedStrategy<Notice> {
    (text(), text(), text(), text(), text(), time())
        .prop_map(|(id, kind, severity, text, remedy, since)| Notice {
            id,
            kind,
            severity,
            text,
            remedy,
            since,
        })
        .boxed()
}

fn delivery() -> BoxedStrategy<Delivery> {
    let stage = select(vec![Stage::Waiting, Stage::Due, Stage::Told]);
    let tracked = (notice(), stage).prop_map(|(notice, stage)| Tracked { notice, stage });
    let notices = || vec(notice(), 0..2);
    let release = (
        text(),
        any::<u64>(),
        text(),
        super::stacks::source(),
        text(),
    )
        .prop_map(|(stack, revision, outcome, source, text)| ReleaseNotice {
            stack,
            revision,
            outcome,
            source,
            text,
        });
    let message = (
        text(),
        time(),
        notices(),
        notices(),
        any::<u64>(),
        vec(release, 0..2),
    )
        .prop_map(|(id, at, begun, ended, open, releases)| Message {
            releases,
            id,
            at,
            begun,
            ended,
            open,
        });
    let failure = (time(), text(), of(time())).prop_map(|(since, reason, not_before)| Failure {
        since,
        reason,
        not_before,
    });
    (
        vec(tracked, 0..3),
        of(message),
        time(),
        of(time()),
        of(failure),
        super::texts(),
    )
        .prop_map(|it| Delivery {
            tracked: it.0,
            pending: it.1,
            rate_until: it.2,
            last_sent: it.3,
            failure: it.4,
            announced: it.5,
        })
        .boxed()
}

pub fn change() -> BoxedStrategy<Box<ReceiverChange>> {
    let access =
        (text(), vec(any::<u8>(), 0..3)).prop_map(|(url, key)| ReceiverAccess { url, key });
    let format = select(Format::ALL.to_vec());
    let receiver = (
        text(),
        text(),
        format,
        access,
        nanos(),
        delivery(),
        any::<bool>(),
    )
        .prop_map(
            |(id, name, format, access, after, delivery, releases)| Receiver {
                releases,
                id,
                name,
                format,
                access,
                after,
                delivery,
            },
        );
    prop_oneof![
        receiver.prop_map(ReceiverChange::Add),
        text().prop_map(ReceiverChange::Remove),
        (text(), delivery()).prop_map(|(id, delivery)| ReceiverChange::Record { id, delivery }),
    ]
    .prop_map(Box::new)
    .boxed()
}
