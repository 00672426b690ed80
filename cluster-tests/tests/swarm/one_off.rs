//! `service run` and `service port-forward`, for a deployer. Needs root and Docker's command line.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::{refuses, says, sh};
use cluster_tests::hosts::{Background, Cluster, Host, IMAGE, Story, eventually};
use nix::sys::signal::Signal;
use test_support::DEADLINE;

use super::users::Clients;

const SHOP: &str = "--label com.docker.stack.namespace=shop";
/// Port 7 answers with the length of its input. Port 8 closes its output first, and then stores its input.
const SERVER: &str = "
import socket, threading
def serve(port, answer):
    listener = socket.create_server(('127.0.0.1', port))
    while True:
        with listener.accept()[0] as it: answer(it)
def store(it):
    it.shutdown(socket.SHUT_WR)
    open('/tmp/stored', 'wb').write(it.makefile('rb').read())
threading.Thread(target=serve, args=(8, store)).start()
serve(7, lambda it: it.sendall(b'%d' % len(it.makefile('rb').read())))
";

/// Waits until no one-off task or container is left on these hosts. The first is a manager.
fn nothing_is_left(hosts: &[&Host], limit: std::time::Duration) -> Result<()> {
    eventually("nothing is left", limit, || {
        let tasks = hosts[0].api().get("/tasks")?.to_string();
        ensure!(!tasks.contains("starling.one-off"), "{tasks}");
        for host in hosts {
            let containers = host.cli_words("ps -a --format {{.Names}}", &[])?;
            ensure!(!containers.contains("-run-"), "{containers}");
        }
        Ok(())
    })
}

/// Sends these bytes through a forward, closes that half, and returns the answer.
fn ask(host: &Host, port: u16, bytes: &[u8]) -> Result<String> {
    let mut stream = host.in_network(|| Ok(TcpStream::connect(("127.0.0.1", port))?))?;
    stream.set_read_timeout(Some(DEADLINE))?;
    stream.write_all(bytes)?;
    stream.shutdown(Shutdown::Write)?;
    Ok(std::io::read_to_string(stream)?)
}

/// Starts a one-off task that lasts until it is stopped.
fn console(clients: &Clients<'_>, name: &str) -> Result<Background> {
    let line =
        format!("starling -c ci service run -e NAME={name} shop_web sh /run/secrets/shop_script");
    clients.follow(name, &line, &format!("hello {name}"))
}

