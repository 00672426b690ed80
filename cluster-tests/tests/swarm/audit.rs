//! The audit logs and the monitor socket. Needs root.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, settled};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::json;
use test_support::DEADLINE;

/// The value of a variable, which neither a record nor a monitor may show.
const HIDDEN: &str = "hunter2";
const SOCKET: &str = "/var/run/docker.sock";

fn records(host: &Host, flags: &str) -> Result<String> {
    let format = "{{.User}} {{.Action}} {{.Object}}{{if .Refused}} refused{{end}}";
    host.cli_words(&format!("audit {flags} --format"), &[format])
}

fn ensure_once(text: &str, start: &str) -> Result<()> {
    let count = text.lines().filter(|it| it.starts_with(start)).count();
    ensure!(count == 1, "{count} times {start:?} in:\n{text}");
    Ok(())
}

fn container_of(host: &Host, service: &str) -> Result<String> {
    eventually("the task has a container", DEADLINE, || {
        let id = host.docker_words(&format!("ps -q --filter name={service}"), &[])?;
        ensure!(id.lines().count() == 1, "{id}");
        Ok(id.trim().to_owned())
    })
}

fn deployer(cluster: &Cluster) -> Result<()> {
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    let (dir, starling) = (cluster.dir().display(), worker.binary()?.display());
    let run = |line: &str| -> Result<()> {
        let line = format!("{starling} --config {dir}/config {line}");
        let output = worker.exec(&Vec::from_iter(line.split(' ')))?;
        ensure!(output.status.success(), "{line}: {output:?}");
        Ok(())
    };
    manager.cli_words("swarm update --api-port 2376", &[])?;
    let create = format!(
        "user create ci --role deployer --stack shop --address {} --output {dir}/ci.tar",
        manager.address()
    );
    manager.cli_words(&create, &[])?;
    run(&format!("context import ci {dir}/ci.tar"))?;
    eventually("the manager listens", DEADLINE, || run("-c ci service ls"))?;
    let flags = "-d --no-resolve-image --label com.docker.stack.namespace=shop --constraint node.role==worker";
    run(&format!(
        "-c ci service create {flags} --name shop_db {IMAGE} sleep 1000"
    ))?;
    settled(&manager.api(), "shop_db", 1, DEADLINE)?;
    run("-c ci service exec shop_db true")?;
    for refused in ["service exec --privileged shop_db true", "audit"] {
        ensure!(run(&format!("-c ci {refused}")).is_err(), "{refused}");
    }
    let history = manager.cli_words("service history shop_db --format {{.User}}", &[])?;
    ensure!(history.trim() == "ci", "{history}");
    let log = records(manager, "")?;
    for record in [
        "root user.create ci",
        "ci service.create shop_db",
        "ci container.exec shop_db.1.",
    ] {
        ensure_once(&log, record)?;
    }
    ensure_once(
        &records(worker, "--user ci")?,
        "ci container.exec shop_db.1.",
    )?;
    let local = records(manager, "--local --user ci")?;
    let refused = local.lines().filter(|it| it.ends_with(" refused"));
    let actions = Vec::from_iter(refused.filter_map(|it| it.split(' ').nth(1)));
    ensure!(actions == ["container.exec", "system.audit"], "{local}");
    Ok(())
}

#[test]
fn writes_and_execs_are_recorded_with_their_user() -> Result<()> {
    let story = Story::begin("audit");
    let cluster = Cluster::builder().managers(3).workers(1).start()?;
    let (leader, follower) = (cluster.leader()?, cluster.follower()?);
    let worker = cluster.host("w1");
    story.step("changes are in the log, the history and the events", || {
        let create = format!(
            "service create -d --no-resolve-image --name web --constraint node.role==worker -e KEY={HIDDEN} {IMAGE} sh -c"
        );
        follower.docker_words(&create, &[RUN_UNTIL_STOPPED])?;
        settled(&follower.api(), "web", 1, DEADLINE)?;
        let history = leader.cli_words("service history web --format {{.User}}", &[])?;
        ensure!(history.trim() == "root", "{history}");
        let events = "events --since 1 --until 0s --filter type=service --filter label=user=root";
        // Docker's client rounds the end down to a second.
        eventually("the event names its user", DEADLINE, || {
            let events = leader.docker_words(events, &[])?;
            ensure!(events.contains("service create"), "{events}");
            Ok(())
        })?;
        ensure_once(&records(leader, "")?, "root service.create web")
    })?;
    story.step(
        "an exec is in the logs of the cluster and of the worker",
        || {
            follower.cli_words("service exec web echo", &[HIDDEN])?;
            ensure_once(&records(leader, "")?, "root container.exec web.1.")?;
            ensure_once(&records(worker, "")?, "root container.exec web.1.")
        },
    )?;
    story.step(
        "a worker's own containers are in its log and its events",
        || {
            let events = worker.follow("events", &["docker", "events", "-f", "type=audit"])?;
            eventually("the event arrives", DEADLINE, || {
                worker.docker_words("volume rm -f gone", &[])?;
                let seen = events.output();
                ensure!(
                    seen.contains("audit volume.remove gone (user=root)"),
                    "{seen}"
                );
                Ok(())
            })?;
            worker.docker_words(&format!("run --name own -e KEY={HIDDEN} {IMAGE} true"), &[])?;
            worker.kill_daemon()?;
            worker.start()?;
            let local = records(worker, "--local --since 1h --user root")?;
            ensure!(!local.contains(HIDDEN), "{local}");
            ensure_once(&local, "root container.create own")?;
            ensure_once(&local, "root container.start own")
        },
    )?;
    story.step("a deployer is named, also when it is refused", || {
        deployer(&cluster)
    })?;
    story.step("the next leader has the same log", || {
        let before = records(leader, "")?;
        leader.kill_daemon()?;
        follower.docker_words("service rm web", &[])?;
        let after = records(follower, "")?;
        ensure!(
            after.starts_with(&before) && !after.contains(HIDDEN),
            "{after}"
        );
        ensure_once(&after, "root service.remove web")
    })?;
    story.end("recorded");
    Ok(())
}

