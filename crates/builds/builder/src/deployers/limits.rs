//! Keeps deployers' builds from starving their manager. They run one at a time, so the limits of one hold for all.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use engine::{Engine, ResourceConfig, Tuning, UlimitConfig};
use futures_util::future::BoxFuture;
use notation::units::{binary_size, format_duration};
use reserve::Reserve;

use super::NETWORK;
use crate::slots::kilobytes_in;
use crate::{Amount, Error, Progress, Result, RunOptions, Solved};

/// The interval between measurements. The kernel has no event for free space, and most file systems have no quotas.
const PERIOD: Duration = Duration::from_millis(100);
/// The processes and threads of a step: many compilers, but an eighth of the kernel's default for a whole host.
const MAX_PIDS: u64 = 4096;
/// A step's weight when CPUs are short: an eighth of a task's.
const CPU_SHARES: u64 = 128;
/// The kernel kills a step before any other process.
const OOM_SCORE: i32 = 1000;
/// The bytes of memory that the daemon may gain during a build: the listing of about a million files.
const MAX_DAEMON_GROWTH: u64 = 512 << 20;

/// The daemon's `builder.deployers` setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeployerLimits {
    /// The memory of a step, without swap.
    pub memory: Amount,
    /// How much fuller the disk may get during a build.
    pub disk: Amount,
    /// How long a build may run, after its wait for others.
    pub timeout: Duration,
}

impl Default for DeployerLimits {
    /// These suffice to compile a web application with its dependencies.
    fn default() -> Self {
        Self {
            memory: Amount::Percent(50),
            disk: Amount::Bytes(10 << 30),
            timeout: Duration::from_secs(30 * 60),
        }
    }
}

pub(crate) struct Limiter {
    limits: DeployerLimits,
    engine: Engine,
    directory: PathBuf,
    turn: tokio::sync::Mutex<()>,
}

/// The state of the host at one time. Sizes are in bytes.
#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    disk: u64,
    free: u64,
    lacks_inodes: bool,
    daemon_memory: u64,
}

impl DeployerLimits {
    fn check(&self, first: Sample, now: Sample) -> Result<()> {
        let disk = self.disk.of(now.disk);
        let why = if now.lacks_inodes || now.free < Reserve::Builds.bytes(now.disk) {
            "the manager's disk is nearly full: ask an admin to run 'starling image prune' and 'starling builder prune'".into()
        } else if first.free.saturating_sub(now.free) > disk {
            let limit = binary_size(signed(disk));
            format!(
                "the manager's disk got more than {limit} fuller, which includes the writes of others: try again, write less, or ask an admin to raise builder.deployers.disk"
            )
        } else if now.at - first.at > self.timeout {
            let limit = format_duration(signed(self.timeout.as_nanos()));
            format!(
                "it took more than {limit}: run it again to go on from the cache, or ask an admin to raise builder.deployers.timeout"
            )
        } else if now.daemon_memory > first.daemon_memory + MAX_DAEMON_GROWTH {
            "the daemon needs too much memory for its files: exclude some with .dockerignore".into()
        } else {
            return Ok(());
        };
        Err(Error::failed(format!("the build was ended, because {why}")))
    }
}

fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

impl Limiter {
    pub(crate) fn new(limits: DeployerLimits, engine: Engine, directory: PathBuf) -> Self {
        Self {
            limits,
            engine,
            directory,
            turn: Default::default(),
        }
    }

    /// Sets the limits of a build's steps.
    pub(crate) fn limit(&self, run: &mut RunOptions) -> Result<()> {
        let support = sandbox::Support::of_host();
        let total = kilobytes_in("/proc/meminfo", "MemTotal:")
            .filter(|_| support.memory && support.pids && support.cpu);
        let total = total.ok_or_else(|| Error::failed("this manager cannot limit a deployer's build: ask an admin to enable the cgroup controllers for memory, CPU and PIDs"))?;
        // Zero would be no limit.
        let memory_bytes = self.limits.memory.of(total << 10).max(1);
        run.resources = ResourceConfig {
            memory_bytes,
            pids: MAX_PIDS,
            tuning: Tuning {
                cpu_shares: CPU_SHARES,
                memory_swap: if support.swap {
                    signed(memory_bytes)
                } else {
                    0
                },
                ..Tuning::default()
            },
            ..ResourceConfig::default()
        };
        run.oom_score_adj = Some(OOM_SCORE);
        // One `fallocate` could fill the disk between two measurements.
        let size = signed(self.limits.disk.of(self.sample()?.disk));
        run.ulimits.retain(|it| it.name != "fsize");
        run.ulimits.push(UlimitConfig {
            name: "fsize".into(),
            soft: size,
            hard: size,
        });
        Ok(())
    }

    /// Runs `build` in its turn, and cancels it at a limit.
    pub(crate) async fn watch(
        &self,
        mut build: BoxFuture<'_, Result<Solved>>,
        progress: &Progress,
    ) -> Result<Solved> {
        let _turn = match self.turn.try_lock() {
            Ok(turn) => turn,
            Err(_) => {
                let vertex = progress.expect("[internal] waiting for another deployer's build");
                vertex.during(async { Ok(self.turn.lock().await) }).await?
            }
        };
        let first = self.sample()?;
        self.limits.check(first, first)?;
        let created = self.engine.ensure_bridge(NETWORK).await;
        created.map_err(Error::because(format!(
            "cannot create the network {NETWORK}"
        )))?;
        loop {
            let ended = tokio::time::timeout(PERIOD, &mut build).await;
            self.limits.check(first, self.sample()?)?;
            if let Ok(solved) = ended {
                return solved;
            }
        }
    }

    fn sample(&self) -> Result<Sample> {
        let disk = rustix::fs::statvfs(&self.directory)
            .map_err(Error::because("cannot measure the disk"))?;
        let memory = kilobytes_in("/proc/self/status", "RssAnon:");
        Ok(Sample {
            at: Instant::now(),
            disk: disk.f_blocks * disk.f_frsize,
            free: disk.f_bavail * disk.f_frsize,
            lacks_inodes: disk.f_favail < Reserve::Builds.inodes(disk.f_files),
            daemon_memory: memory
                .ok_or_else(|| Error::failed("cannot measure the daemon's memory"))?
                << 10,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_ends_a_deployers_build() {
        let first = Sample {
            at: Instant::now(),
            disk: 100 << 30,
            free: 30 << 30,
            lacks_inodes: false,
            daemon_memory: 1 << 30,
        };
        let check = |now| DeployerLimits::default().check(first, now);
        check(Sample {
            free: 20 << 30,
            ..first
        })
        .unwrap();
        for (now, why) in [
            (
                Sample {
                    free: 19 << 30,
                    ..first
                },
                "10GiB fuller",
            ),
            (
                Sample {
                    free: Reserve::Copies.bytes(first.disk),
                    ..first
                },
                "nearly full",
            ),
            (
                Sample {
                    lacks_inodes: true,
                    ..first
                },
                "nearly full",
            ),
            (
                Sample {
                    daemon_memory: 2 << 30,
                    ..first
                },
                "too much memory",
            ),
            (
                Sample {
                    at: first.at + Duration::from_secs(1801),
                    ..first
                },
                "more than 30m",
            ),
        ] {
            let said = check(now).unwrap_err().to_string();
            assert!(said.contains(why), "{said}");
        }
    }
}
