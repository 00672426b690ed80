//! Limits of cgroups, at the start and by `update`.

use super::{IMAGE, assert_contains, docker, ensure_refused, exec, on_a_host, start_idle};
use anyhow::{Context, Result};

/// Prints the memory limit, CPU quota and period, and PID limit, with cgroup v1 or v2.
const LIMITS: &str = "cd /sys/fs/cgroup; if [ -f memory.max ]; then cat memory.max cpu.max pids.max; \
    else cat memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us pids/pids.max; fi";
const WEIGHT: &str = "cd /sys/fs/cgroup; cat cpu.weight cpu/cpu.shares 2>/dev/null";
const CPUS: &str = "grep Cpus_allowed_list /proc/1/status | cut -f2";

#[test]
fn limits_apply_and_are_updated_while_running() -> Result<()> {
    on_a_host(|host| {
        start_idle(
            host,
            "one",
            "-m 64m --cpus 0.5 --cpu-shares 512 --pids-limit 50",
        )?;
        assert_eq!(exec(host, "one", LIMITS)?, "67108864 50000 100000 50");
        let weight = exec(host, "one", WEIGHT)?;
        assert!(weight == "512" || weight == "58", "{weight}");
        let cpus = exec(host, "one", CPUS)?;
        let cpu = cpus.rsplit([',', '-']).next().context("no CPU")?;
        docker(
            host,
            &format!(
                "update -m 256m --memory-swap 300m --cpus 1 --pids-limit -1 --cpuset-cpus {cpu} --restart on-failure:2 one"
            ),
        )?;
        ensure_refused(host, "update -m 1m one", "Minimum memory limit")?;
        let (script, raised) = (
            format!("{LIMITS}; {CPUS}"),
            format!("268435456 100000 100000 max {cpu}"),
        );
        assert_eq!(exec(host, "one", &script)?, raised);

        host.kill_daemon()?;
        host.start()?;
        docker(host, "restart -t 0 one")?;
        assert_eq!(exec(host, "one", &script)?, raised);
        assert_eq!(
            docker(host, "inspect -f {{.HostConfig.RestartPolicy.Name}} one")?,
            "on-failure"
        );
        let shown = host.api().get("/containers/one/json")?;
        assert_eq!(shown["HostConfig"]["PidsLimit"], 0);
        docker(host, "update -m 32m --memory-swap 32m one")?;
        assert_contains(&exec(host, "one", LIMITS)?, "33554432 100000");

        let parent = format!("{}/mine", host.cgroup());
        let id = start_idle(
            host,
            "two",
            &format!("--rm --cgroupns host --cgroup-parent {parent}"),
        )?;
        assert_contains(
            &exec(host, "two", "cat /proc/1/cgroup")?,
            &format!("/mine/{id}"),
        );
        docker(host, &format!("update --cpuset-cpus {cpu} two"))?;
        assert_eq!(exec(host, "two", CPUS)?, cpu);
        ensure_refused(host, "update --restart always two", "AutoRemove")
    })
}

#[test]
fn exceeding_the_memory_limit_kills_the_container() -> Result<()> {
    on_a_host(|host| {
        docker(
            host,
            &format!(
                "run -d --name big -m 16m --memory-swap 16m {IMAGE} dd if=/dev/zero of=/dev/null bs=256M count=1"
            ),
        )?;
        assert_eq!(docker(host, "wait big")?, "137");
        assert_eq!(docker(host, "inspect -f {{.State.OOMKilled}} big")?, "true");
        Ok(())
    })
}
