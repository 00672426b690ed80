//! The demo: three managers and two workers run a replicated service from a real image, restart it by force, lose a
//! leader and a host, and recover. Then an application goes from its sources to the cluster, and a single replica with a
//! volume is restarted under load.

mod shop;
mod single;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::hosts::service::{self, Watch};
use cluster_tests::hosts::visitors::{Visitors, ask};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::Value;

const SERVICE: &str = "web";
const REPLICAS: usize = 6;
/// The port that the service publishes on each host.
const PORT: u16 = 8080;
/// Each step takes about a second; a step that takes this long has failed.
const STEP_LIMIT: Duration = Duration::from_secs(60);

/// Arguments of `starling-hosts demo`.
#[derive(clap::Args)]
pub(crate) struct Demo {
    /// Leave the cluster up and print how to connect to it
    #[arg(long)]
    keep: bool,
}

/// Runs the demo. Fails if a step does not have the expected result.
pub(crate) fn tell(arguments: &Demo) -> Result<()> {
    let story = Story::begin("Starling: three managers and two workers on this machine");
    let cluster = story.step(
        "five hosts, each with its own network, processes, mounts and disk directory",
        || {
            Cluster::builder()
                .managers(3)
                .workers(2)
                .without_swarm()
                .without_image()
                .start()
        },
    )?;
    story.step(
        &format!("an image of our own, {IMAGE}, loaded on every host"),
        || cluster.load_image(),
    )?;
    form_swarm(&story, &cluster)?;
    create_service(&story, &cluster)?;
    let visitors = Visitors::start(&cluster, cluster.managers(), PORT)?;
    update_by_force(&story, &cluster, &visitors)?;
    lose_the_leader(&story, &cluster, &visitors)?;
    lose_a_host(&story, &cluster, &visitors)?;
    drain_a_host(&story, &cluster, &visitors)?;
    visitors.stop()?;
    story.step("after all that", || {
        run(cluster.leader()?, &["node", "ls"])?;
        run(
            cluster.leader()?,
            &[
                "service",
                "ps",
                "--filter",
                "desired-state=running",
                SERVICE,
            ],
        )
    })?;
    shop::tell(&story, &cluster)?;
    single::tell(&story, &cluster)?;
    if arguments.keep {
        cluster.keep()?;
        story.end("the cluster stays up");
        return how_to_talk(&cluster);
    }
    story.step("take everything down", || cluster.take_down())?;
    story.end("nothing is left behind");
    Ok(())
}

fn form_swarm(story: &Story, cluster: &Cluster) -> Result<()> {
    let first = cluster.host("m1");
    let (address, listen) = (first.address().to_string(), first.cluster_address());
    story.step("m1 initializes the swarm", || {
        run(
            first,
            &[
                "swarm",
                "init",
                "--advertise-addr",
                &address,
                "--listen-addr",
                &listen,
            ],
        )
    })?;
    story.step("two managers and two workers join", || {
        for (role, host) in cluster
            .managers()
            .skip(1)
            .map(|host| ("manager", host))
            .chain(cluster.workers().map(|host| ("worker", host)))
        {
            let token = first.cli(&["swarm", "join-token", "-q", role])?;
            let address = host.address().to_string();
            let arguments = [
                "--advertise-addr",
                &address,
                "--listen-addr",
                &host.cluster_address(),
            ];
            println!(
                "    {}$ starling swarm join --token … {} {listen}",
                host.name(),
                arguments.join(" ")
            );
            let joined = host.cli(
                &[
                    &["swarm", "join", "--token", &token],
                    &arguments[..],
                    &[&listen],
                ]
                .concat(),
            );
            joined.with_context(|| format!("log of {}:\n{}", host.name(), host.logs()))?;
        }
        cluster.wait_all_ready()?;
        run(first, &["node", "ls"])
    })
}

fn create_service(story: &Story, cluster: &Cluster) -> Result<()> {
    let replicas = REPLICAS.to_string();
    let publish = format!("{PORT}:80");
    story.step(
        "a web service of six replicas, published on each host",
        || {
            let host = cluster.host("m1");
            let create = [
                "service",
                "create",
                "--detach",
                "--name",
                SERVICE,
                "--replicas",
                &replicas,
                "--publish",
                &publish,
                "--init",
            ];
            let policy = [
                "--update-order",
                "start-first",
                "--update-parallelism",
                "2",
                "--restart-delay",
                "100ms",
            ];
            let program = [
                "--update-monitor",
                "500ms",
                IMAGE,
                "sh",
                "-c",
                service::SERVE_PAGES,
            ];
            run(host, &[&create[..], &policy, &program].concat())?;
            service::settled(&host.api(), SERVICE, REPLICAS, STEP_LIMIT)?;
            wait_until_served(cluster)?;
            run(host, &["service", "ps", SERVICE])
        },
    )
}

