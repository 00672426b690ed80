//! When a stack's gate allows early answers, and when it ends. The tests play the part of the volumes' servers.

use crate::snapshots::writer;
use crate::support::Host;
use engine::{ContainerConfig, NamespaceMode, NetworkMode, Phase, VolumeRequest};
use model::volume::standby::Serve;
use rustix::mount::{UnmountFlags, unmount};
use sandbox::gate::Marks;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use test_support::{eventually, in_time};
use volume_fs::{Status, Waits, volume_key};

/// What a volume's server says, and what it has been asked.
struct Server {
    socket: PathBuf,
    /// See [`Status::gate`].
    gate: Option<u64>,
    is_silent: bool,
    /// For each call to join a gate, whether that allowed early answers at the time.
    joins: Vec<bool>,
    /// What it does before each of its next answers.
    steps: VecDeque<Box<dyn FnOnce() + Send>>,
}

impl Server {
    fn answer(&mut self, call: &Value) -> Value {
        if let Some(step) = self.steps.pop_front() {
            step();
        }
        if let Some(path) = call["Join"]["marks"].as_str() {
            let marks = Marks::open(Path::new(path)).unwrap();
            self.gate = Some(marks.id());
            self.joins.push(marks.is_allowed());
            return json!({"Ok": null});
        }
        json!(Status {
            version: env!("CARGO_PKG_VERSION").into(),
            request: None,
            is_stalled: false,
            holds_writers: false,
            changes: 0,
            tracks_blocks: true,
            has_slow_standby: false,
            mostly_waits: false,
            waits: Waits::default(),
            gate: self.gate,
        })
    }

    fn end(&self) {
        fs::remove_file(&self.socket).unwrap();
    }
}

/// A host whose volumes `data` and `files` have servers. `web` of the stack `shop` runs with `data`.
struct Shop {
    host: Host,
    servers: BTreeMap<&'static str, Arc<Mutex<Server>>>,
    orders: Vec<Serve>,
}

impl Shop {
    async fn new() -> Shop {
        let mut shop = Shop {
            host: Host::new().await,
            servers: BTreeMap::new(),
            orders: Vec::new(),
        };
        for volume in ["data", "files"] {
            shop.serve(volume).await;
        }
        assert_eq!(shop.reason("data").await, "no container uses it");
        shop.start(shop.member("web", "shop", "data")).await;
        assert_eq!(shop.reason("data").await, "");
        shop
    }

    async fn serve(&mut self, volume: &'static str) {
        let request = VolumeRequest {
            name: volume.into(),
            ..VolumeRequest::default()
        };
        self.host.engine().create_volume(request).await.unwrap();
        let data = self.host.path(&format!("data/volumes/{volume}/_data"));
        let inode = data.metadata().unwrap().ino();
        let directory = self.host.path(&format!("exec/volumes/{volume}/{inode}"));
        fs::create_dir_all(directory.join("mount")).unwrap();
        let opened = File::open(&directory).unwrap();
        let listener = UnixListener::bind(rooted::proc_path(&opened, b"socket")).unwrap();
        let server = Arc::new(Mutex::new(Server {
            socket: directory.join("socket"),
            gate: Some(0),
            is_silent: false,
            joins: Vec::new(),
            steps: VecDeque::new(),
        }));
        self.servers.insert(volume, Arc::clone(&server));
        std::thread::spawn(move || {
            for mut socket in listener.incoming().flatten() {
                let mut line = String::new();
                BufReader::new(&socket).read_line(&mut line).unwrap();
                let mut server = server.lock().unwrap();
                if !server.is_silent {
                    let answer = server.answer(&serde_json::from_str(&line).unwrap());
                    writeln!(socket, "{answer}").unwrap();
                }
            }
        });
        let mut order = Serve {
            volume: volume.into(),
            has_gate: true,
            ..Serve::default()
        };
        (order.policy.is_sync, order.policy.each_write) = (true, true);
        self.orders.push(order);
    }

