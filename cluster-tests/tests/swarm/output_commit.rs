//! Output commit on real hosts. Needs root.

mod costs;
mod exits;
mod upgrade;

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::scrape::{self, Scrape};
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use test_support::DEADLINE;

use crate::backup::has;

/// The stack `shop` on the workers of a swarm with one manager.
struct Shop<'a> {
    cluster: &'a Cluster,
    reader: Reader<'a>,
}

impl<'a> Shop<'a> {
    fn cluster() -> Result<Cluster> {
        let hosts = Cluster::builder().workers(2);
        hosts.daemon_args(&scrape::FLAGS).start()
    }

    fn new(cluster: &'a Cluster) -> Result<Shop<'a>> {
        let reader = Reader::new(cluster)?;
        reader.sh("starling node update --availability drain m1")?;
        Ok(Shop { cluster, reader })
    }

    fn deploy(&self, file: &str) -> Result<String> {
        fs::write(self.reader.dir().join("compose.yaml"), file)?;
        self.reader.sh("starling stack deploy --protect shop 2>&1")
    }

    /// Waits until the manager says `true` about the volume's output commit, or gives this reason for waits. Returns the primary
    /// and the standby.
    fn reports(&self, volume: &str, text: &str) -> Result<[&'a Host; 2]> {
        let said = eventually(text, DEADLINE, || {
            let list = self.cluster.host("m1").api().get("/volumes?claims=1")?;
            let mut claims = list["Starling"]["Claims"].as_array().into_iter().flatten();
            let claim = claims
                .find(|it| it["Volume"] == volume)
                .context("no claim")?;
            let standbys = &claim["Standbys"];
            let said = format!(
                "{} {} {}",
                claim["Host"], standbys["OutputCommit"], standbys["WaitReason"]
            );
            has(&said, text).map(|()| said)
        })?;
        let names = if said.starts_with("\"w1") {
            ["w1", "w2"]
        } else {
            ["w2", "w1"]
        };
        Ok(names.map(|it| self.cluster.host(it)))
    }
}

fn container(host: &Host, service: &str) -> Result<String> {
    let id = sh(
        host,
        &format!("starling ps -q --no-trunc -f name=shop_{service}"),
    )?;
    ensure!(!id.is_empty(), "{service} does not run");
    Ok(id.trim().into())
}

fn early_answers(host: &Host) -> Result<f64> {
    eventually("the server has reported", DEADLINE, || {
        Scrape::of(host)?.value(
            "starling_volume_early_answers_total",
            "volume=\"shop_data\"",
        )
    })
}

fn get(cluster: &Cluster, host: &Host, path: &str, limit: Duration) -> Result<String> {
    let address = SocketAddr::from((host.address(), 8080));
    let mut stream =
        cluster.in_outside_network(|| Ok(TcpStream::connect_timeout(&address, limit)?))?;
    stream.set_read_timeout(Some(limit))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer.split_once("\r\n\r\n").context("no answer")?.1.into())
}

/// An order is a file in one volume, and then a row in another service's. `db` also writes without any request.
const ORDERS: &str = r#"
x-common: &common
  image: busybox
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 200ms}, restart_policy: {delay: 100ms}}
services:
  web:
    <<: *common
    ports: ["8080:80"]
    volumes: ["files:/files"]
    command:
      - sh
      - -c
      - |
        mkdir -p /w/cgi-bin; echo up >/w/page; cat >/w/cgi-bin/order <<'END'
        #!/bin/sh
        echo $$QUERY_STRING >/files/$$QUERY_STRING && printf '\r\n\r\n' && echo $$QUERY_STRING | nc db 5432
        END
        chmod +x /w/cgi-bin/order; exec httpd -f -h /w
  db:
    <<: *common
    volumes: ["data:/data"]
    command: nc -ll -p 5432 -e sh -c 'read row; echo $$row >>/data/rows && sync /data/rows && echo stored'
volumes: {data: {}, files: {}}
"#;

