//! A swarm of three managers and three workers of either engine. It runs one service at a time.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Api, Cluster, Host, IMAGE, ProcessId};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::engine::{Engine, Kind};

/// For each command, request and wait. Docker's slowest step, an election with a split vote, takes up to 40 s.
pub(super) const LIMIT: Duration = Duration::from_secs(60);
/// The shortest pause between two polls.
const POLL: Duration = Duration::from_millis(10);
/// Later pauses are this share of the wait so far, so that polls cost little CPU time and add little to the result.
const POLL_SHARE: f64 = 0.03;
/// Each size of `--tiny`.
const TINY: usize = 3;

pub(super) const SLEEP: [&str; 2] = ["sleep", "10000"];

pub(super) struct Lab<'a> {
    pub(super) cluster: Cluster,
    pub(super) engine: &'a Engine,
    tiny: bool,
}

impl<'a> Lab<'a> {
    pub(super) fn start(engine: &'a Engine, tiny: bool) -> Result<Lab<'a>> {
        let hosts = Cluster::builder().managers(3).workers(3);
        let cluster = hosts.daemon(engine.daemon.clone()).start()?;
        let plugins = cluster.dir().join("client/cli-plugins");
        fs::create_dir_all(&plugins)?;
        if engine.kind == Kind::Docker {
            let buildx = engine.client.with_file_name("docker-buildx");
            std::os::unix::fs::symlink(buildx, plugins.join("docker-buildx"))?;
        }
        Ok(Lab {
            cluster,
            engine,
            tiny,
        })
    }

    pub(super) fn size(&self, full: usize) -> usize {
        if self.tiny { full.min(TINY) } else { full }
    }

    /// Runs the engine's client with the words of `line`, and then `more` as they are.
    pub(super) fn cli(&self, host: &Host, line: &str, more: &[&str]) -> Result<String> {
        let mut client = Command::new(&self.engine.client);
        client.args(line.split_whitespace()).args(more).env_clear();
        client.env("DOCKER_HOST", host.docker_host());
        client.env("DOCKER_CONFIG", self.cluster.dir().join("client"));
        client.env("HOME", self.cluster.dir());
        client.env("PATH", "/usr/bin:/bin");
        // Without this, Docker falls back to its old builder if buildx is missing.
        run(client.env("DOCKER_BUILDKIT", "1"))
    }

    /// The number of containers in this list of each worker.
    pub(super) fn containers(&self, path: &str) -> Result<usize> {
        let counts = self
            .cluster
            .workers()
            .map(|host| Ok(list(host, path)?.len()));
        counts.sum()
    }

    pub(super) fn remove_service(&self, name: &str) -> Result<()> {
        api(self.cluster.leader()?).delete(&format!("/services/{name}"))?;
        wait("the containers are gone", || {
            let left = self.containers("/containers/json?all=1")?;
            ensure!(left == 0, "{left} are left");
            Ok(())
        })
    }

    pub(super) fn save_logs(&self, directory: &Path) -> Result<()> {
        fs::create_dir_all(directory)?;
        for host in self.cluster.hosts() {
            fs::copy(
                host.log_file(),
                directory.join(format!("{}.log", host.name())),
            )?;
        }
        Ok(())
    }
}

pub(super) fn api(host: &Host) -> Api {
    host.api().within(LIMIT)
}

pub(super) fn list(host: &Host, path: &str) -> Result<Vec<Value>> {
    serde_json::from_value(api(host).get(path)?).with_context(|| format!("{path} is not a list"))
}

/// A service on the workers.
pub(super) fn service(name: &str, replicas: usize, network: &str, command: &[&str]) -> Value {
    json!({
        "Name": name,
        "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {
            // As process 1, busybox ignores SIGTERM, and each stop would take the whole grace period.
            "ContainerSpec": {"Image": IMAGE, "Command": command, "StopSignal": "SIGKILL"},
            "Placement": {"Constraints": ["node.role==worker"]},
            "Networks": [{"Target": network}],
        },
        // Docker's virtual IPs need IPVS, which not every kernel has.
        "EndpointSpec": {"Mode": "dnsrr"},
    })
}

/// Waits until so many tasks run, apart from the replaced ones, and returns them.
pub(super) fn running(manager: &Host, count: usize, replaced: &[Value]) -> Result<Vec<Value>> {
    wait(&format!("{count} tasks run"), || {
        let mut tasks = list(manager, "/tasks")?;
        tasks.retain(|task| {
            task["Status"]["State"] == "running" && task["DesiredState"] == "running"
        });
        tasks.retain(|task| replaced.iter().all(|old| old["ID"] != task["ID"]));
        ensure!(tasks.len() == count, "{} run", tasks.len());
        Ok(tasks)
    })
}

/// Like `eventually`, whose pauses are too long for a wait that is measured.
pub(super) fn wait<T>(what: &str, mut look: impl FnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match look() {
            Err(_) if began.elapsed() < LIMIT => {}
            seen => return seen.with_context(|| format!("waited {LIMIT:?} until {what}")),
        }
        std::thread::sleep(began.elapsed().mul_f64(POLL_SHARE).max(POLL));
    }
}

/// Returns a command's output. A thread enforces the limit, because polling for the exit would add to a measured time.
pub(super) fn run(command: &mut Command) -> Result<String> {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let child = command
        .spawn()
        .with_context(|| format!("cannot run {command:?}"))?;
    let process = ProcessId::of(child.id().cast_signed())?;
    let (is_running, ended) = mpsc::channel::<()>();
    std::thread::spawn(move || match ended.recv_timeout(LIMIT) {
        Err(RecvTimeoutError::Timeout) => process.signal(Signal::SIGKILL),
        _ => Ok(()),
    });
    let output = child.wait_with_output()?;
    drop(is_running);
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(
        output.status.success(),
        "{command:?}: {}: {err}{out}",
        output.status
    );
    Ok(out.trim().to_owned())
}
