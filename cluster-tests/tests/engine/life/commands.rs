//! Each command, with what it refuses.

use super::{DEADLINE, SERVER, docker, one_host, prints, refuses, run, states};
use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, settled};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use serde_json::Value;

fn events(host: &Host, filters: &str, expected: &str) -> Result<()> {
    let line = format!("events --since 1 --until 1ms --format {{{{.Action}}}} {filters}");
    prints(host, &line, expected)
}

fn status(host: &Host, path: &str) -> Result<u16> {
    let reply = host
        .api()
        .send("POST".parse()?, &format!("/containers/{path}"), None)?;
    Ok(reply.status)
}

#[test]
fn a_container_runs_again_and_again() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    run(host, "--name web --label tier=front", SERVER)?;
    prints(host, "logs web", "up")?;
    assert_eq!(status(host, "web/start")?, 304);
    refuses(host, "rm web", "container is running: stop the container")?;
    refuses(host, "kill -s NOPE web", "invalid signal: NOPE")?;
    docker(host, "kill -s HUP web")?;
    prints(host, "logs web", "up hup")?;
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
    prints(host, "logs web", "up hup term up")?;
    docker(host, "restart -t 60 web")?;
    prints(host, "logs web", "up hup term up term up")?;
    docker(host, "kill web")?;
    assert_eq!(docker(host, "inspect -f {{.State.ExitCode}} web")?, "137");
    docker(host, "rm web")?;
    let life = "create start kill kill die stop start kill die stop start restart kill die destroy";
    events(host, "-f container=web", life)?;
    events(host, "-f label=tier=front -f event=stop", "stop stop")?;
    events(
        host,
        &format!("-f image={IMAGE} -f event=destroy"),
        "destroy",
    )?;
    events(host, "-f label=tier=back", "")
}

#[test]
fn events_of_all_kinds_come_in_their_order() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let words = "docker events --since 1 --format {{.Type}}:{{.Action}}";
    let listener = host.follow("events", &words.split(' ').collect::<Vec<_>>())?;
    let hears = |expected: &str| {
        eventually(expected, DEADLINE, || {
            match listener.output().replace('\n', " ") {
                heard if heard.contains(expected) => Ok(()),
                heard => Err(heard),
            }
        })
    };
    hears("image:import")?;
    run(host, "--rm -v /data", "true")?;
    hears(
        "volume:create container:create volume:mount network:connect container:start \
         network:disconnect volume:unmount container:die volume:destroy container:destroy",
    )?;
    events(
        host,
        "-f label=destination=/data -f label=read/write=true",
        "mount",
    )?;
    docker(host, "volume prune -f")?;
    hears("volume:prune")
}

#[test]
fn a_paused_container_stands_still_also_under_the_next_daemon() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    run(host, "--name web", SERVER)?;
    prints(host, "logs web", "up")?;
    refuses(host, "unpause web", "is not paused")?;
    docker(host, "pause web")?;
    docker(host, "kill -s HUP web")?;
    host.kill_daemon()?;
    host.start()?;
    states(host, "web", "paused")?;
    let info = host.api().get("/info")?;
    ensure!(
        info["ContainersPaused"] == 1 && info["ContainersRunning"] == 0,
        "{info}"
    );
    refuses(host, "pause web", "is already paused")?;
    refuses(host, "start web", "try unpause instead")?;
    refuses(host, "rm web", "must be unpaused first")?;
    assert_eq!(docker(host, "logs web")?, "up");
    docker(host, "unpause web")?;
    prints(host, "logs web", "up hup")?;
    docker(host, "pause web")?;
    docker(host, "stop -t 60 web")?;
    prints(host, "logs web", "up hup term")
}

#[test]
fn containers_are_renamed_removed_and_pruned() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let volumes = || anyhow::Ok(docker(host, "volume ls -q")?.lines().count());
    let id = run(host, "--name one -v /data", SERVER)?;
    docker(host, "rename one two")?;
    run(host, "--name one -v /data", SERVER)?;
    refuses(host, "rename one two", "is already in use by container")?;
    refuses(host, "rename one one", "the same name")?;
    refuses(host, "rename one a/b", "Invalid container name")?;
    host.kill_daemon()?;
    host.start()?;
    prints(host, "inspect -f {{.Id}} two", &id)?;
    docker(host, "rm -f -v one")?;
    assert_eq!(volumes()?, 1);

    let wrote = run(host, "--name wrote", "head -c 5000 /dev/zero > /file")?;
    docker(
        host,
        &format!("create --name made --label keep {IMAGE} true"),
    )?;
    prints(host, "wait wrote made", "0 0")?;
    prints(
        host,
        "container prune -f --filter until=1h",
        "Total reclaimed space: 0B",
    )?;
    let pruned = docker(host, "container prune -f --filter label!=keep")?;
    ensure!(
        pruned.contains(&wrote) && pruned.ends_with("kB"),
        "{pruned}"
    );
    prints(host, "ps -a --format {{.Names}}", "made two")?;
    events(host, "-f type=container -f event=prune", "prune prune")?;
    docker(host, "rm -f two")?;
    assert_eq!(volumes()?, 1);
    Ok(())
}

#[test]
fn a_container_removes_itself_however_it_ends() -> Result<()> {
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
        prints(host, "logs once", "up")?;
        docker(host, "restart -t 60 once")?;
        prints(host, "logs once", "up term up")?;
        docker(host, &format!("{end} once"))?;
    }
    assert_eq!(docker(host, "ps -aq")?, "");
    assert_eq!(docker(host, "volume ls -q")?, "");
    Ok(())
}

#[test]
fn each_run_has_its_own_health() -> Result<()> {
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
        prints(host, "logs web", log)?;
        prints(host, "inspect -f {{.State.Health.Status}} web", health)?;
        docker(host, "restart -t 0 web")?;
    }
    Ok(())
}

#[test]
fn a_task_that_is_ended_by_hand_is_replaced() -> Result<()> {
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
                .context("the old one")
        })
    };
    let first = other_than("")?;
    refuses(host, &format!("restart {first}"), "is a task of a service")?;
    docker(host, &format!("stop -t 1 {first}"))?;
    refuses(host, &format!("start {first}"), "is a task of a service")?;
    let second = other_than(&first)?;
    docker(host, &format!("rm -f {second}"))?;
    let third = other_than(&second)?;
    docker(host, "container prune -f")?;
    prints(host, "ps -aq --no-trunc", &third)?;
    docker(host, &format!("pause {third}"))?;
    docker(host, "service rm web")?;
    prints(host, "ps -aq", "")
}
