//! Ansible's collection `community.docker`, unchanged.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host};
use std::process::Command;

/// The runs of each module in all, and the plays that share them.
const RUNS: usize = 500;
const PLAYS: usize = 5;
/// The processes that only use the CPU.
const BUSY_PROCESSES: usize = 8;

/// Runs a playbook beside this file, and returns what Ansible prints.
fn play(host: &Host, playbook: &str, variables: &str) -> Result<String> {
    let python = std::env::var("STARLING_ANSIBLE")
        .context("set STARLING_ANSIBLE to a Python with Ansible")?;
    let playbook = format!(
        "{}/tests/engine/clients/{playbook}",
        env!("CARGO_MANIFEST_DIR")
    );
    // `Host::exec` has a time limit.
    let output = Command::new(python)
        .args([
            "-m", "ansible", "playbook", "--diff", "-e", variables, &playbook,
        ])
        .env("LC_ALL", "C.UTF-8")
        .env("ANSIBLE_HOME", host.dir().join("ansible"))
        .env("DOCKER_HOST", host.docker_host())
        .output()?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(output.status.success(), "{printed}");
    Ok(printed)
}

#[test]
#[ignore = "needs Ansible; scripts/slow tools"]
fn a_second_run_changes_nothing() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    for changed in ["changed=4 ", "changed=0 "] {
        let printed = play(cluster.host("m1"), "settings.yml", "{}")?;
        ensure!(printed.contains(changed), "{printed}");
    }
    cluster.take_down()
}

#[test]
#[ignore = "needs Ansible; scripts/slow tools"]
fn no_output_or_exit_code_is_lost_under_load() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let spin = |number| {
        host.run(
            &format!("busy{number}"),
            &["sh", "-c", "while :; do :; done"],
        )
    };
    let _busy: Vec<_> = (0..BUSY_PROCESSES).map(spin).collect::<Result<_>>()?;
    let runs = std::thread::scope(|scope| {
        let start = |number| {
            let variables = format!("play={number} runs={}", RUNS / PLAYS);
            scope.spawn(move || play(host, "races.yml", &variables))
        };
        let plays = Vec::from_iter((0..PLAYS).map(start)).into_iter();
        let runs = plays.map(|play| Ok(play.join().unwrap()?.matches("(item=").count()));
        runs.sum::<Result<usize>>()
    })?;
    assert_eq!(runs, 2 * RUNS);
    println!("{RUNS} execs and {RUNS} containers with auto_remove lost nothing");
    cluster.take_down()
}
