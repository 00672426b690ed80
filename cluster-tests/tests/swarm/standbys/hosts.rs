//! A swarm on the file system under test, and what it says about its standbys.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::internet::Between;
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Builder, Cluster, Host, eventually};
use serde_json::Value;
use test_support::DEADLINE;

use super::REPOSITORY;

/// The size of a host's disk in MB: room for three small databases with their snapshots.
const DISK: u64 = 2000;
/// The pause before each look at the claims. Reports are rarer than that, and each look takes CPU time.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// What a standby logs after each round.
pub(super) const ROUND: &str = "received a standby round";

/// Whether the hosts are far apart, with public addresses.
pub(super) fn is_distant() -> bool {
    std::env::var_os("STARLING_DISTANCE").is_some()
}

/// Whether the hosts share only a router, and a provider moves the drill's address.
pub(super) fn has_provider() -> bool {
    std::env::var_os("STARLING_PROVIDER").is_some()
}

/// Whether the drill's stack is protected, and so behind a gate.
pub(super) fn is_gated() -> bool {
    std::env::var("STARLING_SYNC").is_ok_and(|it| it == "gate")
}

/// Whether the drill has synchronous standbys. The variable names their mode.
pub(super) fn is_sync() -> bool {
    std::env::var_os("STARLING_SYNC").is_some()
}

pub(super) struct Swarm {
    /// First, because the hosts' directories can be removed only after this is dropped.
    disks: Vec<Disk>,
    pub(super) cluster: Cluster,
    /// The host that is not asked, because it may not answer.
    avoided: OnceLock<String>,
}

/// A data root on a loop device. It is mounted outside of its host, so that it is there at each boot.
struct Disk(PathBuf);

impl Disk {
    fn mount(host: &Host, kind: &str, megabytes: u64) -> Result<Disk> {
        Disk::attach(
            host,
            &format!("truncate -s {megabytes}M disk; mkfs.{kind} -q disk"),
        )?;
        Ok(Disk(host.dir().join("data")))
    }

