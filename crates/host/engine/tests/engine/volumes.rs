//! Creating, populating, sharing, keeping and removing volumes.

use crate::support::Host;
use engine::{
    ANONYMOUS_LABEL, ContainerConfig, Engine, MountConfig, MountKind, Phase, VolumeError,
    VolumeMount, VolumeRequest,
};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use test_support::{eventually, in_time};

fn volume(name: &str, target: &str) -> MountConfig {
    volume_with(target, |volume| volume.name = name.into())
}

fn volume_with(target: &str, change: impl FnOnce(&mut VolumeMount)) -> MountConfig {
    let mut volume = VolumeMount::default();
    change(&mut volume);
    MountConfig {
        origin: Default::default(),
        target: target.into(),
        read_only: false,
        kind: MountKind::Volume(volume),
    }
}

fn with_mount(host: &Host, name: &str, script: &str, mount: MountConfig) -> ContainerConfig {
    ContainerConfig {
        mounts: vec![mount],
        ..host.shell(name, script)
    }
}

fn names(engine: &Engine) -> Vec<String> {
    let volumes = engine.volumes().into_iter();
    volumes.map(|view| view.volume.name).collect()
}

#[tokio::test]
async fn a_named_volume_outlives_its_containers_and_the_daemon() {
    let mut host = Host::new().await;
    let writes = with_mount(
        &host,
        "a",
        "echo kept > /data/file",
        volume("data", "/data"),
    );
    let (state, output) = host.run(writes).await;
    assert_eq!(
        (state.phase, state.exit_code),
        (Phase::Exited, 0),
        "{output}"
    );
    // A stopped container still counts as a user of the volume.
    let error = host.engine().remove_volume("data", true).await.unwrap_err();
    let id = host.engine().inspect("a").unwrap().record.id.clone();
    let expected = format!("remove data: volume is in use - [{id}]");
    assert_eq!(error.to_string(), expected);
    host.close();
    host.open().await;
    let engine = host.engine();
    assert!(engine.remove_volume("data", false).await.is_err());
    engine.remove("a", false).await.unwrap();
    assert_eq!(names(engine), ["data"]);
    let reads = with_mount(&host, "b", "cat /d/e/file", volume("data", "/d/e"));
    assert_eq!(host.run(reads).await.1, "kept\n");
    let mut events = engine.volume_events();
    engine.remove("b", false).await.unwrap();
    engine.remove_volume("data", false).await.unwrap();
    // The unmount event may come first.
    while in_time("an event", events.recv()).await.unwrap().action != "destroy" {}
    let error = engine.remove_volume("data", false).await.unwrap_err();
    assert_eq!(error.to_string(), "get data: no such volume");
    engine.remove_volume("data", true).await.expect("by force");
    eventually("an empty trash", || host.names_in("trash").is_empty()).await;
}

#[tokio::test]
async fn an_anonymous_volume_is_removed_with_its_container() {
    let mut host = Host::new().await;
    let config = with_mount(&host, "a", "touch /data/x; ls /data", volume("", "/data"));
    assert_eq!(host.run(config).await.1, "x\n");
    let all = host.engine().volumes();
    let [view] = all.as_slice() else {
        panic!("{all:?}");
    };
    assert_eq!(view.volume.name.len(), 64);
    assert!(view.volume.labels.contains_key(ANONYMOUS_LABEL));
    assert_eq!(view.users.len(), 1);
    host.close();
    host.open().await;
    assert_eq!(names(host.engine()).len(), 1);
    host.engine().remove("a", false).await.unwrap();
    assert!(names(host.engine()).is_empty());
    assert!(host.names_in("volumes").is_empty());
}

#[tokio::test]
async fn container_leftovers_are_removed_after_a_crash() {
    let mut host = Host::new().await;
    let config = with_mount(&host, "a", "true", volume("", "/data"));
    let unfinished = host.engine().create(config).await.unwrap();
    let config = with_mount(&host, "b", "true", volume("", "/data"));
    let removed = host.engine().create(config).await.unwrap();
    let named = with_mount(&host, "c", "true", volume("named", "/data"));
    let other = host.engine().create(named).await.unwrap();
    host.close();
    // Simulate crashes before a container's record was written, and just after a container was removed.
    let containers = host.path("data/containers");
    for id in [&unfinished, &other] {
        std::fs::remove_file(containers.join(id).join("record")).unwrap();
        let mark = std::fs::Permissions::from_mode(0o1710);
        std::fs::set_permissions(containers.join(id), mark).unwrap();
    }
    let gone = containers.join(format!("{removed}.removed"));
    std::fs::rename(containers.join(&removed), gone).unwrap();
    host.open().await;
    assert!(host.engine().list().is_empty());
    assert_eq!(names(host.engine()), ["named"]);
    assert!(host.names_in("containers").is_empty());
    assert!(host.names_in("rootfs").is_empty());
}

