//! Metrics, the files in `docs/monitoring` under Debian's Prometheus, and the daemon's log as JSON.

use std::collections::BTreeSet;
use std::fs;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::{refuses, says, serve, sh};
use cluster_tests::hosts::scrape::{self, Scrape};
use cluster_tests::hosts::service::{self, Service, settled};
use cluster_tests::hosts::web::{self, Browser};
use cluster_tests::hosts::{Background, Cluster, Host, IMAGE, eventually};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use test_support::DEADLINE;

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");
const PROMETHEUS_PORT: u16 = 9090;
/// The name is not public, so the swarm signs its certificate.
const SITE: &str = "https://site.internal";
/// The prefixes of all metric names.
const PREFIXES: [&str; 6] = [
    "container_",
    "engine_",
    "machine_",
    "process_",
    "starling_",
    "swarm_",
];
/// What promtool says about Docker's names, which must stay as they are.
const DOCKERS_FAULTS: &str = r#"swarm_manager_configs_total non-counter metrics should not have "_total" suffix
swarm_manager_networks_total non-counter metrics should not have "_total" suffix
swarm_manager_secrets_total non-counter metrics should not have "_total" suffix
swarm_manager_services_total non-counter metrics should not have "_total" suffix
swarm_manager_tasks_total non-counter metrics should not have "_total" suffix"#;

/// A host, or whichever manager of a cluster leads at the moment.
trait Target {
    fn scrape(&self) -> Result<Scrape>;
}

impl Target for Host {
    fn scrape(&self) -> Result<Scrape> {
        Scrape::of(self)
    }
}

impl Target for Cluster {
    fn scrape(&self) -> Result<Scrape> {
        Scrape::of(self.leader_now()?)
    }
}

fn shows(target: &impl Target, expected: &[(&str, &str, u32)]) -> Result<Scrape> {
    eventually("the metrics", DEADLINE, || {
        let page = target.scrape()?;
        page.has(expected).map(|()| page)
    })
}

fn exceeds(target: &impl Target, name: &str, labels: &str, least: f64) -> Result<()> {
    eventually("the metric grows", DEADLINE, || {
        let value = target.scrape()?.value(name, labels)?;
        ensure!(value > least, "{name} is {value}");
        Ok(())
    })
}

/// Runs Prometheus with the shipped files. Only the interval is shortened.
fn start_prometheus(host: &Host) -> Result<Background> {
    let script = format!(
        "ln -s $PWD/starling.sock /run/starling.sock
         cp {DOCS}/monitoring/* .
         promtool check config prometheus.yml
         sed -i 's/scrape_interval: .*/scrape_interval: 2s/' prometheus.yml"
    );
    sh(host, &script)?;
    let (dir, address) = (host.dir().display(), format!("127.0.0.1:{PROMETHEUS_PORT}"));
    let command = [
        "prometheus",
        &format!("--config.file={dir}/prometheus.yml"),
        &format!("--storage.tsdb.path={dir}/samples"),
        &format!("--web.listen-address={address}"),
    ];
    serve(host, "prometheus", &address, &command)
}

fn prometheus_api(host: &Host, path: &str) -> Result<Value> {
    let text = scrape::get(host, PROMETHEUS_PORT, &format!("/api/v1/{path}"))?;
    Ok(serde_json::from_str::<Value>(&text)?["data"].take())
}

/// Waits until a query returns a number.
fn returns_data(host: &Host, query: &str) -> Result<()> {
    let encoded: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
    eventually(query, DEADLINE, || {
        let data = prometheus_api(host, &format!("query?query={encoded}"))?;
        let mut series = data["result"].as_array().into_iter().flatten();
        ensure!(series.any(|it| it["value"][1] != "NaN"), "{data}");
        Ok(())
    })
}

/// The strings under this key, at any depth.
fn strings<'a>(value: &'a Value, key: &str) -> Vec<&'a str> {
    let own = value.get(key).and_then(Value::as_str);
    let fields = value.as_object().into_iter().flat_map(|it| it.values());
    let below = fields.chain(value.as_array().into_iter().flatten());
    own.into_iter()
        .chain(below.flat_map(|it| strings(it, key)))
        .collect()
}

