//! The process and its namespaces.

use super::{IMAGE, docker, exec, file, has, idle, inside, on_a_host, refuses};
use anyhow::{Result, ensure};
use cluster_tests::hosts::eventually;
use test_support::DEADLINE;

#[test]
fn the_process_is_as_it_was_asked_for() -> Result<()> {
    on_a_host(|host| {
        let (pairs, id_file) = (file(host, "pairs", "B=2\n")?, host.dir().join("id"));
        let options = format!(
            "-e A=1 --env-file {pairs} --label-file {pairs} --cidfile {} -u 7:8 --group-add 9 -w /new -h box --domainname d.test \
             --init --ulimit nofile=100:200 --oom-score-adj 900 --shm-size 1m --sysctl kernel.shmmni=99 \
             --add-host db:192.0.2.7 --dns 192.0.2.53",
            id_file.display()
        );
        assert_eq!(
            idle(host, "one", &options)?,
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
            has(&exec(host, "one", script)?, expected);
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
        idle(host, "first", "--ipc shareable")?;
        let of_first = exec(host, "first", script)?;
        let joined = "--pid container:first --ipc container:first";
        let same =
            |a: &str, b: &str| Vec::from_iter(a.split(' ').zip(b.split(' ')).map(|(a, b)| a == b));
        assert_eq!(
            same(&inside(host, joined, script)?, &of_first),
            [true, true, false, true, false]
        );
        idle(
            host,
            "debugger",
            "--pid container:first --cap-add sys_ptrace",
        )?;
        let said = host.docker_refuses(&format!("run --rm {joined} {IMAGE} true"), &[])?;
        assert!(said.contains("debugger has SYS_PTRACE"), "{said}");
        docker(host, "rm -f debugger")?;
        // Docker's command line has no words for this.
        let request = serde_json::json!({"Image": IMAGE, "Cmd": ["sh", "-c", script], "HostConfig": {"UTSMode": "container:first"}});
        host.api().post("/containers/create?name=twin", &request)?;
        assert_eq!(
            same(&docker(host, "start -a twin")?, &of_first),
            [false, false, true, false, true]
        );

        let script = format!("printf '%s ' $(readlink /proc/self/ns/cgroup); {script}");
        let of_host = String::from_utf8(host.exec(&["sh", "-c", &script])?.stdout)?;
        assert_eq!(
            inside(
                host,
                "--pid host --ipc host --uts host --cgroupns host",
                &script
            )?,
            of_host.trim()
        );
        assert_eq!(
            inside(host, "--ipc none", "grep -c /dev/shm /proc/mounts")?,
            "0"
        );

        inside(host, "--pid host", "(sleep 7654321 &)")?;
        eventually("what it left behind has ended", DEADLINE, || {
            let seen = inside(host, "--pid host", "ps")?;
            ensure!(!seen.contains("sleep 7654321"), "{seen}");
            Ok(())
        })?;

        idle(host, "second", joined)?;
        assert_eq!(exec(host, "second", "pidof sleep | wc -w")?, "2");
        docker(host, "kill first")?;
        assert_eq!(docker(host, "wait first second")?, "137 137");
        refuses(host, "start second", "is not running")?;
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
            ("--gpus all", "--gpus"),
            ("--storage-opt size=1G", "--storage-opt is not built"),
        ] {
            refuses(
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
