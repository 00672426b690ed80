//! The running estimate of the state's size.

use super::networks::network;
use super::volumes::{begin, claim, enter};
use crate::Store;
use crate::testing::{Fixture, new_task, node, spec, status};
use model::secret_or_config::{
    SecretOrConfig, SecretOrConfigData, SecretOrConfigKind, SecretOrConfigSpec,
};
use model::task::ContainerStatus;
use model::volume::moves::Phase;
use model::{Change, ClaimState, Labels, Meta, Mode, ServiceSpec, TaskState};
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
    assert!((1..10_000).contains(&scale(3)), "the new spec counts");
    assert_eq!(scale(1), 0);
    let remove = Change::RemoveService { id: "s".into() };
    assert_eq!(
        fixture
            .store
            .growth(&[remove, Change::CreateTask(new_task("t", "s", 1))]),
        0
    );
}

#[test]
fn every_kind_of_object_counts_with_its_text_and_growth_predicts_it() {
    const TEXT: u64 = 10_000;
    let text = "x".repeat(TEXT as usize);
    let labels = Labels::from([("key".into(), text.clone())]);
    let mut big_node = node("n3");
    big_node.spec.labels = labels.clone();
    let mut big_spec = replicas("db", 0);
    Arc::make_mut(&mut big_spec).labels = labels.clone().into();
    let mut failed = status(TaskState::Failed);
    (failed.message, failed.error) = (text.clone(), text.clone());
    failed.container = Some(ContainerStatus {
        id: text.clone(),
        pid: 0,
        exit_code: 1,
        details: None,
    });

    let mut f = Fixture::new().in_cluster(5, false);
    f.running("t", "n1");
    f.must_apply([config("c", 1)]);
    // Each change, how often the state then has the text, and whether a client asks for it.
    for (change, times, is_predicted) in [
        (
            Change::UpdateSecretOrConfig {
                id: "c".into(),
                if_version: f.store.index(),
                labels,
            },
            1,
            true,
        ),
        (
            Change::UpdateNodeSpec {
                id: "n1".into(),
                if_version: 2,
                spec: big_node.spec.clone(),
            },
            1,
            true,
        ),
        (Change::CreateNode(Box::new(big_node)), 1, true),
        (config("d", TEXT as usize), 1, true),
        (network("a", &text, 1, "10.0.0.0/24"), 1, true),
        (
            Change::CreateService {
                id: "db".into(),
                spec: big_spec,
            },
            3,
            true,
        ),
        (claim(&text, "n1", "t", ClaimState::Marked), 1, false),
        (
            Change::SetTaskStatus {
                id: "t".into(),
                status: failed,
            },
            3,
            false,
        ),
    ] {
        let (before, predicted) = (
            f.store.size(),
            f.store.growth(std::slice::from_ref(&change)),
        );
        f.must_apply([change]);
        let expected = times * TEXT - 100..times * (TEXT + 2_000);
        let grown = f.store.size() - before;
        assert!(expected.contains(&grown), "{grown} for {times}");
        assert_eq!(expected.contains(&predicted), is_predicted, "{predicted}");
        assert_size_is_exact(&f.store);
    }
}

#[test]
fn a_claim_grows_with_its_move_and_with_each_copy_that_is_left_over() {
    let mut f = Fixture::new().in_cluster(5, false);
    f.must_apply([claim("data", "n1", "t", ClaimState::Marked)]);
    let mut sizes = vec![f.store.size()];
    for change in [
        begin(&["data"], "n2"),
        enter(Phase::Copying),
        enter(Phase::Failed),
    ] {
        f.must_apply(change);
        sizes.push(f.store.size());
    }
    assert!(sizes[0] < sizes[1] && sizes[1] == sizes[2] && sizes[2] < sizes[3]);
}
