//! What routes do for requests, and what a host runs for them.

use std::collections::BTreeSet;
use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::packets::insides;
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::scrape::{self, Scrape};
use cluster_tests::hosts::service::{ids, serving, settled};
use cluster_tests::hosts::web::{Browser, echo, route_ca, routers};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::json;
use test_support::DEADLINE;

use super::{SHOP, SHOP_ROUTE, SHOP_URL, lists};

fn runs_nothing(host: &Host) -> Result<()> {
    eventually("no router runs, and no port is open", DEADLINE, || {
        ensure!(routers(host).is_empty(), "{:?}", routers(host));
        let open = sh(host, "ss -Hltn '( sport = :80 or sport = :443 )'")?;
        let rules = sh(host, "nft list ruleset")?;
        ensure!(open.is_empty() && !rules.contains("65521"), "{open}{rules}");
        Ok(())
    })
}

/// The tasks that answer so many requests.
fn tasks_behind(browser: &Browser<'_>, url: &str, more: &[&str]) -> Result<BTreeSet<String>> {
    let task = |_| Ok(browser.get(url, more)?.echoed()?["task"].to_string());
    (0..8).map(task).collect()
}

fn answered_by(browser: &Browser<'_>, count: usize) -> Result<()> {
    eventually(&format!("{count} tasks answer"), DEADLINE, || {
        let tasks = tasks_behind(browser, SHOP_URL, &[])?;
        ensure!(tasks.len() == count, "{tasks:?}");
        Ok(())
    })
}

#[test]
fn a_label_puts_a_service_on_every_host() -> Result<()> {
    let story = Story::begin("routes");
    let builder = Cluster::builder().workers(1).daemon_args(&scrape::FLAGS);
    let cluster = builder.start()?;
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    manager.cli_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    story.step("routes wait for the router's ports", || {
        cluster.hosts().try_for_each(runs_nothing)?;
        let create = "service create -d --replicas 0 --name old -p 443:443";
        manager.cli_words(create, &[IMAGE])?;
        let create = "service create -d --name new --route";
        let refusal = manager.cli_refuses(create, &[SHOP_ROUTE, IMAGE])?;
        ensure!(
            refusal.contains("443") && refusal.contains("old"),
            "{refusal}"
        );
        manager.cli_words("service rm old", &[]).map(drop)
    })?;
    let labels = json!({"starling.route": SHOP_ROUTE, "starling.unhealthy": "unready"});
    let squatter = worker.in_network(|| Ok(TcpListener::bind("0.0.0.0:443")?))?;
    echo("shop", labels)?.replicas(2).create(&manager.api())?;
    let tasks = ids(&settled(&manager.api(), "shop", 2, DEADLINE)?);
    let browser = Browser {
        cluster: &cluster,
        address: manager.address().into(),
        roots: route_ca(&cluster, manager)?,
    };
    story.step("a port in use is reported until it is free", || {
        lists(worker, "info", &["router cannot listen", "443"])?;
        drop(squatter);
        Ok(())
    })?;
    story.step("each host balances over both tasks", || {
        for host in cluster.hosts() {
            let browser = browser.at(host.address());
            answered_by(&browser, 2)?;
            for version in ["--http1.1", "--http2"] {
                let more = [version, "-H", "X-Forwarded-For: 192.0.2.1"];
                let seen = &browser.get(SHOP_URL, &more)?.echoed()?["headers"];
                ensure!(seen["host"] == SHOP, "{seen}");
                ensure!(seen["x-forwarded-proto"] == "https", "{seen}");
                ensure!(!seen.to_string().contains("192.0.2.1"), "{seen}");
            }
        }
        let plain = browser.get("http://shop.example.com/a?b", &[])?;
        let is_redirect = plain
            .head
            .contains("location: https://shop.example.com/a?b");
        ensure!(plain.status == 308 && is_redirect, "{plain:?}");
        ensure!(browser.get("http://other.example.com/", &[])?.status == 404);
        lists(manager, "route ls", &[SHOP, "shop", " 2 ", "--acme-email"])
    })?;
    story.step("the router has no privileges", || is_confined(&cluster))?;
    story.step("more routes replace no task", || {
        more_routes(&browser)?;
        ensure!(ids(&serving(&manager.api(), "shop")?) == tasks);
        Ok(())
    })?;
    story.step("an unready task lives on without requests", || {
        let container = worker.cli_words("ps -q", &[])?;
        worker.cli(&["exec", &container, "touch", "/tmp/sick"])?;
        answered_by(&browser, 1)?;
        lists(manager, "service ps shop", &["w1", "nready"])?;
        worker.cli(&["exec", &container, "rm", "/tmp/sick"])?;
        answered_by(&browser, 2)?;
        ensure!(ids(&serving(&manager.api(), "shop")?) == tasks);
        Ok(())
    })?;
    story.step("a killed router comes back", || {
        routers(manager)[0].id.kill()?;
        browser.soon(SHOP_URL, &[], 200).map(drop)
    })?;
    story.step("requests are counted", || counts_requests(&browser))?;
    story.step("a constraint removes a router", || {
        manager.cli_words("swarm update --router-constraint node.role==manager", &[])?;
        runs_nothing(worker)?;
        answered_by(&browser, 2)
    })?;
    story.step("without tasks the answer is 503", || {
        manager.cli_words("service scale -d shop=0", &[])?;
        browser.soon(SHOP_URL, &[], 503).map(drop)
    })?;
    story.step("without routes nothing runs", || {
        manager.cli_words("service rm shop", &[])?;
        cluster.hosts().try_for_each(runs_nothing)
    })?;
    story.end("served");
    cluster.take_down()
}

