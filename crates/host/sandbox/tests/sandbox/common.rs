//! A real supervisor with a busybox root, in its own directory and cgroup. Needs root and `/bin/busybox` (Debian:
//! busybox-static), and panics with an explanation without them. Everything is removed at the end, even if the test
//! fails.

use std::collections::HashMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use sandbox::spec::{LogFile, Rootfs};
use sandbox::{
    ContainerSpec, Event, ExecSpec, Exit, StartError, Started, Supervisor, SupervisorConfig,
};
use test_support::DEADLINE;
use tokio::sync::mpsc::UnboundedReceiver;

const BUSYBOX: &str = "/bin/busybox";
const CGROUPS: &str = "/sys/fs/cgroup";

const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\nweb:x:1000:1001:web:/srv/web:/bin/sh\n";
const GROUP: &str = "root:x:0:\nwheel:x:10:root,web\nweb:x:1001:\n";

/// The connection of a daemon that may have exited.
pub(crate) struct Daemon(Option<Supervisor>);

impl std::ops::Deref for Daemon {
    type Target = Supervisor;
    fn deref(&self) -> &Supervisor {
        self.0.as_ref().expect("a daemon is connected")
    }
}

pub(crate) struct Host {
    pub(crate) directory: tempfile::TempDir,
    pub(crate) supervisor: Daemon,
    /// The PIDs of all supervisors that the test connected to.
    pids: Vec<i32>,
    events: UnboundedReceiver<Event>,
    exits: HashMap<String, Exit>,
    pub(crate) cgroup_parent: String,
    next: u32,
}

pub(crate) fn config(directory: &Path) -> SupervisorConfig {
    let binary = env!("CARGO_BIN_EXE_sandbox-supervisor");
    SupervisorConfig::new(directory.join("exec-root"), binary)
}

/// The directories of this cgroup parent in all hierarchies.
pub(crate) fn cgroup_directories(parent: &str) -> Vec<PathBuf> {
    let hierarchies = std::fs::read_dir(CGROUPS).into_iter().flatten().flatten();
    let below = hierarchies.map(|entry| entry.path());
    let all = below.chain([PathBuf::from(CGROUPS)]);
    all.map(|path| path.join(parent.trim_start_matches('/')))
        .filter(|path| path.is_dir())
        .collect()
}

