//! A daemon that is killed during requests, and a full disk.

use super::{
    DEADLINE, SERVER, docker, ensure_refused, one_host, run, wait_for_output, wait_for_states,
};
use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Api, Host, IMAGE, eventually};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of concurrent clients. Each kill hits them at different points of a container's lifecycle.
const CLIENTS: usize = 4;
const KILLS: usize = 6;

/// Runs a script in the host's data root.
fn shell(host: &Host, script: &str) -> Result<String> {
    let script = format!("cd {}/data && {script}", host.dir().display());
    let output = host.exec(&["sh", "-c", &script])?;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

fn nothing_is_left(host: &Host) -> Result<()> {
    let script = format!(
        "find containers rootfs volumes mounts trash /run/starling/containers -mindepth 1 -maxdepth 1; \
         grep -e nsfs -e $PWD/ /proc/mounts | grep starling; \
         find /sys/fs/cgroup{0} /sys/fs/cgroup/*{0} -type d 2>/dev/null | grep -E '[0-9a-f]{{64}}'; true",
        host.cgroup()
    );
    eventually("nothing is left", DEADLINE, || {
        let (left, processes) = (shell(host, &script)?, host.container_processes());
        ensure!(
            left.is_empty() && processes.is_empty(),
            "{left} {processes:?}"
        );
        Ok(())
    })
}

/// Creates, starts and removes containers until the daemon dies.
fn churn(api: &Api, auto_remove: bool, steps: &AtomicUsize) -> Result<()> {
    let config = json!({"Image": IMAGE, "Cmd": ["sleep", "1000"], "Volumes": {"/data": {}}, "HostConfig": {"AutoRemove": auto_remove}});
    loop {
        let created = api.post("/containers/create", &config)?;
        let id = created["Id"].as_str().context("no id")?;
        steps.fetch_add(1, Ordering::Relaxed);
        api.post(&format!("/containers/{id}/start"), &Value::Null)?;
        steps.fetch_add(1, Ordering::Relaxed);
        api.delete(&format!("/containers/{id}?force=1&v=1"))?;
        steps.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn a_daemon_killed_in_create_start_and_rm_leaves_no_partial_state() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    for kill in 0..KILLS {
        let (api, steps) = (&host.api(), &AtomicUsize::new(0));
        std::thread::scope(|scope| {
            for client in 0..CLIENTS {
                scope.spawn(move || churn(api, client % 2 == 0, steps));
            }
            let busy = eventually("the clients make progress", DEADLINE, || {
                match steps.load(Ordering::Relaxed) {
                    done if done > 3 * kill => Ok(()),
                    done => Err(done),
                }
            });
            host.kill_daemon().and(busy)
        })?;
        host.start()?;
        let all = api.get("/containers/json?all=1")?;
        for container in all.as_array().context("no list")? {
            let path = format!("/containers/{}", container["Id"].as_str().context("no id")?);
            let restarted = api.post(&format!("{path}/restart?t=0"), &Value::Null);
            let removed = restarted.and_then(|_| api.delete(&format!("{path}?force=1&v=1")));
            // An auto-remove container that the previous daemon killed may be removed concurrently.
            ensure!(
                removed.is_ok() || api.get(&format!("{path}/json")).is_err(),
                "{removed:?}"
            );
        }
        nothing_is_left(host)?;
    }
    Ok(())
}

#[test]
fn on_a_full_disk_containers_are_stopped_and_removed() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    host.stop_daemon()?;
    shell(host, "mount -t tmpfs -o size=32m tmpfs $PWD")?;
    host.start()?;
    cluster.load_image()?;
    // With this label, no line of the container's record fits into the free part of a disk block.
    let large = format!("--label large={}", "x".repeat(5000));
    for name in ["one", "two"] {
        run(
            host,
            &format!("--name {name} --restart unless-stopped {large}"),
            SERVER,
        )?;
        wait_for_output(host, &format!("logs {name}"), "up")?;
    }
    shell(host, "! cat /dev/zero > ballast")?;
    ensure_refused(
        host,
        &format!("create --name three {large} {IMAGE} true"),
        "space left",
    )?;
    ensure_refused(host, "rename one three", "space left")?;
    docker(host, "stop one two")?;
    wait_for_states(host, "one two", "exited exited")?;
    docker(host, "rm one")?;
    shell(host, "rm ballast")?;
    docker(host, "rename two three")?;
    docker(host, "start three")?;
    wait_for_output(
        host,
        "ps -a --format {{.Names}},{{.State}}",
        "three,running",
    )?;
    docker(host, "rm -f three")?;
    nothing_is_left(host)
}