#[test]
fn a_task_on_a_worker_watches_the_cluster_through_its_monitor_socket() -> Result<()> {
    let story = Story::begin("monitor socket");
    let cluster = Cluster::builder().managers(3).workers(1);
    let cluster = cluster
        .host_args("w1", &["--userns-remap", "default"])
        .start()?;
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    let client = format!("/starling -H unix://{SOCKET}");
    let inside = |host: &Host| -> Result<String> {
        Ok(format!("exec {} {client}", container_of(host, "s_proxy")?))
    };
    story.step("Docker's client deploys and updates it", || {
        let service = json!({
            "image": IMAGE,
            "command": ["sh", "-c", RUN_UNTIL_STOPPED],
            "user": "1000",
            "read_only": true,
            "environment": {"KEY": HIDDEN},
            "labels": {"starling.monitor-socket": SOCKET},
            "volumes": [format!("{}:/starling:ro", worker.binary()?.display())],
            "deploy": {"mode": "global"},
        });
        let file = cluster.dir().join("stack.yaml");
        fs::write(
            &file,
            json!({"version": "3.8", "services": {"proxy": service}}).to_string(),
        )?;
        let file = file.to_str().context("a path")?;
        manager.docker_words("stack deploy -d --resolve-image never -c", &[file, "s"])?;
        manager.docker_words("service update -d --label-add a=b s_proxy", &[])?;
        let wrong = "service update -d --monitor-socket docker.sock s_proxy";
        let refusal = manager.cli_refuses(wrong, &[])?;
        ensure!(refusal.contains("absolute path"), "{refusal}");
        Ok(())
    })?;
    story.step("tasks read without variables, and cannot write", || {
        for host in [manager, worker] {
            let inside = inside(host)?;
            // The raw response, because the CLI's tables would hide variables anyway.
            let get = format!(
                r"(printf 'GET /services HTTP/1.0\r\n\r\n'; until grep -q Spec /dev/shm/out; do sleep 0.1; done) | {client} system dial-stdio >/dev/shm/out; cat /dev/shm/out"
            );
            let exec = format!("exec {} timeout 20 sh -c", container_of(host, "s_proxy")?);
            let services = host.docker_words(&exec, &[&get])?;
            ensure!(services.contains(IMAGE) && !services.contains(HIDDEN), "{services}");
            host.docker_refuses(&format!("{inside} service rm s_proxy"), &[])?;
            host.docker_refuses(&format!("{inside} audit"), &[])?;
        }
        let refusals = records(manager, "--local")?;
        ensure!(
            refusals.contains("(monitor) service.remove s_proxy refused"),
            "{refusals}"
        );
        let directory = worker.exec(&["stat", "-c", "%a %u", "/run/starling/monitor"])?;
        ensure!(directory.stdout == b"700 0\n", "{directory:?}");
        let logs = fs::metadata(manager.dir().join("data/audit"))?;
        ensure!(logs.permissions().mode() & 0o777 == 0o700);
        Ok(())
    })?;
    let inside = inside(worker)?;
    let follows_events = |manager: &Host, name: &str| {
        let follow = format!("docker {inside} events --since 1 -f type=service");
        let events = worker.follow(name, &Vec::from_iter(follow.split(' ')))?;
        let create = format!("service create -d --no-resolve-image --replicas 0 --name {name}");
        manager.docker_words(&create, &[IMAGE])?;
        eventually("the event arrives", DEADLINE, || {
            let seen = events.output();
            ensure!(seen.contains(&format!("name={name}")), "{seen}");
            Ok(())
        })
    };
    let lists_services = || {
        eventually("the socket works", DEADLINE, || {
            let names = worker.docker_words(&format!("{inside} service ls"), &[])?;
            ensure!(names.contains("s_proxy"), "{names}");
            Ok(())
        })
    };
    story.step("it follows events", || follows_events(manager, "first"))?;
    story.step("the same container outlives its daemon", || {
        for end in [Host::stop_daemon, Host::kill_daemon] {
            end(worker)?;
            worker.start()?;
            lists_services()?;
        }
        Ok(())
    })?;
    story.step("and the leader", || {
        let (leader, follower) = (cluster.leader()?, cluster.follower()?);
        leader.kill_daemon()?;
        follower.docker_words("service rm first", &[])?;
        lists_services()?;
        follows_events(follower, "second")
    })?;
    story.step("an update takes the socket away", || {
        let manager = cluster.leader()?;
        let update = "service update -d --update-parallelism 0 s_proxy --monitor-socket";
        manager.cli_words(update, &[""])?;
        eventually("the next task has no socket", DEADLINE, || {
            let id = container_of(worker, "s_proxy")?;
            worker.docker_words(&format!("exec {id} test ! -e {SOCKET}"), &[])
        })
    })?;
    story.end("watched");
    Ok(())
}
