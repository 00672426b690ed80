//! The stacks of `docs/reference/traefik.md`, with real Traefik, and Pebble as the ACME server. Needs root.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{ids, running, serves, serving, settled, tasks};
use cluster_tests::hosts::{Background, Cluster, Host, IMAGE, Story, eventually};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use test_support::not_checked;

use crate::pebble::Pebble;

const PAGE: &str = include_str!("../../../docs/reference/traefik.md");
const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/clients");
const WWW: &str = "www.example.com";
const API: &str = "api.example.com";
const SERVICES: [&str; 2] = ["site_www", "site_api"];
const REPLICAS: usize = 3;
/// The limit of each wait. Traefik generates an RSA key of 4,096 bits for its account, on busy cores.
const LIMIT: Duration = Duration::from_secs(120);
/// The programs in the containers are this machine's, because an image with Traefik would have 270 MB.
const LIBRARIES: [&str; 3] = ["/usr:/usr:ro", "/lib:/lib:ro", "/lib64:/lib64:ro"];

/// The stack file with this number on the page, with each of these texts replaced.
fn stack_file(number: usize, replacements: &[(&str, &str)]) -> Result<String> {
    let block = PAGE.split("```yaml\n").nth(number);
    let block = block.and_then(|block| block.split("```").next());
    let mut file = block.context("the page lacks a stack file")?.to_owned();
    for (old, new) in replacements {
        ensure!(file.contains(old), "the page lacks {old}");
        file = file.replace(old, new);
    }
    Ok(file)
}

/// A manager and a worker that run both stacks.
struct Site {
    cluster: Cluster,
}

impl Site {
    fn manager(&self) -> &Host {
        self.cluster.host("m1")
    }

    fn path(&self, name: &str) -> String {
        self.cluster.dir().join(name).display().to_string()
    }

    fn write(&self, name: &str, content: &str) -> Result<String> {
        fs::write(self.path(name), content)?;
        Ok(self.path(name))
    }

    /// Writes a stack file and a second one with this machine's programs. Returns the arguments of a client.
    fn deployment(&self, name: &str, file: &str, services: &Value) -> Result<String> {
        let file = self.write(&format!("{name}.yaml"), file)?;
        let local = json!({"version": "3.8", "services": services});
        let local = self.write(&format!("{name}-local.yaml"), &local.to_string())?;
        Ok(format!(
            "stack deploy -d --resolve-image never -c {file} -c {local} {name}"
        ))
    }

    fn deploy_proxy(&self, traefik: &str, refresh: &str) -> Result<()> {
        let manager = self.manager();
        let server = format!("https://{}:14000/dir", manager.address());
        let public = "https://acme-v02.api.letsencrypt.org/directory";
        let refresh = format!("refreshSeconds={refresh}");
        let file = stack_file(1, &[(public, &server), ("refreshSeconds=15s", &refresh)])?;
        let mut volumes = LIBRARIES.map(String::from).to_vec();
        volumes.push(format!("{traefik}:/traefik:ro"));
        let trusted = "/etc/ssl/certs/ca-certificates.crt";
        volumes.push(format!("{}:{trusted}:ro", self.path("pebble.pem")));
        let local = json!({"traefik": {
            "image": IMAGE,
            "entrypoint": ["/traefik"],
            "volumes": volumes,
            "deploy": {"placement": {"constraints": ["node.role==worker"]}},
        }});
        manager.cli_words(&self.deployment("proxy", &file, &local)?, &[])?;
        // Traefik does not repeat a failed challenge, so it must be reachable before it learns of a name.
        let url = format!("http://{}/", manager.address());
        eventually("Traefik redirects to HTTPS", LIMIT, || {
            let output = manager.exec(&["curl", "-si", "-m", "2", "--noproxy", "*", &url])?;
            let head = String::from_utf8_lossy(&output.stdout);
            ensure!(head.contains("Location: https://"), "{head}{}", self.log());
            Ok(())
        })
    }