#[test]
fn a_deployer_runs_commands_and_forwards_ports_through_a_failover() -> Result<()> {
    let story = Story::begin("one-off tasks");
    let cluster = Cluster::builder().managers(3).workers(1).start()?;
    let [m1, m2, m3, w1] = ["m1", "m2", "m3", "w1"].map(|name| cluster.host(name));
    let dir = cluster.dir().display().to_string();
    let clients = Clients {
        host: w1,
        dir: dir.clone(),
    };
    let ci = format!("starling --config {dir}/config -c ci service");
    let create = format!("starling service create -d --no-resolve-image {SHOP} --stop-signal KILL");
    story.step("a service that crashes", || {
        sh(m1, &format!(
            "starling swarm update --api-port 2376
            starling network create -d overlay {SHOP} shop_net
            echo 'echo hello $NAME; exec sleep 1000' | starling secret create {SHOP} shop_script -
            {create} --name shop_web --network shop_net --secret shop_script -e OF={{{{.Service.Name}}}} \
                --health-cmd false --health-interval 10ms --constraint node.role==worker {IMAGE} false
            {create} --name shop_cache --network shop_net --constraint node.role==manager {IMAGE} nc -ll -p 80 -e echo cached
            {create} --name shop_host --network host --replicas 0 {IMAGE} true"
        ))?;
        eventually("m1 knows all managers", DEADLINE, || {
            ensure!(m1.api().get("/_ping?managers=1")?["Managers"][2].is_object());
            Ok(())
        })?;
        clients.create(m1, "ci", "--role deployer --stack shop")?;
        clients.create(m1, "other", "--role deployer --stack blog")?;
        clients.create(m1, "viewer", "--role viewer")?;
        eventually("the cache answers", DEADLINE, || {
            says(w1, &format!("{ci} exec shop_cache netstat -lt"), ":80")
        })
    })?;
    story.step("a command has its streams, its code and the service's settings", || {
        let script = format!(
            "echo in | {ci} run -i -u 7 -w /tmp shop_web sh -c 'cat; echo $OF $(id -u) $PWD; echo err >&2; exit 7' 2>err || echo $?; cat err"
        );
        let printed = sh(w1, &script)?;
        ensure!(printed == "in\nshop_web 7 /tmp\n7\nerr", "{printed}");
        says(w1, &format!("{ci} run shop_web sh -c 'nc shop_cache 80 -e sh -c \"cat >&2\"' 2>&1"), "cached")?;
        says(w1, &format!("{ci} run -t shop_web tty"), "/dev/pts/")?;
        says(w1, &format!("{ci} run shop_web seq 100000 | wc -l"), "100000")?;
        says(w1, &format!("{ci} run shop_web nothing 2>&1 || echo code $?"), "code 127")
    })?;
    story.step("the rights are those of exec", || {
        refuses(w1, &format!("{ci} run shop_host true"), "the network host")?;
        clients.refused("starling -c other service run shop_web true", "not found")?;
        clients.refused(
            "starling -c viewer service run shop_web true",
            "role deployer",
        )?;
        let mut forward = clients.follow(
            "viewer",
            "starling -c viewer service port-forward shop_cache 80",
            "Forwarding",
        )?;
        ensure!(ask(w1, 80, b"").unwrap_or_default().is_empty());
        ensure!(!forward.ended(DEADLINE)?.success() && forward.output().contains("role deployer"));
        Ok(())
    })?;
    story.step("a killed client leaves nothing", || {
        let client = console(&clients, "killed")?;
        ensure!(!m1.cli_words("service ls", &[])?.contains("-run-"));
        client.signal(Signal::SIGKILL)?;
        nothing_is_left(&[m1, w1], DEADLINE)
    })?;
    story.step("a task that the swarm stops is a failure", || {
        let mut client = console(&clients, "removed")?;
        let tasks = m1.cli_words("stack ps shop --format {{.Name}}", &[])?;
        let job = tasks
            .lines()
            .find(|it| it.contains("-run-"))
            .context("it is not listed")?;
        m1.cli_words("service rm", &[job.trim_end_matches(".1")])?;
        ensure!(!client.ended(DEADLINE)?.success());
        ensure!(
            client.output().contains("the swarm has stopped"),
            "{}",
            client.output()
        );
        Ok(())
    })?;
    let forward = |name: &str, ports: &str| {
        clients.follow(
            name,
            &format!("starling -c boss service port-forward echo {ports}"),
            "Forwarding",
        )
    };
    let _lengths = story.step("a forward reaches loopback, and passes half-closes on", || {
        let mut line = String::from("service create -d --no-resolve-image --name echo --constraint node.hostname==m1");
        for path in super::standbys::program_directories() {
            line += &format!(" --mount type=bind,src={path},dst={path},ro");
        }
        m1.cli_words(&format!("{line} --stop-signal KILL {IMAGE} /usr/bin/python3 -c"), &[SERVER])?;
        clients.create(m1, "boss", "--role admin")?;
        eventually("it runs", DEADLINE, || m1.cli_words("service exec echo true", &[]))?;
        let (lengths, _store) = (forward("lengths", "7")?, forward("store", "9:8")?);
        eventually("it listens", DEADLINE, || {
            ensure!(ask(w1, 7, &vec![1; 3_000_000])? == "3000000", "{}", lengths.output());
            Ok(())
        })?;
        let mut stream = w1.in_network(|| Ok(TcpStream::connect(("127.0.0.1", 9))?))?;
        stream.set_read_timeout(Some(DEADLINE))?;
        ensure!(stream.read(&mut [0])? == 0);
        stream.write_all(b"after its end")?;
        drop(stream);
        eventually("it is stored", DEADLINE, || says(m1, "starling service exec echo cat /tmp/stored", "after its end"))?;
        let audit = m1.cli_words("audit", &[])?;
        for words in [["ci", "service.run", "shop_web"], ["ci", "task.attach", "shop_web-run-"], ["boss", "container.forward", "echo.1."], ["container.forward", "echo.1.", ":8"]] {
            let mut lines = audit.lines();
            lines.find(|line| words.iter().all(|it| line.contains(it))).with_context(|| audit.clone())?;
        }
        m1.cli_words("service update -d --constraint-rm node.hostname==m1 --constraint-add node.role==manager echo", &[])?;
        Ok(lengths)
    })?;
    story.step(
        "the leader fails, with the task and the clients' connections",
        || {
            let mut client = console(&clients, "cut")?;
            m1.crash()?;
            eventually("a new connection works", DEADLINE, || {
                ensure!(ask(w1, 7, b"again")? == "5");
                Ok(())
            })?;
            ensure!(!client.ended(DEADLINE)?.success(), "{}", client.output());
            nothing_is_left(&[m2, m3, w1], DEADLINE)
        },
    )?;
    story.end("passed");
    cluster.take_down()
}

#[test]
#[ignore = "scripts/slow one-off"]
fn clients_that_vanish_at_any_moment_leave_nothing() -> Result<()> {
    let cluster = Cluster::builder().workers(1).start()?;
    let [m1, w1] = ["m1", "w1"].map(|name| cluster.host(name));
    let starling = m1.binary()?.display().to_string();
    let create = "service create -d --no-resolve-image --name web --replicas 0 --constraint node.role==worker";
    m1.cli_words(&format!("{create} {IMAGE} true"), &[])?;
    let start = |name: &str| {
        m1.follow(
            name,
            &[
                &starling,
                "service",
                "run",
                "web",
                "sh",
                "-c",
                "echo up; sleep 1000",
            ],
        )
    };
    let running = |name: &str| {
        let client = start(name)?;
        eventually("it runs", DEADLINE, || {
            client
                .output()
                .contains("up")
                .then_some(())
                .context("no output")
        })?;
        anyhow::Ok(client)
    };
    let mut orphan = running("restart")?;
    w1.kill_daemon()?;
    w1.start()?;
    ensure!(!orphan.ended(DEADLINE)?.success());
    nothing_is_left(&[m1, w1], DEADLINE)?;
    // A slow reader of the output keeps its task, and a silent client, as behind a lost network, does not.
    let script = format!("'{starling}' service run web seq 1000000 | (sleep 35; wc -l)");
    let (mut slow, silent) = (
        m1.follow("slow", &["sh", "-c", &script])?,
        running("silent")?,
    );
    silent.signal(Signal::SIGSTOP)?;
    for number in 0..100 {
        let client = start("killed")?;
        std::thread::sleep(std::time::Duration::from_millis(number * 5));
        client.signal(Signal::SIGKILL)?;
    }
    nothing_is_left(&[m1, w1], std::time::Duration::from_secs(60))?;
    silent.signal(Signal::SIGKILL)?;
    ensure!(
        slow.ended(DEADLINE)?.success() && slow.output().trim() == "1000000",
        "{}",
        slow.output()
    );
    cluster.take_down()
}
