//! The history of stacks.

use super::volume_backups::nanos;
use super::{id, meta, service, text, texts, time};
use model::handover::{Handover, LentRoute};
use model::stack::*;
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;
use std::sync::Arc;

fn cause() -> BoxedStrategy<StackCause> {
    use StackCause::*;
    select(vec![Deploy, Found, Rollback, Return]).boxed()
}

pub fn source() -> BoxedStrategy<StackSource> {
    (text(), any::<bool>(), text(), text(), texts())
        .prop_map(|(commit, is_dirty, message, record, orphans)| StackSource {
            orphans,
            commit,
            is_dirty,
            message,
            record,
        })
        .boxed()
}

fn verdict() -> BoxedStrategy<(StackOutcome, Option<StackFailure>)> {
    use StackOutcome::*;
    let outcomes = vec![
        Running,
        AwaitingPromotion,
        Succeeded,
        Failed,
        Returned,
        Superseded,
        Unpromoted,
    ];
    let failure =
        (text(), of(id()), [text(), text()]).prop_map(|(service, task, [message, obstacle])| {
            StackFailure {
                obstacle,
                service,
                task,
                message,
            }
        });
    (select(outcomes), of(failure)).boxed()
}

pub fn stack() -> BoxedStrategy<Arc<Stack>> {
    let member = (service(), any::<bool>()).prop_map(|(it, is_written)| StackMember {
        spec: it.spec,
        revision: it.spec_version,
        is_written,
    });
    let revision = (
        any::<[u64; 3]>(),
        time(),
        time(),
        text(),
        cause(),
        of(nanos()),
        verdict(),
        vec(member, 0..2),
        source(),
    )
        .prop_map(|it| {
            Arc::new(StackRevision {
                number: it.0[0],
                index: it.0[1],
                restores: it.0[2],
                created_at: it.1,
                since: it.2,
                user: it.3,
                cause: it.4,
                timeout: it.5,
                may_return: it.0[2] % 2 == 1,
                outcome: it.6.0,
                failure: it.6.1,
                services: it.7,
                source: it.8,
            })
        });
    (
        text(),
        meta(),
        vec(revision, 0..3),
        of(restore()),
        of(settings()),
        variable_edit(),
    )
        .prop_map(|(name, meta, revisions, restore, settings, edit)| {
            Arc::new(Stack {
                name,
                meta,
                revisions,
                restore,
                settings,
                variables: edit.set,
            })
        })
        .boxed()
}

fn variable_edit() -> BoxedStrategy<VariableEdit> {
    let variable = (text(), text()).prop_map(|(name, value)| StackVariable {
        name,
        value: model::secret_or_config::SecretOrConfigData(value.as_bytes().into()),
    });
    (vec(variable, 0..2), texts())
        .prop_map(|(set, remove)| VariableEdit { set, remove })
        .boxed()
}

fn volume() -> BoxedStrategy<model::stack::StackVolume> {
    use model::stack::{Origin, StackMount, StackVolume};
    let origin = prop_oneof![
        Just(Origin::Named),
        text().prop_map(Origin::Directory),
        (text(), text()).prop_map(|(service, target)| Origin::Anonymous { service, target }),
    ];
    let mount = (text(), text(), text(), any::<bool>());
    let mount = mount.prop_map(|(service, target, subpath, is_writable)| StackMount {
        service,
        target,
        subpath,
        is_writable,
    });
    (text(), origin, vec(mount, 0..2))
        .prop_map(|(name, origin, mounts)| StackVolume {
            name,
            origin,
            mounts,
        })
        .boxed()
}

fn settings() -> BoxedStrategy<Box<model::stack::StackSettings>> {
    let by_service = || proptest::collection::btree_map(text(), text(), 0..2);
    let flags = any::<([bool; 2], Option<bool>)>();
    let parts = (
        [of(text()), of(text())],
        flags,
        [texts(), texts()],
        vec(volume(), 0..2),
        [by_service(), by_service()],
    );
    parts
        .prop_map(
            |(
                [protect, backup_every],
                ([spread, absolute_volumes], traefik_routes),
                [upload, omit],
                volumes,
                [https, accepted],
            )| {
                let options = model::stack::StackOptions {
                    protect,
                    spread,
                    backup_every,
                    absolute_volumes,
                    traefik_routes,
                    upload,
                    omit,
                    https,
                    accepted,
                };
                Box::new(model::stack::StackSettings { options, volumes })
            },
        )
        .boxed()
}