impl Host {
    pub(crate) async fn new() -> Host {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        // SAFETY: takes no pointers.
        let root = unsafe { libc::geteuid() } == 0;
        assert!(
            root,
            "this test makes namespaces and cgroups: run it as root"
        );
        assert!(
            Path::new(BUSYBOX).exists(),
            "this test needs {BUSYBOX}: install busybox-static"
        );
        let directory = tempfile::tempdir().unwrap();
        make_image(&directory.path().join("image"));
        let connected = Supervisor::connect_or_start(&config(directory.path())).await;
        let (supervisor, events) = connected.expect("the supervisor starts");
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        Host {
            directory,
            pids: vec![supervisor.pid()],
            supervisor: Daemon(Some(supervisor)),
            events,
            exits: HashMap::new(),
            cgroup_parent: format!("/starling-sandbox-test-{}-{count}", std::process::id()),
            next: 0,
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn exec_root(&self) -> PathBuf {
        self.path("exec-root")
    }

    /// A container that runs a shell script.
    pub(crate) fn shell(&mut self, script: &str) -> ContainerSpec {
        self.command(&["/bin/sh", "-c", script])
    }

    pub(crate) fn command(&mut self, args: &[&str]) -> ContainerSpec {
        self.next += 1;
        let id = format!("{:064x}", self.next);
        let base = self.path(&id);
        for name in ["upper", "work", "merged"] {
            std::fs::create_dir_all(base.join(name)).unwrap();
        }
        let rootfs = Rootfs::Overlay {
            lower: vec![self.path("image")],
            upper: base.join("upper"),
            work: base.join("work"),
            merged: base.join("merged"),
        };
        let args = args.iter().map(|arg| arg.to_string()).collect();
        let log = LogFile::json_file(base.join("log"));
        let mut spec = ContainerSpec::new(id, rootfs, args, &self.cgroup_parent, log);
        spec.hostname = "box".into();
        spec
    }

    pub(crate) async fn start(&self, spec: &ContainerSpec) -> Started {
        let started = self.supervisor.start(spec.clone()).await;
        started.unwrap_or_else(|error| panic!("the container does not start: {error}"))
    }

    pub(crate) async fn start_error(&self, spec: &ContainerSpec) -> StartError {
        match self.supervisor.start(spec.clone()).await {
            Ok(started) => panic!("the container starts: {started:?}"),
            Err(error) => error,
        }
    }

    /// Runs a container until it exits.
    pub(crate) async fn run(&mut self, spec: &ContainerSpec) -> (Exit, String) {
        self.start(spec).await;
        let exit = self.exit(&spec.id).await;
        (exit, output(spec))
    }

    /// Runs a script that must succeed, and returns its output.
    pub(crate) async fn output(&mut self, spec: &ContainerSpec) -> String {
        let (exit, output) = self.run(spec).await;
        assert_eq!(exit.exit_code, 0, "{output}");
        output
    }

    /// Runs a script in a running container.
    pub(crate) async fn exec(&self, spec: &ContainerSpec, script: &str) -> (i32, String) {
        let exec = exec_shell(script);
        let run = tokio::time::timeout(DEADLINE, self.supervisor.exec(&spec.id, exec));
        let result = run.await.expect("the exec exits").expect("the exec starts");
        let output = String::from_utf8(result.output).unwrap();
        (result.exit_code, output)
    }

    /// Waits for a container's exit event.
    pub(crate) async fn exit(&mut self, id: &str) -> Exit {
        loop {
            if let Some(exit) = self.exits.get(id) {
                return exit.clone();
            }
            match self.event().await {
                Event::Exited { id, exit } => self.exits.insert(id, exit),
                Event::Fencing { .. } => None,
                Event::SupervisorLost => panic!("the supervisor is lost"),
            };
        }
    }

    pub(crate) async fn event(&mut self) -> Event {
        let event = tokio::time::timeout(DEADLINE, self.events.recv()).await;
        event
            .expect("an event arrives")
            .expect("events do not end before the connection")
    }

    /// Simulates a daemon that is killed and restarted.
    pub(crate) async fn reconnect(&mut self) {
        let config = config(self.directory.path());
        self.reconnect_with(&config).await;
    }

    /// Connects as a daemon with another configuration.
    pub(crate) async fn reconnect_with(&mut self, config: &SupervisorConfig) {
        let connected = Supervisor::connect_or_start(config).await;
        let (supervisor, events) = connected.expect("the supervisor answers");
        self.pids.push(supervisor.pid());
        (self.supervisor, self.events) = (Daemon(Some(supervisor)), events);
        self.exits.clear();
    }

    /// Simulates a daemon that exits. No requests can be made until another one connects.
    pub(crate) fn disconnect(&mut self) {
        self.supervisor.0 = None;
        self.events.close();
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        for pid in &self.pids {
            let name = std::fs::read_to_string(format!("/proc/{pid}/comm"));
            if name.is_ok_and(|name| name.starts_with("starling-superv")) {
                // SAFETY: takes no pointers. The supervisor is our child, which tokio reaps only after it exits.
                unsafe { libc::kill(*pid, libc::SIGKILL) };
            }
        }
        let end = Instant::now() + DEADLINE;
        while let Err(error) = sandbox::kill_orphans(&self.exec_root()) {
            if Instant::now() > end {
                eprintln!("containers are left: {error}");
                break;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        for directory in cgroup_directories(&self.cgroup_parent) {
            if let Err(error) = std::fs::remove_dir(&directory) {
                eprintln!("{} is left: {error}", directory.display());
            }
        }
    }
}

/// A script to run in a container.
pub(crate) fn exec_shell(script: &str) -> ExecSpec {
    ExecSpec {
        args: vec!["/bin/sh".into(), "-c".into(), script.into()],
        max_output: 64 << 10,
        ..ExecSpec::default()
    }
}

/// Busybox with its links, users, and the directories that an image has.
fn make_image(root: &Path) {
    for name in ["bin", "etc", "root", "tmp", "proc", "sys", "dev", "srv/web"] {
        std::fs::create_dir_all(root.join(name)).unwrap();
    }
    std::fs::copy(BUSYBOX, root.join("bin/busybox")).unwrap();
    let list = std::process::Command::new(BUSYBOX)
        .arg("--list")
        .output()
        .unwrap();
    for applet in String::from_utf8(list.stdout).unwrap().lines() {
        if applet != "busybox" {
            symlink("busybox", root.join("bin").join(applet)).unwrap();
        }
    }
    std::fs::write(root.join("etc/passwd"), PASSWD).unwrap();
    std::fs::write(root.join("etc/group"), GROUP).unwrap();
    std::fs::write(root.join("etc/plain"), "not a program\n").unwrap();
}

/// The container's output on both streams, from its log file.
pub(crate) fn output(spec: &ContainerSpec) -> String {
    entries(spec.log.path())
        .into_iter()
        .map(|(_, text)| text)
        .collect()
}

/// Stream and text of each log entry of one file.
pub(crate) fn entries(path: &Path) -> Vec<(String, String)> {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let entry = |line: &str| {
        let entry: serde_json::Value = serde_json::from_str(line).unwrap();
        let field = |name: &str| entry[name].as_str().unwrap().to_owned();
        (field("stream"), field("log"))
    };
    text.lines().map(entry).collect()
}
