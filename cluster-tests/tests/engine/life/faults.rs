//! A daemon that is killed at its work, and a full disk.

use super::{DEADLINE, SERVER, docker, one_host, prints, refuses, run, states};
use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Api, Host, IMAGE, eventually};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Each kill finds so many clients, each at another point of a container's life.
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

/// Makes, starts and removes containers until the daemon is gone.
fn churn(api: &Api, auto_remove: bool, steps: &AtomicUsize) -> Result<()> {
    let config = json!({"Image": IMAGE, "Cmd": ["sleep", "1000"], "Volumes": {"/data": {}}, "HostConfig": {"AutoRemove": auto_remove}});
    loop {
        let made = api.post("/containers/create", &config)?;
        let id = made["Id"].as_str().context("no id")?;
        steps.fetch_add(1, Ordering::Relaxed);
        api.post(&format!("/containers/{id}/start"), &Value::Null)?;
        steps.fetch_add(1, Ordering::Relaxed);
        api.delete(&format!("/containers/{id}?force=1&v=1"))?;
        steps.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn a_daemon_killed_in_create_start_and_rm_leaves_nothing_half_made() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    for kill in 0..KILLS {
        let (api, steps) = (&host.api(), &AtomicUsize::new(0));
        std::thread::scope(|scope| {
            for client in 0..CLIENTS {
                scope.spawn(move || churn(api, client % 2 == 0, steps));
            }
            let busy = eventually("clients at work", DEADLINE, || {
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
            let whole = api.post(&format!("{path}/restart?t=0"), &Value::Null);
            let removed = whole.and_then(|_| api.delete(&format!("{path}?force=1&v=1")));
            // One that the last daemon has killed may remove itself just now.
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
    // No line of its record fits into the rest of a block.
    let large = format!("--label large={}", "x".repeat(5000));
    for name in ["one", "two"] {
        run(
            host,
            &format!("--name {name} --restart unless-stopped {large}"),
            SERVER,
        )?;
        prints(host, &format!("logs {name}"), "up")?;
    }
    shell(host, "! cat /dev/zero > ballast")?;
    refuses(
        host,
        &format!("create --name three {large} {IMAGE} true"),
        "space left",
    )?;
    refuses(host, "rename one three", "space left")?;
    docker(host, "stop one two")?;
    states(host, "one two", "exited exited")?;
    docker(host, "rm one")?;
    shell(host, "rm ballast")?;
    docker(host, "rename two three")?;
    docker(host, "start three")?;
    prints(
        host,
        "ps -a --format {{.Names}},{{.State}}",
        "three,running",
    )?;
    docker(host, "rm -f three")?;
    nothing_is_left(host)
}
