//! Each lifecycle command and its errors.

use super::{
    DEADLINE, SERVER, docker, ensure_refused, one_host, run, wait_for_output, wait_for_states,
};
use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, settled};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use serde_json::Value;

fn wait_for_events(host: &Host, filters: &str, expected: &str) -> Result<()> {
    let line = format!("events --since 1 --until 1ms --format {{{{.Action}}}} {filters}");
    wait_for_output(host, &line, expected)
}

fn status(host: &Host, path: &str) -> Result<u16> {
    let reply = host
        .api()
        .send("POST".parse()?, &format!("/containers/{path}"), None)?;
    Ok(reply.status)
}

#[test]
fn a_container_is_stopped_and_restarted_repeatedly() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    run(host, "--name web --label tier=front", SERVER)?;
    wait_for_output(host, "logs web", "up")?;
    assert_eq!(status(host, "web/start")?, 304);
    ensure_refused(host, "rm web", "container is running: stop the container")?;
    ensure_refused(host, "kill -s NOPE web", "invalid signal: NOPE")?;
    docker(host, "kill -s HUP web")?;
    wait_for_output(host, "logs web", "up hup")?;
    docker(host, "stop -t -1 web")?;
    assert_eq!(docker(host, "wait web")?, "0");
    for (path, expected) in [
        ("web/stop", 304),
        ("web/kill", 409),
        ("web/pause", 409),
        ("web/stop?t=soon", 400),
        ("web/wait?condition=x", 400),
        ("nobody/start", 404),
        ("nobody/wait", 404),
    ] {
        assert_eq!(status(host, path)?, expected, "{path}");
    }
    docker(host, "start web")?;
    wait_for_output(host, "logs web", "up hup term up")?;
    docker(host, "restart -t 60 web")?;
    wait_for_output(host, "logs web", "up hup term up term up")?;
    docker(host, "kill web")?;
    assert_eq!(docker(host, "inspect -f {{.State.ExitCode}} web")?, "137");
    docker(host, "rm web")?;
    let life = "create start kill kill die stop start kill die stop start restart kill die destroy";
    wait_for_events(host, "-f container=web", life)?;
    wait_for_events(host, "-f label=tier=front -f event=stop", "stop stop")?;
    wait_for_events(
        host,
        &format!("-f image={IMAGE} -f event=destroy"),
        "destroy",
    )?;
    wait_for_events(host, "-f label=tier=back", "")
}

#[test]
fn events_of_all_kinds_come_in_their_order() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let words = "docker events --since 1 --format {{.Type}}:{{.Action}}";
    let listener = host.follow("events", &words.split(' ').collect::<Vec<_>>())?;
    let wait_for_event = |expected: &str| {
        eventually(expected, DEADLINE, || {
            match listener.output().replace('\n', " ") {
                output if output.contains(expected) => Ok(()),
                output => Err(output),
            }
        })
    };
    wait_for_event("image:import")?;
    run(host, "--rm -v /data", "true")?;
    wait_for_event(
        "volume:create container:create volume:mount network:connect container:start \
         network:disconnect volume:unmount container:die volume:destroy container:destroy",
    )?;
    wait_for_events(
        host,
        "-f label=destination=/data -f label=read/write=true",
        "mount",
    )?;
    docker(host, "volume prune -f")?;
    wait_for_event("volume:prune")
}

#[test]
fn a_container_stays_paused_across_a_daemon_restart() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    run(host, "--name web", SERVER)?;
    wait_for_output(host, "logs web", "up")?;
    ensure_refused(host, "unpause web", "is not paused")?;
    docker(host, "pause web")?;
    docker(host, "kill -s HUP web")?;
    host.kill_daemon()?;
    host.start()?;
    wait_for_states(host, "web", "paused")?;
    let info = host.api().get("/info")?;
    ensure!(
        info["ContainersPaused"] == 1 && info["ContainersRunning"] == 0,
        "{info}"
    );
    ensure_refused(host, "pause web", "is already paused")?;
    ensure_refused(host, "start web", "try unpause instead")?;
    ensure_refused(host, "rm web", "must be unpaused first")?;
    assert_eq!(docker(host, "logs web")?, "up");
    docker(host, "unpause web")?;
    wait_for_output(host, "logs web", "up hup")?;
    docker(host, "pause web")?;
    docker(host, "stop -t 60 web")?;
    wait_for_output(host, "logs web", "up hup term")
}

