//! Both engines, each on a host of its own, measured in turn.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use cluster_tests::cpu::busy;
use cluster_tests::hosts::{Background, Cluster, Host, IMAGE, eventually, rootfs_tar};

use crate::calls::{LIMIT, LIMITS, shell};
use crate::{containers, transfers};

/// Each engine runs each part this many times, so that noise is recognizable.
pub(crate) const ROUNDS: usize = 2;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Files of a registry with the images large:gzip and large:zstd
    pub(crate) registry: PathBuf,
    /// Only these parts
    #[arg(long, value_delimiter = ',', value_parser = PARTS.map(|(name, _)| name))]
    only: Vec<String>,
    /// Without dockerd
    #[arg(long)]
    alone: bool,
}

pub(crate) type Part<O = Options> = fn(&mut Turn<'_, O>) -> Result<()>;
const PARTS: [(&str, Part); 6] = [
    // First: a daemon keeps memory that it has used for pulls, and would not grow.
    ("memory", containers::memory),
    ("runs", containers::runs),
    ("starts", containers::starts),
    ("images", transfers::images),
    ("streams", transfers::streams),
    ("tasks", containers::tasks),
];

/// One engine's turn at one part.
pub(crate) struct Turn<'a, O = Options> {
    pub(crate) host: &'a Host,
    pub(crate) options: &'a O,
    /// Our command line, whichever engine it talks to.
    pub(crate) starling: &'a str,
    figures: Vec<(String, String)>,
}

impl<O> Turn<'_, O> {
    pub(crate) fn note(&mut self, what: &str, figure: String) {
        self.figures.push((what.to_owned(), figure));
    }

    /// Notes the time and the processor time for each of the `count` things that `work` does.
    pub(crate) fn time<T>(
        &mut self,
        what: &str,
        count: usize,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        // Flush earlier writes, so that they are not measured.
        nix::unistd::sync();
        let (began, before) = (Instant::now(), busy()?);
        let done = work()?;
        let wall = began.elapsed().as_secs_f64() * 1e3 / count as f64;
        let cpu = (busy()? - before) / count as f64;
        self.note(what, format!("{wall:.1} ({cpu:.1})"));
        Ok(done)
    }
}

pub(crate) fn measure(options: &Options) -> Result<()> {
    let ours = Cluster::builder().without_swarm().start()?;
    let theirs = Cluster::builder().program(["sleep", "infinity"]).start()?;
    let mut hosts = vec![ours.host("m1")];
    let _dockerd = match options.alone {
        true => None,
        false => {
            hosts.push(theirs.host("m1"));
            Some(dockerd(hosts[1])?)
        }
    };
    hosts.iter().try_for_each(|host| check_limits(host))?;
    let starling = &hosts[0].binary()?.to_string_lossy();
    println!("milliseconds (of processor time) for each, in {ROUNDS} rounds | Starling | dockerd");
    for (name, part) in PARTS {
        if !options.only.is_empty() && !options.only.iter().any(|only| only == name) {
            continue;
        }
        compare(part, hosts.iter().map(|host| (*host, options)), starling).context(name)?;
    }
    Ok(())
}

/// Runs a part on each engine in turn, and prints a row for each figure of the first engine.
pub(crate) fn compare<'a, O: 'a>(
    part: Part<O>,
    rivals: impl Iterator<Item = (&'a Host, &'a O)>,
    starling: &'a str,
) -> Result<()> {
    let turn = |(host, options)| Turn {
        host,
        options,
        starling,
        figures: Vec::new(),
    };
    let mut turns: Vec<_> = rivals.map(turn).collect();
    for _ in 0..ROUNDS {
        turns.iter_mut().try_for_each(part)?;
    }
    let first = &turns[0].figures;
    for (what, _) in &first[..first.len() / ROUNDS] {
        let cell = |turn: &Turn<'_, O>| {
            let rounds = turn.figures.iter().filter(|(other, _)| other == what);
            rounds
                .map(|(_, figure)| figure.as_str())
                .collect::<Vec<_>>()
                .join(", ")
        };
        println!(
            "{what} | {}",
            turns.iter().map(cell).collect::<Vec<_>>().join(" | ")
        );
    }
    Ok(())
}

pub(crate) fn dockerd(host: &Host) -> Result<Background> {
    let line = format!(
        "env DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1 dockerd --data-root {}/data -H {} --cgroup-parent {} \
         --exec-opt native.cgroupdriver=cgroupfs --storage-driver overlay2",
        host.dir().display(),
        host.docker_host(),
        host.cgroup()
    );
    let daemon = host.run("dockerd", &line.split(' ').collect::<Vec<_>>())?;
    let version = eventually("dockerd answers", LIMIT, || host.api().get("/version"));
    println!(
        "dockerd {}",
        version.with_context(|| daemon.output())?["Version"]
    );
    host.api().upload(
        &format!("/images/create?fromSrc=-&repo={IMAGE}"),
        rootfs_tar()?,
    )?;
    Ok(daemon)
}

/// Checks that an engine is not faster just because it confines containers less.
fn check_limits(host: &Host) -> Result<()> {
    let script = "cd /sys/fs/cgroup; cat memory.max memory/memory.limit_in_bytes pids.max pids/pids.max 2>/dev/null
        grep -E \"^(CapEff|Seccomp):\" /proc/1/status; ls -d /sys/class/net/eth*";
    let seen = shell(
        host,
        &format!("docker run --rm {LIMITS} {IMAGE} sh -c '{script}'"),
    )?;
    let expected = "67108864\n100\nCapEff:\t00000000a80425fb\nSeccomp:\t2\n/sys/class/net/eth0";
    ensure!(seen == expected, "a container has {seen:?}");
    Ok(())
}
