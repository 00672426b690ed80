//! The host's devices, cgroups and security modules.

use super::{ensure_output, on_a_host, shell};
use anyhow::Result;
use cluster_tests::hosts::{Cluster, IMAGE};

#[test]
fn a_container_cannot_change_the_hosts_null_device() -> Result<()> {
    on_a_host(|host| {
        // The test host gets its own device node, and stdin is changed only if it is the container's `/dev/null`.
        shell(
            host,
            "mknod -m 666 /run/null c 1 3; mount --bind /run/null /dev/null",
        )?;
        let change = "sh -c 'test /dev/stdin -ef /dev/null && chmod 600 /dev/stdin && chown 7 /dev/stdin && echo own'";
        for options in ["", "--init"] {
            assert_eq!(
                shell(host, &format!("$RUN --rm {options} $IMAGE {change}"))?,
                "own"
            );
        }
        shell(host, "$RUN -d --name box $IMAGE sleep 1000")?;
        assert_eq!(shell(host, &format!("$S exec box {change}"))?, "own");
        // Whatever the container replaces its `/dev/null` with, stdin is empty and is not the host's device.
        for replace in ["true", "mkfifo /dev/null", "ln -s zero /dev/null"] {
            let script = format!(
                "$S exec box sh -c 'rm -f /dev/null; {replace}'; $S exec box sh -c 'wc -c; stat -Lc %F /dev/stdin'"
            );
            assert_eq!(shell(host, &script)?, "0\nfifo", "{replace}");
        }
        assert_eq!(shell(host, "stat -c %a:%u /run/null")?, "666:0");
        Ok(())
    })
}

#[test]
fn without_the_memory_controller_limits_are_discarded_with_a_warning() -> Result<()> {
    if !std::path::Path::new("/sys/fs/cgroup/memory/tasks").exists() {
        test_support::not_checked(
            "cgroup-v1",
            "only with cgroup v1 can a mount namespace hide a controller",
        );
        return Ok(());
    }
    let cluster = Cluster::builder().start()?;
    let host = cluster.host("m1");
    assert_eq!(host.api().get("/info")?["MemoryLimit"], true);
    shell(
        host,
        "$S create --network none --name earlier -m 64m $IMAGE echo runs",
    )?;
    host.kill_all()?;
    shell(host, "umount /sys/fs/cgroup/memory")?;
    host.start()?;
    let info = host.api().get("/info")?;
    assert_eq!([&info["MemoryLimit"], &info["SwapLimit"]], [false; 2]);
    ensure_output(host, "$S info", "cgroup_enable=memory")?;
    ensure_output(
        host,
        "$RUN -d --name box -m 64m $IMAGE sleep 1000",
        "--memory: it is discarded",
    )?;
    ensure_output(host, "$S update -m 32m box", "--memory: it is discarded")?;
    ensure_output(host, "$S start -a earlier", "runs")?;
    cluster.wait_all_ready()?;
    shell(
        host,
        "$S service create -q --name web --limit-memory 64m $IMAGE sleep 1000",
    )
    .map(drop)
}

#[test]
fn labels_that_cannot_be_applied_are_ignored_with_a_warning() -> Result<()> {
    on_a_host(|host| {
        let run = format!("$RUN --name box --security-opt label=type:spc_t {IMAGE} true");
        ensure_output(host, &run, "system_u:system_r:spc_t:s0 is ignored")?;
        let shown = "$S inspect -f '[{{.ProcessLabel}}] {{.HostConfig.SecurityOpt}}' box";
        ensure_output(host, shown, "[] [label=type:spc_t]")?;
        let run = format!("$RUN --rm --security-opt apparmor=absent {IMAGE} echo ran");
        let enabled = std::fs::read("/sys/module/apparmor/parameters/enabled");
        match enabled.is_ok_and(|text| text.starts_with(b"Y")) {
            true => ensure_output(host, &format!("! {run}"), "cannot set the AppArmor profile"),
            false => ensure_output(host, &run, "absent is ignored: AppArmor is not active"),
        }
    })
}
