//! An engine with a supervisor, a directory and a cgroup of its own.

use engine::{ContainerConfig, ContainerDefaults, Engine, EngineConfig, State};
use images::{Digest, ImageConfig, Images, Progress};
use model::logs::LogOptions;
use rustix::fs::Mode;
use rustix::process::{Pid, Signal, kill_process, umask};
use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use test_support::{DEADLINE, eventually, in_time};

const BUSYBOX: &str = "/bin/busybox";
const CGROUPS: &str = "/sys/fs/cgroup";
/// Name of the image that every host has.
pub(crate) const IMAGE: &str = "busybox:1";

pub(crate) struct Host {
    pub(crate) engine: Option<Engine>,
    images: Images,
    directory: tempfile::TempDir,
    pub(crate) cgroup_parent: String,
    /// Contact registries only for images that are not local.
    pub(crate) offline: bool,
}

impl Host {
    pub(crate) async fn new() -> Host {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let root = rustix::process::geteuid().is_root();
        assert!(root, "this test creates containers: run it as root");
        let busybox = Path::new(BUSYBOX).exists();
        assert!(busybox, "this test needs {BUSYBOX}: install busybox-static");
        // File modes in containers must not depend on the umask.
        umask(Mode::from_raw_mode(0o077));
        let directory = tempfile::tempdir().unwrap();
        let tar = make_image(directory.path());
        let config = images::Config {
            insecure_registries: vec![],
        };
        let images = Images::open(&directory.path().join("images"), config).unwrap();
        let tar = tokio::fs::File::open(tar).await.unwrap();
        let changes = [
            "CMD [\"sleep\", \"1000\"]",
            "ENV FROM=image",
            "LABEL of=image",
        ];
        let imported = images.import(tar, Some(IMAGE), image_config(&changes), "");
        imported.await.expect("busybox is imported");
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let mut host = Host {
            engine: None,
            images,
            directory,
            offline: true,
            cgroup_parent: format!("/starling-engine-test-{}-{count}", std::process::id()),
        };
        host.open().await;
        host
    }

    /// Imports the busybox tar again under another name.
    pub(crate) async fn import(&self, name: &str, changes: &[&str]) {
        let tar = tokio::fs::File::open(self.path("image.tar")).await.unwrap();
        let imported = self
            .images
            .import(tar, Some(name), image_config(changes), "");
        imported.await.expect("the image is imported");
    }

