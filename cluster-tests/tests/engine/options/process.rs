//! The process and its namespaces.

use super::{
    IMAGE, assert_contains, docker, ensure_refused, exec, file, on_a_host, run_script, start_idle,
};
use anyhow::{Result, ensure};
use cluster_tests::hosts::eventually;
use test_support::DEADLINE;

#[test]
fn process_options_take_effect() -> Result<()> {
    on_a_host(|host| {
        let (pairs, id_file) = (file(host, "pairs", "B=2\n")?, host.dir().join("id"));
        let options = format!(
            "-e A=1 --env-file {pairs} --label-file {pairs} --cidfile {} -u 7:8 --group-add 9 -w /new -h box --domainname d.test \
             --init --ulimit nofile=100:200 --oom-score-adj 900 --shm-size 1m --sysctl kernel.shmmni=99 \
             --add-host db:192.0.2.7 --dns 192.0.2.53",
            id_file.display()
        );
        assert_eq!(
            start_idle(host, "one", &options)?,
            std::fs::read_to_string(id_file)?
        );
        for (script, expected) in [
            (
                "echo $A $B; id -u; id -G; pwd; ulimit -Sn; ulimit -Hn",
                "1 2 7 8 9 /new 100 200",
            ),
            (
                "cd /proc/sys/kernel; cat hostname domainname shmmni /proc/1/oom_score_adj",
                "box d.test 99 900",
            ),
            ("cat /proc/1/cmdline", "docker-init"),
            ("grep /dev/shm /proc/mounts", "size=1024k"),
            ("cat /etc/hosts", "192.0.2.7 db"),
            ("cat /etc/resolv.conf", "nameserver 192.0.2.53"),
        ] {
            assert_contains(&exec(host, "one", script)?, expected);
        }
        assert_eq!(docker(host, "inspect -f {{.Config.Labels.B}} one")?, "2");
        assert_eq!(
            docker(
                host,
                &format!("run --rm --platform linux --entrypoint echo {IMAGE} hello")
            )?,
            "hello"
        );
        Ok(())
    })
}

#[test]
fn namespaces_are_shared_with_the_host_or_a_container() -> Result<()> {
    on_a_host(|host| {
        let script = "echo $(for n in pid ipc uts; do readlink /proc/self/ns/$n; done; stat -c %d /dev/shm; hostname)";
        start_idle(host, "first", "--ipc shareable")?;
        let first_namespaces = exec(host, "first", script)?;
        let joined = "--pid container:first --ipc container:first";
        let same =
            |a: &str, b: &str| Vec::from_iter(a.split(' ').zip(b.split(' ')).map(|(a, b)| a == b));
        assert_eq!(
            same(&run_script(host, joined, script)?, &first_namespaces),
            [true, true, false, true, false]
        );
        start_idle(
            host,
            "debugger",
            "--pid container:first --cap-add sys_ptrace",
        )?;
        let error = host.docker_refuses(&format!("run --rm {joined} {IMAGE} true"), &[])?;
        assert!(error.contains("debugger has SYS_PTRACE"), "{error}");
        docker(host, "rm -f debugger")?;
        // Docker's CLI has no flag for this.
        let request = serde_json::json!({"Image": IMAGE, "Cmd": ["sh", "-c", script], "HostConfig": {"UTSMode": "container:first"}});
        host.api().post("/containers/create?name=twin", &request)?;
        assert_eq!(
            same(&docker(host, "start -a twin")?, &first_namespaces),
            [false, false, true, false, true]
        );

        let script = format!("printf '%s ' $(readlink /proc/self/ns/cgroup); {script}");
        let host_namespaces = String::from_utf8(host.exec(&["sh", "-c", &script])?.stdout)?;
        assert_eq!(
            run_script(
                host,
                "--pid host --ipc host --uts host --cgroupns host",
                &script
            )?,
            host_namespaces.trim()
        );
        assert_eq!(
            run_script(host, "--ipc none", "grep -c /dev/shm /proc/mounts")?,
            "0"
        );

        run_script(host, "--pid host", "(sleep 7654321 &)")?;
        eventually("the orphaned process has exited", DEADLINE, || {
            let seen = run_script(host, "--pid host", "ps")?;
            ensure!(!seen.contains("sleep 7654321"), "{seen}");
            Ok(())
        })?;

        start_idle(host, "second", joined)?;
        assert_eq!(exec(host, "second", "pidof sleep | wc -w")?, "2");
        docker(host, "kill first")?;
        assert_eq!(docker(host, "wait first second")?, "137 137");
        ensure_refused(host, "start second", "is not running")?;
        docker(host, "start first second").map(drop)
    })
}

#[test]
fn invalid_options_are_refused_and_leave_nothing() -> Result<()> {
    on_a_host(|host| {
        docker(host, &format!("create --name taken {IMAGE} true"))?;
        for (options, why) in [
            ("--name taken", "is already in use"),
            ("--name a/b", "Invalid container name"),
            (
                "--pull never --platform linux/s390x",
                "does not match the specified platform",
            ),
            ("-w relative", "absolute path"),
            ("-m 1m", "Minimum memory limit"),
            ("-m 64m --memory-swap 32m", "Minimum memoryswap limit"),
            ("--cpus 9999", "range of CPUs"),
            ("--cpuset-cpus 9999", "not available"),
            ("--cgroup-parent ../up", "invalid cgroup parent"),
            ("--cap-add TYPO", "TYPO"),
            ("--security-opt typo=1", "invalid --security-opt"),
            ("--pid container:typo", "No such container: typo"),
            ("--ipc container:taken", "--ipc shareable"),
            ("--ipc host --sysctl kernel.shmmni=9", "IPC namespace"),
            ("--uts host -h other", "conflicting options"),
            ("-v one:/a -v two:/a/", "Duplicate mount point"),
            ("--mount type=bind,src=/no/such,dst=/a", "does not exist"),
            ("--tmpfs /a:typo", "invalid tmpfs option"),
            ("--runtime other", "invalid runtime name"),
            ("--gpus count=1,device=0", "both Count and DeviceIDs"),
            ("--storage-opt size=1G", "--storage-opt is not built"),
        ] {
            ensure_refused(
                host,
                &format!("create -v /data {options} {IMAGE} true"),
                why,
            )?;
        }
        assert_eq!(docker(host, "ps -a --format {{.Names}}")?, "taken");
        assert_eq!(docker(host, "volume ls -q")?, "");
        Ok(())
    })
}
