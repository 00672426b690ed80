//! Secrets and configs: names, users, and what is refused.

use crate::testing::*;
use crate::{Changed, Event, Kind, Store};
use model::change::RequestId;
use model::control::Written;
use model::secret_or_config::{FileTarget, SecretEnv, SecretOrConfigData, SecretRef};
use model::service::RevisionCause;
use model::{
    Change, ContainerSpec, Labels, Meta, SecretOrConfig, SecretOrConfigId, SecretOrConfigKind,
    SecretOrConfigSpec, ServiceSpec, TaskSpec,
};
use std::sync::Arc;

fn create(id: &str, kind: SecretOrConfigKind, name: &str) -> Change {
    Change::CreateSecretOrConfig(Box::new(SecretOrConfig {
        id: id.into(),
        kind,
        meta: Meta::default(),
        spec: Arc::new(SecretOrConfigSpec {
            name: name.into(),
            data: SecretOrConfigData(b"word".as_slice().into()),
            ..Default::default()
        }),
    }))
}

fn remove(id: &str) -> Change {
    Change::RemoveSecretOrConfig { id: id.into() }
}

/// A service that uses a secret as a file and as a variable.
fn user(name: &str, secret: &str) -> Arc<ServiceSpec> {
    let container = ContainerSpec {
        secrets: vec![SecretRef {
            id: secret.into(),
            name: "key".into(),
            file: FileTarget {
                name: "key".into(),
                uid: "0".into(),
                gid: "0".into(),
                mode: 0o444,
            },
        }],
        secret_env: vec![SecretEnv {
            id: secret.into(),
            name: "key".into(),
            variable: "KEY".into(),
        }],
        ..Default::default()
    };
    Arc::new(ServiceSpec {
        task: Arc::new(TaskSpec {
            container,
            ..Default::default()
        }),
        ..ServiceSpec::clone(&spec(name))
    })
}

fn update(fixture: &Fixture, spec: Arc<ServiceSpec>, cause: RevisionCause) -> Change {
    let service = fixture.store.service_by_name(&spec.name).expect("service");
    Change::UpdateService {
        id: service.id.clone(),
        if_version: service.meta.version,
        spec,
        cause,
        status: None,
    }
}

fn users(fixture: &Fixture, id: &str) -> Vec<String> {
    let users = fixture.store.services_using(&SecretOrConfigId::from(id));
    users.map(|s| s.spec.name.clone()).collect()
}

#[test]
fn names_are_unique_among_a_kind_without_case() {
    let mut fixture = Fixture::new();
    fixture.must_apply([create("a", SecretOrConfigKind::Secret, "Key")]);
    fixture.must_apply([create("b", SecretOrConfigKind::Config, "key")]);
    fixture.assert_refused(
        [create("c", SecretOrConfigKind::Secret, "KEY")],
        "secret KEY already exists",
    );
    fixture.assert_refused(
        [create("a", SecretOrConfigKind::Config, "x")],
        "secret a already exists",
    );
    let by_name = |kind, name| {
        let secret_or_config = fixture.store.secret_or_config_by_name(kind, name);
        secret_or_config.map(|p| p.id.as_str())
    };
    assert_eq!(by_name(SecretOrConfigKind::Secret, "key"), Some("a"));
    assert_eq!(by_name(SecretOrConfigKind::Config, "KEY"), Some("b"));
    assert_eq!(
        fixture
            .store
            .secrets_and_configs(SecretOrConfigKind::Config)
            .count(),
        1
    );
    fixture.must_apply([remove("a")]);
    fixture.must_apply([create("c", SecretOrConfigKind::Secret, "KEY")]);
    fixture.assert_refused([remove("a")], "secret or config a not found");
}