    fn server(&self, volume: &str) -> MutexGuard<'_, Server> {
        self.servers[volume].lock().unwrap()
    }

    fn task(&self, name: &str, volume: &str) -> ContainerConfig {
        ContainerConfig {
            managed: true,
            ..writer(&self.host, name, volume, "exec sleep 1000")
        }
    }

    fn member(&self, name: &str, gate: &str, volume: &str) -> ContainerConfig {
        ContainerConfig {
            gate: Some(gate.into()),
            ..self.task(name, volume)
        }
    }

    async fn start(&self, config: ContainerConfig) {
        let id = self.host.engine().create(config).await.unwrap();
        let started = in_time("the start", self.host.engine().start(&id));
        started.await.unwrap();
    }

    async fn stop(&self, name: &str) {
        let engine = self.host.engine();
        engine.kill(name, 9).await.unwrap();
        in_time("the exit", engine.wait(name)).await.unwrap();
    }

    fn runs(&self, name: &str) -> bool {
        self.host.engine().inspect(name).unwrap().state.phase == Phase::Running
    }

    /// Passes on the orders, and returns why the volume's writers wait.
    async fn reason(&self, volume: &str) -> String {
        self.host.engine().tend_servers(self.orders.clone()).await;
        let reason = self.host.engine().wait_reason(volume);
        reason.unwrap_or_else(|| "no reason is kept".into())
    }

    /// Checks that the writers of `data` wait, and why.
    async fn assert_waits(&self, part: &str) {
        let reason = self.reason("data").await;
        assert!(reason.contains(part), "{reason}");
        assert!(!self.marks().is_allowed(), "{reason}");
    }

    async fn assert_answers_early(&self) {
        assert_eq!(self.reason("data").await, "");
        assert!(self.marks().is_allowed());
    }

    fn marks_path(&self) -> PathBuf {
        let config = self.member("any", "shop", "data");
        self.host.engine().marks_path(&config).unwrap()
    }

    fn marks(&self) -> Marks {
        Marks::open(&self.marks_path()).unwrap()
    }

    /// Makes the stack's output wait for a write to the volume.
    fn write_to(&self, volume: &str) -> Marks {
        let marks = self.marks();
        marks.volume(volume_key(volume)).unwrap().raise(1);
        marks
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        // The engine covers a served volume with a read-only mount, and a reopened one no longer knows of that.
        for volume in self.servers.keys() {
            let data = self.host.path(&format!("data/volumes/{volume}/_data"));
            while unmount(&data, UnmountFlags::DETACH).is_ok() {}
        }
    }
}

#[tokio::test]
async fn early_answers_need_the_leaders_consent_for_each_volume() {
    let mut shop = Shop::new().await;
    shop.assert_answers_early().await;
    shop.start(shop.member("db", "shop", "files")).await;
    shop.assert_answers_early().await;
    for volume in ["data", "files"] {
        assert_eq!(shop.server(volume).joins, [false], "{volume}");
    }
    shop.orders[1].has_gate = false;
    shop.assert_waits("files").await;
    shop.orders[0].has_gate = false;
    shop.assert_waits("the leader has not allowed it").await;
    shop.orders.iter_mut().for_each(|it| it.has_gate = true);
    shop.assert_answers_early().await;
    shop.orders.iter_mut().for_each(|it| it.has_gate = false);
    shop.assert_waits("the leader has not allowed it").await;
    shop.orders.iter_mut().for_each(|it| it.has_gate = true);
    shop.host.engine().end_early_answers();
    shop.assert_waits("").await;
    shop.orders[0].policy.each_write = false;
    shop.assert_waits("no reason is kept").await;
}

