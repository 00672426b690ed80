//! Real applications go from Docker to three servers in three commands, survive faults there, and return. w1 is the
//! operator's computer and the registry, and w2 is the old server.
//!
//! The images in `applications/images` start as the official ones do. `scripts/lib/applications-rootfs` packs their programs.

mod visitor;

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::Page;
use cluster_tests::hosts::registries::registry;
use cluster_tests::hosts::web::{holder, spare_address};
use cluster_tests::hosts::{Background, Cluster, Host, Story, eventually};
use serde_json::json;
use test_support::{DEADLINE, expect_within};

use super::{Operator, configure, make_bare, on, serve_ssh, write_files};
use crate::pebble::Pebble;
use visitor::{SiteAddress, Visitor};

const FILES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/swarm/machines/applications"
);
/// What a fault may add to the application's own recovery.
const PROMISE: Duration = Duration::from_secs(10);
/// The limit of each command and wait. Three hosts that share two cores unpack 700 MB of images each.
const PATIENCE: Duration = Duration::from_secs(600);
/// The pause before each poll that logs in to a host, which would otherwise compete with the swarm for the cores.
const POLL_PAUSE: Duration = Duration::from_secs(2);

struct Application {
    /// Its Compose file in `projects`, and the name of its project.
    name: &'static str,
    /// Its images in `images`. The first one gets a new version.
    images: &'static [&'static str],
    /// Its script in `sites`.
    site: &'static str,
    /// The service that has the first image, and the port that it publishes.
    web: (&'static str, u16),
    /// Whether visitors come through `--https` after the move.
    gets_https: bool,
    /// Its volumes in the swarm, and the directories of their data on the old server.
    volumes: &'static [(&'static str, &'static str)],
}

#[test]
#[ignore = "scripts/slow one-to-three"]
fn wordpress_with_mariadb() -> Result<()> {
    prove(&Application {
        name: "blog",
        images: &["wordpress", "mariadb"],
        site: "wordpress.sh",
        web: ("wordpress", 8080),
        gets_https: false,
        volumes: &[
            (
                "blog_wordpress",
                "/var/lib/docker/volumes/blog_wordpress/_data",
            ),
            ("blog_db", "/var/lib/docker/volumes/blog_db/_data"),
        ],
    })
}

#[test]
#[ignore = "scripts/slow one-to-three"]
fn gitea_with_sqlite() -> Result<()> {
    prove(&Application {
        name: "git",
        images: &["gitea"],
        site: "gitea.sh",
        web: ("server", 3000),
        gets_https: false,
        volumes: &[("git_dir.gitea", "/srv/git/gitea")],
    })
}

#[test]
#[ignore = "scripts/slow one-to-three"]
fn gitea_with_postgresql() -> Result<()> {
    prove(&Application {
        name: "forge",
        images: &["gitea", "postgres"],
        site: "gitea.sh",
        web: ("server", 3000),
        gets_https: true,
        volumes: &[
            ("forge_dir.gitea", "/srv/forge/gitea"),
            ("forge_dir.postgres", "/srv/forge/postgres"),
        ],
    })
}

fn prove(application: &Application) -> Result<()> {
    let story = Story::begin(&format!(
        "{} goes from one server to three",
        application.images.join(" with ")
    ));
    let cluster = Cluster::builder().managers(3).workers(2).ask_registries();
    let cluster = cluster.program(["sleep", "infinity"]).start()?;
    let it = Move::new(&cluster, application);
    let mut servers = story.step("servers", || it.prepare())?;
    let pebble = Pebble::start(&cluster, cluster.host("w1"), spare_address(&cluster))?;
    story.step("Docker builds and runs it", || it.install())?;
    let recovery = story.step("it is killed on Docker", || it.kill_on_docker())?;
    let [stop, copy, start] = story.step("it is stopped, copied with tar, and started", || {
        it.copy_by_hand()
    })?;
    story.step("swarm create", || it.create_swarm(&pebble))?;
    let moved = story.step("migrate --check, and migrate --deploy", || it.migrate())?;
    let (cut, sshd) = story.step("its host loses its power", || it.cut())?;
    servers.push(sshd);
    let killed = story.step("the daemon of its host is killed", || it.kill_daemon())?;
    let release = story.step("a new version", || it.release())?;
    story.step("back a minute", || it.restore())?;
    story.step("back to Docker", || it.return_to_docker())?;
    drop((pebble, servers));
    cluster.take_down()?;
    story.end("no write was lost");
    println!(
        "{}: the longest times without a write",
        application.images.join(" with ")
    );
    println!(
        "  the move        {moved:>6.1?}; by hand: copy {copy:.1?}, stop {stop:.1?}, start {start:.1?}"
    );
    println!("  a new version   {release:>6.1?}");
    println!("  kill on Docker  {recovery:>6.1?}");
    println!("  power cut       {cut:>6.1?}");
    println!("  dead daemon     {killed:>6.1?}");
    // These come last, so that a run that misses them still checks the data.
    expect_within("the outage after a power cut", cut, PROMISE + recovery);
    expect_within(
        "the outage after a daemon's death",
        killed,
        PROMISE + recovery,
    );
    Ok(())
}