    /// Loads the busybox image with `further` extra layers, each of which adds one file to `/data`.
    pub(crate) async fn load_layers(&self, name: &str, further: usize) {
        let staging = self.path("layers");
        std::fs::create_dir(&staging).unwrap();
        std::fs::copy(self.path("image.tar"), staging.join("0.tar")).unwrap();
        for number in 1..=further {
            let layer = self.path(&format!("layer{number}"));
            std::fs::create_dir_all(layer.join("data")).unwrap();
            std::fs::write(layer.join("data").join(number.to_string()), "").unwrap();
            tar(&layer, &staging.join(format!("{number}.tar")));
        }
        let names: Vec<String> = (0..=further)
            .map(|number| format!("{number}.tar"))
            .collect();
        let digest = |name: &String| Digest::of(&std::fs::read(staging.join(name)).unwrap());
        let ids: Vec<String> = names.iter().map(|name| digest(name).to_string()).collect();
        let config = format!(
            r#"{{"architecture":"amd64","os":"linux","config":{{}},"rootfs":{{"type":"layers","diff_ids":{ids:?}}}}}"#
        );
        let manifest =
            format!(r#"[{{"Config":"config.json","RepoTags":["{name}"],"Layers":{names:?}}}]"#);
        std::fs::write(staging.join("config.json"), config).unwrap();
        std::fs::write(staging.join("manifest.json"), manifest).unwrap();
        let archive = self.path("layers.tar");
        tar(&staging, &archive);
        let archive = tokio::fs::File::open(archive).await.unwrap();
        let loaded = self.images.load(archive, Progress::none()).await;
        loaded.expect("the image is loaded");
    }

    /// Opens the engine, or reopens it after [`Host::close`].
    pub(crate) async fn open(&mut self) {
        let config = EngineConfig {
            networks: Default::default(),
            data_root: self.directory.path().join("data"),
            exec_root: self.exec_root(),
            supervisor_binary: crate::SUPERVISOR.into(),
            cgroup_parent: self.cgroup_parent.clone(),
            prefer_offline_images: self.offline,
            defaults: ContainerDefaults::default(),
            absence_limit: sandbox::ABSENCE_LIMIT,
        };
        let engine = Engine::open(config, self.images.clone()).await;
        self.engine = Some(engine.expect("the engine opens"));
    }

    /// Simulates a daemon crash: the supervisor loses its client.
    pub(crate) fn close(&mut self) {
        self.engine = None;
    }

    pub(crate) fn engine(&self) -> &Engine {
        self.engine.as_ref().expect("an open engine")
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn exec_root(&self) -> PathBuf {
        self.path("exec")
    }

    /// Returns the configuration of a container that runs a shell script.
    pub(crate) fn shell(&self, name: &str, script: &str) -> ContainerConfig {
        ContainerConfig {
            name: name.into(),
            image: IMAGE.into(),
            command: vec!["sh".into(), "-c".into(), script.into()],
            ..ContainerConfig::default()
        }
    }

    /// Runs a container until it exits.
    pub(crate) async fn run(&self, config: ContainerConfig) -> (State, String) {
        let engine = self.engine();
        let id = engine
            .create(config)
            .await
            .expect("the container is created");
        engine.start(&id).await.expect("the container starts");
        let state = in_time("the container's exit", engine.wait(&id))
            .await
            .unwrap();
        (state, self.output(&id).await)
    }

    /// A container's output so far.
    pub(crate) async fn output(&self, reference: &str) -> String {
        use futures_util::StreamExt;
        let options = LogOptions {
            stdout: true,
            stderr: true,
            ..LogOptions::default()
        };
        let lines = self.engine().logs(reference, &options).unwrap();
        let lines: Vec<_> = in_time("its log", lines.collect()).await;
        let bytes: Vec<u8> = lines.into_iter().flat_map(|line| line.data).collect();
        String::from_utf8(bytes).unwrap()
    }

    /// What the kernel was told, in any layout of cgroups.
    pub(crate) fn is_frozen(&self, id: &str) -> bool {
        ["", "/unified", "/freezer"].iter().any(|hierarchy| {
            let group = format!("{CGROUPS}{hierarchy}{}/{id}", self.cgroup_parent);
            let read = |name| std::fs::read_to_string(format!("{group}/{name}"));
            read("cgroup.freeze").is_ok_and(|it| it == "1\n")
                || read("freezer.state").is_ok_and(|it| it != "THAWED\n")
        })
    }

    /// Finds this host's supervisor processes by their command line.
    pub(crate) fn supervisors(&self) -> Vec<Pid> {
        let exec_root = self.exec_root().display().to_string();
        let processes = std::fs::read_dir("/proc").unwrap().flatten();
        let supervisor = |entry: std::fs::DirEntry| {
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            let line = std::fs::read(entry.path().join("cmdline")).ok()?;
            let line = String::from_utf8_lossy(&line).into_owned();
            line.contains(&exec_root).then_some(pid)
        };
        processes.filter_map(supervisor).collect()
    }

    pub(crate) fn kill_supervisor(&self) {
        for pid in self.supervisors() {
            // It may have exited by itself.
            let _ = kill_process(pid, Signal::KILL);
        }
    }

    /// Simulates a power loss: nothing runs any more, and the tmpfs is empty.
    pub(crate) async fn power_loss(&mut self) {
        self.close();
        self.kill_supervisor();
        eventually("no supervisor", || self.supervisors().is_empty()).await;
        self.kill_orphans();
        std::fs::remove_dir_all(self.exec_root()).unwrap();
    }

    /// The content of a container's record file.
    pub(crate) fn record(&self, id: &str) -> String {
        let path = self.path("data/containers").join(id).join("record");
        std::fs::read_to_string(path).unwrap()
    }

    fn kill_orphans(&self) {
        let end = Instant::now() + DEADLINE;
        while let Err(error) = sandbox::kill_orphans(&self.exec_root()) {
            if Instant::now() > end {
                eprintln!("containers are left: {error}");
                break;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    pub(crate) fn names_in(&self, directory: &str) -> BTreeSet<String> {
        let entries = std::fs::read_dir(self.path("data").join(directory)).unwrap();
        entries
            .flatten()
            .map(|e| e.file_name().to_string_lossy().into_owned())
            .collect()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.close();
        self.kill_supervisor();
        self.kill_orphans();
        let hierarchies = std::fs::read_dir(CGROUPS).into_iter().flatten().flatten();
        let below = hierarchies.map(|entry| entry.path());
        for root in below.chain([PathBuf::from(CGROUPS)]) {
            let directory = root.join(self.cgroup_parent.trim_start_matches('/'));
            if directory.is_dir()
                && let Err(error) = std::fs::remove_dir(&directory)
            {
                eprintln!("{} is left: {error}", directory.display());
            }
        }
    }
}

/// A tar of busybox with its links, users, and the directories that an image has.
fn make_image(directory: &Path) -> PathBuf {
    let root = directory.join("image");
    for name in ["bin", "etc", "root", "tmp", "proc", "sys", "dev"] {
        std::fs::create_dir_all(root.join(name)).unwrap();
    }
    std::fs::copy(BUSYBOX, root.join("bin/busybox")).unwrap();
    let list = Command::new(BUSYBOX).arg("--list").output().unwrap();
    for applet in String::from_utf8(list.stdout).unwrap().lines() {
        if applet != "busybox" {
            symlink("busybox", root.join("bin").join(applet)).unwrap();
        }
    }
    std::fs::write(root.join("etc/passwd"), "root:x:0:0:root:/root:/bin/sh\n").unwrap();
    let archive = directory.join("image.tar");
    tar(&root, &archive);
    archive
}

/// Packs a directory's content, world-readable regardless of the umask.
fn tar(directory: &Path, archive: &Path) {
    let made = Command::new("tar")
        .arg("--mode=go+rX")
        .arg("-C")
        .arg(directory)
        .arg("-cf")
        .arg(archive)
        .arg(".")
        .status();
    assert!(made.unwrap().success());
}

fn image_config(changes: &[&str]) -> ImageConfig {
    let changes: Vec<String> = changes.iter().map(|change| (*change).into()).collect();
    dockerfile::apply_changes(ImageConfig::default(), &changes).expect("the changes are valid")
}