fn restore() -> BoxedStrategy<Box<model::stack::StackRestore>> {
    use model::stack::RestorePhase::*;
    let volume = (
        [text(), text(), text(), text(), text(), text()],
        id(),
        id(),
        any::<([u64; 2], [bool; 4], [i64; 2])>(),
    )
        .prop_map(
            |(
                [name, source, copy, replaces, retired, standby],
                from,
                to,
                ([bytes, total], [is_copied, is_switched, is_forced, is_chosen], times),
            )| model::stack::RestoredVolume {
                name,
                source,
                from,
                to,
                copy,
                bytes,
                total,
                is_copied,
                replaces,
                is_switched,
                is_forced,
                is_chosen,
                retired,
                standby,
                source_until: model::Timestamp(times[0]),
                replaced_at: model::Timestamp(times[1]),
            },
        );
    let phase = proptest::sample::select(vec![Copying, Stopping, Switching, Succeeded, Failed]);
    (
        any::<(u64, u64, Option<i64>, i64, [bool; 2])>(),
        phase,
        text(),
        vec(volume, 0..2),
        [texts(), texts()],
    )
        .prop_map(
            |(
                (number, step, at, since, [is_cancelled, began_mixed]),
                phase,
                obstacle,
                volumes,
                [stopped, warnings],
            )| {
                let (at, since) = (at.map(model::Timestamp), model::Timestamp(since));
                Box::new(model::stack::StackRestore {
                    number,
                    step,
                    at,
                    phase,
                    since,
                    user: stopped.concat(),
                    obstacle,
                    is_cancelled,
                    earlier: volumes
                        .iter()
                        .skip(usize::from(is_cancelled))
                        .cloned()
                        .collect(),
                    volumes,
                    stopped,
                    began_mixed,
                    warnings,
                })
            },
        )
        .boxed()
}

fn handover() -> BoxedStrategy<Handover> {
    let lent = (super::routes::route(), any::<bool>())
        .prop_map(|(route, is_serving)| LentRoute { route, is_serving });
    (any::<bool>(), texts(), vec(lent, 0..2), texts())
        .prop_map(|(is_leaving, ceded, lent, awaited)| Handover {
            is_leaving,
            ceded,
            lent,
            awaited,
        })
        .boxed()
}

pub fn change() -> BoxedStrategy<Box<StackChange>> {
    let record = (cause(), any::<u64>(), of(nanos()), source()).prop_map(
        |(cause, restores, timeout, source)| StackStep::Record {
            cause,
            restores,
            timeout,
            may_return: restores % 2 == 1,
            source,
        },
    );
    let step = prop_oneof![
        record,
        verdict().prop_map(|(outcome, failure)| StackStep::Judge { outcome, failure }),
        id().prop_map(StackStep::SkipRun),
        text().prop_map(StackStep::Amend),
        (id(), handover(), handover()).prop_map(|(service, from, to)| StackStep::Hand {
            service,
            from,
            to
        }),
        restore().prop_map(StackStep::Restore),
        variable_edit().prop_map(StackStep::Variables),
        Just(StackStep::Forget),
    ];
    (text(), any::<u64>(), step)
        .prop_map(|(name, after, step)| Box::new(StackChange { name, after, step }))
        .boxed()
}

pub fn write() -> BoxedStrategy<StackWrite> {
    let sent = service().prop_map(|it| DeployedService {
        version: it.spec_version,
        spec: it.spec,
    });
    let plan = (texts(), vec(sent, 0..2), of(nanos()), source()).prop_map(
        |(remove, services, timeout, source)| StackDeploy {
            may_return: remove.is_empty(),
            remove,
            services,
            timeout,
            source,
        },
    );
    let action = prop_oneof![
        plan.prop_map(StackAction::Deploy),
        any::<u64>().prop_map(StackAction::Rollback),
        any::<u64>().prop_map(StackAction::RollbackCode),
        restore().prop_map(StackAction::Restore),
        variable_edit().prop_map(StackAction::Variables),
        Just(StackAction::Promote),
        Just(StackAction::Forget),
    ];
    (text(), any::<u64>(), action)
        .prop_map(|(name, after, action)| StackWrite {
            name,
            after,
            action,
        })
        .boxed()
}
