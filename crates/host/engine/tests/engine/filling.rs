//! A new container copies its image's files into a volume, and must not harm what is there.

use crate::fixtures::{at, create, mount, on_device, request, start, text};
use crate::snapshots::{take, writer};
use crate::standbys::file;
use crate::support::Host;
use engine::{ContainerConfig, MountKind};
use std::fs;

/// A container that mounts the volume `data` at a directory of the image.
fn over(host: &Host, name: &str, target: &str) -> ContainerConfig {
    let mut config = writer(host, name, "data", "true");
    config.mounts[0].target = target.into();
    config
}

fn mark_as_partial(host: &Host) {
    fs::write(at(host, "data/filling"), "").unwrap();
}

#[tokio::test]
async fn an_interrupted_copy_gets_no_snapshot_and_is_redone() {
    let host = Host::new().await;
    create(&host, request("data")).await;
    mark_as_partial(&host);
    assert!(take(&host, false, "").await.is_err());
    host.engine()
        .create(over(&host, "a", "/etc"))
        .await
        .unwrap();
    assert!(at(&host, "data/_data/passwd").exists() && !file(&host, "data").exists());

    // The copy is complete now, so the next container keeps what was added.
    fs::write(file(&host, "data"), "added").unwrap();
    host.engine()
        .create(over(&host, "b", "/etc"))
        .await
        .unwrap();
    assert_eq!(text(&host, "data"), "added");
}

#[tokio::test]
async fn a_copy_that_does_not_fit_leaves_the_volume_empty() {
    let host = Host::new().await;
    let _disk = mount("tmpfs", host.path("data/volumes"));
    let config = over(&host, "a", "/bin");
    host.engine().create(config).await.unwrap_err();
    assert!(host.names_in("volumes/data/_data").is_empty());
}

#[tokio::test]
async fn the_files_of_a_running_container_are_never_taken_for_an_interrupted_copy() {
    let host = Host::new().await;
    create(&host, request("data")).await;
    start(&host, "user", "data").await;
    mark_as_partial(&host);
    host.engine()
        .create(over(&host, "a", "/etc"))
        .await
        .unwrap();
    assert_eq!(text(&host, "data"), "data");
}

#[tokio::test]
async fn a_container_does_not_start_while_its_writes_could_be_taken_for_an_interrupted_copy() {
    let host = Host::new().await;
    host.engine()
        .create(over(&host, "a", "/data"))
        .await
        .unwrap();
    // A directory stands for a mark that cannot be removed.
    fs::create_dir(at(&host, "data/filling")).unwrap();
    assert!(host.engine().start("a").await.is_err());
}

#[tokio::test]
async fn what_an_operator_has_mounted_on_a_volume_is_neither_cleared_nor_unmounted() {
    let host = Host::new().await;
    host.engine().create_volume(request("data")).await.unwrap();
    let _disk = mount("tmpfs", at(&host, "data/_data"));
    fs::write(file(&host, "data"), "theirs").unwrap();
    mark_as_partial(&host);
    host.run(over(&host, "a", "/etc")).await;
    assert_eq!(text(&host, "data"), "theirs");
}

#[tokio::test]
async fn a_new_container_leaves_the_device_of_a_running_one_mounted() {
    let host = Host::new().await;
    let engine = host.engine();
    engine.create_volume(on_device("data")).await.unwrap();
    start(&host, "user", "data").await;
    fs::write(file(&host, "data"), "shared").unwrap();
    let reader = writer(&host, "reader", "data", "cat /data/file");
    let output = host.run(reader).await.1;
    engine.remove("user", true).await.unwrap();
    assert_eq!(output, "shared");
}

#[tokio::test]
async fn a_volume_that_is_leaving_is_not_filled() {
    let host = Host::new().await;
    let engine = host.engine();
    engine.create_volume(request("data")).await.unwrap();
    engine.prepare_leaving("data", true).unwrap();
    engine.create(over(&host, "a", "/etc")).await.unwrap_err();
    assert!(host.names_in("volumes/data/_data").is_empty());
}

#[tokio::test]
async fn a_missing_subpath_is_created_for_a_directory_of_a_project() {
    let host = Host::new().await;
    let mut config = writer(&host, "a", "data", "touch /data/made");
    if let MountKind::Volume(volume) = &mut config.mounts[0].kind {
        volume.subpath = "a/b".into();
        let label = notation::mounts::DIRECTORY_LABEL;
        volume.labels.insert(label.into(), String::new());
    }
    host.run(config).await;
    assert!(at(&host, "data/_data/a/b/made").exists());
}
