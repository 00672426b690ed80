//! What output commit costs, beside writers that wait, a plain stack, and PostgreSQL's own synchronous replica.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cluster_tests::hosts::manual::REPOSITORY;
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Cluster, Host, eventually};
use test_support::DEADLINE;

use super::Shop;
use crate::standbys::sync::costs::{cpu_of, delay};

const FILE: &str = r#"
x-common: &common
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 200ms}, restart_policy: {delay: 300ms}}
services:
  web:
    <<: *common
    image: shop
    command: /usr/bin/python3 /orders.py
    ports: ["808N:80"]
    volumes: ["files:/data"]
    deploy: {restart_policy: {delay: 300ms}, labels: {starling.route: "http://STACK.test,port=80"}}
    EXIT
  db:
    <<: *common
    image: postgres:17
    environment: {POSTGRES_PASSWORD: none}
    ports: ["543N:5432"]
    volumes: ["data:/var/lib/postgresql/data"]
    command: sh -c 'sed "s/host all all all md5/host all all all trust\\nhost replication all all trust/; s/^exec postgres/& OPTIONS/" /bin/serve | sh -e'
volumes: {data: {}, files: {}}
"#;
const REPLICA: &str = "until pg_basebackup -h db -c fast -R -D $PGDATA; do sleep 1; done; chmod 700 $PGDATA; exec postgres";
const STACKS: [&str; 4] = ["gate", "waits", "plain", "replica"];
/// The requests whose median counts.
const TRIES: usize = 7;

/// A visitor's connection to one of the [`STACKS`].
struct Visitor(BufReader<TcpStream>);

impl Visitor {
    fn of(cluster: &Cluster, stack: usize) -> Result<Visitor> {
        let address = (cluster.host("w1").address(), 8080 + stack as u16);
        let stream = cluster.in_outside_network(|| Ok(TcpStream::connect(address)?))?;
        stream.set_read_timeout(Some(4 * DEADLINE))?;
        Ok(Visitor(BufReader::new(stream)))
    }

    fn get(&mut self, work: &str) -> Result<Vec<u8>> {
        (self.0.get_mut()).write_all(format!("GET /{work} HTTP/1.1\r\n\r\n").as_bytes())?;
        let head = Result::<Vec<_>, _>::from_iter(self.0.by_ref().lines().take(3))?;
        let length = head
            .get(1)
            .and_then(|it| it.strip_prefix("Content-Length: "));
        let mut body = vec![0; length.context("no answer")?.parse()?];
        self.0.read_exact(&mut body)?;
        Ok(body)
    }

    fn median_millis(&mut self, work: &str) -> Result<f64> {
        let mut times = Vec::new();
        for _ in 0..TRIES {
            let began = Instant::now();
            self.get(work)?;
            times.push(began.elapsed());
        }
        times.sort();
        Ok(times[TRIES / 2].as_secs_f64() * 1e3)
    }
}

fn row(title: &str, stacks: &[usize], mut measure: impl FnMut(usize) -> Result<f64>) -> Result<()> {
    let cells = stacks
        .iter()
        .map(|it| Ok(format!("{} {:.2}", STACKS[*it], measure(*it)?)));
    println!(
        "{title}: {}",
        Result::<Vec<_>>::from_iter(cells)?.join(", ")
    );
    Ok(())
}

/// Four clients of a stack's database on another host, whose transactions have five statements.
fn outside_clients(cluster: &Cluster, stack: usize) -> Result<f64> {
    let script = format!(
        "printf '%s;\\n' begin 'select 1' 'insert into numbers values (3)' 'select 1' commit >transaction.sql
        pgbench -n -c 4 -T 8 -f transaction.sql -h {} -p 543{stack} -U postgres postgres | sed -n 's/^tps = \\([0-9.]*\\).*/\\1/p'",
        cluster.host("w1").address()
    );
    Ok(sh(cluster.host("m1"), &script)?.trim().parse()?)
}

fn deploy(shop: &Shop<'_>, primary: &Host) -> Result<()> {
    for host in [shop.cluster.host("m1"), primary, shop.cluster.host("w2")] {
        sh(
            host,
            &format!(
                "'{REPOSITORY}/scripts/lib/postgres-image' '{}' python /usr/bin/tar; rm -r postgres-image",
                host.binary()?.display()
            ),
        )?;
    }
    shop.reader
        .sh("starling node update --availability pause w2")?;
    for (number, name) in STACKS.into_iter().enumerate() {
        let file = (FILE.replace("N:", &format!("{number}:")))
            .replace("STACK", name)
            .replace(
                "EXIT",
                if name == "waits" {
                    "cap_add: [NET_ADMIN]"
                } else {
                    ""
                },
            )
            .replace(
                "OPTIONS",
                if name == "replica" {
                    "-c synchronous_standby_names=walreceiver"
                } else {
                    ""
                },
            );
        fs::write(shop.reader.dir().join("compose.yaml"), file)?;
        let flag = if number < 2 { "--protect" } else { "" };
        (shop.reader).sh(&format!(
            "starling stack deploy -d --resolve-image never {flag} {name}"
        ))?;
        eventually("it answers", 2 * DEADLINE, || {
            Visitor::of(shop.cluster, number)?.get("nothing")
        })?;
    }
    shop.reader.sh(&format!(
        "starling node update --availability active w2
        starling service create -d --name copy --no-resolve-image --constraint node.hostname==w2 --network replica_default postgres:17 sh -c '{REPLICA}'"
    ))?;
    shop.reports("gate_data", "true")?;
    eventually("all are in step", DEADLINE, || {
        shop.reader
            .sh("test $(starling volume ls | grep -c ' in step on') = 4")
    })?;
    Visitor::of(shop.cluster, 3)?.get("commits").map(drop)
}

