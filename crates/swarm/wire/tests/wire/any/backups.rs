//! Strategies for backups and recoveries.

use super::{duration, id, task, text, texts, time};
use model::backup::{
    BackupChange, Backups, Recovery, RecoveryChange, Run, S3Access, Schedule, Setup,
};
use model::volume::backup::KeyBytes;
use proptest::collection::{btree_map, btree_set};
use proptest::option::of;
use proptest::prelude::*;

pub fn s3() -> impl Strategy<Value = S3Access> {
    (text(), text(), text(), text(), text()).prop_map(
        |(endpoint, region, ca_pem, access_key, secret_key)| S3Access {
            endpoint,
            region,
            ca_pem,
            access_key,
            secret_key,
        },
    )
}

fn key() -> impl Strategy<Value = KeyBytes> {
    text().prop_map(|text| KeyBytes(text.into_bytes()))
}

fn schedule() -> BoxedStrategy<Schedule> {
    (
        duration(),
        any::<(u32, bool)>(),
        texts(),
        text(),
        of(s3()),
        key(),
    )
        .prop_map(
            |(every, (keep, paused), recipients, destination, s3, state_key)| Schedule {
                every,
                keep,
                recipients,
                destination,
                s3,
                paused,
                state_key,
            },
        )
        .boxed()
}

fn run() -> impl Strategy<Value = Run> {
    (time(), time(), text(), text(), text(), any::<u64>()).prop_map(
        |(due, at, host, file, error, specs)| Run {
            due,
            at,
            host,
            file,
            error,
            specs,
        },
    )
}

pub fn backups() -> BoxedStrategy<Backups> {
    let nodes = || btree_set(id(), 0..3);
    let frozen = btree_map(id(), text(), 0..3);
    let recovery = (any::<u64>(), nodes(), nodes(), time(), frozen).prop_map(
        |(epoch, unheard, awaited, wait_until, frozen)| Recovery {
            epoch,
            unheard,
            awaited,
            wait_until,
            frozen,
        },
    );
    let used = (of(schedule()), time(), of(run()), of(time()), of(recovery)).prop_map(
        |(schedule, due, last_run, last_good, recovery)| Backups {
            schedule,
            due,
            last_run,
            predates_destination: last_good.is_some_and(|at| at.0 % 3 == 0),
            predates_root: last_good.is_some_and(|at| at.0 % 2 == 0),
            saved_specs: due.0.unsigned_abs(),
            last_good,
            recovery,
        },
    );
    prop_oneof![Just(Backups::default()), used].boxed()
}

pub fn backup_change() -> BoxedStrategy<BackupChange> {
    let setup = (super::volume_backups::destination(), key(), duration());
    let setup = setup.prop_map(|(destination, state_key, every)| Setup {
        destination,
        state_key,
        every,
    });
    prop_oneof![
        schedule().prop_map(|it| BackupChange::SetSchedule(Box::new(it))),
        Just(BackupChange::RemoveSchedule),
        Just(BackupChange::RunNow),
        run().prop_map(BackupChange::Ran),
        Just(BackupChange::Saved),
        Just(BackupChange::Deployed),
        setup.prop_map(|it| BackupChange::SetUp(Box::new(it))),
    ]
    .boxed()
}

pub fn recovery_change() -> BoxedStrategy<RecoveryChange> {
    prop_oneof![
        task().prop_map(|it| RecoveryChange::AdoptTask(Box::new(it))),
        (id(), text()).prop_map(|(service, why)| RecoveryChange::Freeze(service, why)),
        id().prop_map(RecoveryChange::Heard),
        Just(RecoveryChange::EndWait),
    ]
    .boxed()
}