    /// Deploys with Docker's client, which knows none of Starling's fields.
    fn deploy_services(&self, stop_delay: Duration) -> Result<()> {
        let delay = format!("stop-delay: {}s", stop_delay.as_secs());
        let replacements = [
            ("stop-delay: 20s", &*delay),
            ("interval: 5s", "interval: 500ms"),
            // During a start period, probes are 5 s apart whatever the interval is.
            ("start_period: 1m", "retries: 100"),
        ];
        let mut volumes = LIBRARIES.map(String::from).to_vec();
        volumes.push(format!("{CLIENTS}/keep_alive_server.py:/server.py:ro"));
        let command = ["/usr/bin/python3", "-S", "/server.py"];
        let service = json!({"image": IMAGE, "command": command, "init": true, "volumes": volumes});
        let local = json!({"www": service, "api": service});
        let deployment = self.deployment("site", &stack_file(2, &replacements)?, &local)?;
        self.manager().docker_words(&deployment, &[])?;
        for service in SERVICES {
            settled(&self.manager().api(), service, REPLICAS, LIMIT)?;
        }
        Ok(())
    }

    fn log(&self) -> String {
        let log = self
            .manager()
            .cli_words("service logs --tail 10 proxy_traefik", &[]);
        log.unwrap_or_else(|error| error.to_string())
    }

    /// Starts requests for both names, and waits until so many tasks of `www`, and one of `api`, have answered.
    fn load(&self, name: &str, tasks: usize) -> Result<Load> {
        let address = self.manager().address().to_string();
        let (script, root) = (format!("{CLIENTS}/https_load.py"), self.path("root.pem"));
        let command = ["python3", &script, &address, &root, WWW, API];
        let load = Load(self.manager().run(name, &command)?);
        let answered = load.reaches(WWW, tasks).and_then(|()| load.reaches(API, 1));
        answered.with_context(|| self.log())?;
        Ok(load)
    }

    /// Replaces all tasks of both services under load. Returns the load, and the answers of the old tasks of `www`.
    fn update(&self) -> Result<(Load, BTreeSet<String>)> {
        let (manager, api) = (self.manager(), self.manager().api());
        let load = self.load("update", REPLICAS)?;
        let old_answers = BTreeSet::from_iter(load.results(WWW, "ok"));
        let mut old = BTreeSet::new();
        let start = Instant::now();
        for service in SERVICES {
            old.extend(ids(&serving(&api, service)?));
            manager.docker_words("service update -d --force", &[service])?;
        }
        for service in SERVICES {
            eventually("all tasks are replaced", LIMIT, || {
                let now = serves(&api, service, REPLICAS, LIMIT)?;
                ensure!(ids(&now).is_disjoint(&old), "{now:?}");
                Ok(())
            })?;
        }
        println!("all tasks were replaced after {:.1?}", start.elapsed());
        Ok((load, old_answers))
    }

    /// Ends the load after the old tasks have stopped.
    fn finish(&self, mut load: Load) -> Result<Load> {
        for service in SERVICES {
            settled(&self.manager().api(), service, REPLICAS, LIMIT)?;
        }
        load.reaches(WWW, 2 * REPLICAS)?;
        // Requests after the last stop would find the connections that it left behind.
        let answered = load.results(API, "ok").len();
        eventually("the load continues", LIMIT, || {
            ensure!(load.results(API, "ok").len() >= answered + 10, "it hangs");
            Ok(())
        })?;
        load.0.signal(Signal::SIGTERM)?;
        ensure!(load.0.ended(LIMIT)?.success(), "{}", load.0.output());
        for name in [WWW, API] {
            let [ok, failed] = ["ok", "failed"].map(|it| load.results(name, it).len());
            println!("{name}: {failed} of {} requests failed", ok + failed);
        }
        Ok(load)
    }
}

/// The program `https_load.py`.
struct Load(Background);

impl Load {
    /// The rest of the lines that have this name and outcome.
    fn results(&self, name: &str, outcome: &str) -> Vec<String> {
        let (output, start) = (self.0.output(), format!("{name} {outcome} "));
        let lines = output.split_inclusive('\n');
        let rests = lines.filter_map(|line| line.strip_suffix('\n')?.strip_prefix(&start));
        rests.map(String::from).collect()
    }

    /// Waits until so many different tasks have answered.
    fn reaches(&self, name: &str, tasks: usize) -> Result<()> {
        eventually(&format!("{tasks} tasks answer for {name}"), LIMIT, || {
            let seen = BTreeSet::from_iter(self.results(name, "ok"));
            let failure = self.results(name, "failed").pop();
            ensure!(seen.len() >= tasks, "{seen:?}, and last {failure:?}");
            Ok(())
        })
    }

    /// The serial numbers of the certificates.
    fn certificates(&self) -> BTreeSet<String> {
        let answers = [WWW, API].map(|name| self.results(name, "ok")).concat();
        let serials = answers.iter().filter_map(|it| it.split(' ').next());
        serials.map(String::from).collect()
    }

