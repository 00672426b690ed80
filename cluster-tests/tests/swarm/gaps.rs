//! Clients wait while a service has no task, and reach its old tasks while an update fails. Needs root.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::packets::{Inside, insides};
use cluster_tests::hosts::service::{ids, running};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use test_support::DEADLINE;

/// Longer than a request may wait in a queue.
const PATIENCE: Duration = Duration::from_secs(40);
/// The pause between two requests of one way. They do not wait for one another.
const PAUSE: Duration = Duration::from_millis(100);
const WAYS: &str = "-p 8080:8000 --label starling.route=http://shop.test,port=8000";
/// Only its first start is quick. The shell is the first process, so it ignores SIGTERM.
const SLOW_SERVER: &str = "[ -e /data/index.html ] && sleep 3; echo hello >/data/index.html; httpd -f -p 8000 -h /data; :";

pub(super) fn ask(address: SocketAddr) -> Result<()> {
    let mut stream = TcpStream::connect_timeout(&address, PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(b"GET / HTTP/1.0\r\nHost: shop.test\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    ensure!(answer.ends_with("hello\n"), "{answer:?}");
    Ok(())
}

/// Sends requests until `is_over`, and returns the longest time that one took. Fails if any has failed.
pub(super) fn visit(address: SocketAddr, is_over: &AtomicBool) -> Result<Duration> {
    let outcomes = std::thread::scope(|scope| {
        let mut requests = Vec::new();
        while !is_over.load(Ordering::Relaxed) {
            let began = Instant::now();
            requests.push(scope.spawn(move || ask(address).map(|()| began.elapsed())));
            std::thread::sleep(PAUSE);
        }
        Vec::from_iter(requests.into_iter().map(|it| it.join().expect("no panic")))
    });
    let (all, failed) = (
        outcomes.len(),
        outcomes.iter().filter(|it| it.is_err()).count(),
    );
    let times = outcomes.into_iter().collect::<Result<Vec<_>>>();
    let times = times.with_context(|| format!("{failed} of {all} requests to {address} failed"))?;
    times.into_iter().max().context("nothing was asked")
}

/// Creates the network `back`, and the first task of this manager on it.
pub(super) fn client_on(host: &Host) -> Result<Inside> {
    host.cli_words("network create -d overlay back", &[])?;
    let place = format!("--constraint node.hostname=={}", host.name());
    let create = format!("service create --network back --name client {place} {IMAGE}");
    host.cli_words(&create, &["sleep", "1000000"])?;
    insides(host)?.pop().context("no client")
}

/// The route, the published port and the virtual IP of `web`, once each answers.
fn ways(cluster: &Cluster, client: &Inside) -> Result<[SocketAddr; 3]> {
    let virtual_ip = client.look_up("web")?.pop_first().context("no address")?;
    let virtual_ip = SocketAddr::new(virtual_ip, 8000);
    let m1 = cluster.host("m1").address();
    let [route, port] = [80, 8080].map(|port| SocketAddr::new(m1.into(), port));
    eventually("each way leads to the task", DEADLINE, || {
        cluster.in_outside_network(|| ask(route).and(ask(port)))?;
        client.run(|| ask(virtual_ip))
    })?;
    Ok([route, port, virtual_ip])
}

#[test]
fn an_update_or_a_move_of_one_replica_with_a_volume_fails_no_request() -> Result<()> {
    let cluster = Cluster::builder().managers(1).workers(2).start()?;
    let m1 = cluster.host("m1");
    m1.cli_words("node update --availability pause w2", &[])?;
    let client = client_on(m1)?;
    let web = format!(
        "service create --network back --name web --constraint node.role==worker --mount src=data,dst=/data \
         --stop-grace-period 2s {WAYS} {IMAGE} sh -c"
    );
    m1.cli_words(&web, &[SLOW_SERVER])?;
    m1.cli_words("node activate w2", &[])?;
    let [route, port, virtual_ip] = ways(&cluster, &client)?;

    let (old, is_over) = (ids(&running(&m1.api(), "web")?), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let visitors = [
            scope.spawn(|| cluster.in_outside_network(|| visit(route, &is_over))),
            scope.spawn(|| cluster.in_outside_network(|| visit(port, &is_over))),
            scope.spawn(|| client.run(|| visit(virtual_ip, &is_over))),
        ];
        let updated = (m1.cli_words("service update -f web", &[]))
            .and_then(|_| m1.cli_words("volume move data w2", &[]));
        is_over.store(true, Ordering::Relaxed);
        for visitor in visitors {
            let longest = visitor.join().expect("no panic")?;
            ensure!(longest > Duration::from_secs(3), "there was no gap");
        }
        updated
    })?;
    ensure!(old.is_disjoint(&ids(&running(&m1.api(), "web")?)));

    m1.cli_words("service scale web=0", &[])?;
    eventually("a stopped service is refused at once", DEADLINE, || {
        let began = Instant::now();
        for address in [route, port] {
            ensure!(cluster.in_outside_network(|| ask(address)).is_err());
        }
        ensure!(client.run(|| ask(virtual_ip)).is_err());
        ensure!(
            began.elapsed() < PATIENCE / 4,
            "it took {:?}",
            began.elapsed()
        );
        Ok(())
    })
}

#[test]
fn requests_after_the_loss_of_a_host_wait_for_the_failover() -> Result<()> {
    let cluster = Cluster::builder().managers(1).workers(2).start()?;
    let m1 = cluster.host("m1");
    let client = client_on(m1)?;
    let web = format!(
        "service create --network back --name web --constraint node.role==worker --mount src=data,dst=/data \
         --label starling.standby=sync=write,failover=auto {WAYS} {IMAGE} sh -c"
    );
    m1.cli_words(&web, &[SLOW_SERVER])?;
    let [route, port, virtual_ip] = ways(&cluster, &client)?;
    let primary = eventually("the standby is in step", DEADLINE, || {
        let claim = &m1.api().get("/volumes?claims=1")?["Starling"]["Claims"][0];
        ensure!(claim["Standbys"]["Members"][0]["InStep"] == true, "{claim}");
        Ok(cluster.host(claim["Host"].as_str().context("no host")?))
    })?;
    primary.crash()?;
    std::thread::scope(|scope| {
        let requests = [
            scope.spawn(|| cluster.in_outside_network(|| ask(route)).context("route")),
            scope.spawn(|| cluster.in_outside_network(|| ask(port)).context("port")),
            scope.spawn(|| client.run(|| ask(virtual_ip)).context("virtual IP")),
        ];
        (requests.into_iter()).try_for_each(|it| it.join().expect("no panic"))
    })
}

#[test]
fn old_tasks_stay_reachable_while_an_update_of_their_ports_fails() -> Result<()> {
    let cluster = Cluster::builder().managers(1).start()?;
    let m1 = cluster.host("m1");
    let server = "echo hello >/tmp/index.html; exec httpd -f -p 8000 -h /tmp";
    let label = "starling.route=http://shop.test,port=8000";
    for (name, old, new, port) in [
        (
            "target",
            "-p 8080:8000".to_owned(),
            "--publish-rm 8000 --publish-add 8080:8001".to_owned(),
            8080,
        ),
        (
            "route",
            format!("--label {label}"),
            "--label-rm starling.route --publish-add 8081:8001".to_owned(),
            80,
        ),
        (
            "port",
            "-p 8082:8000".to_owned(),
            "--publish-rm 8000 --label-add starling.route=http://new.test,port=8001".to_owned(),
            8082,
        ),
    ] {
        let create = format!("service create --name {name} --update-order start-first {old}");
        m1.cli_words(&format!("{create} {IMAGE} sh -c"), &[server])?;
        let address = SocketAddr::new(m1.address().into(), port);
        let answers = || cluster.in_outside_network(|| ask(address));
        eventually("it answers", DEADLINE, answers)?;
        m1.cli_refuses(
            &format!("service update {new} --entrypoint /missing {name}"),
            &[],
        )?;
        answers().with_context(|| format!("the old task of {name}"))?;
    }
    Ok(())
}