/// Waits until each replica has answered through each manager. A task runs before it listens, and before other hosts know it.
fn wait_until_served(cluster: &Cluster) -> Result<()> {
    let client = cluster.host("w1");
    for manager in cluster.managers() {
        let address = SocketAddr::from((manager.address(), PORT));
        let mut pages = BTreeSet::new();
        eventually("each replica answers", STEP_LIMIT, || {
            for _ in 0..REPLICAS {
                pages.insert(client.in_network(|| ask(address))?);
            }
            ensure!(pages.len() == REPLICAS, "{address} has served {pages:?}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Checks and prints the results of the requests since the last call.
fn all_answered(visitors: &Visitors) -> Result<()> {
    let visits = visitors.take();
    visits.all_answered()?;
    println!(
        "    {} requests from outside meanwhile, all answered",
        visits.answered
    );
    Ok(())
}

fn update_by_force(story: &Story, cluster: &Cluster, visitors: &Visitors) -> Result<()> {
    story.step(
        "a forced update, two at a time, each new replica before the old one stops",
        || {
            let host = cluster.host("m1");
            let before = service::ids(&service::serving(&host.api(), SERVICE)?);
            let watch = Watch::start(host.api(), SERVICE);
            run(host, &["service", "update", "-f", "--detach", SERVICE])?;
            let state = service::update_over(&host.api(), SERVICE, STEP_LIMIT);
            let seen = watch.stop()?;
            let after = service::ids(&service::settled(
                &host.api(),
                SERVICE,
                REPLICAS,
                STEP_LIMIT,
            )?);
            ensure!(
                state? == "completed",
                "the update did not complete: {}",
                service::summary(&host.api(), SERVICE)?
            );
            ensure!(
                before.is_disjoint(&after),
                "some replicas were not replaced"
            );
            println!(
                "    all {REPLICAS} replaced; never fewer than {} running in {} polls",
                seen.least, seen.looks
            );
            ensure!(
                seen.least >= REPLICAS,
                "fewer replicas than desired ran during the update"
            );
            all_answered(visitors)
        },
    )
}

fn lose_the_leader(story: &Story, cluster: &Cluster, visitors: &Visitors) -> Result<()> {
    let leader = cluster.leader()?;
    let before = containers_of(leader);
    story.step(
        &format!("kill -9 of the leader's daemon, on {}", leader.name()),
        || {
            let others: Vec<&Host> = cluster
                .managers()
                .filter(|host| host.name() != leader.name())
                .collect();
            leader.kill_daemon()?;
            let took = service::next_write(&others, SERVICE, leader.name(), STEP_LIMIT)?;
            println!(
                "    the next write was accepted after {:.2} s",
                took.as_secs_f64()
            );
            ensure!(
                containers_of(leader) == before,
                "containers died with the daemon"
            );
            Ok(())
        },
    )?;
    story.step(&format!("{} starts again", leader.name()), || {
        leader.start()?;
        cluster.wait_all_ready()?;
        let new = cluster.leader()?;
        service::serves(&new.api(), SERVICE, REPLICAS, STEP_LIMIT)?;
        let kept = containers_of(leader).intersection(&before).count();
        println!("    the leader is {}", new.name());
        if !before.is_empty() {
            println!(
                "    of {} processes in containers there, {kept} were found running",
                before.len()
            );
        }
        all_answered(visitors)
    })
}

/// Processes of containers, by pid.
fn containers_of(host: &Host) -> BTreeSet<i32> {
    host.container_processes()
        .iter()
        .map(|process| process.id.pid)
        .collect()
}

fn lose_a_host(story: &Story, cluster: &Cluster, visitors: &Visitors) -> Result<()> {
    let lost = busiest_worker(cluster)?;
    let api = cluster.leader()?.api();
    let id = cluster.nodes()?[lost.name()]["ID"].clone();
    let on_it = |tasks: &[Value]| tasks.iter().filter(|task| task["NodeID"] == id).count();
    let had = on_it(&service::serving(&api, SERVICE)?);
    story.step(
        &format!(
            "power loss of the host {}, which runs {had} replicas",
            lost.name()
        ),
        || {
            lost.crash()?;
            let begin = Instant::now();
            eventually("all replicas run on other hosts", STEP_LIMIT, || {
                let serving = service::serving(&api, SERVICE)?;
                let alive = serving.len() - on_it(&serving);
                ensure!(
                    alive == REPLICAS,
                    "{alive} of {REPLICAS}:\n{}",
                    service::summary(&api, SERVICE)?
                );
                Ok::<_, anyhow::Error>(())
            })?;
            println!(
                "    all {REPLICAS} replicas run again after {:.2} s",
                begin.elapsed().as_secs_f64()
            );
            let visits = visitors.take();
            let last = visits.last_failure.map_or(0.0, |last| {
                last.saturating_duration_since(begin).as_secs_f64()
            });
            println!(
                "    {} requests from outside answered, {} lost with the host, the last one sent after {last:.2} s",
                visits.answered, visits.failed
            );
            Ok(())
        },
    )?;
    story.step(
        &format!("{} boots again with its disk", lost.name()),
        || {
            lost.start()?;
            cluster.wait_all_ready()
        },
    )
}

/// The worker with the most containers. If no worker has any, a forced update moves some there.
fn busiest_worker(cluster: &Cluster) -> Result<&Host> {
    let busiest = || {
        cluster
            .workers()
            .max_by_key(|host| containers_of(host).len())
            .context("there is no worker")
    };
    if containers_of(busiest()?).is_empty() {
        let api = cluster.leader()?.api();
        service::force_update(&api, SERVICE)?;
        service::update_over(&api, SERVICE, STEP_LIMIT)?;
        service::settled(&api, SERVICE, REPLICAS, STEP_LIMIT)?;
    }
    busiest()
}

fn drain_a_host(story: &Story, cluster: &Cluster, visitors: &Visitors) -> Result<()> {
    let drained = busiest_worker(cluster)?;
    story.step(&format!("{} is drained", drained.name()), || {
        let leader = cluster.leader()?;
        run(
            leader,
            &["node", "update", "--availability", "drain", drained.name()],
        )?;
        eventually("no container runs on it", STEP_LIMIT, || {
            let left = containers_of(drained).len();
            ensure!(left == 0, "{left} processes are left");
            Ok::<_, anyhow::Error>(())
        })?;
        service::settled(&leader.api(), SERVICE, REPLICAS, STEP_LIMIT)?;
        println!(
            "    no container is left on {}; {REPLICAS} run elsewhere",
            drained.name()
        );
        all_answered(visitors)
    })
}

/// Runs a command of starling's command line, and shows it with what it printed.
fn run(host: &Host, arguments: &[&str]) -> Result<()> {
    println!("    {}$ starling {}", host.name(), shown(arguments));
    match host.cli(arguments) {
        Ok(output) => {
            output.lines().for_each(|line| println!("    {line}"));
            Ok(())
        }
        Err(error) => bail!(
            "starling {}: {error:#}\nlog of {}:\n{}",
            shown(arguments),
            host.name(),
            host.logs()
        ),
    }
}

fn shown(arguments: &[&str]) -> String {
    let quoted = arguments.iter().map(|argument| {
        let plain = argument
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_.:/=".contains(c));
        if plain {
            (*argument).to_owned()
        } else {
            format!("\"{argument}\"")
        }
    });
    quoted.collect::<Vec<_>>().join(" ")
}

fn how_to_talk(cluster: &Cluster) -> Result<()> {
    let me = std::env::current_exe()?;
    println!("Talk to it through any manager, with starling's command line or Docker's:");
    for host in cluster.hosts() {
        println!(
            "    export DOCKER_HOST={}    # {} {}",
            host.docker_host(),
            host.name(),
            host.address()
        );
    }
    println!(
        "For example:         {} service ps {SERVICE}",
        cluster.host("m1").binary()?.display()
    );
    // The sockets belong to root. The command listens on this machine's loopback, which the browser can reach.
    let sudo = std::env::var_os("SUDO_USER").map_or("", |_| "sudo ");
    let manager = cluster.host("m1");
    println!(
        "Open the dashboard:  {sudo}{} -H {} ui",
        manager.binary()?.display(),
        manager.docker_host()
    );
    println!("Inside of a host:    {} exec m1 -- ps", me.display());
    println!("Take it down:        {} down", me.display());
    Ok(())
}
