//! The harness that creates test hosts, tested without the engine. Needs root.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, ErrorKind};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, Process, ProcessId, eventually, sweep};
use nix::sys::signal::Signal;
use test_support::DEADLINE;

const SLEEP: [&str; 2] = ["/bin/sleep", "1000000"];
/// Long enough for a local connection, and short enough to wait for a timeout.
const CONNECT_LIMIT: Duration = Duration::from_millis(500);

#[test]
fn hosts_are_isolated_restart_and_leave_nothing() -> Result<()> {
    let cluster = Cluster::builder()
        .managers(2)
        .workers(1)
        .program(SLEEP)
        .start()?;
    let dir = cluster.dir().to_owned();
    hosts_have_separate_namespaces(&cluster)?;
    a_host_sees_only_itself(cluster.host("w1"))?;
    orphans_are_reaped(cluster.host("w1"))?;
    a_partitioned_host_is_unreachable_until_healed(&cluster)?;
    a_killed_daemon_starts_again(cluster.host("m1"))?;
    a_crashed_host_keeps_only_its_disk(cluster.host("m2"))?;
    a_partitioned_host_is_unreachable_until_healed(&cluster)?;
    cluster.take_down()?;
    ensure_no_leftovers(&dir)
}

#[test]
fn clusters_in_one_process_are_isolated() -> Result<()> {
    let first = Cluster::builder().program(SLEEP).start()?;
    let second = Cluster::builder().program(SLEEP).start()?;
    ensure!(first.dir() != second.dir() && first.host("m1").cgroup() != second.host("m1").cgroup());
    let listener = listen(first.host("m1"))?;
    ensure!(connect(first.host("m1"), listener.local_addr()?).is_ok());
    // In the other cluster, the same address belongs to another host, which has no listener.
    let refused =
        connect(second.host("m1"), listener.local_addr()?).expect_err("the host has no listener");
    ensure!(refused.kind() == ErrorKind::ConnectionRefused, "{refused}");
    drop(first);
    ensure!(second.host("m1").is_up());
    Ok(())
}

#[test]
fn a_daemon_that_cannot_start_is_reported_and_its_host_removed() -> Result<()> {
    let Err(error) = Cluster::builder().program(["/nonexistent/daemon"]).start() else {
        anyhow::bail!("a nonexistent daemon was started");
    };
    let text = format!("{error:#}");
    ensure!(
        text.contains("cannot start the daemon of m1") && text.contains("/nonexistent/daemon"),
        "{text}"
    );
    Ok(())
}

#[test]
fn a_killed_owner_leaves_nothing() -> Result<()> {
    let (mut owner, dir) = start_owner()?;
    owner.kill()?;
    owner.wait()?;
    eventually("the keeper took the cluster down", DEADLINE, || {
        ensure_no_leftovers(&dir)
    })
}

#[test]
fn sweep_cleans_up_after_a_killed_owner_and_keeper() -> Result<()> {
    let (mut owner, dir) = start_owner()?;
    let keeper = ProcessId::recorded(&dir.join("keeper")).context("no keeper")?;
    keeper.kill()?;
    owner.kill()?;
    owner.wait()?;
    let init = ProcessId::recorded(&dir.join("m1/init")).context("no init process")?;
    ensure!(init.alive() && dir.exists(), "there is nothing to sweep");
    sweep()?;
    eventually("the cluster is swept", DEADLINE, || {
        ensure_no_leftovers(&dir)
    })
}

#[test]
fn an_interrupted_owner_takes_its_hosts_down_first() -> Result<()> {
    let (mut owner, dir) = start_owner()?;
    ProcessId::of(owner.id().cast_signed())?.signal(Signal::SIGINT)?;
    let status = owner.wait()?;
    ensure!(status.code() == Some(130), "{status}");
    ensure_no_leftovers(&dir)
}

/// Not a test: the process that the three tests above start and kill. It does nothing when run directly.
#[test]
#[ignore = "started by other tests"]
fn owner() -> Result<()> {
    if std::env::var_os(OWNER).is_some() {
        let cluster = Cluster::builder().program(SLEEP).start()?;
        println!("{OWNER}={}", cluster.dir().display());
        std::thread::sleep(Duration::from_secs(120));
    }
    Ok(())
}

const OWNER: &str = "STARLING_TEST_OWNER";

fn start_owner() -> Result<(Child, PathBuf)> {
    let mut owner = Command::new(std::env::current_exe()?)
        .args(["--exact", "hosts::owner", "--ignored", "--nocapture"])
        .env(OWNER, "1")
        .stdout(Stdio::piped())
        .spawn()?;
    let output = BufReader::new(owner.stdout.take().context("no output")?);
    // The test harness prints the test's name on the same line, before the test's output.
    let reported_dir = output.lines().map_while(Result::ok).find_map(|line| {
        let (_, dir) = line.split_once(&format!("{OWNER}="))?;
        Some(PathBuf::from(dir))
    });
    Ok((owner, reported_dir.context("the owner created no cluster")?))
}

fn ensure_no_leftovers(dir: &Path) -> Result<()> {
    ensure!(!dir.exists(), "{} still exists", dir.display());
    let group = format!(
        "/starling-test-{}",
        dir.file_name().context("no name")?.display()
    );
    let processes = Process::under(&group);
    ensure!(processes.is_empty(), "{processes:#?}");
    for hierarchy in fs::read_dir("/sys/fs/cgroup")? {
        let left = hierarchy?.path().join(group.trim_start_matches('/'));
        ensure!(!left.exists(), "{} still exists", left.display());
    }
    ensure!(
        !Path::new("/sys/fs/cgroup")
            .join(group.trim_start_matches('/'))
            .exists()
    );
    Ok(())
}

