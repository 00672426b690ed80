//! The project goes to three managers in three commands, and each of those then loses its power under load.

use std::fs;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::{REGISTRY, registry, sh};
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use cluster_tests::moves::programs;
use serde_json::json;
use test_support::{DEADLINE, expect_within};

use super::{ROWS, SHOP, Shop, dockerd, has_all};

/// The promise of 10 s, and PostgreSQL's recovery.
const OUTAGE: Duration = Duration::from_secs(15);
/// The writes that succeed before a cut, and again after it.
const WRITES: usize = 10;

#[test]
#[ignore = "scripts/slow one-to-three"]
fn no_commit_and_no_upload_is_lost_with_any_host() -> Result<()> {
    let story = Story::begin("from one server to three");
    let cluster = Cluster::builder().managers(3).workers(2);
    let it = Shop {
        cluster: cluster
            .without_swarm()
            .without_image()
            .ask_registries()
            .start()?,
        bin: programs().context("install postgresql")?,
        plugins: std::env::var("STARLING_DOCKER_PLUGINS")?,
    };
    let dockerd = dockerd(it.old(), std::env::var("STARLING_DOCKERD")?.as_ref())?;
    let (m1, mut registries) = (it.m1(), Vec::new());
    m1.cli_words(
        &format!("swarm init --advertise-addr {}", m1.address()),
        &[],
    )?;
    let token = m1.cli_words("swarm join-token -q manager", &[])?;
    for host in it.cluster.managers().skip(1) {
        host.cli_words(
            &format!("swarm join --token {token} {}:2377", m1.address()),
            &[],
        )?;
    }
    let registry_of_m1 = registry(m1, REGISTRY, json!({}))?;
    let rows = story.step("Docker runs the project", || it.run_project())?;
    // Each host has a registry of its own under that name.
    let image = it.cluster.dir().join("postgres.tar");
    sh(
        m1,
        &format!(
            "starling pull $R/postgres:latest; starling save -o {} $R/postgres:latest",
            image.display()
        ),
    )?;
    for host in it.cluster.managers().skip(1) {
        registries.push(registry(host, REGISTRY, json!({}))?);
        sh(
            host,
            &format!(
                "starling load -i {}; starling push $R/postgres:latest; starling pull $R/postgres:latest",
                image.display()
            ),
        )?;
    }
    story.step("three commands", || {
        it.migrate("--check shop", 0, &[])?;
        it.migrate("shop", 0, &[])?;
        let checkout = it.cluster.dir().join("checkout");
        fs::create_dir(&checkout)?;
        fs::write(checkout.join("compose.yaml"), SHOP)?;
        for name in [".env", "app.conf"] {
            fs::copy(it.old().dir().join("shop").join(name), checkout.join(name))?;
        }
        let deploy = "starling stack deploy --protect --detach=false shop";
        sh(m1, &format!("cd {}; {deploy}", checkout.display()))?;
        fs::remove_dir_all(checkout)?;
        has_all(&it.query("starling service exec shop_db", ROWS)?, &[&rows])
    })?;
    it.query(
        "starling service exec shop_db",
        "create table if not exists visits (id int)",
    )?;
    let (hosts, mut next) = (Vec::from_iter(it.cluster.managers()), 0);
    for (index, host) in hosts.iter().enumerate() {
        let client = hosts[(index + 1) % hosts.len()];
        story.step(&format!("{} loses its power", host.name()), || {
            eventually("all is protected", 2 * DEADLINE, || sh(client, "starling swarm what-if --strict"))?;
            // One volume takes the whole stack along.
            let name = host.name();
            let gather = format!("starling volume copies shop_uploads | grep '^{name} ' || starling volume move shop_uploads {name}");
            eventually("the move", DEADLINE, || sh(client, &gather))?;
            eventually("all is protected", 2 * DEADLINE, || sh(client, "starling swarm what-if --strict"))?;
            cut(&it, host, client, &mut next)?;
            host.start()
        })?;
    }
    drop((dockerd, registry_of_m1, registries));
    it.cluster.take_down()
}

fn cut(it: &Shop, host: &Host, client: &Host, next: &mut u32) -> Result<()> {
    let psql = format!(
        "service exec shop_db {}/psql -XtA -h 127.0.0.1 -U postgres -c",
        it.bin.display()
    );
    let (acknowledged, is_over) = (Mutex::new(Vec::new()), AtomicBool::new(false));
    let binary = client.binary()?.display();
    let write = |id: u32| {
        let upload = format!("service exec shop_web sh -c 'echo {id} >/uploads/visit-{id}'");
        sh(
            client,
            &format!(
                "timeout 2 {binary} {psql} 'insert into visits values ({id})' && timeout 2 {binary} {upload}"
            ),
        )
    };
    let count = || acknowledged.lock().map_or(0, |all| all.len());
    let await_writes = |wanted: usize| {
        eventually("writes succeed", DEADLINE, || {
            ensure!(count() >= wanted, "{} of {wanted}", count());
            Ok(())
        })
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                *next += 1;
                if let (Ok(_), Ok(mut all)) = (write(*next), acknowledged.lock()) {
                    all.push((*next, Instant::now()));
                }
            }
        });
        let outcome = (await_writes(WRITES).and_then(|()| host.crash()))
            .and_then(|()| await_writes(count() + WRITES));
        is_over.store(true, Ordering::Relaxed);
        outcome
    })?;
    let acknowledged = acknowledged.into_inner()?;
    let rows = client.cli_words(&psql, &["select id from visits"])?;
    let uploads = client.cli_words("service exec shop_web sh -c", &["cat /uploads/visit-*"])?;
    for (id, _) in &acknowledged {
        let has = |text: &str| text.lines().any(|line| line == id.to_string());
        ensure!(
            has(&rows) && has(&uploads),
            "{id} is lost: {rows:?}, {uploads:?}"
        );
    }
    let gaps = acknowledged.windows(2).map(|pair| pair[1].1 - pair[0].1);
    let outage = gaps.max().unwrap_or_default();
    println!(
        "{} writes are there; the longest gap was {outage:.1?}",
        acknowledged.len()
    );
    expect_within("the outage", outage, OUTAGE);
    Ok(())
}