fn metric_names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    let words = words.filter(|word| PREFIXES.iter().any(|it| word.starts_with(it)));
    words
        .filter(|word| !word.starts_with("container_label_"))
        .collect()
}

fn create_services(host: &Host) -> Result<()> {
    let api = host.api();
    host.docker_words("network create -d overlay back", &[])?;
    let check = json!({"Test": ["CMD", "true"], "Interval": 500_000_000});
    let limits = json!({"Limits": {"MemoryBytes": 64 << 20, "NanoCPUs": 500_000_000}});
    Service::named("web")
        .replicas(2)
        .constraint("node.hostname==w1")
        .updates("start-first", 2)
        .with("/Labels", json!({"com.docker.stack.namespace": "shop"}))
        .with("/TaskTemplate/ContainerSpec/Healthcheck", check)
        .with("/TaskTemplate/Networks", json!([{"Target": "back"}]))
        .with("/TaskTemplate/Resources", limits)
        .create(&api)?;
    Service::named("broken")
        .runs("exit 1")
        .restarts("none")
        .create(&api)?;
    let job = "service create -d --name dump --mount src=dumps,dst=/dumps --restart-condition none --schedule";
    host.cli_words(job, &["CRON_TZ=Asia/Tokyo 0 0/12 29 2 *", IMAGE, "false"])?;
    host.cli_words("service update -d --force dump", &[])?;
    settled(&api, "web", 2, DEADLINE)?;
    service::force_update(&api, "web")
}

/// Creates a service with a route and a floating address. Returns a client that has made a request at `host`.
fn create_site<'a>(cluster: &'a Cluster, host: &Host) -> Result<Browser<'a>> {
    let labels = json!({"starling.route": format!("{SITE},port=8000")});
    web::echo("site", labels)?.create(&host.api())?;
    let address = format!("{}/24", web::spare_address(cluster));
    host.cli(&["address", "add", &address])?;
    let browser = Browser {
        cluster,
        address: host.address().into(),
        roots: web::route_ca(cluster, host)?,
    };
    browser.soon(SITE, &[], 200)?;
    Ok(browser)
}

