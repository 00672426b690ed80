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
fn is_exact(store: &Store) {
    assert_eq!(store.size(), Store::restore(store.snapshot()).size());
}

#[test]
fn the_size_follows_each_change_and_ignores_refused_ones() {
    let mut fixture = Fixture::new();
    let empty = fixture.store.size();
    is_exact(&fixture.store);
    fixture.must([config("c", 1 << 20)]);
    assert!(fixture.store.size() > empty + (1 << 20));
    is_exact(&fixture.store);
    let before = fixture.store.size();
    fixture.refused([config("d", 1 << 20), config("c", 1)], "already exists");
    assert_eq!(fixture.store.size(), before);

    fixture.running("t", "n1");
    is_exact(&fixture.store);
    fixture.must([crate::testing::set_state("t", TaskState::Complete)]);
    let version = fixture.store.service(&"s".into()).unwrap().meta.version;
    fixture.must([Change::UpdateService {
        id: "s".into(),
        if_version: version,
        spec: replicas("web", 9),
        cause: model::service::RevisionCause::Update,
        status: None,
    }]);
    is_exact(&fixture.store);
    fixture.must([Change::RemoveSecretOrConfig { id: "c".into() }]);
    is_exact(&fixture.store);
    assert!(fixture.store.size() < 1 << 20);
}

#[test]
fn growth_counts_the_tasks_to_come_and_nothing_for_fewer() {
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
