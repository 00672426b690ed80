//! `top`, `stats` and `system df`.

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, IMAGE, eventually};
use serde_json::{Value, json};

use super::{DEADLINE, ensure_refused, exec, run};

#[test]
fn top_and_stats_report_only_the_container() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let docker = |line: &str| host.docker_words(line, &[]);
    run(host, "-d --name other --network none", "sleep 999")?;
    docker(&format!(
        "run -d --name c -m 64m --pids-limit 50 --cpus 0.1 {IMAGE} md5sum /dev/zero"
    ))?;
    docker("exec -d -u 54321 c sleep 1000")?;
    eventually("both processes", DEADLINE, || {
        let top = Vec::from_iter(docker("top c -o user,args")?.split_whitespace()).join(" ");
        ensure!(
            top == "USER COMMAND root md5sum /dev/zero 54321 sleep 1000",
            "{top}"
        );
        Ok(())
    })?;
    let top = host.api().get("/containers/c/top")?;
    assert_eq!(
        top["Processes"][0][1],
        docker("inspect -f {{.State.Pid}} c")?
    );
    ensure_refused(host, "top c -o colour", "unknown column")?;

    exec(
        host,
        "c",
        "head -c 8000000 /dev/zero >/dev/shm/f; ping -c 1 -s 1000 $(ip route | awk '/default/ {print $3}')",
    )?;
    let stats = host.api().get("/containers/c/stats?stream=0&one-shot=1")?;
    let number = |path| stats.pointer(path).and_then(Value::as_u64).unwrap_or(0);
    ensure!(
        (7_000_000..64 << 20).contains(&number("/memory_stats/usage")),
        "{stats}"
    );
    ensure!(
        number("/networks/eth0/rx_bytes") > 1000 && number("/networks/eth0/tx_bytes") > 1000,
        "{stats}"
    );
    assert_eq!(
        (
            number("/pids_stats/limit"),
            number("/precpu_stats/system_cpu_usage")
        ),
        (50, 0)
    );
    eventually("CPU usage is about 10%", DEADLINE, || {
        let line = docker("stats --no-stream --format {{.CPUPerc}}{{.MemUsage}},{{.PIDs}} c")?;
        let share: f64 = line.split('%').next().unwrap_or_default().parse()?;
        ensure!(
            (1.0..20.0).contains(&share) && line.ends_with("/ 64MiB,2"),
            "{line}"
        );
        Ok(())
    })?;
    let stream = host.follow(
        "stats",
        &["docker", "stats", "--format", "{{.Name}}:{{.PIDs}};"],
    )?;
    for wanted in ["c:2;", "c:3;"] {
        eventually(wanted, DEADLINE, || {
            ensure!(stream.output().contains(wanted), "{}", stream.output());
            Ok(())
        })?;
        docker("exec -d c sleep 1000")?;
    }
    docker("kill c")?;
    ensure_refused(host, "top c", "is not running")?;
    let stats = host.api().get("/containers/c/stats?stream=0")?;
    assert_eq!(
        (&stats["name"], &stats["memory_stats"]),
        (&json!("/c"), &json!({}))
    );
    Ok(())
}

#[test]
fn disk_usage_is_reported_and_pruned() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let docker = |line: &str| host.docker_words(line, &[]);
    run(
        host,
        "--name c -v /data",
        "head -c 2000000 /dev/zero >/f; ln /f /twin; head -c 3000 /f >/data/f",
    )?;
    let size = docker("ps -as --format {{.Size}}")?;
    ensure!(size.starts_with("2MB (virtual "), "{size}");
    let df = "system df --format {{.Type}},{{.TotalCount}},{{.Active}},{{.Size}}";
    let used = docker(df)?;
    ensure!(
        used.starts_with("Images,1,1,")
            && used.contains("Containers,1,0,2MB\nLocal Volumes,1,1,3kB"),
        "{used}"
    );
    let each = docker("system df -v")?;
    ensure!(
        each.contains("starling-test") && each.contains("3kB"),
        "{each}"
    );
    let some = host.api().get("/system/df?type=volume")?;
    ensure!(
        some["Containers"].is_null() && some["Volumes"].is_array(),
        "{some}"
    );
    docker("system prune -af --volumes")?;
    let used = docker(df)?;
    ensure!(used.lines().all(|line| line.ends_with(",0,0,0B")), "{used}");
    Ok(())
}