#[tokio::test]
async fn a_damaged_volume_record_loses_no_data() {
    /// Stands for the original content with one bit flipped.
    const FLIPPED: &str = "flipped";
    let mut host = Host::new().await;
    let writes = |host: &Host, name: &str| {
        with_mount(
            host,
            name,
            "cat /d/kept; echo x > /d/kept",
            volume("data", "/d"),
        )
    };
    host.run(writes(&host, "first")).await;
    let directory = host.path("data/volumes/data");
    let damages = [
        (&["volume.json"][..], None, true),
        (&["volume.json"], Some(""), true),
        (&["volume.json"], Some(FLIPPED), true),
        (&["volume.json", "volume.json.copy"], Some(FLIPPED), false),
        // If both are damaged, its device is unknown. If both are missing, it is recreated around its content.
        (&["volume.json", "volume.json.copy"], Some("{}"), false),
        (&["volume.json", "volume.json.copy"], None, true),
    ];
    for (number, (files, content, usable)) in damages.into_iter().enumerate() {
        host.close();
        let saved = std::fs::read(directory.join("volume.json")).unwrap();
        for file in files {
            match content {
                Some(FLIPPED) => {
                    let mut text = saved.clone();
                    text[saved.len() / 2] ^= 1;
                    std::fs::write(directory.join(file), text).unwrap();
                }
                Some(content) => std::fs::write(directory.join(file), content).unwrap(),
                None => std::fs::remove_file(directory.join(file)).unwrap(),
            }
        }
        host.open().await;
        let config = writes(&host, &format!("again-{number}"));
        if usable {
            assert_eq!(host.run(config).await.1, "x\n", "{files:?} {content:?}");
        } else {
            let error = host.engine().create(config).await.unwrap_err();
            assert!(!error.is_permanent(), "{error}");
        }
        assert_eq!(std::fs::read(directory.join("_data/kept")).unwrap(), b"x\n");
        std::fs::write(directory.join("volume.json"), saved).unwrap();
    }
}

#[tokio::test]
async fn an_unreadable_record_that_appears_after_the_start_is_not_replaced() {
    let host = Host::new().await;
    for (name, file) in [("first", "volume.json"), ("second", "volume.json.copy")] {
        let directory = host.path(&format!("data/volumes/{name}"));
        std::fs::create_dir_all(directory.join("_data")).unwrap();
        std::fs::write(directory.join(file), "{}").unwrap();
        let config = with_mount(&host, name, "true", volume(name, "/d"));
        host.engine().create(config).await.unwrap_err();
        assert_eq!(std::fs::read(directory.join(file)).unwrap(), b"{}");
    }
}

#[tokio::test]
async fn an_empty_volume_is_filled_from_the_image() {
    let host = Host::new().await;
    let script = "ls /etc; stat -c %a /etc";
    let filled = with_mount(&host, "a", script, volume("filled", "/etc"));
    // The engine's own files are mounted over it.
    let output = host.run(filled).await.1;
    assert_eq!(output, "hostname\nhosts\npasswd\nresolv.conf\n755\n");
    let root = host.path("data/volumes/filled/_data");
    assert!(root.join("passwd").exists());
    std::fs::remove_file(root.join("passwd")).unwrap();
    let again = with_mount(&host, "b", "cat /data/passwd", volume("filled", "/data"));
    assert_ne!(host.run(again).await.0.exit_code, 0);
    let mount = volume_with("/etc", |volume| {
        volume.name = "bare".into();
        volume.no_copy = true;
    });
    let bare = with_mount(&host, "c", "cat /etc/passwd", mount);
    assert_ne!(host.run(bare).await.0.exit_code, 0);
}

#[tokio::test]
async fn an_empty_volume_keeps_the_user_of_a_running_container() {
    use std::os::unix::fs::MetadataExt;
    let host = Host::new().await;
    let with_volume = |name, script| with_mount(&host, name, script, volume("empty", "/tmp"));
    let running = host.engine().create(with_volume("a", "sleep 1000")).await;
    host.engine().start(&running.unwrap()).await.unwrap();
    let root = host.path("data/volumes/empty/_data");
    std::os::unix::fs::chown(&root, Some(999), Some(999)).unwrap();
    host.run(with_volume("b", "true")).await;
    assert_eq!(root.metadata().unwrap().uid(), 999);
}

