//! All simulated hosts of a swarm, as the benchmark sees them.

use crate::hosts::{Order, Question, Tally};
use anyhow::{Context, Result};
use cluster_tests::hosts::{Cluster, Host};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

/// The beginning of the name of each simulated host.
pub(crate) const NAME_PREFIX: &str = "simulated-";
/// A host that looks for a leader has up to eight sockets, and a process may be limited to 20,000 files.
const HOSTS_PER_PROCESS: usize = 2000;
/// Each has one thread. On overlay networks, the hosts have more work than the leader, and would fall silent on one.
const MIN_PROCESSES: usize = 2;
/// All hosts share one address, so they need all of its ports, and cannot wait a minute to use one again. These
/// settings belong to the network namespace.
const SETTINGS: [(&str, &str); 2] = [
    ("ip_local_port_range", "10000 65000"),
    ("tcp_tw_reuse", "1"),
];

pub(crate) struct Fleet(Vec<Process>);

struct Process {
    child: Child,
    questions: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Fleet {
    /// Starts the hosts at the switch's own address, from which they join the swarm.
    pub(crate) fn start(cluster: &Cluster, hosts: usize, token: &str) -> Result<Fleet> {
        let processes = hosts.div_ceil(HOSTS_PER_PROCESS).max(MIN_PROCESSES);
        let start = |number: usize| {
            Process::start(&Order {
                numbers: number * hosts / processes..(number + 1) * hosts / processes,
                managers: cluster.managers().map(Host::cluster_address).collect(),
                token: token.into(),
            })
        };
        cluster.in_outside_network(|| {
            for (name, value) in SETTINGS {
                std::fs::write(format!("/proc/sys/net/ipv4/{name}"), value)
                    .with_context(|| format!("cannot set {name}"))?;
            }
            let started: Result<Vec<Process>> = (0..processes).map(start).collect();
            started.map(Fleet)
        })
    }

    pub(crate) fn ask(&mut self, question: &Question) -> Result<Tally> {
        let mut all = Tally::default();
        for process in &mut self.0 {
            let tally = process.ask(question);
            let tally = tally.context("a process of simulated hosts has ended")?;
            all.joined += tally.joined;
            all.connected += tally.connected;
            all.informed += tally.informed;
            all.prepared += tally.prepared;
            all.started += tally.started;
            all.stopped += tally.stopped;
            all.error = all.error.or(tally.error);
        }
        Ok(all)
    }

    pub(crate) fn pids(&self) -> Vec<i32> {
        self.0
            .iter()
            .map(|it| it.child.id().cast_signed())
            .collect()
    }
}

impl Process {
    fn start(order: &Order) -> Result<Process> {
        let mut child = Command::new(std::env::current_exe()?)
            .arg("hosts")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut process = Process {
            questions: child.stdin.take().context("no standard input")?,
            answers: BufReader::new(child.stdout.take().context("no standard output")?),
            child,
        };
        writeln!(process.questions, "{}", serde_json::to_string(order)?)?;
        Ok(process)
    }

    fn ask(&mut self, question: &Question) -> Result<Tally> {
        writeln!(self.questions, "{}", serde_json::to_string(question)?)?;
        let mut answer = String::new();
        self.answers.read_line(&mut answer)?;
        Ok(serde_json::from_str(&answer)?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
