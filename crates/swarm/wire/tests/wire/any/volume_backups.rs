//! Backups of volumes.

use super::backups::s3;
use super::{claim, id, text, texts, time};
use model::volume::backup::*;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub fn nanos() -> impl Strategy<Value = Duration> {
    prop_oneof![Just(0), any::<u64>()].prop_map(Duration::from_nanos)
}

fn data() -> impl Strategy<Value = Vec<u8>> {
    vec(any::<u8>(), 0..3)
}

/// The formats have the empty text for none.
fn words() -> BoxedStrategy<String> {
    "[a-z ]{1,8}".boxed()
}

fn error() -> BoxedStrategy<RunError> {
    prop_oneof![Just(RunError::Canceled), words().prop_map(RunError::Failed)].boxed()
}

fn images() -> impl Strategy<Value = BTreeSet<String>> {
    btree_set(text(), 0..3)
}

fn phase() -> impl Strategy<Value = Phase> {
    use Phase::*;
    select(vec![
        Preparing, Stopping, Snapshot, Saving, Pruning, Checking,
    ])
}

fn progress() -> impl Strategy<Value = Progress> {
    any::<[u64; 3]>().prop_map(|[bytes, total, steps]| Progress {
        bytes,
        total,
        steps,
    })
}

fn retention() -> impl Strategy<Value = Retention> {
    (any::<[u32; 7]>(), nanos()).prop_map(
        |([last, hourly, daily, weekly, monthly, yearly, max_shrink], within)| Retention {
            within,
            max_shrink,
            last,
            hourly,
            daily,
            weekly,
            monthly,
            yearly,
        },
    )
}

fn snapshot() -> BoxedStrategy<SnapshotOptions> {
    let options = |(stop, max_pause, before, before_service)| SnapshotOptions {
        stop,
        max_pause,
        before,
        before_service,
    };
    let parts = (any::<bool>(), nanos(), text(), text());
    parts.prop_map(options).boxed()
}

fn check_policy() -> BoxedStrategy<CheckPolicy> {
    (of(nanos()), any::<u32>(), text(), text())
        .prop_map(|(every, percent, command, service)| CheckPolicy {
            every,
            percent,
            command,
            service,
        })
        .boxed()
}

fn checks() -> BoxedStrategy<Checks> {
    let parts = (
        [(); 4].map(|()| of(time())),
        any::<(bool, u32, u32)>(),
        of(words()),
    );
    parts
        .prop_map(
            |([since, passed, restored, attempted], (is_requested, passes, attempts), error)| {
                Checks {
                    since,
                    is_requested,
                    passed,
                    restored,
                    passes,
                    attempts,
                    attempted,
                    error,
                }
            },
        )
        .boxed()
}

fn outcome() -> BoxedStrategy<CheckOutcome> {
    prop_oneof![
        any::<bool>().prop_map(|is_restored| CheckOutcome::Passed { is_restored }),
        error().prop_map(CheckOutcome::NotPassed),
        words().prop_map(CheckOutcome::Damaged),
    ]
    .boxed()
}

fn policy() -> BoxedStrategy<Policy> {
    let policy = |(every, retention, snapshot, check, is_auto)| Policy {
        is_auto,
        check,
        every,
        retention,
        snapshot,
    };
    (
        of(nanos()),
        retention(),
        snapshot(),
        check_policy(),
        any::<bool>(),
    )
        .prop_map(policy)
        .boxed()
}

fn location() -> impl Strategy<Value = Location> {
    (text(), of(s3())).prop_map(|(destination, s3)| Location { destination, s3 })
}

pub fn destination() -> BoxedStrategy<Destination> {
    let destination =
        (location(), data(), data(), any::<[bool; 2]>(), data()).prop_map(|it| Destination {
            wrapping_key: KeyBytes(it.4),
            location: it.0,
            salt: it.1,
            key: KeyBytes(it.2),
            paused: it.3[0],
            keeps_versions: it.3[1],
        });
    destination.boxed()
}

fn saved() -> BoxedStrategy<Saved> {
    use model::volume::backup::{Stretch, StretchedBy::*};
    let by = proptest::sample::select(vec![Cpu, Pause, Traffic, Untracked]);
    let saved = (
        id(),
        text(),
        time(),
        any::<[u64; 2]>(),
        nanos(),
        of(words()),
        of((nanos(), by).prop_map(|(every, by)| Stretch { every, by })),
        any::<bool>(),
    )
        .prop_map(|it| Saved {
            stretch: it.6,
            is_first: it.7,
            shrunk_from: it.5,
            run: it.0,
            id: it.1,
            at: it.2,
            bytes: it.3[0],
            added: it.3[1],
            pause: it.4,
        });
    saved.boxed()
}