#[tokio::test]
async fn a_volume_is_filled_from_an_image_of_many_layers() {
    /// Too many layers for old kernels, which limit the list of paths to 255 bytes.
    const LAYERS: usize = 40;
    let host = Host::new().await;
    host.load_layers("layers:1", LAYERS).await;
    let script = "ls /data | wc -l; grep -c lowerdir+ /proc/mounts";
    let mut config = with_mount(&host, "a", script, volume("data", "/data"));
    config.image = "layers:1".into();
    let output = host.run(config).await.1;
    let (files, lowerdir_count) = output.trim_end().split_once('\n').unwrap();
    assert_eq!(files, LAYERS.to_string());
    // Unless an old kernel is simulated, the use of `lowerdir+` depends on the host's kernel.
    assert!(lowerdir_count == "0" || !sandbox::acts_old(), "{output}");
}

#[tokio::test]
async fn volumes_declared_by_the_image_are_created() {
    let host = Host::new().await;
    host.import("with-volume:1", &["VOLUME /etc"]).await;
    let mut config = host.shell("a", "cat /etc/passwd; mount | grep -c ' /etc '");
    config.image = "with-volume:1".into();
    let (_, output) = host.run(config).await;
    assert_eq!(output, "root:x:0:0:root:/root:/bin/sh\n1\n");
    assert_eq!(names(host.engine()).len(), 1);
    // A user's mount at the same target replaces it.
    let mut config = with_mount(&host, "b", "true", volume("mine", "/etc/"));
    config.image = "with-volume:1".into();
    host.run(config).await;
    assert_eq!(names(host.engine()).len(), 2);
}

#[tokio::test]
async fn a_subpath_mount_exposes_only_the_subpath() {
    let host = Host::new().await;
    let request = VolumeRequest {
        name: "data".into(),
        ..VolumeRequest::default()
    };
    let root = host.engine().create_volume(request).await.unwrap();
    let root = root.volume.mountpoint;
    std::fs::create_dir_all(root.join("a/b")).unwrap();
    std::fs::write(root.join("a/b/file"), "part\n").unwrap();
    symlink("/etc", root.join("out")).unwrap();
    symlink("a/b", root.join("in")).unwrap();
    let part = |subpath: &str| {
        volume_with("/data", |volume| {
            volume.name = "data".into();
            volume.subpath = subpath.into();
        })
    };
    for (name, subpath) in [("one", "a/b"), ("two", "in")] {
        let config = with_mount(&host, name, "cat /data/file; ls /data", part(subpath));
        assert_eq!(host.run(config).await.1, "part\nfile\n", "{subpath}");
    }
    let file = with_mount(&host, "three", "cat /data", part("a/b/file"));
    assert_eq!(host.run(file).await.1, "part\n");
    for (name, subpath, why) in [
        ("four", "out", "out of the volume through a symbolic link"),
        ("five", "../..", "out of the volume through '..'"),
        ("six", "none", "No such file"),
    ] {
        let config = with_mount(&host, name, "true", part(subpath));
        host.engine().create(config).await.unwrap();
        let error = host.engine().start(name).await.unwrap_err();
        let error = notation::error::with_causes(&error);
        assert!(error.contains("cannot access the subpath"), "{error}");
        assert!(error.contains(why), "{error}");
    }
    assert!(host.names_in("mounts").is_empty());
    assert!(root.join("a/b/file").exists());
}

#[tokio::test]
async fn an_empty_subpath_gets_the_images_files() {
    let host = Host::new().await;
    host.load_layers("layers", 2).await;
    let request = VolumeRequest {
        name: "data".into(),
        ..VolumeRequest::default()
    };
    let root = host.engine().create_volume(request).await.unwrap();
    let (root, outside) = (root.volume.mountpoint, host.path("outside"));
    for name in ["empty", "bare", "used", "used/own"] {
        std::fs::create_dir(root.join(name)).unwrap();
    }
    std::fs::create_dir(&outside).unwrap();
    symlink(&outside, root.join("out")).unwrap();
    for (subpath, no_copy, expected) in [
        ("empty", false, "1 2"),
        ("bare", true, ""),
        ("used", false, "own"),
        ("out", false, ""),
    ] {
        let mount = volume_with("/data", |volume| {
            (volume.name, volume.subpath, volume.no_copy) =
                ("data".into(), subpath.into(), no_copy);
        });
        let mut config = with_mount(&host, subpath, "true", mount);
        config.image = "layers".into();
        host.engine().create(config).await.unwrap();
        let found = host.names_in(&format!("volumes/data/_data/{subpath}"));
        assert_eq!(Vec::from_iter(found).join(" "), expected, "{subpath}");
    }
    assert!(host.names_in("mounts").is_empty());
}