struct Move<'a> {
    cluster: &'a Cluster,
    application: &'a Application,
    visitor: Visitor<'a>,
    registry: String,
    on_docker: SiteAddress,
    on_swarm: SiteAddress,
}

impl<'a> Move<'a> {
    fn new(cluster: &'a Cluster, application: &'a Application) -> Move<'a> {
        let site = format!("{}.example.com", application.name);
        let url = format!("http://{site}:{}", application.web.1);
        Move {
            cluster,
            application,
            visitor: Visitor::new(cluster, application.site),
            registry: format!("{}:5000", cluster.host("w1").address()),
            on_swarm: SiteAddress {
                url: match application.gets_https {
                    true => format!("https://{site}"),
                    false => url.clone(),
                },
                address: spare_address(cluster).to_string(),
            },
            on_docker: SiteAddress {
                url,
                address: cluster.host("w2").address().to_string(),
            },
        }
    }

    /// Runs a command in the operator's checkout.
    fn runs(&self, script: &str) -> Result<String> {
        let script = format!("cd {}; {script}", self.application.name);
        Operator(self.cluster).ends_within(PATIENCE, 0, &script, &[])
    }

    /// Like [`Move::runs`], for a command that a user would type.
    fn types(&self, line: &str) -> Result<()> {
        println!("$ {line}");
        println!("{}", self.runs(line)?);
        Ok(())
    }

    fn soon(&self, what: &str, script: &str) -> Result<String> {
        eventually(what, PATIENCE, || {
            self.runs(script)
                .inspect_err(|_| std::thread::sleep(POLL_PAUSE))
        })
    }

    /// Runs a script in the project's directory on the old server.
    fn on_old(&self, script: &str) -> Result<String> {
        let clean = "unset DOCKER_HOST DOCKER_CONFIG DOCKER_CONTEXT; export HOME=/run/users/root";
        let (name, limit) = (self.application.name, PATIENCE.as_secs().to_string());
        let whole = format!("{clean}; cd /srv/{name}; {script}");
        let output = self
            .cluster
            .host("w2")
            .exec(&["timeout", "-sKILL", &limit, "sh", "-ec", &whole])?;
        let [said, error] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        ensure!(output.status.success(), "{script}:\n{said}{error}");
        Ok(said.into_owned())
    }

    /// Mounts what the host has on its disk, and starts its sshd.
    fn boot(&self, host: &Host) -> Result<Background> {
        make_bare(self.cluster, host, &host.dir().join("layers"))?;
        serve_ssh(host)
    }

    fn prepare(&self) -> Result<Vec<Background>> {
        let (cluster, name, hub) = (self.cluster, self.application.name, &self.registry);
        let variable = |name| {
            std::env::var(name)
                .with_context(|| format!("{name} is not set: run scripts/slow one-to-three"))
        };
        let (packages, plugins) = (
            variable("STARLING_DOCKERD")?,
            variable("STARLING_DOCKER_PLUGINS")?,
        );
        write_files(cluster)?;
        let mut servers: Vec<_> = cluster
            .hosts()
            .map(|host| self.boot(host))
            .collect::<Result<_>>()?;
        for host in cluster.managers() {
            configure(host, json!({"insecure-registries": [hub]}))?;
        }
        let outside = cluster.host("w1");
        servers.push(registry(outside, hub, json!({}))?);
        let (resolver, address) = (
            format!("{FILES}/resolver.py"),
            outside.address().to_string(),
        );
        servers.push(outside.run("resolver", &["python3", &resolver, &address])?);
        for host in cluster.hosts() {
            on(
                host,
                &format!("rm -f /etc/resolv.conf; echo nameserver {address} >/etc/resolv.conf"),
            )?;
        }

        let (checkout, old) = (cluster.dir().join(name), cluster.host("w2"));
        fs::create_dir(&checkout)?;
        fs::copy(
            format!("{FILES}/projects/{name}.yaml"),
            checkout.join("compose.yaml"),
        )?;
        fs::write(
            checkout.join(".env"),
            format!("REGISTRY={hub}\nDB_PASSWORD=open-sesame\n"),
        )?;
        Operator(cluster).installs_key()?;
        self.runs(&format!(
            "printf 'StrictHostKeyChecking accept-new\\nLogLevel ERROR\\nHost old\\nHostName {}\\n' >$HOME/.ssh/config",
            old.address()
        ))?;
        let [dir, checkout] = [old.dir(), &checkout].map(Path::display);
        let script = format!("{FILES}/old-server.sh");
        on(
            old,
            &format!(
                "mkdir '{dir}/srv'; cp -r '{checkout}' '{dir}/srv'; mount --bind '{dir}/srv' /srv"
            ),
        )?;
        servers.push(old.run(
            "dockerd",
            &["sh", &script, &packages, &plugins, &old.cgroup(), hub],
        )?);
        eventually("dockerd answers", PATIENCE, || {
            self.on_old("docker version")
        })?;
        Ok(servers)
    }

    fn install(&self) -> Result<()> {
        let programs =
            std::env::var("STARLING_APPLICATIONS").context("run scripts/slow one-to-three")?;
        let images = self.application.images.join(" ");
        self.on_old(&format!(
            "sh '{FILES}/images/build.sh' '{programs}' {} {images}",
            self.registry
        ))?;
        self.on_old("docker compose up -d")?;
        let set_up = format!(
            "cd {}; . '{FILES}/sites/{}'",
            self.cluster.dir().display(),
            self.application.site
        );
        let logs = || {
            self.on_old("docker compose logs --tail 30")
                .unwrap_or_default()
        };
        eventually("the site is installed", 2 * DEADLINE, || {
            std::thread::sleep(POLL_PAUSE);
            self.visitor.calls(&self.on_docker, "is_up")
        })
        .with_context(logs)?;
        self.on_old(&format!("{set_up}; create_user {}", self.application.name))?;
        self.visitor
            .calls(&self.on_docker, "set_up")
            .with_context(logs)
            .map(drop)
    }

    /// Returns the time from the start of the containers to the first write.
    fn start_on_docker(&self, command: &str) -> Result<Duration> {
        self.on_old(command)?;
        let started = Instant::now();
        self.visitor.await_writes()?;
        self.visitor.outage(started)
    }

    /// Returns the application's own recovery. Neither a boot nor a failover keeps the order of `depends_on`, so the web
    /// server starts first. Gitea then finds its database not ready, and sleeps for 3 s.
    fn kill_on_docker(&self) -> Result<Duration> {
        let web = self.application.web.0;
        let start = format!("docker start $(docker compose ps -aq {web}) $(docker compose ps -aq)");
        let recovery = self.visitor.writes_during(&[&self.on_docker], || {
            self.on_old("docker kill $(docker compose ps -q)")?;
            self.start_on_docker(&start)
        })?;
        self.visitor.finds_all(&self.on_docker).map(|()| recovery)
    }

    /// Returns the times of the stop, the copy and the start that any move needs.
    fn copy_by_hand(&self) -> Result<[Duration; 3]> {
        let directories = Vec::from_iter(self.application.volumes.iter().map(|it| it.1)).join(" ");
        let m1 = self.cluster.host("m1");
        let times = self.visitor.writes_during(&[&self.on_docker], || {
            let begun = Instant::now();
            self.on_old("docker compose stop")?;
            let stopped = Instant::now();
            self.runs(&format!(
                "ssh old tar -c {directories} | ssh {} 'mkdir /var/lib/by-hand && tar -xC /var/lib/by-hand && sync -f /var/lib'",
                m1.address()
            ))?;
            let copy = stopped.elapsed();
            Ok([stopped - begun, copy, self.start_on_docker("docker compose start")?])
        })?;
        on(m1, "rm -r /var/lib/by-hand")?;
        Ok(times)
    }

    fn create_swarm(&self, pebble: &Pebble) -> Result<()> {
        let dir = self.cluster.dir();
        // All hosts see this directory, as they would a share.
        fs::create_dir(dir.join("backups"))?;
        fs::write(dir.join("passphrase.txt"), "correct horse battery staple\n")?;
        let hosts = Vec::from_iter(self.cluster.managers().map(|it| it.address().to_string()));
        self.types(&format!(
            "starling swarm create {} --address {}/24 {} --backup {}/backups --passphrase-file ../passphrase.txt",
            hosts.join(" "),
            self.on_swarm.address,
            pebble.flags(),
            dir.display()
        ))
    }

    /// Returns the outage.
    fn migrate(&self) -> Result<Duration> {
        let Application {
            name,
            web: (service, port),
            ..
        } = self.application;
        let https = match self.application.gets_https {
            // The file stays unchanged, so it goes on publishing that port.
            true => format!(
                "--https {service}={name}.example.com:{port} --accept {service}:plain-port "
            ),
            false => String::new(),
        };
        // The check reports a container that has not passed its first probe.
        eventually("the project is healthy", PATIENCE, || {
            std::thread::sleep(POLL_PAUSE);
            self.on_old("test -z \"$(docker ps -q -f health=starting -f health=unhealthy)\"")
        })?;
        let begun = self
            .visitor
            .writes_during(&[&self.on_docker, &self.on_swarm], || {
                let begun = Instant::now();
                for step in ["--check", "--deploy"] {
                    self.types(&format!(
                        "starling migrate --from ssh://old {step} {https}{name}"
                    ))?;
                }
                self.on_old("test -z \"$(docker ps -q)\"")?;
                Ok(begun)
            })?;
        self.visitor.finds_all(&self.on_swarm)?;
        self.visitor.outage(begun)
    }

    /// Waits until any host may fail. Returns the worst one: that of the stack, which gets the floating address too.
    fn victim(&self) -> Result<&'a Host> {
        let (name, address) = (self.application.name, spare_address(self.cluster));
        self.soon("all is protected", "starling swarm what-if --strict")?;
        let nodes = self.runs(&format!(
            "starling stack ps {name} -f desired-state=running --format {{{{.Node}}}} 2>/dev/null | sort -u"
        ))?;
        let host = self.cluster.managers().find(|it| it.name() == nodes.trim());
        let host = host.with_context(|| format!("the stack is not on one host: {nodes}"))?;
        if holder(self.cluster, address)?.name() != host.name() {
            self.runs(&format!("starling address move {address} {}", host.name()))?;
        }
        eventually("the address has moved", PATIENCE, || {
            let found = holder(self.cluster, address)?.name();
            ensure!(found == host.name(), "it is on {found}");
            Ok(())
        })?;
        self.soon("all is protected", "starling swarm what-if --strict")?;
        for (volume, _) in self.application.volumes {
            let off = format!(
                "said=$(starling volume copies {volume} 2>&1); ! echo \"$said\" | grep 'Output commit is off'"
            );
            self.soon("output commit is on", &off)?;
        }
        ensure!(!programs(host).is_empty(), "{} runs nothing", host.name());
        Ok(host)
    }

    /// Returns the longest outage from the fault until the stack has left the host and works again.
    fn survives(&self, host: &Host, fault: impl FnOnce() -> Result<()>) -> Result<Duration> {
        let begun = self.visitor.writes_during(&[&self.on_swarm], || {
            let begun = Instant::now();
            fault()?;
            eventually("the stack has left the host", PATIENCE, || {
                let left = programs(host);
                ensure!(left.is_empty(), "it still runs {left:?}");
                Ok(begun)
            })
        })?;
        self.visitor.finds_all(&self.on_swarm)?;
        self.visitor.outage(begun)
    }

    /// Does what the host's init system would.
    fn start_daemon(&self, host: &Host) -> Result<()> {
        let start = "setsid sh /etc/starling/machine.sh -H unix:///run/starling.sock -H unix:///run/docker.sock";
        on(
            host,
            &format!(
                "env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin {start} >>/var/log/starling.log 2>&1 &"
            ),
        )?;
        let is_ready = format!(
            "starling node inspect -f {{{{.Status.State}}}} {} | grep -x ready",
            host.name()
        );
        self.soon("the host is back", &is_ready).map(drop)
    }

    /// Returns the outage, and the host's new sshd.
    fn cut(&self) -> Result<(Duration, Background)> {
        let host = self.victim()?;
        let outage = self.survives(host, || host.crash())?;
        host.start()?;
        let sshd = self.boot(host)?;
        self.start_daemon(host).map(|()| (outage, sshd))
    }

    /// Returns the outage.
    fn kill_daemon(&self) -> Result<Duration> {
        let host = self.victim()?;
        let outage = self.survives(host, || {
            on(host, "kill -9 $(cat /run/starling.pid)").map(drop)
        })?;
        self.start_daemon(host).map(|()| outage)
    }

    /// Returns the outage.
    fn release(&self) -> Result<Duration> {
        let Application {
            name,
            images,
            web: (service, _),
            ..
        } = self.application;
        let version =
            format!("starling service exec {name}_{service} cat /etc/release 2>/dev/null");
        ensure!(
            self.runs(&version)?.trim() == "1",
            "the old version does not run"
        );
        self.soon("all is protected", "starling swarm what-if --strict")?;
        self.runs(&format!(
            "sed -i 's|/{0}:1$|/{0}:2|' compose.yaml",
            images[0]
        ))?;
        let begun = self.visitor.writes_during(&[&self.on_swarm], || {
            let begun = Instant::now();
            self.types(&format!("starling stack deploy --detach=false {name}"))
                .map(|()| begun)
        })?;
        ensure!(
            self.runs(&version)?.trim() == "2",
            "the new version does not run"
        );
        self.visitor.finds_all(&self.on_swarm)?;
        self.visitor.outage(begun)
    }

    /// Waits until each volume has a backup from after now, which the swarm makes by itself.
    fn await_backups(&self) -> Result<()> {
        let now = self.runs("date +%s")?;
        for (volume, _) in self.application.volumes {
            let newest = format!(
                "starling volume backup ls {volume} --format {{{{.Time}}}} | sort | tail -n 1"
            );
            self.soon(
                "a backup is made",
                &format!(
                    "last=$({newest}); echo $last; test $(date -ud \"${{last:-@0}}\" +%s) -gt {now}"
                ),
            )?;
        }
        Ok(())
    }

    fn restore(&self) -> Result<()> {
        let (earliest, time, latest) = self.visitor.writes_during(&[&self.on_swarm], || {
            let earliest = Instant::now();
            self.await_backups()?;
            let time = self.runs("date -u +%Y-%m-%dT%H:%M:%S.%3NZ")?;
            let latest = Instant::now();
            // The restore must pass over this one.
            self.await_backups()?;
            Ok((earliest, time, latest))
        })?;
        self.types(&format!(
            "starling stack restore --at {} {}",
            time.trim(),
            self.application.name
        ))?;
        self.visitor
            .finds_the_past(&self.on_swarm, earliest, latest)
    }

    /// Runs the guide's script. The application's image stands in for Debian's.
    fn return_to_docker(&self) -> Result<()> {
        let Application { name, images, .. } = self.application;
        let script =
            Page::read("docs/guides/migrating.md")?.file("Return a Compose project", "sh")?;
        let image = format!("--entrypoint= {}/{}:1", self.registry, images[0]);
        let script = script.replace("shop", name).replace("debian:13", &image);
        fs::write(self.cluster.dir().join(name).join("return.sh"), script)?;
        let line = format!("sh return.sh && ssh old 'cd /srv/{name} && docker compose start'");
        let places = [&self.on_swarm, &self.on_docker];
        self.visitor.writes_during(&places, || self.types(&line))?;
        self.visitor.finds_all(&self.on_docker)
    }
}

/// The command lines in a host's containers. Starling's own helpers have cgroups beside those.
fn programs(host: &Host) -> Vec<String> {
    let lines = host.container_processes().into_iter().map(|it| it.args);
    lines.filter(|line| !line.contains("starling")).collect()
}
