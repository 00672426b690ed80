//! What a container cannot do unless it is allowed to. All attempts are at things of its own.

use super::{exec, file, has, idle, inside, on_a_host};
use anyhow::Result;

/// Major 60 is kept free for local use: no driver answers, but cgroups are asked first.
const OPEN_DEVICE: &str = "mknod /dev/mine c 60 0; cat /dev/mine";
const RIGHTS: &str = "grep -E '^(CapEff|NoNewPrivs|Seccomp):' /proc/self/status";

#[test]
fn a_plain_container_is_confined() -> Result<()> {
    on_a_host(|host| {
        idle(host, "plain", "")?;
        let sees = |script| exec(host, "plain", script);
        let usual = "CapEff: 00000000a80425fb NoNewPrivs: 0 Seccomp: 2";
        assert_eq!(inside(host, "", RIGHTS)?, usual);
        assert_eq!(sees(RIGHTS)?, usual);
        assert_eq!(
            sees("ls /dev")?,
            "core fd full mqueue null ptmx pts random shm stderr stdin stdout tty urandom zero"
        );
        has(&sees(OPEN_DEVICE)?, "Operation not permitted");
        has(&sees("mount -t tmpfs none /tmp")?, "permission denied");
        has(&sees("unshare -U true")?, "Operation not permitted");
        has(
            &sees("echo other > /proc/sys/kernel/hostname")?,
            "Read-only file system",
        );
        let kernel = "grep -E ' /(sys|proc/sys|proc/irq|proc/bus)' /proc/mounts | cut -d' ' -f4 | cut -c-2 | sort -u";
        assert_eq!(sees(kernel)?, "ro");
        let masked = "for f in kcore keys interrupts timer_list; do test -f /proc/$f && echo $f; done; ls /sys/firmware";
        assert_eq!(sees(masked)?, "");
        assert_eq!(sees("find / /dev -xdev -type s; env | grep DOCKER")?, "");
        assert_eq!(sees("ls /proc/1/fd")?, "0 1 2");
        Ok(())
    })
}

#[test]
fn rights_are_given_and_taken_by_name() -> Result<()> {
    on_a_host(|host| {
        let profile = r#"{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"names":["mkdir","mkdirat"],"action":"SCMP_ACT_ERRNO"}]}"#;
        let profile = format!("--security-opt seccomp={}", file(host, "profile", profile)?);
        for (options, script, expected) in [
            (
                "--cap-drop ALL --cap-add KILL --security-opt no-new-privileges --security-opt seccomp=unconfined --security-opt apparmor=unconfined",
                RIGHTS,
                "CapEff: 0000000000000020 NoNewPrivs: 1 Seccomp: 0",
            ),
            (&profile, "mkdir /a", "Operation not permitted"),
            (
                "--privileged",
                "mount -t tmpfs none /tmp && echo mounted",
                "mounted",
            ),
            (
                "--device /dev/zero:/dev/nought",
                "stat -c %F:%t:%T /dev/nought",
                "character special file:1:5",
            ),
            (
                "--security-opt systempaths=unconfined",
                "grep -q ' /proc/' /proc/mounts || echo bare",
                "bare",
            ),
            ("--read-only", "touch /a", "Read-only file system"),
        ] {
            has(&inside(host, options, script)?, expected);
        }
        let line = "run --rm --network none --device-cgroup-rule";
        has(
            &host.docker_refuses(line, &["c 60:* r", super::IMAGE, "sh", "-c", OPEN_DEVICE])?,
            "No such device",
        );
        Ok(())
    })
}