fn failure() -> BoxedStrategy<Failure> {
    let failure = (id(), time(), any::<u32>(), error()).prop_map(|it| Failure {
        run: it.0,
        at: it.1,
        count: it.2,
        error: it.3,
    });
    failure.boxed()
}

pub fn of_cluster() -> BoxedStrategy<VolumeBackups> {
    let state = (of(destination()), images(), of(failure())).prop_map(|it| VolumeBackups {
        destination: it.0,
        images: it.1,
        images_failure: it.2,
    });
    state.boxed()
}

pub fn of_claim() -> BoxedStrategy<Box<ClaimBackups>> {
    let run = (
        id(),
        id(),
        time(),
        any::<bool>(),
        phase(),
        progress(),
        time(),
    );
    let run = run.prop_map(|it| Run {
        id: it.0,
        node: it.1,
        began: it.2,
        stops: it.3,
        phase: it.4,
        progress: it.5,
        since: it.6,
    });
    let times = (of(time()), of(time()));
    let state = (
        policy(),
        times,
        of(run),
        of(saved()),
        of(failure()),
        of(words()),
        checks(),
    );
    let state = state.prop_map(|it| ClaimBackups {
        policy: it.0,
        scheduled_since: it.1.0,
        requested: it.1.1,
        run: it.2,
        last_good: it.3,
        failure: it.4,
        damage: it.5,
        checks: it.6,
    });
    state.prop_map(Box::new).boxed()
}

pub fn change() -> BoxedStrategy<VolumeBackupChange> {
    use VolumeBackupChange::*;
    prop_oneof![
        destination().prop_map(|it| SetDestination(Box::new(it))),
        Just(RemoveDestination),
        text().prop_map(Request),
        text().prop_map(Cancel),
        text().prop_map(RequestCheck),
        (text(), text()).prop_map(|(volume, backup)| Reviewed { volume, backup }),
        (id(), text(), outcome()).prop_map(|(id, volume, outcome)| EndCheck {
            id,
            volume,
            outcome
        }),
        (text(), of(words())).prop_map(|(volume, damage)| Checked { volume, damage }),
        (text(), policy()).prop_map(|(volume, policy)| SetPolicy { volume, policy }),
        (id(), texts(), phase()).prop_map(|(id, volumes, phase)| Begin { id, volumes, phase }),
        (id(), text(), phase(), progress()).prop_map(|it| Advance {
            id: it.0,
            volume: it.1,
            phase: it.2,
            progress: it.3,
        }),
        (id(), text(), of(saved()), of(error())).prop_map(|it| End {
            id: it.0,
            volume: it.1,
            saved: it.2,
            error: it.3,
        }),
        (images(), of(words())).prop_map(|(images, error)| ImagesSaved { images, error }),
    ]
    .boxed()
}

pub fn orders() -> BoxedStrategy<(Vec<Order>, BTreeMap<String, Access>)> {
    let volumes = vec((claim().prop_map(Arc::new), retention()).boxed(), 0..2);
    let checked = (text(), text(), any::<[u32; 2]>(), nanos()).prop_map(
        |(name, backup, [first, percent], limit)| CheckedVolume {
            name,
            backup,
            share: Share {
                first,
                percent,
                limit,
            },
        },
    );
    let order = prop_oneof![
        (id(), vec(checked, 0..2), check_policy()).prop_map(|(id, volumes, policy)| Order::Check {
            id,
            volumes,
            policy
        }),
        (id(), volumes, snapshot(), any::<bool>(), any::<[bool; 2]>()).prop_map(|it| {
            Order::Volumes {
                may_skip: it.4[0],
                reads_back: it.4[1],
                id: it.0,
                volumes: it.1,
                snapshot: it.2,
                may_snapshot: it.3,
            }
        }),
        (id(), images()).prop_map(|(id, images)| Order::Images { id, images }),
    ];
    let access = (location(), text(), data(), data()).prop_map(|it| Access {
        location: it.0,
        name: it.1,
        master_key: KeyBytes(it.2),
        key_file: it.3,
    });
    let repositories = btree_map(text(), access, 0..2);
    (vec(order, 0..3), repositories).boxed()
}

pub fn report() -> BoxedStrategy<Report> {
    let news = prop_oneof![
        outcome().prop_map(News::Checked),
        (phase(), progress()).prop_map(|(phase, progress)| News::Progress(phase, progress)),
        (of(saved()), of(error())).prop_map(|(saved, error)| News::Ended { saved, error }),
        (images(), of(words())).prop_map(|(images, error)| News::Images { images, error }),
    ];
    (id(), text(), news)
        .prop_map(|(id, volume, news)| Report { id, volume, news })
        .boxed()
}