#[test]
fn an_update_changes_only_labels_and_checks_the_version() {
    let mut fixture = Fixture::new();
    fixture.must_apply([create("a", SecretOrConfigKind::Secret, "key")]);
    let version = fixture.store.index();
    let labels = Labels::from([("x".into(), "y".into())]);
    let update = |if_version| Change::UpdateSecretOrConfig {
        id: "a".into(),
        if_version,
        labels: labels.clone(),
    };
    fixture.assert_refused([update(version - 1)], "update out of sequence");
    fixture.must_apply([update(version)]);
    let Event::SecretOrConfig(Changed { kind, old, new, .. }) = &fixture.last.events[0] else {
        panic!("{:?}", fixture.last.events)
    };
    assert_eq!(*kind, Kind::Updated { spec: true });
    let (old, new) = (old.as_ref().unwrap(), new.as_ref().unwrap());
    assert_eq!(old.spec.labels, Labels::new());
    assert_eq!(new.spec.labels, labels);
    assert!(Arc::ptr_eq(&old.spec.data.0, &new.spec.data.0));
    assert_eq!(fixture.store.secret_or_config(&"a".into()), Some(new));
}

#[test]
fn secrets_in_use_must_exist_and_cannot_be_removed() {
    let mut fixture = Fixture::new();
    let create_user = || Change::CreateService {
        id: "u".into(),
        spec: user("user", "a"),
    };
    fixture.assert_refused([create_user()], "secret or config a not found");
    fixture.must_apply([
        create("a", SecretOrConfigKind::Secret, "key"),
        create_user(),
    ]);
    fixture.must_apply([create("b", SecretOrConfigKind::Secret, "newer")]);
    assert_eq!(
        (users(&fixture, "a"), users(&fixture, "b")),
        (vec!["user".into()], vec![])
    );
    fixture.assert_refused([remove("a")], "a service uses cannot be removed");
    fixture.assert_refused(
        [update(&fixture, user("user", "x"), RevisionCause::Update)],
        "secret or config x not found",
    );
    fixture.must_apply([update(&fixture, user("user", "b"), RevisionCause::Update)]);
    assert_eq!(
        (users(&fixture, "a"), users(&fixture, "b")),
        (vec![], vec!["user".into()])
    );
    fixture.must_apply([remove("a")]);
    fixture.assert_refused(
        [update(
            &fixture,
            user("user", "a"),
            RevisionCause::Rollback(0),
        )],
        "secret or config a not found",
    );
    fixture.must_apply([update(
        &fixture,
        user("user", "a"),
        RevisionCause::FailedUpdate,
    )]);
    fixture.must_apply([Change::RemoveService { id: "u".into() }]);
    assert_eq!(
        (users(&fixture, "a"), users(&fixture, "b")),
        (vec![], vec![])
    );
    fixture.must_apply([remove("b")]);
}

#[test]
fn references_name_one_kind_only() {
    let mut fixture = Fixture::new();
    fixture.must_apply([
        create("abc", SecretOrConfigKind::Secret, "one"),
        create("abd", SecretOrConfigKind::Config, "one"),
        create("abe", SecretOrConfigKind::Config, "two"),
    ]);
    let find = |kind, reference| match fixture.store.find_secret_or_config(kind, reference) {
        Ok(secret_or_config) => secret_or_config.id.to_string(),
        Err(error) => error.to_string(),
    };
    assert_eq!(find(SecretOrConfigKind::Secret, "ONE"), "abc");
    assert_eq!(find(SecretOrConfigKind::Config, "one"), "abd");
    assert_eq!(find(SecretOrConfigKind::Secret, "ab"), "abc");
    assert_eq!(
        find(SecretOrConfigKind::Config, "abc"),
        "config abc not found"
    );
    assert_eq!(
        find(SecretOrConfigKind::Config, "ab"),
        "config ab is ambiguous (2 matches found)"
    );
}

#[test]
fn a_repeated_request_returns_the_created_secret_or_config() {
    let mut fixture = Fixture::new();
    let made = fixture.propose(Some(5), [create("a", SecretOrConfigKind::Secret, "key")]);
    assert_eq!(made, Ok(()));
    let restored = Store::restore(fixture.store.snapshot());
    for store in [&fixture.store, &restored] {
        let known = store.applied_request(RequestId(5)).expect("known");
        assert_eq!(known.written, Written::SecretOrConfig("a".into()));
        assert!(
            store
                .secret_or_config_by_name(SecretOrConfigKind::Secret, "key")
                .is_some()
        );
    }
}
