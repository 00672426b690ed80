//! The running estimate of the state's size.

use crate::Store;
use crate::testing::{Fixture, new_task, spec};
use model::secret_or_config::{
    SecretOrConfig, SecretOrConfigData, SecretOrConfigKind, SecretOrConfigSpec,
};
use model::{Change, Meta, Mode, ServiceSpec, TaskState};
use std::sync::Arc;

fn config(id: &str, bytes: usize) -> Change {
    Change::CreateSecretOrConfig(Box::new(SecretOrConfig {
        id: id.into(),
        kind: SecretOrConfigKind::Config,
        meta: Meta::default(),
        spec: Arc::new(SecretOrConfigSpec {
            name: id.into(),
            data: SecretOrConfigData(vec![7; bytes].into()),
            ..SecretOrConfigSpec::default()
        }),
    }))
}

fn replicas(name: &str, replicas: u64) -> Arc<ServiceSpec> {
    Arc::new(ServiceSpec {
        mode: Mode::Replicated {
            replicas: Some(replicas),
        },
        ..ServiceSpec::clone(&spec(name))
    })
}

/// Checks that the running sum equals a fresh measurement.
#[track_caller]
fn assert_size_is_exact(store: &Store) {
    assert_eq!(store.size(), Store::restore(store.snapshot()).size());
}

#[test]
fn the_size_follows_each_change_and_ignores_refused_ones() {
    let mut fixture = Fixture::new();
    let empty = fixture.store.size();
    assert_size_is_exact(&fixture.store);
    fixture.must_apply([config("c", 1 << 20)]);
    assert!(fixture.store.size() > empty + (1 << 20));
    assert_size_is_exact(&fixture.store);
    let before = fixture.store.size();
    fixture.assert_refused([config("d", 1 << 20), config("c", 1)], "already exists");
    assert_eq!(fixture.store.size(), before);

    fixture.running("t", "n1");
    assert_size_is_exact(&fixture.store);
    fixture.must_apply([crate::testing::set_state("t", TaskState::Complete)]);
    let version = fixture.store.service(&"s".into()).unwrap().meta.version;
    fixture.must_apply([Change::UpdateService {
        id: "s".into(),
        if_version: version,
        spec: replicas("web", 9),
        cause: model::service::RevisionCause::Update,
        status: None,
    }]);
    assert_size_is_exact(&fixture.store);
    fixture.must_apply([Change::RemoveSecretOrConfig { id: "c".into() }]);
    assert_size_is_exact(&fixture.store);
    assert!(fixture.store.size() < 1 << 20);
}

#[test]
fn growth_counts_future_tasks_and_is_zero_for_scaling_down() {
    let fixture = Fixture::new();
    let create = |count| {
        let spec = replicas("many", count);
        fixture.store.growth(&[Change::CreateService {
            id: "many".into(),
            spec,
        }])
    };
    assert!(create(1_000_000) > create(1) + 300_000_000);
    let scale = |count| {
        fixture.store.growth(&[Change::UpdateService {
            id: "s".into(),
            if_version: 1,
            spec: replicas("web", count),
            cause: model::service::RevisionCause::Update,
            status: None,
        }])
    };
    assert!(scale(1000) > 300_000);
    assert_eq!(scale(1), 0);
    let remove = Change::RemoveService { id: "s".into() };
    assert_eq!(
        fixture
            .store
            .growth(&[remove, Change::CreateTask(new_task("t", "s", 1))]),
        0
    );
}
