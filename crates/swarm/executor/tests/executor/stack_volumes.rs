//! The volumes that the task of a deployer may mount, and tasks whose volumes move.

use crate::Host;
use crate::support::IMAGE;
use crate::tasks::{prepare_with, task};
use engine::{VolumeMark, VolumeRequest};
use executor::SecretsAndConfigs;
use model::actor::STACK_LABEL;
use model::container::{Mount, MountKind};
use model::stack::SHARED_LABEL;
use model::volume::moves::Leftover;
use model::{Claim, ClaimState};
use std::sync::Arc;

fn mount(volume: &str) -> Mount {
    Mount {
        kind: MountKind::Volume(None),
        source: volume.into(),
        target: "/data".into(),
        read_only: false,
        consistency: String::new(),
    }
}

/// Prepares a task of the stack `shop` with this volume.
async fn prepare(host: &Host, volume: &str) -> Result<(), agent::ExecError> {
    let mut task = task(volume, IMAGE, "true");
    let spec = Arc::make_mut(&mut task.spec);
    spec.volumes_of = Some("shop".into());
    spec.container.mounts.push(mount(volume));
    prepare_with(host.tasks(), &task, &SecretsAndConfigs::new()).await
}

#[tokio::test]
async fn an_existing_volume_must_be_plain_and_of_the_stack_or_shared_with_it() {
    let host = Host::new().await;
    let directory = tempfile::tempdir().unwrap();
    let bind = [
        ("type", "none"),
        ("o", "bind"),
        ("device", directory.path().to_str().unwrap()),
    ];
    for (name, label, options, refusal) in [
        ("own", (STACK_LABEL, "shop"), &[][..], None),
        (
            "foreign",
            (STACK_LABEL, "shop_eu"),
            &[][..],
            Some("was not created for the stack"),
        ),
        (
            "plain",
            ("tier", "1"),
            &[][..],
            Some("was not created for the stack"),
        ),
        (
            "bound",
            (STACK_LABEL, "shop"),
            &bind[..],
            Some("has driver options"),
        ),
        ("shared", (SHARED_LABEL, "shop"), &bind[..], None),
    ] {
        let request = VolumeRequest {
            name: name.into(),
            driver: String::new(),
            options: options
                .iter()
                .map(|(key, value)| ((*key).into(), (*value).into()))
                .collect(),
            labels: [(label.0.into(), label.1.into())].into(),
        };
        host.engine().create_volume(request).await.unwrap();
        match (prepare(&host, name).await, refusal) {
            (Ok(()), None) => host.tasks().remove(&name.into()).await.unwrap(),
            (Err(error), Some(reason)) => {
                assert!(
                    error.permanent && error.message.contains(reason),
                    "{error:?}"
                );
                assert!(host.tasks().find(&name.into()).is_none());
            }
            other => panic!("{name}: {other:?}"),
        }
    }
    prepare(&host, "new").await.unwrap();
    assert_eq!(
        host.engine().volume("new").unwrap().volume.labels[STACK_LABEL],
        "shop"
    );
}

#[tokio::test]
async fn only_a_running_global_task_prevents_a_move() {
    let host = Host::new().await;
    for (id, slot) in [("replica", 1), ("global", 0)] {
        let mut task = task(id, IMAGE, "sleep 1000");
        task.slot = slot;
        Arc::make_mut(&mut task.spec)
            .container
            .mounts
            .push(mount("data"));
        prepare_with(host.tasks(), &task, &SecretsAndConfigs::new())
            .await
            .unwrap();
        let check = || executor::check_no_global_task(host.engine(), "data");
        check().unwrap();
        host.tasks().start(&task.id).await.unwrap();
        assert_eq!(check().is_err(), slot == 0);
    }
}

fn claim() -> Claim {
    Claim {
        volume: "data".into(),
        meta: model::Meta::default(),
        node: "node1".into(),
        host: "box".into(),
        service: "web".into(),
        mark: "mark".into(),
        follows: vec!["older".into()],
        state: ClaimState::Marked,
        moved: None,
        retired: Vec::new(),
        discarded: Vec::new(),
        unrelated: Vec::new(),
        origin: None,
        backups: None,
        standbys: None,
    }
}

#[tokio::test]
async fn a_volume_that_was_leaving_is_opened_by_an_operators_choice_of_it() {
    let host = Host::new().await;
    let request = VolumeRequest {
        name: "data".into(),
        ..VolumeRequest::default()
    };
    host.engine().create_volume(request).await.unwrap();
    host.engine().mark_volume("data", "old").unwrap();
    host.engine().prepare_leaving("data", true).unwrap();
    for (state, follows, is_opened) in [
        (ClaimState::New, "old", false),
        (ClaimState::Marked, "old", false),
        (ClaimState::Adopted, "other", false),
        (ClaimState::Adopted, "old", true),
    ] {
        let claim = Claim {
            follows: vec![follows.into()],
            state,
            ..claim()
        };
        let checked = executor::check_claim(host.engine(), &claim);
        let is_leaving = host.engine().is_leaving("data").unwrap();
        assert_eq!((checked.is_ok(), !is_leaving), (is_opened, is_opened));
    }
}

#[tokio::test]
async fn no_other_volume_gets_the_mark_of_a_claim_whose_volume_was_retired() {
    for (retired, is_marked) in [("mark", false), ("older", true)] {
        for state in [ClaimState::New, ClaimState::Adopted] {
            let host = Host::new().await;
            let request = || VolumeRequest {
                name: "data".into(),
                ..VolumeRequest::default()
            };
            host.engine().create_volume(request()).await.unwrap();
            host.engine().mark_volume("data", retired).unwrap();
            host.engine().make_vacant("data").unwrap();
            host.engine().create_volume(request()).await.unwrap();
            let checked = executor::check_claim(host.engine(), &Claim { state, ..claim() });
            let has_mark = host.engine().volume_mark("data").unwrap() != VolumeMark::Unmarked;
            assert_eq!((checked.is_ok(), has_mark), (is_marked, is_marked));
        }
    }
}

#[tokio::test]
async fn only_a_claim_that_knows_of_a_failed_move_gets_a_volume_that_was_leaving() {
    let host = Host::new().await;
    let request = VolumeRequest {
        name: "data".into(),
        ..VolumeRequest::default()
    };
    host.engine().create_volume(request).await.unwrap();
    host.engine().mark_volume("data", "mark").unwrap();
    host.engine().prepare_leaving("data", true).unwrap();
    let mut task = task("t1", IMAGE, "true");
    Arc::make_mut(&mut task.spec)
        .container
        .mounts
        .push(mount("data"));
    task.claims.push(Arc::new(claim()));
    let none = SecretsAndConfigs::new();
    let error = prepare_with(host.tasks(), &task, &none).await.unwrap_err();
    assert!(error.message.contains("may be outdated"), "{error:?}");
    Arc::make_mut(&mut task.claims[0]).discarded.push(Leftover {
        id: "move1".into(),
        node: "node2".into(),
        host: "other".into(),
        mark: "mark".into(),
        is_handed_over: false,
        spare: None,
    });
    prepare_with(host.tasks(), &task, &none).await.unwrap();
    assert!(!host.engine().is_leaving("data").unwrap());
    assert_eq!(host.engine().volume_copies().unwrap()[0].follows, ["older"]);

    // The container exists now, as for a task that is prepared again after a restart of the host.
    host.engine().mark_volume("data", "another").unwrap();
    let error = prepare_with(host.tasks(), &task, &none).await.unwrap_err();
    assert!(error.message.contains("was replaced"), "{error:?}");
}
