//! The time of single commands, from the start of their process to its exit.

use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE};

use crate::figures::{Figures, Quantity, summarize};
use crate::{Options, bundle};

/// Runs in one turn, whose median is the turn's sample.
const RUNS: usize = 41;

/// crun refuses a hybrid machine whose v2 hierarchy has a controller. This leaves only the v1 hierarchies, which have the
/// limits, in a host's own mount namespace. The working directory stays on the file system that is covered.
const ONLY_CGROUP_V1: &str = r#"
    cd /sys/fs/cgroup
    [ -e unified/cgroup.controllers ] || exit 0
    mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
    for name in *; do
        if [ -L "$name" ]; then
            cp -P "$name" /sys/fs/cgroup
        elif [ -e "$name/tasks" ]; then
            mkdir "/sys/fs/cgroup/$name"
            mount --no-canonicalize --bind "$name" "/sys/fs/cgroup/$name"
        fi
    done
"#;

const VERSION: Quantity = ("starling --version", "ms");
const RUN: Quantity = ("starling run --rm --network none", "ms");

pub(crate) fn version(options: &Options, figures: &mut Figures) -> Result<()> {
    for build in &options.builds {
        let command = [build.binary.display().to_string(), "--version".to_owned()];
        figures.note(VERSION, &build.name, repeat(&command)?);
    }
    figures.note(VERSION, "/bin/true", repeat(&["/bin/true".to_owned()])?);
    Ok(())
}

pub(crate) fn run(options: &Options, figures: &mut Figures) -> Result<()> {
    let (memory, pids) = (bundle::MEMORY_BYTES, bundle::PIDS);
    let line = format!("run --rm --network none -m {memory} --pids-limit {pids} {IMAGE} true");
    for build in &options.builds {
        let cluster = build.hosts().without_swarm().start()?;
        let binary = build.binary.to_string_lossy();
        let command: Vec<&str> = [&*binary].into_iter().chain(line.split(' ')).collect();
        figures.note(RUN, &build.name, repeat_on(cluster.host("m1"), &command)?);
    }
    for runtime in &options.runtimes {
        let name = runtime.file_name().context("no program")?.to_string_lossy();
        let cluster = Cluster::builder().program(["sleep", "infinity"]).start()?;
        let host = cluster.host("m1");
        if name == "crun" {
            let said = host.exec(&["sh", "-ec", ONLY_CGROUP_V1])?;
            let error = String::from_utf8_lossy(&said.stderr);
            ensure!(said.status.success(), "cannot hide cgroup v2: {error}");
        }
        let (runtime, bundle) = (runtime.to_string_lossy(), bundle::write(host)?);
        let subject = format!("{name} run");
        match repeat_on(host, &[&*runtime, "run", "--bundle", &bundle, "peer"]) {
            Ok(time) => figures.note(RUN, &subject, time),
            Err(error) => {
                eprintln!("{subject}: {error:#}");
                figures.note_failure(RUN, &subject);
            }
        }
    }
    Ok(())
}

/// As [`repeat`], inside of a host. Entering the host is not part of the time.
fn repeat_on(host: &Host, command: &[&str]) -> Result<f64> {
    // Earlier writes, such as the image's, would otherwise be flushed during the runs.
    nix::unistd::sync();
    let me = std::env::current_exe()?.display().to_string();
    let said = host.exec(&[&[me.as_str(), "repeat", "--"][..], command].concat())?;
    let error = String::from_utf8_lossy(&said.stderr);
    ensure!(said.status.success(), "{}", error.trim());
    Ok(String::from_utf8(said.stdout)?.trim().parse()?)
}

/// The median time of a command, in milliseconds.
pub(crate) fn repeat(words: &[String]) -> Result<f64> {
    let (program, args) = words.split_first().context("no program")?;
    let mut command = Command::new(program);
    command.args(args).stdin(Stdio::null());
    command.stdout(Stdio::null());
    let mut times = Vec::new();
    for _ in 0..RUNS {
        let began = Instant::now();
        let status = command.status().with_context(|| program.clone())?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
        ensure!(status.success(), "{program}: {status}");
    }
    Ok(summarize(times)[0])
}
