//! `service exec`, `cp`, `stats`, `top` and `attach`.

use super::{DEADLINE, ensure_output, shell};
use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, serving, settled, summary};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use hyper::Method;
use serde_json::json;

#[test]
fn any_manager_reaches_any_task() -> Result<()> {
    let story = Story::begin("reaching tasks");
    let cluster = Cluster::builder()
        .managers(2)
        .workers(1)
        .host_args("m1", &["--allow-privileged-services"])
        .start()?;
    let (follower, worker) = (cluster.follower()?, cluster.host("w1"));
    let api = follower.api();
    // A long heartbeat period keeps tasks from being rescheduled when the test machine is busy.
    follower.cli_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    let named = json!("{{.Node.Hostname}}-{{.Task.Slot}}");
    let web = Service::named("web")
        .replicas(2)
        .constraint("node.hostname==w1");
    web.with("/TaskTemplate/ContainerSpec/Hostname", named)
        .create(&api)?;
    Service::named("each")
        .with("/Mode", json!({"Global": {}}))
        .create(&api)?;
    let task = settled(&api, "web", 2, DEADLINE)?.remove(0);
    eventually("a task on each host", DEADLINE, || {
        ensure!(
            serving(&api, "each")?.len() == 3,
            "{}",
            summary(&api, "each")?
        );
        Ok(())
    })?;
    let id = task["ID"].as_str().context("no id")?;
    for manager in cluster.managers() {
        story.step(&format!("exec from {}", manager.name()), || {
            exec(manager, id)
        })?;
    }
    story.step("cp, top and stats", || check_cp_top_and_stats(follower))?;
    story.step("attach", || attach(follower))?;
    story.step("only tasks are reachable, and only from managers", || {
        check_access_limits(follower, worker)
    })?;
    story.step("a node that is down", || {
        follower.cli_words("swarm update --dispatcher-heartbeat 5s", &[])?;
        worker.kill_all()?;
        let exec = format!("! starling service exec {id} true");
        eventually("exec reports that the node is down", DEADLINE, || {
            ensure_output(follower, &exec, "node w1 is down")
        })
    })?;
    cluster.take_down()
}

fn exec(manager: &Host, id: &str) -> Result<()> {
    for (arguments, expected) in [
        ("web.2 hostname", "w1-2"),
        ("web hostname", "w1-1"),
        (&format!("{id} hostname"), "w1-"),
        ("-t each.m2 tty", "/dev/pts/"),
        (
            "-e A=b -w /etc web.1 sh -c 'echo $A$PWD; exit 7' || echo $?",
            "b/etc\n7",
        ),
        (
            "--all each printf hi | sort",
            "each@m1 | hi\neach@m2 | hi\neach@w1 | hi",
        ),
        (
            "--all web sh -c '[ $(hostname) = w1-1 ] || exit 3' || echo $?",
            "web.2@w1 | exit code 3\n3",
        ),
        ("web.9 true || true", "no task of web.9 is running"),
        ("nosuch true || true", "no such task or service"),
    ] {
        ensure_output(
            manager,
            &format!("starling service exec {arguments}"),
            expected,
        )?;
    }
    shell(
        manager,
        "head -c 3000000 /dev/urandom >sent; starling service exec -i web.1 cat <sent | cmp - sent",
    )?;
    ensure_output(
        manager,
        "starling service exec -i web.1 wc -c <sent",
        "3000000",
    )
}

fn check_cp_top_and_stats(manager: &Host) -> Result<()> {
    shell(
        manager,
        "mkdir tree; cp sent tree; chmod 751 tree/sent; ln -s sent tree/link; starling service cp tree web.2:/",
    )?;
    ensure_output(
        manager,
        "starling service exec web.2 stat -Lc '%a %s' /tree/link",
        "751 3000000",
    )?;
    ensure_output(
        manager,
        "starling service cp web.2:/tree back; cmp back/sent sent; readlink back/link",
        "sent",
    )?;
    ensure_output(manager, "! starling service cp web.1:/tree other", "/tree")?;
    ensure_output(
        manager,
        "! starling service cp sent web:/",
        "web has 2 tasks",
    )?;
    ensure_output(manager, "starling service top web.2", "sleep 1000000")?;
    ensure_output(
        manager,
        "starling service top each | grep sleep",
        "each@w1 | ",
    )?;
    let stats = manager.cli_words(
        "service stats --no-stream web each --format",
        &["{{.Name}} {{.PIDs}}"],
    )?;
    ensure!(
        stats.lines().filter(|line| line.ends_with(" 2")).count() == 5,
        "{stats}"
    );
    Ok(())
}

fn attach(manager: &Host) -> Result<()> {
    let api = manager.api();
    let parrot = Service::named("parrot")
        .runs("read word; echo heard $word; exit 4")
        .restarts("none");
    parrot
        .constraint("node.hostname==w1")
        .with("/TaskTemplate/ContainerSpec/OpenStdin", json!(true))
        .create(&api)?;
    settled(&api, "parrot", 1, DEADLINE)?;
    // Input that stays open, as a terminal's does.
    let script = "mkfifo keys; exec 3<>keys; echo hello >&3; starling service attach parrot.1 <&3 || echo $?";
    ensure_output(manager, script, "heard hello\n4")
}

fn check_access_limits(manager: &Host, worker: &Host) -> Result<()> {
    ensure_output(
        worker,
        "! starling service exec web.1 true",
        "not a swarm manager",
    )?;
    let response = worker
        .api()
        .send(Method::GET, "/nodes/m1/engine/_ping", None)?;
    ensure!(response.status == 503, "{}", response.text());
    ensure_output(
        manager,
        "! starling service exec --privileged web.1 true",
        "--allow-privileged-services",
    )?;
    manager.cli_words("service exec --privileged each.m1 true", &[])?;
    let task = shell(worker, "docker ps -ql --no-trunc -f name=web")?;
    let plain = shell(
        worker,
        &format!("docker run -d --network none {IMAGE} sleep 1000"),
    )?;
    let exec = worker.api().post(
        &format!("/containers/{plain}/exec"),
        &json!({"Cmd": ["true"]}),
    )?;
    let exec = exec["Id"].as_str().context("no id")?;
    let privileged = worker.api().post(
        &format!("/containers/{task}/exec"),
        &json!({"Cmd": ["true"], "Privileged": true}),
    )?;
    let privileged = privileged["Id"].as_str().context("no id")?;
    for (method, path, status) in [
        (Method::POST, format!("exec/{privileged}/start"), 403),
        (Method::GET, format!("containers/{task}/json"), 200),
        (Method::POST, format!("containers/{task}/kill"), 403),
        (Method::POST, "containers/create".into(), 403),
        (Method::POST, "build".into(), 403),
        (Method::POST, "grpc".into(), 403),
        (Method::POST, "session".into(), 403),
        (Method::GET, "containers/json".into(), 403),
        (Method::GET, "nodes/m1/engine/_ping".into(), 403),
        (
            Method::GET,
            format!("containers/{plain}/archive?path=/"),
            404,
        ),
        (Method::POST, format!("containers/{plain}/exec"), 404),
        (Method::POST, format!("exec/{exec}/start"), 404),
    ] {
        let reply = manager
            .api()
            .send(method, &format!("/nodes/w1/engine/{path}"), None)?;
        ensure!(
            reply.status == status,
            "{path}: {} {}",
            reply.status,
            reply.text()
        );
    }
    Ok(())
}
