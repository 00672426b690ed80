//! Standbys of volumes.

use super::volume_backups::nanos;
use super::{id, text, texts, time};
use model::volume::standby::*;
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;

fn member() -> BoxedStrategy<Member> {
    (id(), id(), text())
        .prop_map(|(id, node, host)| Member { id, node, host })
        .boxed()
}

fn in_step() -> BoxedStrategy<InStep> {
    (text(), any::<u64>(), text(), vec(id(), 0..3))
        .prop_map(|(term, version, server, standbys)| InStep {
            term,
            version,
            server,
            standbys,
        })
        .boxed()
}

pub fn of_claim() -> BoxedStrategy<Box<Standbys>> {
    let policy = (
        any::<(u32, bool, [bool; 4])>(),
        nanos(),
        nanos(),
        nanos(),
        nanos(),
    )
        .prop_map(|it| Policy {
            copies: it.0.0,
            is_automatic: it.0.1,
            every: it.1,
            max_loss: it.2,
            max_pause: it.3,
            is_sync: it.0.2[0],
            each_write: it.0.2[1],
            needs_standby: it.0.2[2],
            failover_after: it.4,
            accepts_loss: it.0.2[3],
        });
    let failover = (
        id(),
        text(),
        member(),
        any::<bool>(),
        time(),
        of(nanos()),
        text(),
    )
        .prop_map(|it| Failover {
            id: it.0,
            from: it.1,
            to: it.2,
            is_forced: it.3,
            since: it.4,
            age: it.5,
            error: it.6,
        });
    (
        texts(),
        policy,
        text(),
        vec(member(), 0..3),
        vec(member(), 0..3),
        of(failover),
        of(in_step()),
    )
        .prop_map(|it| {
            Box::new(Standbys {
                volumes: it.0,
                policy: it.1,
                term: it.2,
                members: it.3,
                dropped: it.4,
                failover: it.5,
                in_step: it.6,
            })
        })
        .boxed()
}

pub fn change() -> BoxedStrategy<StandbyChange> {
    prop_oneof![
        (text(), id(), of_claim()).prop_map(|(volume, mark, standbys)| StandbyChange::Set {
            volume,
            mark,
            standbys
        }),
        (id(), id(), any::<bool>()).prop_map(|(id, standby, is_forced)| StandbyChange::Begin {
            id,
            standby,
            is_forced
        }),
        (text(), in_step()).prop_map(|(volume, request)| StandbyChange::List { volume, request }),
        (id(), nanos(), any::<bool>()).prop_map(|(id, age, may_lack_writes)| {
            StandbyChange::TakeOver {
                id,
                age,
                may_lack_writes,
            }
        }),
        (id(), text()).prop_map(|(id, error)| StandbyChange::Fail { id, error }),
    ]
    .boxed()
}