fn is_confined(cluster: &Cluster) -> Result<()> {
    let worker = cluster.host("w1");
    let pid = routers(worker).first().context("no router")?.id.pid;
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    for line in [
        "Uid:\t65521\t65521\t65521",
        "CapEff:\t0000000000000000",
        "NoNewPrivs:\t1",
        "Seccomp:\t2",
    ] {
        ensure!(status.contains(line), "{status}");
    }
    ensure!(fs::read_dir(format!("/proc/{pid}/root"))?.count() == 0);
    let managers = cluster.host("m1").cluster_address().replace(':', "/");
    let connect =
        format!("timeout 1 bash -c '</dev/tcp/{managers}' 2>/dev/null && echo yes || echo no");
    let as_router = "setpriv --reuid 65521 --regid 65521 --clear-groups";
    ensure!(sh(worker, &connect)? == "yes");
    ensure!(sh(worker, &format!("{as_router} {connect}"))? == "no");

    let own = insides(worker)?.remove(0);
    let other = insides(cluster.host("m1"))?.remove(0);
    // Each host has its own bridge with the same subnet.
    for &address in own.addresses()?.difference(&other.addresses()?) {
        let address = SocketAddr::new(address, 8000);
        let reached = other.run(|| {
            Ok(TcpStream::connect_timeout(
                &address,
                Duration::from_millis(300),
            ))
        })?;
        ensure!(reached.is_err(), "a task reaches {address}");
    }
    Ok(())
}