#[test]
fn containers_are_renamed_removed_and_pruned() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let volumes = || anyhow::Ok(docker(host, "volume ls -q")?.lines().count());
    let id = run(host, "--name one -v /data", SERVER)?;
    docker(host, "rename one two")?;
    run(host, "--name one -v /data", SERVER)?;
    ensure_refused(host, "rename one two", "is already in use by container")?;
    ensure_refused(host, "rename one one", "the same name")?;
    ensure_refused(host, "rename one a/b", "Invalid container name")?;
    host.kill_daemon()?;
    host.start()?;
    wait_for_output(host, "inspect -f {{.Id}} two", &id)?;
    docker(host, "rm -f -v one")?;
    assert_eq!(volumes()?, 1);

    let wrote = run(host, "--name wrote", "head -c 5000 /dev/zero > /file")?;
    docker(
        host,
        &format!("create --name made --label keep {IMAGE} true"),
    )?;
    wait_for_output(host, "wait wrote made", "0 0")?;
    wait_for_output(
        host,
        "container prune -f --filter until=1h",
        "Total reclaimed space: 0B",
    )?;
    let pruned = docker(host, "container prune -f --filter label!=keep")?;
    ensure!(
        pruned.contains(&wrote) && pruned.ends_with("kB"),
        "{pruned}"
    );
    wait_for_output(host, "ps -a --format {{.Names}}", "made two")?;
    wait_for_events(host, "-f type=container -f event=prune", "prune prune")?;
    docker(host, "rm -f two")?;
    assert_eq!(volumes()?, 1);
    Ok(())
}

#[test]
fn auto_remove_works_for_every_kind_of_exit() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    for (program, code) in [("false", 1), ("nope", 127), ("/etc/passwd", 126)] {
        let ran = host.try_docker(&[
            "run", "--rm", "--name", "once", "-v", "/data", IMAGE, program,
        ])?;
        assert_eq!(ran.status.code(), Some(code), "{ran:?}");
    }
    for end in ["stop", "kill", "rm -f"] {
        run(host, "--rm --name once -v /data", SERVER)?;
        wait_for_output(host, "logs once", "up")?;
        docker(host, "restart -t 60 once")?;
        wait_for_output(host, "logs once", "up term up")?;
        docker(host, &format!("{end} once"))?;
    }
    assert_eq!(docker(host, "ps -aq")?, "");
    assert_eq!(docker(host, "volume ls -q")?, "");
    Ok(())
}

#[test]
fn health_is_reset_on_restart() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let script =
        "if [ -e /well ]; then rm /well; else ln -s /bin/true /well; fi; echo up; sleep 1000";
    let line = "run -d --name web --health-interval 50ms --health-retries 1 --health-cmd";
    host.docker_words(line, &["test -e /well", IMAGE, "sh", "-c", script])?;
    for (log, health) in [
        ("up", "healthy"),
        ("up up", "unhealthy"),
        ("up up up", "healthy"),
    ] {
        wait_for_output(host, "logs web", log)?;
        wait_for_output(host, "inspect -f {{.State.Health.Status}} web", health)?;
        docker(host, "restart -t 0 web")?;
    }
    Ok(())
}

#[test]
fn a_manually_stopped_task_is_replaced() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let host = cluster.host("m1");
    Service::named("web").create(&host.api())?;
    let other_than = |old: &str| {
        eventually("another task", DEADLINE, || {
            let tasks = settled(&host.api(), "web", 1, DEADLINE)?;
            let id = tasks[0]
                .pointer("/Status/ContainerStatus/ContainerID")
                .and_then(Value::as_str);
            id.filter(|id| *id != old)
                .map(str::to_owned)
                .context("still the old container")
        })
    };
    let first = other_than("")?;
    ensure_refused(host, &format!("restart {first}"), "is a task of a service")?;
    docker(host, &format!("stop -t 1 {first}"))?;
    ensure_refused(host, &format!("start {first}"), "is a task of a service")?;
    let second = other_than(&first)?;
    docker(host, &format!("rm -f {second}"))?;
    let third = other_than(&second)?;
    docker(host, "container prune -f")?;
    wait_for_output(host, "ps -aq --no-trunc", &third)?;
    docker(host, &format!("pause {third}"))?;
    docker(host, "service rm web")?;
    wait_for_output(host, "ps -aq", "")
}