#[tokio::test]
async fn a_device_is_mounted_while_a_container_runs() {
    let host = Host::new().await;
    let engine = host.engine();
    let options = [
        ("type", "tmpfs"),
        ("device", "tmpfs"),
        ("o", "size=64k,uid=7,nosuid"),
    ];
    let options = options.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mount = volume_with("/data", |volume| {
        volume.name = "memory".into();
        volume.options = options.into();
    });
    let root = host.path("data/volumes/memory/_data");
    let device = || std::fs::metadata(&root).unwrap().dev();
    let two = ["a", "b"];
    for name in two {
        let script = "stat -c %u /data; touch /data/x; sleep 1000";
        let config = with_mount(&host, name, script, mount.clone());
        engine.create(config).await.unwrap();
    }
    let alone = device();
    for name in two {
        engine.start(name).await.unwrap();
        assert_ne!(device(), alone);
    }
    eventually("the file", || root.join("x").exists()).await;
    engine.remove("a", true).await.unwrap();
    assert_ne!(device(), alone, "container b still uses the mount");
    engine.remove("b", true).await.unwrap();
    eventually("the device is unmounted", || device() == alone).await;
    assert!(!root.join("x").exists());
    engine.remove_volume("memory", false).await.unwrap();
}

#[tokio::test]
async fn a_failed_device_mount_is_reported() {
    let host = Host::new().await;
    let options = [
        ("type", "ext4"),
        ("device", "/nothing"),
        ("o", "password=hunter2"),
    ];
    let options = options.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mount = volume_with("/data", |volume| {
        volume.name = "bad".into();
        volume.options = options.into();
        volume.no_copy = true;
    });
    let config = with_mount(&host, "a", "true", mount);
    host.engine().create(config).await.unwrap();
    let error = host.engine().start("a").await.unwrap_err();
    let text = error.to_string();
    assert!(text.contains("failed to mount local volume"), "{text}");
    assert!(!text.contains("hunter2"), "{text}");
    use std::os::unix::fs::PermissionsExt as _;
    let meta = std::fs::metadata(host.path("data/volumes/bad/volume.json")).unwrap();
    assert_eq!(meta.permissions().mode() & 0o777, 0o600);
}

#[tokio::test]
async fn volumes_are_created_and_pruned_explicitly() {
    let host = Host::new().await;
    let engine = host.engine();
    let request = |name: &str| VolumeRequest {
        name: name.into(),
        labels: [("a".to_owned(), "b".to_owned())].into(),
        ..VolumeRequest::default()
    };
    let made = engine.create_volume(request("used")).await.unwrap();
    assert_eq!(made.volume.labels["a"], "b");
    let again = VolumeRequest {
        name: "used".into(),
        ..VolumeRequest::default()
    };
    assert_eq!(engine.create_volume(again).await.unwrap(), made);
    engine.create_volume(request("left")).await.unwrap();
    let unnamed = engine.create_volume(request("")).await.unwrap();
    assert!(unnamed.volume.labels.contains_key(ANONYMOUS_LABEL));
    let config = with_mount(&host, "a", "true", volume("used", "/data"));
    engine.create(config).await.unwrap();
    let anonymous = |volume: &engine::Volume| volume.labels.contains_key(ANONYMOUS_LABEL);
    let pruned = engine.prune_volumes(anonymous).await;
    assert_eq!(pruned.names, [unnamed.volume.name]);
    let left = host.path("data/volumes/left/_data/file");
    std::fs::write(left, "12345").unwrap();
    let pruned = engine.prune_volumes(|_| true).await;
    assert_eq!((pruned.names, pruned.bytes), (vec!["left".into()], 5));
    for (name, driver, text) in [
        ("x", "", "too short"),
        ("a/b", "", "invalid characters"),
        ("..", "", "invalid characters"),
        ("good", "rexray", "plugin \"rexray\" not found"),
    ] {
        let request = VolumeRequest {
            driver: driver.into(),
            ..request(name)
        };
        let error = engine.create_volume(request).await.unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
    assert!(matches!(
        engine.volume("none"),
        Err(VolumeError::NotFound(_))
    ));
    assert_eq!(host.names_in("volumes").len(), 1);
}
