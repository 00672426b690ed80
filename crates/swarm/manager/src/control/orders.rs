//! What a write does without while a manager is too old to store it: unset orders of updates, rollbacks and drains, and
//! the record that a bucket keeps versions.

use model::backup::BackupChange;
use model::control::Write;
use model::service::{UpdateConfig, UpdateOrder};
use model::stack::{StackAction, StackWrite};
use model::volume::backup::VolumeBackupChange;
use model::{Feature, ServiceSpec};
use std::sync::Arc;

/// The write with stop-first for each unset order, if `format` requires one. Its managers have the same default.
pub(super) fn in_format(mut write: Write, format: u32) -> Write {
    let has_versions = Feature::BucketVersions.is_in(format);
    match &mut write {
        Write::Backup(BackupChange::SetUp(it)) => it.destination.keeps_versions &= has_versions,
        Write::VolumeBackups(VolumeBackupChange::SetDestination(it)) => {
            it.keeps_versions &= has_versions;
        }
        _ => {}
    }
    if Feature::UnsetOrders.is_in(format) {
        return write;
    }
    match &mut write {
        Write::CreateService(spec) | Write::UpdateService { spec, .. } => fill_in(spec),
        Write::Stack(StackWrite {
            action: StackAction::Deploy(deploy),
            ..
        }) => {
            for service in &mut deploy.services {
                fill_in(&mut service.spec);
            }
        }
        Write::UpdateNode { spec, .. } => {
            if let Some(drain) = &mut spec.drain {
                drain.order.get_or_insert(UpdateOrder::StopFirst);
            }
        }
        _ => {}
    }
    write
}

fn fill_in(spec: &mut Arc<ServiceSpec>) {
    let is_unset = |config: &UpdateConfig| config.order.is_none();
    if spec.update.iter().chain(&spec.rollback).any(is_unset) {
        let spec = Arc::make_mut(spec);
        for config in spec.update.iter_mut().chain(&mut spec.rollback) {
            config.order.get_or_insert(UpdateOrder::StopFirst);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::NodeSpec;
    use model::feature::Release;
    use model::node::DrainConfig;
    use model::stack::{DeployedService, StackDeploy};

    #[test]
    fn a_bucket_with_versions_can_be_set_while_the_managers_cannot_record_that() {
        let writes = |keeps_versions| {
            let mut setup = model::backup::Setup::default();
            setup.destination.keeps_versions = keeps_versions;
            let set = VolumeBackupChange::SetDestination(setup.destination.clone().into());
            let set_up = BackupChange::SetUp(setup.into());
            [Write::VolumeBackups(set), Write::Backup(set_up)]
        };
        for (release, is_kept) in [(Release::V0_7, false), (Release::V0_8, true)] {
            let stored = writes(true).map(|it| in_format(it, release.format()));
            assert_eq!(stored, writes(is_kept));
        }
    }

    /// Each kind of write that has an order.
    fn writes(order: Option<UpdateOrder>) -> [Write; 4] {
        let config = Some(UpdateConfig {
            order,
            ..UpdateConfig::default()
        });
        let spec = Arc::new(ServiceSpec {
            update: config.clone(),
            rollback: config,
            ..ServiceSpec::default()
        });
        let (version, parallelism) = (1, 1);
        let services = vec![DeployedService {
            version,
            spec: spec.clone(),
        }];
        [
            Write::CreateService(spec.clone()),
            Write::UpdateService {
                id: "s".into(),
                version,
                spec,
            },
            Write::Stack(StackWrite {
                name: "shop".into(),
                after: 0,
                action: StackAction::Deploy(StackDeploy {
                    services,
                    ..StackDeploy::default()
                }),
            }),
            Write::UpdateNode {
                id: "n".into(),
                version,
                spec: NodeSpec {
                    drain: Some(DrainConfig { parallelism, order }),
                    ..NodeSpec::default()
                },
            },
        ]
    }

    #[test]
    fn an_unset_order_is_stop_first_only_in_an_older_format() {
        let [stops, starts] = [UpdateOrder::StopFirst, UpdateOrder::StartFirst].map(Some);
        for (release, sent, stored) in [
            (Release::V0_7, None, stops),
            (Release::V0_7, starts, starts),
            (Release::V0_8, None, None),
        ] {
            let written = writes(sent).map(|it| in_format(it, release.format()));
            assert_eq!(written, writes(stored), "{release:?}");
        }
    }
}