#[tokio::test]
async fn writers_wait_while_a_container_outside_the_gate_can_see_their_writes() {
    let shop = Shop::new().await;
    let standalone = ContainerConfig {
        managed: false,
        ..shop.task("standalone", "data")
    };
    let ungated = ContainerConfig {
        network: NetworkMode::Joined {
            namespace: format!("/proc/{}/ns/net", std::process::id()).into(),
            networks: Vec::new(),
        },
        ..shop.task("ungated", "data")
    };
    let sharer = ContainerConfig {
        pid: NamespaceMode::Container("web".into()),
        ..shop.host.shell("sharer", "exec sleep 1000")
    };
    for (config, why) in [
        (standalone, "is not of its stack"),
        (shop.member("other", "blog", "data"), "is not of its stack"),
        (shop.task("open", "data"), "has"),
        (ungated, "was started without a gate"),
        (sharer, "shares a namespace"),
    ] {
        let name = config.name.clone();
        shop.start(config).await;
        assert!(!shop.marks().is_allowed(), "{name} has started before");
        // Of two gates with one volume, either may give the reason.
        let named = if name == "other" { "" } else { &name };
        shop.assert_waits(&format!("{named} {why}")).await;
        shop.stop(&name).await;
        shop.reason("data").await;
        shop.assert_answers_early().await;
    }
    shop.start(shop.task("alone", "files")).await;
    let reason = shop.reason("files").await;
    assert!(reason.starts_with("container alone has"), "{reason}");
    shop.assert_answers_early().await;
}

#[tokio::test]
async fn writers_wait_until_the_server_of_each_volume_has_joined() {
    let shop = Shop::new().await;
    shop.start(shop.member("blog", "blog", "files")).await;
    let other = shop.server("files").gate;
    shop.server("data").gate = other;
    shop.assert_waits("behind the gate of another stack").await;
    shop.server("data").gate = None;
    shop.assert_waits("of an earlier version").await;
    shop.server("data").is_silent = true;
    shop.assert_waits("does not answer").await;
    shop.server("data").is_silent = false;
    shop.server("data").gate = Some(0);
    shop.assert_answers_early().await;
    assert_eq!(shop.server("data").joins, [false, false]);
    shop.start(shop.member("cache", "shop", "unserved")).await;
    shop.assert_waits("unserved").await;
}

#[tokio::test]
async fn a_volume_that_returns_to_a_gate_is_joined_again() {
    let shop = Shop::new().await;
    shop.start(shop.member("db", "shop", "files")).await;
    shop.stop("db").await;
    shop.assert_answers_early().await;
    assert_eq!(shop.marks().volumes().count(), 1);
    shop.start(shop.member("next", "shop", "files")).await;
    assert_eq!(shop.marks().volumes().count(), 2);
    assert_eq!(shop.server("files").joins, [false, false]);
}

#[tokio::test]
async fn a_gate_outlasts_its_members_until_their_writes_are_confirmed() {
    let shop = Shop::new().await;
    let marks = shop.write_to("data");
    shop.stop("web").await;
    for is_silent in [false, true] {
        shop.server("data").is_silent = is_silent;
        shop.reason("data").await;
        assert!(!marks.has_ended() && shop.marks_path().exists());
    }
    marks.volume(volume_key("data")).unwrap().confirm(1);
    shop.reason("data").await;
    assert!(marks.has_ended() && !shop.marks_path().exists());
}

#[tokio::test]
async fn the_end_of_a_server_kills_the_stack_only_if_a_write_is_unconfirmed() {
    for is_written in [false, true] {
        let shop = Shop::new().await;
        shop.start(shop.member("db", "shop", "files")).await;
        let marks = match is_written {
            true => shop.write_to("files"),
            false => shop.marks(),
        };
        shop.assert_answers_early().await;
        shop.server("files").end();
        shop.assert_waits("has ended").await;
        assert_eq!(marks.has_ended(), is_written);
        eventually("db is killed", || !shop.runs("db")).await;
        if !is_written {
            shop.assert_answers_early().await;
            assert!(shop.runs("web"));
            continue;
        }
        // It waits until the members of the ended gate are gone.
        shop.start(shop.member("next", "shop", "data")).await;
        assert!(!shop.runs("web"));
        shop.assert_answers_early().await;
        assert!(shop.runs("next") && !shop.marks().has_ended());
    }
}

