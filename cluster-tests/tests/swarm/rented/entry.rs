//! The guides' sections about providers and load balancers, with PowerDNS, Pebble and HAProxy.

use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::{Page, Reader};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::service::settled;
use cluster_tests::hosts::traffic::Traffic;
use cluster_tests::hosts::web::{Browser, echo, holder, route_ca};
use cluster_tests::hosts::{Background, Cluster, Host, eventually};
use serde_json::json;
use test_support::{DEADLINE, not_checked};

use super::{PATIENT, cloud, hosts, join, lists};
use crate::backup::has;
use crate::manual::build_shop;
use crate::pebble::Pebble;

const SCHEMA: &str = "/usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql";
const HAPROXY: &str = "/usr/sbin/haproxy";

/// Serves example.com to Pebble and to the managers, with its API on port 8081.
fn power_dns(cluster: &Cluster, host: &Host) -> Result<Background> {
    let address = host.address();
    for manager in cluster.managers() {
        sh(
            manager,
            &format!(
                "mkdir /run/etc /run/work
            mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work /etc
            rm -f /etc/resolv.conf; echo nameserver {address} >/etc/resolv.conf"
            ),
        )?;
    }
    sh(host, &format!("sqlite3 zones <{SCHEMA}
            printf '%s\\n' launch=gsqlite3 gsqlite3-database=$PWD/zones socket-dir=/run local-address=127.0.0.1:8053,{address}:53 security-poll-suffix= \
                cache-ttl=0 query-cache-ttl=0 negquery-cache-ttl=0 \
                api=yes api-key=key-of-the-zone webserver-address=0.0.0.0 webserver-allow-from=203.0.113.0/24 >pdns.conf
            pdnsutil --config-dir=. create-zone example.com ns.example.com
            pdnsutil --config-dir=. add-record example.com ns A {address}"))?;
    host.run(
        "dns",
        &[
            "/usr/sbin/pdns_server",
            &format!("--config-dir={}", host.dir().display()),
        ],
    )
}

fn lacks_power_dns() -> bool {
    let lacks = !Pebble::is_installed() || !Path::new(SCHEMA).exists();
    if lacks {
        not_checked(
            "powerdns",
            "it needs Debian's pebble, pdns-server, pdns-backend-sqlite3 and sqlite3",
        );
    }
    lacks
}

#[test]
fn a_zone_takes_no_certificate_from_http_and_a_record_that_stays_behind_is_named() -> Result<()> {
    if lacks_power_dns() {
        return Ok(());
    }
    let cluster = hosts(1, 1)?;
    let [manager, outside] = ["m1", "w1"].map(|it| cluster.host(it));
    let pebble = Pebble::beside(&cluster, outside, power_dns(&cluster, outside)?, false)?;
    let site = manager.address();
    sh(outside, &format!("pdns() {{ pdnsutil --config-dir=. \"$@\"; }}
        pdns create-zone eu.example.com ns.example.com; pdns add-record eu.example.com app A {site}
        pdns add-record example.com eu NS ns.example.com; pdns add-record example.com shop AAAA 2001:db8::7
        pdns add-record example.com alias A {site}; pdns add-record example.com _acme-challenge.alias CNAME ns.example.com
        pdns add-record example.com plain A {site}; pdns_control --config-dir=. rediscover"))?;
    manager.cli_words(&format!("swarm init {PATIENT} {}", pebble.flags()), &[])?;
    // A record needs a node with a public address, which the leader learns from the node's first session.
    eventually("the node has its address", DEADLINE, || {
        let address = manager.cli_words("node inspect -f {{.Status.Addr}} self", &[])?;
        has(&address, &site.to_string())
    })?;
    let url = format!("http://{}:8081/api/v1", outside.address());
    has(
        &sh(
            manager,
            &format!(
                "echo key-of-the-zone | starling provider set dns --template powerdns --token-file - \
            --url {url} --dns-wait 0s --zone example.com --record shop.example.com 2>&1"
            ),
        )?,
        "WARNING: shop.example.com also resolves to 2001:db8::7",
    )?;
    let certifies = |names: &[&str], count: usize| {
        let label = |name: &&str| {
            (
                format!("starling.route.{}", name.replace('.', "-")),
                json!(format!("https://{name}.example.com,port=8000")),
            )
        };
        echo(&format!("web{count}"), names.iter().map(label).collect())?.create(&manager.api())?;
        eventually("the names have certificates", DEADLINE, || {
            ensure!(
                pebble.issued() == count,
                "{}",
                manager.cli_words("route ls", &[])?
            );
            Ok(())
        })
    };
    // `hidden` has no address, so it needs DNS-01.
    certifies(&["app.eu", "alias", "hidden"], 3)?;
    eventually("the doctor names the record", DEADLINE, || {
        has(
            &sh(manager, "starling swarm doctor 2>&1 || true")?,
            "shop.example.com also has the address 2001:db8::7",
        )
    })?;
    // The API fails from now on.
    sh(
        outside,
        "nft 'add table ip wall; add chain ip wall in { type filter hook input priority 0; tcp dport 8081 reject with tcp reset; }'",
    )?;
    certifies(&["plain"], 4)?;
    ensure!(!pebble.log().contains("INVALID"), "{}", pebble.log());
    drop(pebble);
    cluster.take_down()
}

#[test]
fn a_certificate_waits_for_its_name_and_follows_it() -> Result<()> {
    if lacks_power_dns() {
        return Ok(());
    }
    let cluster = hosts(1, 1)?;
    let [manager, former] = ["m1", "w1"].map(|it| cluster.host(it));
    let pebble = Pebble::beside(&cluster, former, power_dns(&cluster, former)?, false)?;
    let point = |to: &Host| {
        let record = format!("example.com www A {}", to.address());
        sh(
            former,
            &format!(
                "pdnsutil --config-dir=. replace-rrset {record}; pdns_control --config-dir=. purge"
            ),
        )
    };
    point(former)?;
    manager.cli_words(&format!("swarm init {PATIENT} {}", pebble.flags()), &[])?;
    let route = json!({"starling.route": "https://www.example.com,port=8000"});
    echo("web", route)?.create(&manager.api())?;
    eventually("the route says where its name leads", DEADLINE, || {
        let leads = format!("the name leads to {}", former.address());
        has(&manager.cli_words("route ls --format json", &[])?, &leads)
    })?;
    ensure!(!pebble.log().contains("Added order"), "{}", pebble.log());
    point(manager)?;
    eventually("the name has its certificate", DEADLINE, || {
        ensure!(pebble.issued() == 1, "{}", pebble.log());
        Ok(())
    })?;
    ensure!(!pebble.log().contains("INVALID"), "{}", pebble.log());
    drop(pebble);
    cluster.take_down()
}

#[test]
fn a_provider_moves_an_address_and_a_name_and_certifies_a_wildcard() -> Result<()> {
    if lacks_power_dns() {
        return Ok(());
    }
    let cluster = hosts(3, 1)?;
    let [first, second, outside] = ["m1", "m2", "w1"].map(|it| cluster.host(it));
    let pebble = Pebble::beside(&cluster, outside, power_dns(&cluster, outside)?, false)?;
    first.cli_words(&format!("swarm init {}", pebble.flags()), &[])?;
    for host in ["m2", "m3"] {
        join(&cluster, host, "manager")?;
    }
    let (mut reader, page) = (
        Reader::new(&cluster)?,
        Page::read("docs/guides/floating-address.md")?
            .starting_at("On rented servers")?
            .before("Use a load balancer")?,
    );
    reader.host = "m2".into();
    build_shop(&reader, "shop", "Welcome")?;
    reader.sh(&format!(
        "mkdir -p ~/.keys; cd ~/.keys; echo {} >token.txt; printf '\\357\\273\\277key-of-the-zone\\r\\n' >dns-token.txt",
        cloud::TOKEN
    ))?;
    reader.stand_in(
        "--template hetzner",
        format!("--template hetzner --url {}", cloud::start(&cluster)?),
    );
    reader.stand_in("cloudflare", "powerdns");
    reader.stand_in(
        "--zone",
        format!(
            "--url http://{}:8081/api/v1 --dns-wait 0s --zone",
            outside.address()
        ),
    );
    reader.follows(&page, "On rented servers")?;
    let https = Page::read("docs/guides/https.md")?.starting_at("Get certificates by DNS")?;
    reader.completes(https.before("Use your own certificate")?)?;
    reader.follows(&page, "Point a name at a working host")?;
    has(
        &second.cli_words("provider test dns", &[])?,
        "_starling-test.example.com was written and removed",
    )?;
    let wrong = format!(
        "echo wrong | starling provider set other --template powerdns --token-file - \
        --url http://{}:8081/api/v1 --zone example.org 2>&1; starling provider rm other",
        outside.address()
    );
    has(
        &sh(second, &format!("set +e; {wrong}"))?,
        "cannot read the zone example.org: GET /servers/localhost/zones/example.org.",
    )?;

    let browser = Browser {
        cluster: &cluster,
        address: cloud::ADDRESS.into(),
        roots: pebble.root.clone(),
    };
    let is_served = || {
        eventually("the provider and DNS lead to live hosts", DEADLINE, || {
            let expected = holder(&cluster, cloud::ADDRESS)?.address().octets()[3];
            ensure!(
                cluster.in_outside_network(cloud::assigned)? == Some(expected),
                "the route is wrong"
            );
            let zone = sh(outside, "pdnsutil --config-dir=. list-zone example.com")?;
            let mut live = cluster.managers().filter(|it| it.is_up());
            ensure!(
                live.any(|it| zone.contains(&it.address().to_string())) && !zone.contains("TXT"),
                "{zone}"
            );
            Ok(())
        })?;
        browser.soon("https://eu.example.com/", &[], 200).map(drop)
    };
    eventually("m1 takes the address", DEADLINE, || {
        second.cli_words("address move 198.51.100.7 m1", &[])
    })?;
    is_served()?;
    has(
        &second.cli_refuses("provider rm cloud", &[])?,
        "remove that first",
    )?;
    first.crash()?;
    is_served()?;
    // The lost leader's request takes effect late.
    cluster.in_outside_network(|| cloud::assign(&json!(first.address().octets()[3])))?;
    is_served()?;

    let mut shown = reader.sh("starling audit; starling provider ls --format json")?
        + &second.api().get("/swarm")?.to_string();
    reader.completes(page)?;
    lists(second, "provider-call", "401")?;
    shown.extend(
        cluster
            .managers()
            .map(|it| std::fs::read_to_string(it.log_file()).unwrap_or_default()),
    );
    ensure!(
        shown.contains("provider.set") && !shown.contains("-of-the-"),
        "{shown}"
    );
    ensure!(pebble.issued() == 2, "{}", pebble.log());
    drop(pebble);
    cluster.take_down()
}

#[test]
fn behind_haproxy_tasks_see_their_clients_and_a_shutdown_fails_no_request() -> Result<()> {
    if !Path::new(HAPROXY).exists() {
        not_checked("haproxy", "Debian's package haproxy is missing");
        return Ok(());
    }
    let cluster = hosts(1, 2)?;
    let [manager, worker, front] = ["m1", "w1", "w2"].map(|it| cluster.host(it));
    manager.cli_words(&format!("swarm init {PATIENT}"), &[])?;
    let client = cluster.outside_address().to_string();
    echo(
        "shop",
        json!({"starling.route": format!("https://shop.test,port=8000,allow={client}")}),
    )?
    .create(&manager.api())?;
    settled(&manager.api(), "shop", 1, DEADLINE)?;
    join(&cluster, "w1", "worker")?;
    let (mut reader, page) = (
        Reader::new(&cluster)?,
        Page::read("docs/guides/floating-address.md")?.starting_at("Use a load balancer")?,
    );
    for (shown, host) in [
        ("192.0.2.100", front),
        ("192.0.2.1", manager),
        ("192.0.2.2", worker),
    ] {
        reader.stand_in(shown, host.address());
    }
    reader.follows(&page, "Use a load balancer")?;
    let browser = Browser {
        cluster: &cluster,
        address: front.address().into(),
        roots: route_ca(&cluster, manager)?,
    };
    for host in [manager, worker] {
        browser
            .at(host.address())
            .soon("https://shop.test/", &[], 200)?;
    }
    let haproxy = front.run(
        "haproxy",
        &[
            HAPROXY,
            "-db",
            "-n",
            "200",
            "-f",
            &reader.dir().join("haproxy.cfg").display().to_string(),
        ],
    )?;
    let seen = browser
        .soon(
            "https://shop.test/",
            &["-H", "X-Forwarded-For: 192.0.2.9"],
            200,
        )?
        .echoed()?;
    ensure!(seen["headers"]["x-forwarded-for"] == client, "{seen}");

    let posts = Traffic::new(&browser, "shop.test")?.with_new_connections();
    reader.completes(page)?;
    posts.flows()?;
    manager.cli_words("node update --availability drain w1", &[])?;
    eventually("HAProxy leaves w1 out", DEADLINE, || {
        has(
            haproxy.output().lines().last().unwrap_or_default(),
            "w1 is DOWN",
        )
    })?;
    manager.cli_words("node update --availability active w1", &[])?;
    eventually("HAProxy takes it back", DEADLINE, || {
        has(
            haproxy.output().lines().last().unwrap_or_default(),
            "w1 is UP",
        )
    })?;
    worker.shut_down()?;
    has(
        haproxy.output().lines().last().unwrap_or_default(),
        "w1 is DOWN, reason: Layer7 wrong status, code: 503",
    )?;
    posts.flows()?;
    drop((posts, haproxy));
    cluster.take_down()
}