    fn ensure_nothing_failed(&self) -> Result<()> {
        let failures = [WWW, API].map(|name| self.results(name, "failed"));
        ensure!(failures.iter().all(Vec::is_empty), "{failures:?}");
        Ok(())
    }
}

/// Deploys both stacks and waits for their certificates. Returns `None` if a program is missing.
fn start(story: &Story, refresh: &str, stop_delay: Duration) -> Result<Option<Site>> {
    let traefik = std::env::var("STARLING_TRAEFIK").ok();
    let Some(traefik) = traefik.filter(|_| Pebble::is_installed()) else {
        not_checked(
            "traefik",
            "STARLING_TRAEFIK does not name the program traefik, or pebble is missing",
        );
        return Ok(None);
    };
    let cluster = Cluster::builder().workers(1).start()?;
    let site = Site { cluster };
    // A stall must not count as the loss of the node that runs Traefik.
    site.manager()
        .docker_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    let _acme = Pebble::start(&site.cluster, site.manager(), site.manager().address())?;
    story.step("Traefik runs on the worker", || {
        site.deploy_proxy(&traefik, refresh)
    })?;
    story.step("both names get certificates", || {
        site.deploy_services(stop_delay)?;
        site.load("first", REPLICAS).map(drop)
    })?;
    Ok(Some(site))
}

#[test]
#[ignore = "needs Traefik; scripts/slow traefik"]
fn behind_traefik_updates_lose_no_request_and_certificates_last() -> Result<()> {
    let story = Story::begin("https");
    // On busy cores Traefik may take any time to apply a change, so the test ends the delay itself.
    let stop_delay = Duration::from_secs(600);
    let Some(site) = start(&story, "500ms", stop_delay)? else {
        return Ok(());
    };
    let certificates = story.step("forced updates lose no request", || {
        let (load, old_answers) = site.update()?;
        eventually("Traefik uses only the new tasks", LIMIT, || {
            let answers = load.results(WWW, "ok");
            let recent = answers
                .iter()
                .rev()
                .take_while(|it| !old_answers.contains(*it));
            ensure!(recent.count() >= 10 * REPLICAS, "{answers:?}");
            Ok(())
        })?;
        let running = running(&site.manager().api(), "site_www")?;
        ensure!(running.len() == 2 * REPLICAS, "{running:?}");
        site.manager()
            .cli_words("service update -d --stop-delay 1s site_www", &[])?;
        let load = site.finish(load)?;
        load.ensure_nothing_failed().with_context(|| site.log())?;
        Ok(load.certificates())
    })?;
    story.step(
        "without Pebble, a new Traefik has the same certificates",
        || {
            let (manager, api) = (site.manager(), site.manager().api());
            let old = serves(&api, "proxy_traefik", 1, LIMIT)?.remove(0);
            // Only the claim keeps it on the worker now.
            let update =
                "service update -d --force --constraint-rm node.role==worker proxy_traefik";
            manager.cli_words(update, &[])?;
            let new = eventually("Traefik is replaced", LIMIT, || {
                let mut all = tasks(&api, "proxy_traefik")?.into_iter();
                all.find(|it| it["ID"] != old["ID"] && it["Status"]["State"] == "running")
                    .context("no new task runs")
            })?;
            ensure!(new["NodeID"] == old["NodeID"], "{new}");
            let after = site.load("restart", 1)?.certificates();
            ensure!(after.len() == 2 && after == certificates, "{after:?}");
            Ok(())
        },
    )?;
    story.end("served");
    site.cluster.take_down()
}

#[test]
#[ignore = "takes two minutes; scripts/slow traefik"]
fn with_traefik_s_default_poll_only_the_stop_delay_saves_requests() -> Result<()> {
    for seconds in [20, 0] {
        let story = Story::begin(&format!("a stop delay of {seconds} s"));
        let Some(site) = start(&story, "15s", Duration::from_secs(seconds))? else {
            return Ok(());
        };
        let load = story.step("forced updates", || site.finish(site.update()?.0))?;
        match seconds {
            0 => ensure!(
                load.results(API, "failed").is_empty() && !load.results(WWW, "failed").is_empty()
            ),
            _ => load.ensure_nothing_failed()?,
        }
        site.cluster.take_down()?;
    }
    Ok(())
}