    fn attach(host: &Host, preparation: &str) -> Result<()> {
        // Direct I/O avoids a second page cache. The device is detached at the last unmount. XFS would refuse a repaired
        // disk, whose old mount has the same UUID.
        let script = format!(
            "{preparation}; device=$(losetup --find --show --direct-io=on disk)
            trap 'losetup --detach $device' EXIT; mount -t xfs -o nouuid $device data || mount $device data"
        );
        let output = Command::new("sh")
            .args(["-ec", &script])
            .current_dir(host.dir())
            .output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // If this fails, the mount ends with the script's namespace.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

impl Swarm {
    pub(super) fn start(managers: u8, workers: u8) -> Result<Swarm> {
        let swarm = Swarm::without_image(managers, workers, 0)?;
        swarm.cluster.load_image()?;
        Ok(swarm)
    }

    /// Each host gets a disk, with so many MB beyond the usual size, if `STARLING_FILE_SYSTEM` names a kind.
    pub(super) fn without_image(managers: u8, workers: u8, megabytes: u64) -> Result<Swarm> {
        Swarm::of(
            Cluster::builder().managers(managers).workers(workers),
            megabytes,
        )
    }

    /// The same, with any settings.
    pub(super) fn of(hosts: Builder, megabytes: u64) -> Result<Swarm> {
        let between = match is_distant() {
            true => Between::Distance,
            false if has_provider() => Between::Router,
            false => Between::Link,
        };
        let cluster = hosts.between(between).without_start().start()?;
        let mut disks = Vec::new();
        if let Ok(kind) = std::env::var("STARLING_FILE_SYSTEM") {
            for host in cluster.hosts() {
                disks.push(Disk::mount(host, &kind, DISK + megabytes)?);
            }
        }
        cluster.start_all()?;
        cluster.form_swarm()?;
        let swarm = Swarm {
            disks,
            cluster,
            avoided: OnceLock::new(),
        };
        fs::create_dir(swarm.shared(""))?;
        fs::set_permissions(swarm.shared(""), fs::Permissions::from_mode(0o777))?;
        Ok(swarm)
    }

    pub(super) fn take_down(self) -> Result<()> {
        drop(self.disks);
        self.cluster.take_down()
    }

    pub(super) fn check_disks(&self) -> Result<()> {
        ensure!(
            !self.disks.is_empty(),
            "the hosts share this machine's disk: run this test with scripts/slow"
        );
        Ok(())
    }

    /// Shuts a host's file system down, as ext4 and XFS do after errors of the disk. All calls then fail.
    pub(super) fn break_disk(&self, host: &Host) -> Result<()> {
        /// `EXT4_IOC_SHUTDOWN` and `XFS_IOC_GOINGDOWN`, with the flag that writes nothing more.
        const SHUT_DOWN: &str = "import fcntl, os, struct; fcntl.ioctl(os.open('data', 0), 0x8004587D, struct.pack('I', 2))";
        self.check_disks()?;
        sh(host, &format!("python3 -c \"{SHUT_DOWN}\"")).map(drop)
    }

    /// Freezes a host's file system during `work`, so that all writes to it wait.
    pub(super) fn with_hung_disk(&self, host: &Host, work: &dyn Fn() -> Result<()>) -> Result<()> {
        self.check_disks()?;
        // It thaws at the end of its input, and so also if the test is killed.
        let mut freezer = Command::new("sh")
            .args([
                "-ec",
                "mountpoint -q data; fsfreeze -f data; cat; fsfreeze -u data",
            ])
            .current_dir(host.dir())
            .stdin(Stdio::piped())
            .process_group(0)
            .spawn()?;
        let result = work();
        ensure!(freezer.wait()?.success(), "the disk was not frozen");
        result
    }

    /// Mounts the file system of a host that is off again.
    pub(super) fn repair_disk(&self, host: &Host) -> Result<()> {
        // Other hosts have inherited the old mount, which takes disk space.
        for other in self.cluster.hosts().filter(|it| it.is_up()) {
            let data = host.dir().join("data");
            other.exec(&["umount", "--lazy", &data.to_string_lossy()])?;
        }
        // The hosts of other tests have it too, so the old device may still write its cached blocks.
        Disk::attach(host, "cp disk next; mv next disk; umount --lazy data")
    }

    /// Fills a host's disk, and returns the file that does so.
    pub(super) fn fill(&self, host: &Host) -> Result<PathBuf> {
        self.check_disks()?;
        sh(
            host,
            ": >>data/filler; for size in 64M 1M 4K; do
            while fallocate -o $(stat -c %s data/filler) -l $size data/filler; do :; done
        done",
        )?;
        Ok(host.dir().join("data/filler"))
    }

    /// Gives each host the images of `scripts/lib/postgres-image`.
    pub(super) fn load_postgres(&self, kind: &str) -> Result<()> {
        let first = self.cluster.host("m1");
        let binary = first.binary()?.display();
        sh(
            first,
            &format!("'{REPOSITORY}/scripts/lib/postgres-image' '{binary}' {kind}"),
        )?;
        sh(first, "starling save -o ../images.tar postgres:17 shop")?;
        for host in self.cluster.hosts().skip(1) {
            sh(host, "starling load -i ../images.tar")?;
        }
        Ok(())
    }

    /// A file in the directory that the tasks of [`Swarm::create`] have at `/shared`, on all hosts.
    pub(super) fn shared(&self, name: &str) -> PathBuf {
        self.cluster.dir().join("shared").join(name)
    }

    /// Creates a service on the workers, with this machine's programs. The flags end with the image.
    pub(super) fn create(&self, name: &str, flags: &str, script: &str) -> Result<()> {
        let mut line = format!(
            "service create -d --no-resolve-image --name {name} --constraint node.role==worker --stop-grace-period 1s \
             --label starling.mounts.shared=/shared \
             -e NAME={name} -e HOST={{{{.Node.Hostname}}}} --mount type=bind,src={},dst=/shared",
            self.shared("").display()
        );
        for path in program_directories() {
            line += &format!(" --mount type=bind,src={path},dst={path},ro");
        }
        self.cluster
            .leader()?
            .cli_words(&format!("{line} {flags} sh -ec"), &[script])
            .map(drop)
    }

    pub(super) fn cli(&self, line: &str) -> Result<String> {
        self.cluster.leader()?.cli_words(line, &[])
    }

    pub(super) fn avoid(&self, host: &Host) {
        self.avoided.get_or_init(|| host.name().into());
    }

    fn claim_now(&self, volume: &str) -> Result<Value> {
        let is_avoided = |host: &Host| self.avoided.get().is_some_and(|it| it == host.name());
        let manager = self
            .cluster
            .managers()
            .find(|it| it.is_up() && !is_avoided(it));
        let list = manager
            .context("no manager is up")?
            .api()
            .get("/volumes?claims=1")?;
        let mut claims = list["Starling"]["Claims"].as_array().into_iter().flatten();
        claims
            .find(|it| it["Volume"] == volume)
            .cloned()
            .with_context(|| list.to_string())
    }

    /// Waits until a volume's claim is as wanted.
    pub(super) fn claim(
        &self,
        volume: &str,
        what: &str,
        is_wanted: &dyn Fn(&Value) -> bool,
    ) -> Result<Value> {
        eventually(what, DEADLINE, || {
            std::thread::sleep(LOOK_EVERY);
            let claim = self.claim_now(volume)?;
            ensure!(is_wanted(&claim), "{claim}");
            Ok(claim)
        })
    }

    /// Waits until the volume's writers get early answers.
    pub(super) fn has_gate(&self, volume: &str) -> Result<()> {
        let is_on = |it: &Value| it["Standbys"]["OutputCommit"] == true;
        self.claim(volume, "output commit is on", &is_on).map(drop)
    }

    pub(super) fn primary(&self, volume: &str) -> Result<&Host> {
        self.host_of(&eventually("the volume is claimed", DEADLINE, || {
            self.claim_now(volume)
        })?)
    }

    fn host_of(&self, object: &Value) -> Result<&Host> {
        let host = self.cluster.hosts().find(|it| object["Host"] == it.name());
        host.with_context(|| format!("{object} names no host"))
    }

    /// The primary and a standby, if `copies` standbys have a snapshot from after `time`.
    pub(super) fn copied_since(
        &self,
        volume: &str,
        copies: usize,
        time: Instant,
    ) -> Result<(&Host, &Host)> {
        let limit = time.elapsed();
        let claim = self.claim_now(volume)?;
        let members = claim["Standbys"]["Members"]
            .as_array()
            .into_iter()
            .flatten();
        let is_recent = |it: &&Value| {
            it["Reachable"] == true
                && (!is_sync() || it["InStep"] == true)
                && age(it).is_some_and(|age| age < limit)
        };
        let recent = Vec::from_iter(members.filter(is_recent));
        ensure!(recent.len() >= copies, "{claim}");
        Ok((self.host_of(&claim)?, self.host_of(recent[0])?))
    }

    /// Waits until `copies` standbys have all that was written before this call.
    pub(super) fn copied(&self, volume: &str, copies: usize) -> Result<(&Host, &Host)> {
        let begin = Instant::now();
        eventually("the standbys have a new snapshot", DEADLINE, || {
            std::thread::sleep(LOOK_EVERY);
            self.copied_since(volume, copies, begin)
        })
    }
}

/// The directories that a container needs to run this machine's programs.
pub(crate) fn program_directories() -> impl Iterator<Item = &'static str> {
    ["/usr", "/lib", "/lib64"]
        .into_iter()
        .filter(|it| Path::new(it).exists())
}

pub(super) fn age(object: &Value) -> Option<Duration> {
    object["Age"].as_u64().map(Duration::from_nanos)
}

pub(super) fn is_set(text: &Value) -> bool {
    text.as_str().is_some_and(|it| !it.is_empty())
}

/// The directory of a volume's files.
pub(super) fn files(host: &Host, volume: &str) -> PathBuf {
    host.dir().join(format!("data/volumes/{volume}/_data"))
}

/// Waits until a host has a retired copy of the volume whose `file` has this content.
pub(super) fn keeps_retired(host: &Host, volume: &str, file: &str, content: &[u8]) -> Result<()> {
    eventually("the old copy is retired", DEADLINE, || {
        let list = host.api().get("/volumes")?;
        let names = list["Volumes"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|it| it["Name"].as_str());
        let mut retired = names.filter(|it| it.starts_with(&format!("{volume}.retired-")));
        ensure!(
            retired.any(|it| fs::read(files(host, it).join(file)).is_ok_and(|it| it == content)),
            "{list}"
        );
        Ok(())
    })
}

/// Drops all packets between two hosts, until the first one boots again.
pub(super) fn separate(host: &Host, other: &Host) -> Result<()> {
    let address = other.address();
    let rules = format!(
        "table ip apart {{
            chain from {{ type filter hook prerouting priority -400; ip saddr {address} drop; }}
            chain towards {{ type filter hook postrouting priority 400; ip daddr {address} drop; }}
        }}"
    );
    sh(host, &format!("echo '{rules}' | nft -f -")).map(drop)
}

/// Drops the packets that other hosts send to this one, until it boots again or deletes the table `ip deaf`.
pub(super) fn deafen(cluster: &Cluster, host: &Host) -> Result<()> {
    let others = cluster.hosts().filter(|it| it.name() != host.name());
    let others = Vec::from_iter(others.map(|it| it.address().to_string())).join(", ");
    let chain = format!("type filter hook prerouting priority -400; ip saddr {{ {others} }} drop;");
    let rules = format!("table ip deaf {{ chain from {{ {chain} }}; }}");
    sh(host, &format!("echo '{rules}' | nft -f -")).map(drop)
}

/// The values of a field in the lines of a daemon's log that have this message.
pub(super) fn logged(host: &Host, message: &str, field: &str) -> Result<Vec<u64>> {
    let log = fs::read_to_string(host.log_file())?;
    let words = log
        .lines()
        .filter(|it| it.contains(message))
        .flat_map(str::split_whitespace);
    Ok(words
        .filter_map(|it| it.strip_prefix(field)?.strip_prefix('=')?.parse().ok())
        .collect())
}
