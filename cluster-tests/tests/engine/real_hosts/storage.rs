//! Shares that fail or hang, and directories that are not ours.

use super::{ensure_output, on_a_host, shell, wait_for_success};
use anyhow::{Result, ensure};
use cluster_tests::hosts::IMAGE;
use test_support::DEADLINE;

/// Mounts a FUSE file system without a server on the directory that follows. Every access hangs while descriptor 3 is open, and
/// fails once it is closed.
const MOUNT_SHARE: &str = "exec 3<>/dev/fuse; mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0,allow_other share";

fn lacks_fuse() -> bool {
    let lacks = std::fs::File::open("/dev/fuse").is_err();
    if lacks {
        test_support::not_checked("fuse", "this machine has no /dev/fuse");
    }
    lacks
}

#[test]
fn a_share_that_fails_is_unmounted_and_keeps_its_files() -> Result<()> {
    if lacks_fuse() {
        return Ok(());
    }
    on_a_host(|host| {
        // The server fails while a container has the volume.
        let script = format!(
            "mkdir share; echo precious >share/file
            $S volume create -o type=none -o o=bind -o device=$PWD/share shared
            $RUN -d --name user -v shared:/s $IMAGE sleep 1000
            {MOUNT_SHARE} data/volumes/shared/_data; exec 3<&-
            if ls data/volumes/shared/_data; then exit 1; fi
            $S rm -f user; $S volume rm shared"
        );
        shell(host, &script)?;
        assert_eq!(
            shell(host, "grep \"$PWD/data/\" /proc/self/mountinfo || true")?,
            ""
        );
        wait_for_success(host, "test -z \"$(ls data/trash)\"")?;
        ensure_output(host, "cat share/file", "precious")
    })
}

#[test]
fn deletion_stops_at_every_mount() -> Result<()> {
    on_a_host(|host| {
        // Bind mounts have the same device number as their parent. The first is one that 0.2.0 may have left behind.
        let script = "mkdir -p share/below left/_data; echo precious >share/below/file
            mount --bind share left/_data; mv left data/trash/
            mkdir data/trash/top; mount --bind share data/trash/top
            $S volume create plain; mkdir data/volumes/plain/_data/inner
            mount --bind share data/volumes/plain/_data/inner; $S volume rm plain";
        shell(host, script)?;
        for point in ["left/_data", "trash/top", "_data/inner"] {
            wait_for_success(host, &format!("grep '{point} is a mount point' daemon.log"))?;
        }
        ensure_output(host, "cat share/below/file", "precious")?;
        // A volume with submounts is removed, and the host keeps the original mounts although they are peers.
        let script = "mkdir tree; mount -t tmpfs tree tree; mount --make-shared tree
            mkdir tree/sub; mount -t tmpfs sub tree/sub; echo precious >tree/sub/file
            $S volume create -o type=none -o o=rbind -o device=$PWD/tree tree
            $RUN --rm -v tree:/t $IMAGE test -e /t/sub/file; $S volume rm tree; cat tree/sub/file";
        ensure_output(host, script, "precious")
    })
}

#[test]
fn hanging_starts_block_no_others_and_can_be_killed() -> Result<()> {
    if lacks_fuse() {
        return Ok(());
    }
    on_a_host(|host| {
        // Hang as many starts as the supervisor sets up concurrently, plus one in the daemon.
        let concurrency = (2 * std::thread::available_parallelism()?.get()).max(4);
        let create = format!(
            "mkdir -p share/dir
            for n in $(seq {concurrency}); do $S create --network none --name c$n -v $PWD/share:/s $IMAGE true; done
            $S volume create -o type=none -o o=bind -o device=$PWD/share/dir shared
            $S create --network none --name c0 -v shared:/s $IMAGE true"
        );
        shell(host, &create)?;
        let share = host.dir().join("share");
        let silent = format!("{MOUNT_SHARE} {}; exec sleep 1000", share.display());
        let server = host.run("server", &["sh", "-ec", &silent])?;
        wait_for_success(host, "grep \"$PWD/share .* fuse \" /proc/self/mountinfo")?;
        let binary = host.binary()?.to_string_lossy();
        let start = |n| host.follow(&format!("start{n}"), &[&*binary, "start", &format!("c{n}")]);
        let mut starts = (0..=concurrency).map(start).collect::<Result<Vec<_>>>()?;
        wait_for_success(
            host,
            &format!("test $(ls /run/starling/containers/*.json | wc -l) = {concurrency}"),
        )?;
        wait_for_success(
            host,
            "cat /proc/$(cat /run/starling.pid)/task/*/wchan | grep -a fuse",
        )?;

        assert_eq!(
            host.cli_words(
                "run --rm --network none -v other:/o",
                &[IMAGE, "echo", "up"]
            )?,
            "up"
        );
        ensure!(starts.iter().all(|start| start.runs()));
        let end = format!(
            "$S kill c1 & a=$!; $S stop -t 0 c2 & b=$!
            for n in 0 $(seq 3 {concurrency}); do $S rm -f c$n & all=\"$all $!\"; done
            for pid in $a $b $all; do wait $pid; done"
        );
        shell(host, &end)?;
        for start in &mut starts {
            ensure!(!start.ended(DEADLINE)?.success());
            ensure!(start.output().contains("killed"), "{}", start.output());
        }
        assert_eq!(
            shell(host, "$S ps -a --format {{.Names}} | sort | xargs")?,
            "c1 c2"
        );
        ensure_output(
            host,
            "! $S volume rm shared",
            "try again when its server responds",
        )?;
        server.stop()?;
        wait_for_success(host, "$S volume rm shared")
    })
}

/// Creates the files that dockerd leaves for an empty volume, a volume with options, and a swarm.
const DOCKER_FILES: &str = "mkdir -p volumes/empty/_data volumes/shared/_data swarm/raft
    touch volumes/metadata.db volumes/shared/opts.json swarm/docker-state.json swarm/raft/wal; echo [] >swarm/state.json";

#[test]
fn dockers_directories_are_refused_and_left_as_they_are() -> Result<()> {
    on_a_host(|host| {
        shell(
            host,
            &format!("mkdir -p docker run/libnetwork; cd docker; {DOCKER_FILES}"),
        )?;
        let list = || shell(host, "find docker run -printf '%p %m %C@\\n' | sort");
        let before = list()?;
        let daemon = "! $S daemon -H unix://$PWD/other.sock --pidfile $PWD/other.pid";
        let (data, exec) = (
            "--data-root $PWD/docker --exec-root $PWD/new",
            "--data-root $PWD/new --exec-root $PWD/run",
        );
        ensure_output(host, &format!("{daemon} {data}"), "is Docker's data root")?;
        ensure_output(host, &format!("{daemon} {exec}"), "is Docker's exec root")?;
        assert_eq!(list()?, before);
        ensure!(!host.dir().join("new").exists());

        // A data root that an earlier version shared with Docker still opens, and Docker's files are kept.
        shell(host, "$S volume create ours")?;
        host.stop_daemon()?;
        shell(host, &format!("cd data; {DOCKER_FILES}"))?;
        host.start()?;
        assert_eq!(shell(host, "$S volume ls -q")?, "ours");
        ensure_output(host, "$S info", "is Docker's too")?;
        ensure_output(
            host,
            "! $RUN --rm -v shared:/s $IMAGE true",
            "Docker volume",
        )?;
        ensure_output(host, "! $S swarm leave --force", "Docker's swarm state")?;
        shell(
            host,
            "cd data; ls volumes/empty/_data swarm/raft/wal swarm/state.json",
        )
        .map(drop)
    })
}