#[tokio::test]
async fn a_gate_ends_if_the_server_of_a_former_member_leaves_an_unconfirmed_write() {
    for has_joined_another in [false, true] {
        let shop = Shop::new().await;
        shop.start(shop.member("db", "shop", "files")).await;
        let marks = shop.write_to("files");
        shop.stop("db").await;
        shop.assert_answers_early().await;
        match has_joined_another {
            true => shop.server("files").gate = Some(0),
            false => shop.server("files").end(),
        }
        shop.reason("data").await;
        assert!(marks.has_ended());
        eventually("web is killed", || !shop.runs("web")).await;
    }
}

#[tokio::test]
async fn a_write_that_a_server_confirms_as_it_leaves_does_not_end_the_gate() {
    let shop = Shop::new().await;
    let marks = shop.write_to("data");
    let confirm = move || marks.volume(volume_key("data")).unwrap().confirm(1);
    // The first call passes on the order, and the second is that of the review.
    shop.server("data").steps = [Box::new(|| {}) as _, Box::new(confirm) as _].into();
    shop.server("data").gate = Some(0);
    shop.assert_answers_early().await;
}

#[tokio::test]
async fn a_member_starts_only_once_those_of_an_ended_gate_are_gone() {
    let shop = Shop::new().await;
    shop.marks().end();
    shop.start(shop.member("next", "shop", "data")).await;
    assert!(!shop.runs("web"));
    shop.assert_answers_early().await;
    // The end of `web` must not take it along.
    let exit = shop.host.engine().wait("next");
    assert!(
        tokio::time::timeout(Duration::from_secs(1), exit)
            .await
            .is_err()
    );

    // Here, it is the start that notices the end of a server.
    shop.start(shop.member("db", "shop", "files")).await;
    let marks = shop.write_to("files");
    shop.server("files").end();
    shop.start(shop.member("last", "shop", "data")).await;
    assert!(marks.has_ended() && !shop.runs("next"));
}

#[tokio::test]
async fn writers_wait_from_the_moment_that_an_outsider_begins_to_start() {
    let shop = Shop::new().await;
    shop.start(shop.member("db", "shop", "files")).await;
    shop.server("files").gate = Some(0);
    let marks = shop.marks();
    marks.volumes().for_each(|it| it.set_ready(true));
    let data = marks.volume(volume_key("data")).unwrap();
    assert!(data.raise_for_answer(1));
    let sharer = ContainerConfig {
        pid: NamespaceMode::Container("web".into()),
        ..shop.host.shell("sharer", "exec sleep 1000")
    };
    let meanwhile = async {
        eventually("the review", || shop.server("files").joins.len() == 2).await;
        assert_eq!(shop.server("files").joins, [false, false]);
        shop.assert_waits("sharer shares a namespace").await;
        assert!(!shop.runs("sharer"));
        data.confirm(1);
    };
    tokio::join!(shop.start(sharer), meanwhile);
}

#[tokio::test]
async fn a_new_daemon_opens_the_gate_of_a_running_member_whose_file_is_missing() {
    let mut shop = Shop::new().await;
    fs::remove_file(shop.marks_path()).unwrap();
    shop.host.close();
    shop.host.open().await;
    shop.reason("data").await;
    assert!(shop.marks_path().exists());
}

#[tokio::test]
async fn a_gate_is_forgotten_only_once_its_file_is_gone() {
    let shop = Shop::new().await;
    shop.stop("web").await;
    fs::remove_file(shop.marks_path()).unwrap();
    fs::create_dir(shop.marks_path()).unwrap();
    let reason = shop.reason("data").await;
    assert!(reason.starts_with("its gate cannot be opened"), "{reason}");
    fs::remove_dir(shop.marks_path()).unwrap();
    assert_eq!(shop.reason("data").await, "no container uses it");
}
