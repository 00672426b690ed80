//! The volumes that the task of a deployer may mount.

use crate::Host;
use crate::support::IMAGE;
use crate::tasks::{prepare_with, task};
use engine::VolumeRequest;
use executor::SecretsAndConfigs;
use model::actor::STACK_LABEL;
use model::container::{Mount, MountKind};
use model::stack::SHARED_LABEL;
use std::sync::Arc;

/// Prepares a task of the stack `shop` with this volume.
async fn prepare(host: &Host, volume: &str) -> Result<(), agent::ExecError> {
    let mut task = task(volume, IMAGE, "true");
    let spec = Arc::make_mut(&mut task.spec);
    spec.volumes_of = Some("shop".into());
    spec.container.mounts.push(Mount {
        kind: MountKind::Volume(None),
        source: volume.into(),
        target: "/data".into(),
        read_only: false,
        consistency: String::new(),
    });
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