/// Waits until the route and the doctor of `host`, and the leader's metrics, have exactly the problems with these IDs.
fn all_agree(cluster: &Cluster, host: &Host, expected: &[&str]) -> Result<()> {
    eventually("the same problems everywhere", DEADLINE, || {
        for path in ["/swarm/problems", "/swarm/doctor"] {
            let answer = host.api().get(path)?;
            let ids = strings(&answer, "ID");
            ensure!(
                ids.len() == expected.len()
                    && expected.iter().all(|id| ids.iter().any(|it| it == id)),
                "{answer:#}"
            );
        }
        let page = cluster.scrape()?;
        for (kind, subject) in expected.iter().filter_map(|id| id.split_once('/')) {
            page.has(&[(
                "starling_problem",
                &format!(r#"kind="{kind}",subject="{subject}""#),
                1,
            )])?;
        }
        let total: f64 = page.values("starling_problems", "").iter().sum();
        ensure!(total == expected.len() as f64, "{total}");
        Ok(())
    })
}

#[test]
fn prometheus_discovers_a_cluster_and_answers_the_dashboard() -> Result<()> {
    let cluster = Cluster::builder()
        .managers(3)
        .workers(1)
        .daemon_args(&scrape::FLAGS)
        .start()?;
    let (leader, follower, worker) = (cluster.leader()?, cluster.follower()?, cluster.host("w1"));
    let _prometheus = start_prometheus(follower)?;
    create_services(leader)?;
    let browser = create_site(&cluster, leader)?;
    let upkeep = "mkdir backups
        echo correct horse battery staple | starling backup set $PWD/backups --every 1h --passphrase-file -
        starling swarm update --api-port 2376
        starling user create ci --role viewer --output ci.tar
        docker swarm update --autolock";
    sh(leader, upkeep)?;
    let now = UNIX_EPOCH.elapsed()?.as_secs_f64();
    for (name, labels, least) in [
        (
            "starling_backup_last_success_timestamp_seconds",
            "",
            now - 600.0,
        ),
        (
            "starling_user_certificate_expiry_timestamp_seconds",
            r#"user="ci""#,
            now,
        ),
        ("starling_certificate_expiry_timestamp_seconds", "node", now),
        ("starling_job_success_due_timestamp_seconds", "dump", now),
    ] {
        exceeds(&cluster, name, labels, least)?;
    }
    let (web, broken) = (r#"service="web",stack="shop""#, r#"service="broken""#);
    let of_leader = shows(
        &cluster,
        &[
            (
                "starling_service_update_state",
                r#"stack="shop",state="completed""#,
                1,
            ),
            ("starling_service_desired_replicas", web, 2),
            ("starling_service_running_replicas", web, 2),
            ("starling_service_healthy_replicas", web, 2),
            ("starling_service_desired_replicas", broken, 1),
            ("starling_service_running_replicas", broken, 0),
            ("starling_service_frozen", web, 0),
            ("starling_service_held_back", web, 0),
            ("starling_service_rollback_timestamp_seconds", web, 0),
            ("starling_job_last_run_state", r#"state="failed""#, 1),
            ("swarm_manager_tasks_total", "failed", 2),
            ("swarm_manager_nodes", "ready", 4),
            ("starling_backup_interval_seconds", "", 3600),
            ("starling_backup_last_run_failed", "", 0),
            ("starling_ca_rotation_in_progress", "", 0),
            ("starling_raft_quorum", "", 2),
            ("starling_router_up", "", 1),
            ("starling_route_ready_tasks", r#"route="site.internal""#, 1),
            ("starling_route_certificate_missing", "site.internal", 0),
            ("starling_route_certificate_problem", "site.internal", 0),
            ("starling_address_held", "", 1),
            ("starling_raft_reachable_voters", "", 3),
        ],
    )?;
    exceeds(
        &cluster,
        "starling_service_last_failure_timestamp_seconds",
        broken,
        0.0,
    )?;
    let problems = [
        "service-replicas/broken",
        "job-failed/dump",
        "ingress-unencrypted/swarm",
        "volume-unprotected/dumps",
    ];
    all_agree(&cluster, follower, &problems)?;
    eventually("the starts of tasks are counted", DEADLINE, || {
        let count =
            |host| Scrape::of(host)?.value("swarm_dispatcher_scheduling_delay_seconds_count", "");
        let starts = cluster.managers().map(count).sum::<Result<f64>>()?;
        // A start that commits during an election is counted by no leader.
        ensure!(starts > 0.0, "{starts}");
        Ok(())
    })?;
    exceeds(follower, "starling_raft_sync_seconds_count", "", 0.0)?;
    shows(
        worker,
        &[
            ("swarm_node_manager", "", 0),
            ("starling_network_repairs_total", "", 0),
        ],
    )?;
    sh(worker, "nft flush ruleset")?;
    exceeds(worker, "starling_network_repairs_total", "", 0.0)?;

    let manual = fs::read_to_string(format!("{DOCS}/reference/metrics.md"))?;
    for (host, page, faults) in [
        (leader, of_leader.0, DOCKERS_FAULTS),
        (worker, worker.scrape()?.0, ""),
    ] {
        fs::write(host.dir().join("page"), &page)?;
        let said = sh(host, "promtool check metrics <page 2>&1 | sort")?;
        ensure!(said == faults, "{said}");
        for family in page.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
            let name = family.split(' ').next().unwrap_or_default();
            ensure!(
                metric_names(&manual).contains(name),
                "the manual lacks {name}"
            );
        }
    }
    sh(
        follower,
        "promtool check rules alerts.yml; promtool test rules alerts.test.yml",
    )?;

    for query in [
        r#"sum(up{job="starling", instance=~"m[123]|w1"}) == 4"#,
        r#"sum(starling_service_running_replicas{service="web"}) == 2"#,
        r#"sum(container_health_state{id=~"/docker/.*", container_label_com_docker_swarm_service_name="web"}) == 2"#,
        r#"starling_route_requests_total{route="site.internal", code="2xx"} > 0"#,
    ] {
        returns_data(follower, query)?;
    }
    // A percentile of sync times needs a sync between two scrapes.
    leader.docker_words("node update --label-add scraped=yes w1", &[])?;
    let dashboard = fs::read_to_string(format!("{DOCS}/monitoring/dashboard.json"))?;
    let dashboard: Value = serde_json::from_str(&dashboard)?;
    let queries = strings(&dashboard, "expr");
    ensure!(queries.len() > 20, "{queries:?}");
    for query in queries {
        // Shares and percentiles need a recent request, made after Prometheus has first seen the series.
        if query.contains("starling_route_") {
            browser.soon(SITE, &[], 200)?;
        }
        let query = query.replace("$__rate_interval", "1m");
        returns_data(
            follower,
            &query.replace("$node", ".*").replace("$service", ".*"),
        )?;
    }
    let rules = prometheus_api(follower, "rules")?;
    let expressions = strings(&rules, "query").join(" ");
    ensure!(metric_names(&expressions).len() > 15, "{rules}");
    for name in metric_names(&expressions) {
        returns_data(follower, name)?;
    }
    let tested = fs::read_to_string(format!("{DOCS}/monitoring/alerts.test.yml"))?;
    for alert in strings(&rules, "name")
        .iter()
        .filter(|it| it.starts_with("Starling"))
    {
        ensure!(tested.contains(alert), "{alert} has no test");
    }

    // The cluster's series move to the next leader, and end with the quorum.
    let leader = cluster.leader()?;
    let follower = cluster.managers().find(|it| it.name() != leader.name());
    let follower = follower.context("a follower")?;
    let changes = Scrape::of(follower)?.value("starling_raft_leader_changes_total", "")?;
    leader.kill_daemon()?;
    exceeds(follower, "starling_raft_leader_changes_total", "", changes)?;
    let next = cluster.leader()?;
    exceeds(next, "starling_raft_elections_total", "", 0.0)?;
    // The rotation waits for the former leader.
    next.docker_words("swarm ca --rotate --detach", &[])?;
    shows(
        &cluster,
        &[
            ("starling_ca_rotation_in_progress", "", 1),
            ("starling_raft_reachable_voters", "", 2),
            ("starling_service_running_replicas", web, 2),
        ],
    )?;
    // Tasks keep running without their daemon, but nobody checks their health.
    worker.kill_daemon()?;
    shows(
        &cluster,
        &[
            ("starling_cluster_node_ready", r#"node="w1""#, 0),
            ("starling_service_running_replicas", web, 2),
            ("starling_service_healthy_replicas", web, 0),
        ],
    )?;
    let mut others = cluster
        .managers()
        .filter(|it| ![leader.name(), next.name()].contains(&it.name()));
    others.next().context("a third manager")?.kill_daemon()?;
    let page = shows(
        next,
        &[
            ("starling_raft_has_leader", "", 0),
            ("swarm_manager_leader", "", 0),
        ],
    )?;
    ensure!(
        page.values("starling_service_running_replicas", "")
            .is_empty()
    );
    leader.start()?;
    shows(leader, &[("starling_node_state", "locked", 1)]).map(drop)
}

#[test]
fn a_node_with_a_full_disk_says_so_and_gets_tasks_once_it_has_space() -> Result<()> {
    let builder = Cluster::builder().workers(1).daemon_args(&scrape::FLAGS);
    let cluster = builder.without_image().without_swarm().start()?;
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    worker.stop_daemon()?;
    sh(worker, "mount -t tmpfs -o size=32m tmpfs data")?;
    worker.start()?;
    cluster.load_image()?;
    cluster.form_swarm()?;
    let api = manager.api();
    let on_worker = Service::named("db").constraint("node.hostname==w1");
    on_worker.create(&api)?;
    let old = service::ids(&settled(&api, "db", 1, DEADLINE)?);

    sh(worker, "cat /dev/zero >data/ballast || true")?;
    let manager_says = |command: &str, words: &str| {
        eventually(words, DEADLINE, || {
            says(manager, &format!("starling {command} 2>&1"), words)
        })
    };
    manager_says("info", "no new tasks go to w1")?;
    says(worker, "starling info 2>&1", "is nearly full")?;
    shows(worker, &[("starling_data_root_nearly_full", "", 1)])?;
    service::force_update(&api, "db")?;
    manager_says("service ps --no-trunc db", "disk nearly full on 1 node")?;
    let findings = api.get("/swarm/doctor")?.to_string();
    ensure!(findings.contains("on w1, the disk of"), "{findings}");
    // The list has it too, and the doctor shows it once.
    for part in ["is nearly full", "disk-full/", "update-stuck/db"] {
        ensure!(findings.matches(part).count() == 1, "{findings}");
    }
    ensure!(service::ids(&service::running(&api, "db")?) == old);

    sh(worker, "rm data/ballast")?;
    eventually("the task is replaced", DEADLINE, || {
        ensure!(service::ids(&settled(&api, "db", 1, DEADLINE)?) != old);
        Ok(())
    })?;
    shows(worker, &[("starling_data_root_nearly_full", "", 0)])?;
    all_agree(&cluster, manager, &[])?;
    cluster.take_down()
}

#[test]
fn a_task_that_fills_a_manager_s_disk_is_named_can_be_removed_and_leaves_no_files() -> Result<()> {
    let cluster = Cluster::builder().without_image().without_swarm().start()?;
    let host = cluster.host("m1");
    host.stop_daemon()?;
    sh(host, "mount -t tmpfs -o size=128m tmpfs data")?;
    host.start()?;
    cluster.load_image()?;
    cluster.form_swarm()?;
    let prints = |command: &str, words: &str| {
        eventually(words, DEADLINE, || {
            says(host, &format!("{{ {command}; }} 2>&1 || true"), words)
        })
    };
    let create = |name: &str, script: &str| {
        let flags = format!("-d --name {name} --restart-condition none --stop-grace-period 0s");
        let line = format!("starling service create {flags} {IMAGE} sh -c '{script}'");
        sh(host, &line)
    };
    let exports = "echo found $(find data/rootfs -name export.csv | wc -l)";

    create("early", "touch /export.csv; echo early words; exit 1")?;
    prints("starling service ps early", "Failed")?;
    // It leaves a tenth of the disk, until it is told to take all that becomes free.
    let free = sh(host, "df -k --output=avail data | tail -1")?;
    let kibibytes = free.trim().parse::<u64>()? - 13_000;
    let script = format!(
        "until [ -e /go ]; do sleep 0.1; done; head -c {kibibytes}k /dev/zero >/large
        until [ -e /on ]; do sleep 0.1; done; while :; do cat /dev/zero >>/large; sleep 0.1; done 2>&-"
    );
    create("worker", &script)?;
    prints("starling ps", "worker.1")?;
    let tell = |file: &str| {
        sh(
            host,
            &format!("starling exec $(starling ps -q) touch {file}"),
        )
    };
    // A whole period of the measurements passes with enough space.
    std::thread::sleep(std::time::Duration::from_secs(3));
    says(host, exports, "found 1")?;
    tell("/go")?;
    prints(exports, "found 0")?;
    prints(
        "starling info",
        "most is used by the files of container worker.1.",
    )?;
    prints("starling swarm doctor", "is low on space")?;
    prints("starling swarm doctor", "`starling stop worker.1.")?;

    tell("/on")?;
    prints("starling info", "nearly full (0B free)")?;
    // These are more than a segment of the log holds.
    sh(
        host,
        "for n in $(seq 20); do head -c 490000 /dev/urandom | starling config create c$n - || exit; done",
    )?;
    ensure!(fs::read_to_string(host.log_file())?.contains("continues in its reserve"));
    says(host, "starling service logs early", "early words")?;
    sh(host, "starling service rm worker")?;
    prints(
        "starling info 2>&1 | grep -c 'the disk of' | sed s/^/=/",
        "=0",
    )?;

    create("late", "cat /dev/zero >/export.csv; exit 1")?;
    prints("starling service ps late", "Failed")?;
    prints(exports, "found 0")?;
    create("next", "sleep 1000")?;
    prints("starling ps", "next.1")?;
    cluster.take_down()
}

#[test]
fn one_host_reports_its_containers_and_logs_json() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("daemon.json");
    let configure = |level: &str| {
        let settings = json!({"metrics-addr": ":9323", "log-format": "json", "log-level": level});
        fs::write(&file, settings.to_string())
    };
    configure("info")?;
    let flags = ["--config-file", &file.display().to_string()];
    let cluster = Cluster::builder()
        .without_swarm()
        .daemon_args(&flags)
        .start()?;
    let host = cluster.host("m1");
    let script = format!(
        r#"docker run -d --name busy --cpus 0.05 -m 64m -l password=hidden -l 'com.docker.compose.project=a"b' --tmpfs /t \
             {IMAGE} sh -c 'head -c 3000000 /dev/zero >/t/file; httpd -p 80 -h /t; while :; do :; done'
           docker run -d --name sick --network host --health-cmd false --health-interval 200ms {IMAGE} sleep 1000
           docker run -d --name frozen {IMAGE} sleep 1000
           docker pause frozen
           ! docker run -m 8m --memory-swap 8m {IMAGE} dd if=/dev/zero of=/dev/null bs=64M count=1"#
    );
    sh(host, &script)?;
    let (busy, sick) = (r#"name="busy""#, r#"name="sick""#);
    let page = shows(
        host,
        &[
            ("engine_daemon_container_states_containers", "running", 2),
            ("engine_daemon_container_states_containers", "paused", 1),
            ("engine_daemon_container_states_containers", "stopped", 1),
            ("engine_daemon_container_actions_seconds_count", "start", 4),
            ("starling_container_oom_kills_total", "", 1),
            ("starling_network_repairs_total", "", 0),
            ("starling_node_state", "inactive", 1),
            (
                "container_spec_cpu_quota",
                r#"compose_project="a\"b""#,
                5000,
            ),
            ("container_spec_memory_limit_bytes", busy, 64 << 20),
            ("container_oom_events_total", busy, 0),
            ("container_health_state", sick, 0),
        ],
    )?;
    ensure!(!page.0.contains("hidden"), "{}", page.0);
    ensure!(
        page.values("container_network_receive_bytes_total", sick)
            .is_empty()
    );
    exceeds(host, "engine_daemon_health_checks_failed_total", "", 0.0)?;
    exceeds(host, "container_memory_working_set_bytes", busy, 3e6)?;
    exceeds(host, "container_cpu_usage_seconds_total", busy, 0.01)?;
    exceeds(host, "container_cpu_cfs_throttled_periods_total", busy, 0.0)?;
    exceeds(host, "container_cpu_cfs_throttled_seconds_total", busy, 0.0)?;
    let fetch = "busybox wget -qO fetched http://$(docker inspect -f '{{.NetworkSettings.IPAddress}}' busy)/file";
    eventually("the download", DEADLINE, || {
        sh(
            host,
            &format!("unset http_proxy; {fetch}; test $(wc -c <fetched) = 3000000"),
        )
    })?;
    exceeds(host, "container_network_transmit_bytes_total", busy, 3e6)?;
    exceeds(host, "container_network_transmit_packets_total", busy, 10.0)?;
    ensure!(Scrape::of(host)?.value("container_network_receive_bytes_total", busy)? < 1e6);

    let second = "starling daemon --log-format json --data-root $PWD/other --exec-root /run/other \
        --pidfile /run/other.pid -H unix://$PWD/starling.sock";
    refuses(host, second, r#"{"error":""#)?;

    // A port in use delays only the metrics.
    host.stop_daemon()?;
    let taken = host.in_network(|| Ok(std::net::TcpListener::bind("0.0.0.0:9323")?))?;
    host.start()?;
    eventually("the daemon warns of the port", DEADLINE, || {
        let log = fs::read_to_string(host.log_file())?;
        ensure!(log.contains("cannot listen on metrics-addr"), "{log}");
        Ok(())
    })?;
    drop(taken);
    shows(
        host,
        &[("engine_daemon_container_states_containers", "running", 2)],
    )?;

    let lines = || -> Result<Vec<Value>> {
        let log = fs::read_to_string(host.log_file())?;
        let whole = log
            .split_inclusive('\n')
            .filter(|line| line.ends_with('\n'));
        whole
            .map(|line| serde_json::from_str(line).context(line.to_owned()))
            .collect()
    };
    let before = lines()?;
    let is_ready = |line: &Value| line["msg"] == "the daemon is ready" && line["time"].is_string();
    ensure!(before.iter().any(is_ready), "{before:?}");
    ensure!(
        before.iter().all(|line| line["level"] != "debug"),
        "{before:?}"
    );
    configure("debug")?;
    host.daemon().context("no daemon")?.signal(Signal::SIGHUP)?;
    eventually("a line of the new level", DEADLINE, || {
        Scrape::of(host)?;
        let is_debug = |line: &Value| line["level"] == "debug" && line["bytes"].is_u64();
        ensure!(lines()?.iter().any(is_debug), "{}", host.logs());
        Ok(())
    })
}
