//! One host: booting, power loss, its daemon, its processes and its network link.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use nix::sys::signal::Signal;
use test_support::DEADLINE;

use super::api::Api;
use super::background::Background;
use super::cgroups;
use super::daemon::{Daemon, socket};
use super::helper::READY;
use super::process::{OWN_GROUP, Process, ProcessId};
use super::switch::{Switch, in_network, network_of};
use super::wait::eventually;

/// The link from a host's private `/run` to its directory.
pub(super) const OWN_DIR: &str = "/run/host-directory";
/// Lines of a daemon's log that are shown with a failure.
const LOG_TAIL_LINES: usize = 60;

/// What all hosts of a cluster share.
pub(super) struct Harness {
    pub(super) helper: PathBuf,
    pub(super) daemon: Daemon,
    pub(super) switch: Switch,
    /// The cgroup of the cluster.
    pub(super) cgroup: String,
    /// Whether daemons use a local image without querying its registry.
    pub(super) prefer_offline: bool,
    /// The bytes of memory of each host, if it has less than this machine.
    pub(super) memory: Option<u64>,
}

/// A host of a [`super::Cluster`].
pub struct Host {
    name: String,
    address: Ipv4Addr,
    dir: PathBuf,
    harness: Arc<Harness>,
    /// Arguments that only its own daemon gets.
    daemon_args: Vec<String>,
    /// The daemon that it runs instead of the cluster's. Each is leaked, because [`Host::binary`] lends its path.
    replaced: Mutex<Option<&'static Daemon>>,
    life: Mutex<Life>,
}

/// Each process of ours with the helper that is its parent outside of the host.
#[derive(Default)]
struct Life {
    init: Option<(Child, ProcessId)>,
    daemon: Option<(Child, ProcessId)>,
}

impl Host {
    pub(super) fn new(
        name: &str,
        address: Ipv4Addr,
        cluster_dir: &Path,
        harness: Arc<Harness>,
    ) -> Result<Host> {
        let dir = cluster_dir.join(name);
        fs::create_dir_all(dir.join("data"))?;
        Ok(Host {
            name: name.to_owned(),
            address,
            dir,
            harness,
            daemon_args: Vec::new(),
            replaced: Mutex::default(),
            life: Mutex::default(),
        })
    }