#[test]
fn a_gated_stack_loses_no_answered_order() -> Result<()> {
    let story = Story::begin("output commit");
    let cluster = Shop::cluster()?;
    let shop = Shop::new(&cluster)?;
    let said = shop.deploy(ORDERS)?;
    ensure!(!said.contains("Each write waits"), "{said}");
    let [primary, standby] = shop.reports("shop_data", "true")?;
    let visit = |path: &str| get(&cluster, primary, path, DEADLINE);
    let gets_early_answers = || {
        let before = early_answers(primary)?;
        eventually("early answers", DEADLINE, || {
            has(&visit("/cgi-bin/order?0")?, "stored")?;
            ensure!(early_answers(primary)? > before, "the writers wait");
            Ok(())
        })
    };
    story.step(
        "the gate is lifted for readers, and returns for writers",
        || {
            gets_early_answers()?;
            let pid = sh(
                primary,
                &format!(
                    "starling inspect -f '{{{{.State.Pid}}}}' {}",
                    container(primary, "web")?
                ),
            )?;
            let lifted = || {
                sh(
                    primary,
                    &format!(
                        "nsenter -n -t {} nft list set inet starling-gate lifted",
                        pid.trim()
                    ),
                )
            };
            eventually("the rule is lifted", DEADLINE, || {
                (0..100).try_for_each(|_| visit("/page").map(drop))?;
                has(&lifted()?, "elements")
            })?;
            gets_early_answers()?;
            ensure!(!lifted()?.contains("elements"), "it is still lifted");
            Ok(())
        },
    )?;
    story.step("another container makes the writers wait", || {
        sh(primary, "starling run -d --name reader --stop-signal KILL -v shop_data:/data:ro starling-test:1 sleep 1d")?;
        shop.reports("shop_data", "container reader is not of its stack")?;
        has(&sh(primary, "starling volume inspect shop_data")?, "container reader")?;
        has(&shop.reader.sh("starling volume copies shop_data 2>&1")?, "container reader")?;
        let before = early_answers(primary)?;
        visit("/cgi-bin/order?0")?;
        sh(primary, "starling rm -f reader")?;
        shop.reports("shop_data", "true")?;
        ensure!(early_answers(primary)? == before, "an answer was early");
        Ok(())
    })?;
    story.step("a daemon that stops pauses no reads", || {
        for host in [standby, primary] {
            // At nearly any moment, one of these writes is on its way.
            let db = container(primary, "db")?;
            let write = "touch /go; while test -e /go; do echo >/data/busy; usleep 1000; done";
            sh(primary, &format!("starling exec -d {db} sh -c '{write}'"))?;
            gets_early_answers()?;
            host.stop_daemon()?;
            // Without the manager, no standby can be unlisted.
            let manager = cluster.host("m1").daemon().context("no manager")?;
            manager.signal(nix::sys::signal::Signal::SIGSTOP)?;
            let page = get(&cluster, primary, "/page", Duration::from_secs(3));
            host.launch()
                .and(manager.signal(nix::sys::signal::Signal::SIGCONT))?;
            has(&page?, "up")?;
            host.wait_ready()?;
            sh(primary, &format!("starling exec {db} rm /go"))?;
            shop.reports("shop_data", "true")?;
            gets_early_answers()?;
        }
        Ok(())
    })?;
    story.step("a power cut", || {
        let order = |number: u32| {
            has(
                &get(
                    &cluster,
                    primary,
                    &format!("/cgi-bin/order?{number}"),
                    Duration::from_secs(3),
                )?,
                "stored",
            )
        };
        let began = Instant::now();
        let answered = std::thread::scope(|scope| {
            let visitors = Vec::from_iter((1..=4).map(|visitor| {
                scope.spawn(move || {
                    Vec::from_iter(
                        (visitor * 100_000..)
                            .take_while(|it| order(*it).is_ok() && began.elapsed() < DEADLINE),
                    )
                })
            }));
            std::thread::sleep(Duration::from_secs(1));
            // The writers go on for a moment, although nothing reaches the standby.
            standby.cut()?;
            std::thread::sleep(Duration::from_millis(300));
            primary.crash().and(standby.heal())?;
            anyhow::Ok(Vec::from_iter(
                visitors
                    .into_iter()
                    .flat_map(|it| it.join().unwrap_or_default()),
            ))
        })?;
        let read = |command: &str| {
            eventually("the failover", DEADLINE, || {
                shop.reader.sh(&format!("starling service exec {command}"))
            })
        };
        let (rows, files) = (
            read("shop_db cat /data/rows")?,
            read("shop_web sh -c 'cat /files/*'")?,
        );
        ensure!(!answered.is_empty(), "no order was answered");
        for number in answered {
            has(&rows, &format!("{number}\n"))?;
        }
        rows.lines()
            .filter(|it| *it != "0")
            .try_for_each(|row| has(&files, &format!("{row}\n")))
    })?;
    story.step("the deploy names an open exit", || {
        let open = ORDERS.replace("    ports:", "    cap_add: [NET_ADMIN]\n    ports:");
        let reason = "service shop_web has the capability NET_ADMIN";
        has(&shop.deploy(&open)?, reason)?;
        shop.reports("shop_data", reason).map(drop)
    })?;
    cluster.take_down()
}