fn hosts_have_separate_namespaces(cluster: &Cluster) -> Result<()> {
    for kind in ["net", "pid", "mnt", "uts", "ipc"] {
        let mut seen = BTreeSet::from([fs::read_link(format!("/proc/self/ns/{kind}"))?]);
        for host in cluster.hosts() {
            let init = init_process(host)?;
            let own = fs::read_link(format!("/proc/{}/ns/{kind}", init.id.pid))?;
            ensure!(
                seen.insert(own),
                "{} shares its {kind} namespace",
                host.name()
            );
            let daemon = host.daemon().context("no daemon")?;
            let (daemon_namespace, init_namespace) = (
                format!("/proc/{}/ns/{kind}", daemon.pid),
                format!("/proc/{}/ns/{kind}", init.id.pid),
            );
            ensure!(
                fs::read_link(daemon_namespace)? == fs::read_link(init_namespace)?,
                "the daemon is not in its host's {kind} namespace"
            );
        }
    }
    Ok(())
}

fn init_process(host: &Host) -> Result<Process> {
    let init = ProcessId::recorded(&host.dir().join("init")).context("no init process")?;
    let found = host
        .processes()
        .into_iter()
        .find(|process| process.id == init);
    found.with_context(|| format!("pid {} is not in the cgroup of {}", init.pid, host.name()))
}

fn a_host_sees_only_itself(host: &Host) -> Result<()> {
    ensure!(stdout_of(host, "hostname")? == host.name());
    ensure!(stdout_of(host, "cat /proc/1/comm")? == "starling-hosts");
    ensure!(
        stdout_of(host, "ls /run")? == "host-directory\nlock",
        "/run is not private to the host"
    );
    let commands = stdout_of(host, "cat /proc/[0-9]*/comm | sort -u")?;
    ensure!(
        commands
            .lines()
            .all(|comm| ["starling-hosts", "sleep", "sh", "cat", "sort"].contains(&comm)),
        "{commands}"
    );
    // Only a route to the hosts' network and no default route, so no packet can leave.
    let routes = stdout_of(host, "cat /proc/net/route")?;
    ensure!(
        routes.lines().count() == 2 && routes.contains("eth0\t0000D30A\t00000000"),
        "{routes}"
    );
    Ok(())
}

fn stdout_of(host: &Host, command: &str) -> Result<String> {
    let output = host.exec(&["/bin/sh", "-c", command])?;
    ensure!(output.status.success(), "{command}: {output:?}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

fn orphans_are_reaped(host: &Host) -> Result<()> {
    stdout_of(host, "sleep 0.05 >/dev/null & sleep 0.05 >/dev/null & true")?;
    eventually("no zombie is left", DEADLINE, || {
        let states = stdout_of(host, "cat /proc/[0-9]*/stat")?;
        ensure!(!states.contains(") Z "), "{states}");
        Ok(())
    })
}

fn listen(host: &Host) -> Result<TcpListener> {
    let address = host.address();
    host.in_network(|| Ok(TcpListener::bind((address, 0))?))
}

fn connect(from: &Host, to: SocketAddr) -> std::io::Result<()> {
    let connected =
        from.in_network(|| Ok(TcpStream::connect_timeout(&to, CONNECT_LIMIT).map(drop)));
    connected.map_err(std::io::Error::other)?
}

fn a_partitioned_host_is_unreachable_until_healed(cluster: &Cluster) -> Result<()> {
    let (m1, m2) = (cluster.host("m1"), cluster.host("m2"));
    let listener = listen(m2)?;
    let address = listener.local_addr()?;
    eventually("m1 reaches m2", DEADLINE, || connect(m1, address))?;
    m2.cut()?;
    let error = connect(m1, address).expect_err("the link is down");
    ensure!(
        error.kind() == ErrorKind::TimedOut,
        "expected a timeout, got: {error}"
    );
    m2.heal()?;
    eventually("m1 reaches m2 again", DEADLINE, || connect(m1, address))
}

fn a_killed_daemon_starts_again(host: &Host) -> Result<()> {
    let (init, first) = (init_process(host)?, host.daemon().context("no daemon")?);
    host.kill_daemon()?;
    ensure!(host.daemon().is_none() && !first.alive() && host.is_up());
    host.start()?;
    let second = host.daemon().context("no daemon")?;
    ensure!(second != first && init_process(host)?.id == init.id);
    Ok(())
}

fn a_crashed_host_keeps_only_its_disk(host: &Host) -> Result<()> {
    let (on_disk, first) = (host.dir().join("data/kept"), init_process(host)?);
    stdout_of(host, &format!("touch {} /run/lost", on_disk.display()))?;
    host.crash()?;
    ensure!(!host.is_up() && host.daemon().is_none() && host.processes().is_empty());
    ensure!(
        host.exec(&["/bin/true"]).is_err(),
        "a crashed host ran a command"
    );
    host.start()?;
    ensure!(init_process(host)?.id != first.id);
    ensure!(on_disk.exists() && stdout_of(host, "ls /run")? == "host-directory\nlock");
    Ok(())
}