    pub(super) fn add_daemon_args<'a>(&mut self, args: impl Iterator<Item = &'a String>) {
        self.daemon_args.extend(args.cloned());
    }

    /// Its name, which is also its hostname.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its address on the cluster's network.
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Where its daemon listens for nodes, `ADDRESS:2377`.
    pub fn cluster_address(&self) -> String {
        format!("{}:2377", self.address)
    }

    /// Directory on disk: `data`, `starling.sock`, `daemon.log`.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The API's socket, as `DOCKER_HOST` names it.
    pub fn docker_host(&self) -> String {
        format!("unix://{}", socket(&self.dir).display())
    }

    /// Client of its daemon's API.
    pub fn api(&self) -> Api {
        Api::new(&socket(&self.dir))
    }

    /// The parent of its containers' cgroups.
    pub fn cgroup(&self) -> String {
        format!("{}/{}", self.harness.cgroup, self.name)
    }

    /// Whether its first process lives.
    pub fn is_up(&self) -> bool {
        self.life()
            .init
            .as_ref()
            .is_some_and(|(_, init)| init.alive())
    }

    /// Its daemon, if it lives.
    pub fn daemon(&self) -> Option<ProcessId> {
        self.life()
            .daemon
            .as_ref()
            .map(|(_, id)| *id)
            .filter(|id| id.alive())
    }

    /// Boots the host unless it is up, starts its daemon unless that runs, and waits until it answers.
    pub fn start(&self) -> Result<()> {
        self.launch()?;
        self.wait_ready()
    }

    /// As [`Host::start`], without waiting for the daemon to answer.
    pub fn launch(&self) -> Result<()> {
        if !self.is_up() {
            self.boot()
                .with_context(|| format!("cannot boot host {}", self.name))?;
        }
        if self.daemon().is_none() {
            self.start_daemon()
                .with_context(|| format!("cannot start the daemon of {}", self.name))?;
        }
        Ok(())
    }

    /// Starts a host that is off with a boot ID of its own. Otherwise all hosts have that of this machine.
    pub fn start_with_new_boot_id(&self) -> Result<()> {
        self.boot()?;
        let script =
            "cd /proc/sys/kernel/random; cat uuid >/run/boot_id; mount --bind /run/boot_id boot_id";
        let output = self.exec(&["sh", "-ec", script])?;
        ensure!(output.status.success(), "{output:?}");
        self.start()
    }

    fn boot(&self) -> Result<()> {
        let group = self.own_group();
        cgroups::create(&group)?;
        if let Some(bytes) = self.harness.memory {
            cgroups::limit_memory(&self.cgroup(), bytes)?;
        }
        let mut boot = Command::new(&self.harness.helper)
            .args(["boot", "--hostname", &self.name, "--cgroup", &group])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(File::create(self.boot_log())?)
            .spawn()?;
        let mut said = BufReader::new(boot.stdout.take().context("no standard output")?).lines();
        let mut next = || said.next().transpose().ok().flatten();
        // One word from the parent and one from the first process, in either order.
        let (Some(first), Some(second)) = (next(), next()) else {
            boot.wait()?;
            bail!(
                "{}",
                fs::read_to_string(self.boot_log()).unwrap_or_default()
            );
        };
        let pid = if first == READY { second } else { first };
        let pid = pid
            .parse()
            .with_context(|| format!("unexpected word from the first process: {pid}"))?;
        let init = ProcessId::of(pid)?;
        init.record(&self.dir.join("init"))?;
        std::os::unix::fs::symlink(&self.dir, format!("/proc/{}/root{OWN_DIR}", init.pid))?;
        self.harness
            .switch
            .plug(&self.name, init.pid, self.address)?;
        self.life().init = Some((boot, init));
        Ok(())
    }

    fn start_daemon(&self) -> Result<()> {
        let mut enter = self.enter_detached(&self.log_file())?;
        enter
            .args(self.program().command(&self.dir, &self.cgroup()))
            .args(&self.daemon_args)
            .env("RUST_BACKTRACE", "1");
        if self.harness.prefer_offline {
            // Most tests have no registry. With this variable a local image is used as it is, as in dockerd.
            enter.env("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE", "1");
        }
        let (enter, daemon) = self
            .announced(enter)
            .with_context(|| format!("log:\n{}", self.logs()))?;
        daemon.record(&self.dir.join("daemon"))?;
        self.life().daemon = Some((enter, daemon));
        Ok(())
    }

    /// The helper that will run a program on this host, detached, with its output appended to `log`.
    fn enter_detached(&self, log: &Path) -> Result<Command> {
        let mut enter = Command::new(&self.harness.helper);
        let pid = self.init()?.pid.to_string();
        enter
            .args(["enter", "--pid", &pid, "--cgroup", &self.own_group()])
            .arg("--log")
            .arg(log)
            .arg("--");
        Ok(enter)
    }

    /// Starts that helper and waits until it has printed the command's pid.
    fn announced(&self, mut enter: Command) -> Result<(Child, ProcessId)> {
        let mut enter = enter
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(File::create(self.boot_log())?)
            .spawn()?;
        let said = BufReader::new(enter.stdout.take().context("no standard output")?)
            .lines()
            .next();
        let Some(pid) = said.transpose()? else {
            enter.wait()?;
            bail!(
                "{}",
                fs::read_to_string(self.boot_log()).unwrap_or_default()
            );
        };
        // A process that exited immediately is a zombie or already reaped. Its log has the reason.
        let Ok(program) = ProcessId::of(pid.parse()?) else {
            enter.wait()?;
            bail!("it ended at once");
        };
        Ok((enter, program))
    }

    /// Runs a command inside the host, in the background. Its output is written to the host's file `NAME.log`.
    pub fn run<S: AsRef<OsStr>>(&self, name: &str, command: &[S]) -> Result<Background> {
        let log = self.dir.join(format!("{name}.log"));
        let mut enter = self.enter_detached(&log)?;
        enter.args(command);
        let (enter, program) = self
            .announced(enter)
            .with_context(|| format!("cannot run {name} on {}", self.name))?;
        Ok(Background::new(enter, program, &log))
    }

    /// Runs a client (`docker`, or the path of starling) outside the host against its daemon, in the background.
    pub fn follow<S: AsRef<OsStr>>(&self, name: &str, command: &[S]) -> Result<Background> {
        let (program, args) = command.split_first().context("no program")?;
        let mut client = Command::new(program);
        client.args(args).env("DOCKER_HOST", self.docker_host());
        Background::start(client, &self.dir.join(format!("{name}.log")))
    }

    /// Waits until the daemon responds. Fails immediately if it exits.
    pub fn wait_ready(&self) -> Result<()> {
        if !self.program().has_api() {
            return Ok(());
        }
        let api = self.api().within(Duration::from_secs(2));
        eventually(
            &format!("the daemon of {} answers", self.name),
            DEADLINE,
            || {
                if self.daemon().is_none() {
                    return Ok(Err(anyhow!(
                        "the daemon of {} ended:\n{}",
                        self.name,
                        self.logs()
                    )));
                }
                ping(&api).map(Ok)
            },
        )
        .with_context(|| format!("log of {}:\n{}", self.name, self.logs()))?
    }

    /// Simulates a silent power loss: takes the link down, then kills the init process and with it all others. As after
    /// a real one, cgroups and `/run` are gone and the disk is kept.
    pub fn crash(&self) -> Result<()> {
        let mut life = self.life();
        let Life { init, daemon } = std::mem::take(&mut *life);
        let Some((boot, init)) = init else {
            bail!("host {} is not up", self.name);
        };
        self.harness.switch.set_link(&self.name, false)?;
        init.kill()?;
        reap(boot)?;
        if let Some((enter, _)) = daemon {
            reap(enter)?;
        }
        self.harness.switch.unplug(&self.name)?;
        cgroups::remove(&self.cgroup())
    }

    /// SIGKILL of the daemon only; its supervisor and its containers live on.
    pub fn kill_daemon(&self) -> Result<()> {
        let Some((enter, daemon)) = self.life().daemon.take() else {
            bail!("no daemon runs on {}", self.name);
        };
        daemon.kill()?;
        reap(enter)
    }

    /// SIGKILL of the daemon, its supervisor and all containers. The host's kernel lives on, and refuses connections.
    pub fn kill_all(&self) -> Result<()> {
        let (supervisor, containers) = (self.supervisor()?, self.container_processes());
        self.kill_daemon()?;
        supervisor.id.kill()?;
        containers
            .into_iter()
            .filter(|process| process.id.alive())
            .try_for_each(|process| process.id.kill())
    }

    /// SIGTERM of the daemon, as `systemctl stop` sends it, and waits until it has ended. Its containers live on.
    pub fn stop_daemon(&self) -> Result<()> {
        let Some((enter, daemon)) = self.life().daemon.take() else {
            bail!("no daemon runs on {}", self.name);
        };
        daemon.signal(Signal::SIGTERM)?;
        reap(enter).with_context(|| format!("log of {}:\n{}", self.name, self.logs()))
    }

    /// Shuts the host down as an init system does: it waits for the daemon, and then switches the power off.
    pub fn shut_down(&self) -> Result<()> {
        let output = self.exec(&["touch", "/run/starling/host-shuts-down"])?;
        ensure!(output.status.success(), "{output:?}");
        self.stop_daemon()?;
        self.crash()
    }

    /// Stops the daemon and starts this binary in its place: what a package's upgrade does.
    pub fn upgrade(&self, binary: &Path) -> Result<()> {
        self.replace_daemon(self.harness.daemon.at(binary))
    }

    /// Stops the daemon and starts another one, which may have other arguments.
    pub fn replace_daemon(&self, daemon: Daemon) -> Result<()> {
        self.stop_daemon()?;
        self.start_with(daemon)
    }

    /// As [`Host::start`], with another daemon than the one that was stopped.
    pub fn start_with(&self, daemon: Daemon) -> Result<()> {
        *self.replaced.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(Box::leak(Box::new(daemon)));
        self.start()
    }

    fn program(&self) -> &Daemon {
        let replaced = self.replaced.lock().unwrap_or_else(PoisonError::into_inner);
        replaced.unwrap_or(&self.harness.daemon)
    }

    /// SIGKILL of the process that is the parent of all containers.
    pub fn kill_supervisor(&self) -> Result<()> {
        self.supervisor()?.id.kill()
    }

    /// The supervisor: a process of this host named after starling that is not the daemon.
    pub fn supervisor(&self) -> Result<Process> {
        let daemon = self.daemon();
        let found = self.processes().into_iter().find(|process| {
            let name = format!("{} {}", process.comm, process.args);
            process.comm.starts_with("starling")
                && name.contains("superv")
                && Some(process.id) != daemon
        });
        found.with_context(|| {
            format!(
                "no supervisor on {} among {:#?}",
                self.name,
                self.processes()
            )
        })
    }

    /// Takes the link down silently: no packet leaves or arrives.
    pub fn cut(&self) -> Result<()> {
        self.harness.switch.set_link(&self.name, false)
    }

    /// Brings the link up again.
    pub fn heal(&self) -> Result<()> {
        self.harness.switch.set_link(&self.name, true)
    }

    /// Silently partitions the host, so that it reaches only other partitioned hosts.
    pub fn part(&self) -> Result<()> {
        self.harness.switch.set_apart(&self.name, true)
    }

    /// Undoes [`Host::part`].
    pub fn rejoin(&self) -> Result<()> {
        self.harness.switch.set_apart(&self.name, false)
    }

    /// Limits what the host receives to so many Mbit/s, with a queue of 10 s in the switch.
    pub fn slow_down(&self, mbit: u32) -> Result<()> {
        let settings = format!("tbf rate {mbit}mbit burst 32k latency 10s");
        let switch = &self.harness.switch;
        switch.qdisc(&self.name, "add", &settings).map(drop)
    }

    /// Ends [`Host::slow_down`].
    pub fn speed_up(&self) -> Result<()> {
        self.harness.switch.qdisc(&self.name, "del", "").map(drop)
    }

    /// The bytes in the queue of [`Host::slow_down`].
    pub fn queued(&self) -> Result<u64> {
        let shown = self.harness.switch.qdisc(&self.name, "show", "")?;
        let shown: serde_json::Value = serde_json::from_slice(&shown)?;
        shown[0]["backlog"].as_u64().context("tc shows no backlog")
    }

    /// All processes of the host: its first one, the daemon, the supervisor, and those of containers.
    pub fn processes(&self) -> Vec<Process> {
        Process::under(&self.cgroup())
    }

    /// Processes of containers.
    pub fn container_processes(&self) -> Vec<Process> {
        let mut all = self.processes();
        all.retain(|process| process.group != OWN_GROUP);
        all
    }

    /// Runs a command inside the host and captures its output.
    pub fn exec<S: AsRef<OsStr>>(&self, command: &[S]) -> Result<Output> {
        let init = self.init()?;
        let mut enter = Command::new(&self.harness.helper);
        enter.args([
            "enter",
            "--pid",
            &init.pid.to_string(),
            "--cgroup",
            &self.own_group(),
            "--",
        ]);
        enter
            .args(command)
            .env("DOCKER_HOST", self.docker_host())
            .stdin(Stdio::null());
        Ok(enter.output()?)
    }

    /// Runs a function on a thread inside of the host's network.
    pub fn in_network<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        in_network(&network_of(self.init()?.pid)?, work)
    }

    /// The network outside of all hosts.
    pub(super) fn outside(&self) -> Result<File> {
        self.harness.switch.outside()
    }

    /// The `starling` binary that runs on this host.
    pub fn binary(&self) -> Result<&Path> {
        self.program().binary()
    }

    /// Runs starling's command line, from outside, against this host's daemon. Fails when the command does.
    pub fn cli<S: AsRef<OsStr>>(&self, args: &[S]) -> Result<String> {
        succeeded(self.try_cli(args)?)
    }

    /// As [`Host::cli`], for commands that may fail.
    pub fn try_cli<S: AsRef<OsStr>>(&self, args: &[S]) -> Result<Output> {
        self.client(self.program().binary()?.as_os_str(), args)
    }

    /// Runs Docker's own command line, given as a line of words without quotes, and then these arguments as they are.
    pub fn docker_words(&self, line: &str, more: &[&str]) -> Result<String> {
        let words: Vec<&str> = line
            .split_whitespace()
            .chain(more.iter().copied())
            .collect();
        self.docker(&words)
            .with_context(|| format!("docker {line}"))
    }

    /// Like [`Host::docker_words`], for a command that must fail. Returns its standard output and standard error.
    pub fn docker_refuses(&self, line: &str, more: &[&str]) -> Result<String> {
        let words: Vec<&str> = line
            .split_whitespace()
            .chain(more.iter().copied())
            .collect();
        refused(line, &self.try_docker(&words)?)
    }

    /// As [`Host::docker_words`], with our own command line.
    pub fn cli_words(&self, line: &str, more: &[&str]) -> Result<String> {
        let words: Vec<&str> = line
            .split_whitespace()
            .chain(more.iter().copied())
            .collect();
        self.cli(&words).with_context(|| format!("starling {line}"))
    }

    /// As [`Host::docker_refuses`], with our own command line.
    pub fn cli_refuses(&self, line: &str, more: &[&str]) -> Result<String> {
        let words: Vec<&str> = line
            .split_whitespace()
            .chain(more.iter().copied())
            .collect();
        refused(line, &self.try_cli(&words)?)
    }

    /// Runs Docker's own command line against this host's daemon. Fails when the command does.
    pub fn docker<S: AsRef<OsStr>>(&self, args: &[S]) -> Result<String> {
        succeeded(self.try_docker(args)?)
    }

    /// As [`Host::docker`], for commands that may fail.
    pub fn try_docker<S: AsRef<OsStr>>(&self, args: &[S]) -> Result<Output> {
        self.client(OsStr::new("docker"), args)
    }

    fn client<S: AsRef<OsStr>>(&self, program: &OsStr, args: &[S]) -> Result<Output> {
        let mut command = Command::new(program);
        command
            .args(args)
            .env("DOCKER_HOST", self.docker_host())
            .stdin(Stdio::null());
        command
            .output()
            .with_context(|| format!("cannot run {}", program.display()))
    }

    /// The end of the daemon's log.
    pub fn logs(&self) -> String {
        tail(&fs::read(self.log_file()).unwrap_or_default())
    }

    /// The end of its routers' log, if it is up and has one.
    pub(super) fn router_logs(&self) -> Option<String> {
        let init = self.init().ok()?.pid;
        let log = fs::read(format!("/proc/{init}/root/run/starling/router/router.log"));
        Some(tail(&log.ok()?))
    }

    /// Reaps the helpers after the cluster was taken down.
    pub(super) fn bury(&self) {
        let Life { init, daemon } = std::mem::take(&mut *self.life());
        for (mut helper, _) in init.into_iter().chain(daemon) {
            // They end with their children, which are dead; a failure here would only leave a zombie of ours.
            let _ = helper.wait();
        }
    }

    pub(super) fn init(&self) -> Result<ProcessId> {
        let init = self.life().init.as_ref().map(|(_, init)| *init);
        init.filter(|init| init.alive())
            .with_context(|| format!("host {} is not up", self.name))
    }

    fn life(&self) -> MutexGuard<'_, Life> {
        self.life.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn own_group(&self) -> String {
        format!("{}/{OWN_GROUP}", self.cgroup())
    }

    /// The file with all that its daemons have logged.
    pub fn log_file(&self) -> PathBuf {
        self.dir.join("daemon.log")
    }

    fn boot_log(&self) -> PathBuf {
        self.dir.join("boot.log")
    }
}

fn tail(log: &[u8]) -> String {
    let log = String::from_utf8_lossy(log);
    let lines: Vec<_> = log.lines().collect();
    lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n")
}

fn ping(api: &Api) -> Result<()> {
    let reply = api.send(hyper::Method::GET, "/_ping", None)?;
    ensure!(
        reply.status == 200,
        "/_ping: status {}: {}",
        reply.status,
        reply.text()
    );
    Ok(())
}

fn reap(mut helper: Child) -> Result<()> {
    eventually("a host's helper ends", DEADLINE, || {
        helper
            .try_wait()?
            .ok_or_else(|| anyhow!("it still runs"))
            .map(|_| ())
    })
}

fn refused(line: &str, output: &Output) -> Result<String> {
    let (out, err) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    ensure!(!output.status.success(), "it succeeded: {line}: {out}{err}");
    Ok(format!("{out}{err}"))
}

fn succeeded(output: Output) -> Result<String> {
    let (out, err) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    ensure!(output.status.success(), "{}: {out}{err}", output.status);
    Ok(out.trim_end().to_owned())
}
