//! What a container cannot do without permission. Every attempt targets the container's own resources.

use super::{assert_contains, exec, file, on_a_host, run_script, start_idle};
use anyhow::Result;

/// Major 60 is reserved for local use: it has no driver, but the device cgroup is checked first.
const OPEN_DEVICE: &str = "mknod /dev/mine c 60 0; cat /dev/mine";
const PRINT_PRIVILEGES: &str = "grep -E '^(CapEff|NoNewPrivs|Seccomp):' /proc/self/status";

#[test]
fn a_plain_container_is_confined() -> Result<()> {
    on_a_host(|host| {
        start_idle(host, "plain", "")?;
        let run_in_plain = |script| exec(host, "plain", script);
        let usual = "CapEff: 00000000a80425fb NoNewPrivs: 0 Seccomp: 2";
        assert_eq!(run_script(host, "", PRINT_PRIVILEGES)?, usual);
        assert_eq!(run_in_plain(PRINT_PRIVILEGES)?, usual);
        assert_eq!(
            run_in_plain("ls /dev")?,
            "core fd full mqueue null ptmx pts random shm stderr stdin stdout tty urandom zero"
        );
        assert_contains(&run_in_plain(OPEN_DEVICE)?, "Operation not permitted");
        assert_contains(
            &run_in_plain("mount -t tmpfs none /tmp")?,
            "permission denied",
        );
        assert_contains(&run_in_plain("unshare -U true")?, "Operation not permitted");
        assert_contains(
            &run_in_plain("echo other > /proc/sys/kernel/hostname")?,
            "Read-only file system",
        );
        let kernel = "grep -E ' /(sys|proc/sys|proc/irq|proc/bus)' /proc/mounts | cut -d' ' -f4 | cut -c-2 | sort -u";
        assert_eq!(run_in_plain(kernel)?, "ro");
        let masked = "for f in kcore keys interrupts timer_list; do test -f /proc/$f && echo $f; done; ls /sys/firmware";
        assert_eq!(run_in_plain(masked)?, "");
        assert_eq!(
            run_in_plain("find / /dev -xdev -type s; env | grep DOCKER")?,
            ""
        );
        assert_eq!(run_in_plain("ls /proc/1/fd")?, "0 1 2");
        Ok(())
    })
}

#[test]
fn security_options_grant_and_drop_privileges() -> Result<()> {
    on_a_host(|host| {
        let profile = r#"{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"names":["mkdir","mkdirat"],"action":"SCMP_ACT_ERRNO"}]}"#;
        let profile = format!("--security-opt seccomp={}", file(host, "profile", profile)?);
        for (options, script, expected) in [
            (
                "--cap-drop ALL --cap-add KILL --security-opt no-new-privileges --security-opt seccomp=unconfined --security-opt apparmor=unconfined",
                PRINT_PRIVILEGES,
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
            assert_contains(&run_script(host, options, script)?, expected);
        }
        let line = "run --rm --network none --device-cgroup-rule";
        assert_contains(
            &host.docker_refuses(line, &["c 60:* r", super::IMAGE, "sh", "-c", OPEN_DEVICE])?,
            "No such device",
        );
        Ok(())
    })
}