#[test]
#[ignore = "scripts/bench output-commit"]
fn answers_beside_waits_and_a_replica() -> Result<()> {
    let cluster = Shop::cluster()?;
    let (shop, [primary, standby]) = (
        Shop::new(&cluster)?,
        ["w1", "w2"].map(|it| cluster.host(it)),
    );
    deploy(&shop, primary)?;
    let visitor = |stack| Visitor::of(&cluster, stack);
    for work in ["files", "sqlite", "files", "sqlite"] {
        row(&format!("CPU seconds of {work}"), &[0, 1, 2], |stack| {
            let (mut visitor, before) = (visitor(stack)?, cpu_of(&[primary, standby])?);
            let own: f64 = String::from_utf8(visitor.get(work)?)?.parse()?;
            Ok(own
                + if stack < 2 {
                    cpu_of(&[primary, standby])? - before
                } else {
                    0.0
                })
        })?;
    }
    row(
        "requests a second through a route, without a writer",
        &[0, 2, 0, 2, 0, 2],
        |stack| {
            let (name, address) = (STACKS[stack], primary.address());
            let load =
                format!("wrk -t 1 -c 8 -d 4 -H 'Host: {name}.test' http://{address}/nothing");
            let said = sh(cluster.host("m1"), &load)?;
            let rate = said
                .split_once("Requests/sec:")
                .filter(|_| !said.contains("Non-2xx"));
            Ok(rate
                .and_then(|it| it.1.split_whitespace().next())
                .with_context(|| said.clone())?
                .parse()?)
        },
    )?;
    for millis in [0, 1, 40] {
        delay(standby, primary, millis, || {
            let time = |stack, work| visitor(stack)?.median_millis(work);
            row(
                &format!("{millis} ms, 30 commits in ms"),
                &[0, 1, 2, 3],
                |it| time(it, "commits"),
            )?;
            row(
                &format!("{millis} ms, 10 uploads and 30 commits in ms"),
                &[0, 1, 2],
                |it| time(it, "uploads"),
            )?;
            row(
                &format!("{millis} ms, transactions a second of clients outside"),
                &[0, 1],
                |it| {
                    let rate = outside_clients(&cluster, it);
                    // The gate returns after its pause.
                    std::thread::sleep(Duration::from_secs(if it == 0 { 11 } else { 0 }));
                    rate
                },
            )?;
            for work in ["reads", "download"] {
                row(
                    &format!("{millis} ms, {work} beside a writer in ms"),
                    &[0, 1],
                    |stack| {
                        let began = Instant::now();
                        visitor(stack)?.get("writer")?;
                        let time = time(stack, work);
                        std::thread::sleep(Duration::from_secs(6).saturating_sub(began.elapsed()));
                        time
                    },
                )?;
            }
            Ok(())
        })?;
    }
    cluster.take_down()
}

#[test]
#[ignore = "scripts/bench output-commit"]
fn the_threads_of_idle_stacks() -> Result<()> {
    const COUNT: usize = 40;
    let cluster = Cluster::builder().managers(3).start()?;
    let reader = cluster_tests::hosts::manual::Reader::new(&cluster)?;
    let service = |name| {
        format!(
            "{name}: {{image: busybox, command: sleep 1d, stop_signal: SIGKILL, volumes: ['{name}:/data']}}"
        )
    };
    let file = format!(
        "services: {{{}, {}}}\nvolumes: {{web: {{}}, db: {{}}}}",
        service("web"),
        service("db")
    );
    fs::write(reader.dir().join("compose.yaml"), file)?;
    for number in 0..COUNT {
        reader.sh(&format!("starling stack deploy -d --protect shop{number}"))?;
    }
    eventually("all are in step", 4 * DEADLINE, || {
        reader.sh(&format!(
            "sleep 2; test $(starling volume ls | grep -c ' in step on') = {}",
            2 * COUNT
        ))
    })?;
    std::thread::sleep(Duration::from_secs(20));
    let mut own = Vec::from_iter(cluster.hosts().flat_map(Host::processes));
    own.retain(|it| it.args.contains("starling"));
    let threads = own
        .iter()
        .map(|it| fs::read_dir(format!("/proc/{}/task", it.id.pid)).map_or(0, Iterator::count));
    println!(
        "{} threads in {} processes",
        threads.sum::<usize>(),
        own.len()
    );
    cluster.take_down()
}