fn more_routes(browser: &Browser<'_>) -> Result<()> {
    let (dir, manager) = (browser.cluster.dir(), browser.cluster.host("m1"));
    let own = rcgen::generate_simple_self_signed(["*.own.example.com".to_owned()])?;
    fs::write(dir.join("own.pem"), own.cert.pem())?;
    let key = own.signing_key.serialize_pem();
    let other_key = rcgen::KeyPair::generate()?.serialize_pem();
    for (name, content) in [
        ("mixed", format!("{other_key}{}", own.cert.pem())),
        ("users", format!("ann:{}\r\n", bcrypt::hash("sesame", 4)?)),
        ("own", format!("{key}{}", own.cert.pem())),
    ] {
        fs::write(dir.join(name), content)?;
        manager.docker_words("secret create", &[name, &dir.join(name).to_string_lossy()])?;
    }
    let mut update = "service update -d shop".to_owned();
    let mixed = "starling.route.mixed=https://a.example.com,port=8000,cert=mixed";
    let refusal = manager.docker_refuses(&update, &["--label-add", mixed])?;
    ensure!(refusal.contains("does not belong"), "{refusal}");
    for label in [
        "admin=https://shop.example.com/admin,port=8000,auth=users,strip,log",
        "cart=https://shop.example.com/cart,port=8000,sticky,hsts,compress,header=X-Shop:open",
        "lan=https://shop.example.com/lan,port=8000,allow=192.0.2.0/24",
        "www=https://www.example.com,redirect=https://shop.example.com",
        "own=https://*.own.example.com,port=8000,cert=own",
    ] {
        update += &format!(" --label-add starling.route.{label}");
    }
    manager.docker_words(&update, &[])?;

    let admin = "https://shop.example.com/admin/users";
    browser.soon(admin, &[], 401)?;
    ensure!(browser.get(admin, &["-u", "ann:wrong"])?.status == 401);
    let seen = browser.get(admin, &["-u", "ann:sesame"])?.echoed()?;
    ensure!(seen["uri"] == "/users", "{seen}");
    let bypass = browser.get("https://shop.example.com/a/../admin", &["--path-as-is"])?;
    ensure!(bypass.status == 400, "{bypass:?}");
    lists(manager, "route logs", &["/admin/users", "401"])?;

    let (cart, jar) = ("https://shop.example.com/cart", dir.join("cookies"));
    let jar = jar.to_string_lossy();
    let page = browser.get(cart, &["-c", &jar, "--compressed", "-d", &"x".repeat(4000)])?;
    for header in [
        "strict-transport-security",
        "x-shop: open",
        "content-encoding: gzip",
    ] {
        ensure!(page.head.contains(header), "{}", page.head);
    }
    let elsewhere = browser.at(browser.cluster.host("w1").address());
    elsewhere.soon(admin, &[], 401)?;
    let tasks = tasks_behind(&elsewhere, cart, &["-b", &jar])?;
    ensure!(
        tasks == [page.echoed()?["task"].to_string()].into(),
        "{tasks:?}"
    );

    let (lan, claim) = (
        "https://shop.example.com/lan",
        ["-H", "X-Forwarded-For: 192.0.2.1"],
    );
    ensure!(browser.get(lan, &claim)?.status == 403);
    let trust = format!("swarm update --trusted-proxy {}/24", manager.address());
    manager.cli_words(&trust, &[])?;
    browser.soon(lan, &claim, 200)?;

    let moved = browser.soon("https://www.example.com/a?b", &[], 308)?;
    ensure!(
        moved.head.contains("https://shop.example.com/a?b"),
        "{moved:?}"
    );
    let mut trusting = browser.clone();
    trusting.roots = dir.join("own.pem");
    trusting.soon("https://a.own.example.com/", &[], 200)?;

    let refusal = manager.docker_refuses("secret rm users", &[])?;
    ensure!(refusal.contains("shop"), "{refusal}");
    let dry_run = "service create --dry-run --name thief --route";
    lists(
        manager,
        &format!("{dry_run} {SHOP_ROUTE} {IMAGE}"),
        &[SHOP, "service"],
    )?;
    let secret_line = key.lines().nth(1).context("an empty key")?;
    let search = format!("grep -rlF -D skip -- '{secret_line}' . /run || true");
    let found = sh(browser.cluster.host("w1"), &search)?;
    ensure!(found.is_empty(), "the key is in {found}");
    Ok(())
}

fn counts_requests(browser: &Browser<'_>) -> Result<()> {
    let manager = browser.cluster.host("m1");
    let count = || -> Result<f64> {
        let labels = r#"route="shop.example.com/lan",service="shop",code="4xx""#;
        let values = Scrape::of(manager)?.values("starling_route_requests_total", labels);
        values.first().copied().context("no counter")
    };
    // The daemon keeps what it had read of the router that was killed.
    let before = eventually("the counter exists", DEADLINE, count)?;
    for _ in 0..3 {
        browser.get("https://shop.example.com/lan", &[])?;
    }
    eventually("the counter", DEADLINE, || {
        let after = count()?;
        ensure!(after == before + 3.0, "{before}, then {after}");
        Ok(())
    })
}

#[test]
fn a_canary_gets_its_share_over_an_encrypted_network() -> Result<()> {
    let cluster = Cluster::builder().workers(1).start()?;
    let manager = cluster.host("m1");
    manager.cli_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    sh(
        manager,
        "yes | docker network rm ingress || true
         docker network create -d overlay --ingress --opt encrypted ingress",
    )?;
    let labels = json!({"starling.route": format!("{SHOP_ROUTE},canary=100%")});
    let shop = echo("shop", labels)?.constraint("node.role==worker");
    shop.replicas(2).create(&manager.api())?;
    settled(&manager.api(), "shop", 2, DEADLINE)?;
    let browser = Browser {
        cluster: &cluster,
        address: manager.address().into(),
        roots: route_ca(&cluster, manager)?,
    };
    answered_by(&browser, 2)?;
    let update = "service update -d --update-canary 1 --env-add VERSION=2 shop";
    manager.cli_words(update, &[])?;
    answered_by(&browser, 1)?;
    ensure!(browser.get(SHOP_URL, &[])?.echoed()?["version"] == "2");
    let restrict = "service update -d shop --route-add";
    let route = format!("{SHOP_ROUTE},canary=100%");
    manager.cli_words(restrict, &[&format!("{route},allow=192.0.2.0/24")])?;
    browser.soon(SHOP_URL, &[], 403)?;
    manager.cli_words(restrict, &[&route])?;
    manager.cli_words("service promote -d shop", &[])?;
    answered_by(&browser, 2)?;
    cluster.take_down()
}
