//! Runs the commands and files of `docs/start/first-application.md`. The operator's host also stands in for Docker Hub,
//! Let's Encrypt and S3.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::internet::Between;
use cluster_tests::hosts::manual::{Example, Page, Placement};
use cluster_tests::hosts::registries::registry;
use cluster_tests::hosts::web::{Browser, spare_address};
use cluster_tests::hosts::webhook::Webhook;
use cluster_tests::hosts::{Cluster, Story, eventually};
use cluster_tests::moves::is_installed;
use serde_json::json;
use test_support::{DEADLINE, not_checked};

use super::{Operator, SSHD, configure, on, prepare};
use crate::backup::schedule::{ACCESS_KEY, SECRET_KEY, server};
use crate::backup::{Files, has};
use crate::pebble::Pebble;
use crate::rented::cloud;
use crate::standbys::{REPOSITORY, program_directories};

const MACHINES: &str = "Make a swarm";
const SETUP: &str = "Start and protect the site";
/// The guide's promise.
const MOST_COMMANDS: usize = 3;
/// The limit of the first deploy. It alone pulls the images and waits while PostgreSQL initializes its data on a volume
/// with a synchronous standby, which takes 30 to 70 s on a busy machine.
const FIRST_DEPLOY: Duration = Duration::from_secs(180);
/// The pause before each look at the site or the claim, which starts several processes.
const PAUSE: Duration = Duration::from_millis(500);

fn page() -> Result<Page> {
    Page::read("docs/start/first-application.md")
}

#[test]
fn the_guide_begins_with_at_most_three_single_commands() -> Result<()> {
    let page = page()?;
    let setup = [page.examples(MACHINES)?, page.examples(SETUP)?].concat();
    ensure!(setup.len() <= MOST_COMMANDS, "{setup:#?}");
    for Example { command, .. } in setup {
        ensure!(
            !command.contains([';', '&', '|', '(', '`']),
            "several commands: {command}"
        );
    }
    Ok(())
}

#[test]
fn the_site_survives_bad_releases_and_its_first_manager() -> Result<()> {
    follow_guide(Between::Link)
}

#[test]
#[ignore = "scripts/slow provider-drill"]
fn it_does_on_rented_servers_too() -> Result<()> {
    follow_guide(Between::Router)
}

fn follow_guide(between: Between) -> Result<()> {
    let weed = std::env::var("STARLING_WEED").unwrap_or_default();
    let programs = [SSHD, "/usr/bin/docker-registry", weed.as_str()];
    if !(programs.iter().all(|it| Path::new(it).exists())
        && Pebble::is_installed()
        && is_installed())
    {
        not_checked(
            "first-application",
            "it needs STARLING_WEED, and Debian's openssh-server, docker-registry, pebble and postgresql",
        );
        return Ok(());
    }
    let story = Story::begin("the first application");
    let files = Files::new()?;
    let cluster = Cluster::builder()
        .managers(3)
        .workers(1)
        .between(between)
        .program(["sleep", "infinity"])
        .start()?;
    let (outside, address) = (
        cluster.host("w1"),
        if between == Between::Link {
            spare_address(&cluster)
        } else {
            cloud::ADDRESS
        },
    );
    let hub = format!("{}:5000", outside.address());
    let mut servers = prepare(&cluster)?;
    servers.push(outside.run(
        "weed",
        &server(&weed, &files, &outside.address().to_string())?,
    )?);
    servers.push(registry(outside, &hub, json!({}))?);
    let pebble = Pebble::start(&cluster, outside, address)?;
    let reader = Reader {
        operator: Operator(&cluster),
        browser: Browser {
            cluster: &cluster,
            address: address.into(),
            roots: pebble.root.clone(),
        },
        slack: Webhook::start(&cluster)?,
        pebble,
        files,
        hub,
        weed,
        page: page()?,
        cloud: cloud::start(&cluster)?,
    };
    reader.write_files()?;
    story.step("three commands", || reader.set_up())?;
    story.step("the site is up and protected", || reader.check())?;
    story.step("a release is undone", || reader.undo())?;
    story.step("a crash returns by itself", || reader.release_crash())?;
    story.step("the first manager is lost", || reader.lose_host())?;
    story.end("served");
    reader.page.finish()?;
    drop((reader.slack, reader.pebble, servers));
    cluster.take_down()
}

/// Someone who follows the guide, and the services that they have.
struct Reader<'a> {
    operator: Operator<'a>,
    browser: Browser<'a>,
    slack: Webhook,
    pebble: Pebble,
    files: Files,
    hub: String,
    weed: String,
    page: Page,
    /// The URL of the provider's API.
    cloud: String,
}

impl Reader<'_> {
    fn write_files(&self) -> Result<()> {
        let cluster = self.operator.0;
        let copy = format!("cp -r '{REPOSITORY}/docs/start/shop' site");
        self.operator.says(&copy, &[])?;
        self.operator.installs_key()?;
        let s3 = self.page.file("Prepare the files", "ini")?;
        // Bind mounts save pulling 70 MB on each host.
        let binds = Vec::from_iter(program_directories().map(|it| format!("{it}:{it}:ro")));
        let binds = json!({"services": {"web": {"volumes": binds}, "db": {"volumes": binds}}});
        for (name, text) in [
            (
                "s3.txt",
                s3.replace("ACCESS", ACCESS_KEY)
                    .replace("SECRET", SECRET_KEY),
            ),
            ("token.txt", cloud::TOKEN.into()),
            ("db-password.txt", "open sesame".into()),
            ("passphrase.txt", "correct horse battery staple".into()),
            ("binds.yaml", binds.to_string()),
        ] {
            fs::write(cluster.dir().join("site").join(name), text + "\n")?;
        }
        let keys = "mkdir ~/.keys; cd site; mv s3.txt token.txt passphrase.txt ~/.keys";
        self.operator.says(keys, &[])?;
        let hub = &self.hub;
        for host in cluster.managers() {
            let mirror = json!({"registry-mirrors": [format!("http://{hub}")], "insecure-registries": [hub]});
            configure(host, mirror)?;
            on(host, "echo 127.0.0.1 registry-1.docker.io >>/etc/hosts")?;
        }
        Ok(())
    }

    /// Puts the stand-ins into a command. These are all the differences from the guide.
    fn adapted(&self, line: &str) -> String {
        let cluster = self.operator.0;
        let s3 = format!(
            "https://{}:8333 --s3-ca {}",
            cluster.host("w1").address(),
            self.files.path("cert")
        );
        // With a shorter time, passing problems could use up the receiver's rate.
        let slack = format!("--format slack --after 10s {}", self.slack.url());
        let mut line = match self.browser.address == cloud::ADDRESS {
            true => line.replace("--address 192.0.2.10/24", ""),
            false => line.to_owned(),
        };
        line = line
            .replace(
                "--backup ",
                "--passphrase-file ~/.keys/passphrase.txt --backup ",
            )
            .replace("192.0.2.10", &self.browser.address.to_string())
            .replace("--acme-email admin@example.com", &self.pebble.flags())
            .replace("https://s3.example.com", &s3)
            .replace("https://hooks.slack.com/services/YOURS", &slack)
            .replace("hetzner", &format!("hetzner --url {}", self.cloud))
            .replace("stack deploy", "stack deploy -c compose.yaml -c binds.yaml");
        for (host, number) in cluster.managers().zip(1..) {
            line = line.replace(&format!("192.0.2.{number}"), &host.address().to_string());
        }
        line
    }

    /// Puts the guide's addresses into a command's output.
    fn as_shown(&self, output: &str) -> String {
        let cluster = self.operator.0;
        let s3 = format!("{}:8333", cluster.host("w1").address());
        let output = output.replace(&spare_address(cluster).to_string(), "192.0.2.10");
        let managers = cluster.managers().zip(1..);
        managers.fold(
            output.replace(&s3, "s3.example.com"),
            |text, (host, number)| {
                text.replace(&host.address().to_string(), &format!("192.0.2.{number}"))
            },
        )
    }

    /// Runs a command of the guide once, compares its output with the guide's, and returns it.
    fn types(&self, example: &Example, code: i32) -> Result<String> {
        self.types_within(DEADLINE, example, code)
    }

    fn types_within(&self, limit: Duration, example: &Example, code: i32) -> Result<String> {
        let (begin, line) = (Instant::now(), &example.command);
        let script = format!("cd site; {}", self.adapted(line));
        let said = self.as_shown(&self.operator.ends_within(limit, code, &script, &[])?);
        println!("$ {line}    # {:.1?}\n{said}", begin.elapsed());
        example.check(&said, Placement::Any)?;
        Ok(said)
    }

    fn types_all(&self, examples: &[Example]) -> Result<String> {
        examples.iter().map(|it| self.types(it, 0)).collect()
    }

    /// Repeats commands that change nothing, until they print what the guide shows.
    fn reads(&self, heading: &str) -> Result<()> {
        for example in self.page.examples(heading)? {
            eventually(&example.command, DEADLINE, || {
                self.types(&example, 0)
                    .inspect_err(|_| std::thread::sleep(PAUSE))
            })?;
        }
        Ok(())
    }

    fn set_up(&self) -> Result<()> {
        self.operator.creates_bucket(&self.weed)?;
        self.types_all(&self.page.examples(MACHINES)?)?;
        self.fill_stand_ins()?;
        let (mut setup, rented) = (
            self.page.examples(SETUP)?,
            self.page.examples("On rented servers")?,
        );
        if self.browser.address == cloud::ADDRESS {
            setup.splice(..0, rented);
        }
        let (deploy, settings) = setup.split_last().context("no commands")?;
        self.types_all(settings)?;
        self.types_within(FIRST_DEPLOY, deploy, 0).map(drop)
    }

    /// Creates the official images. Pushing needs a daemon, which keeps no image.
    fn fill_stand_ins(&self) -> Result<()> {
        let (cluster, hub) = (self.operator.0, &self.hub);
        let push = format!(
            "cd /run; export STARLING_HOST=/run/starling.sock; '{REPOSITORY}/scripts/lib/postgres-image' starling bare
            for name in postgres:17 busybox:musl; do starling tag postgres:17 {hub}/library/$name; starling push {hub}/library/$name; done
            starling image prune -af"
        );
        on(cluster.host("m1"), &push).map(drop)
    }

    /// Waits for this greeting, and returns the number of visits in the database.
    fn visit(&self, greeting: &str) -> Result<u64> {
        eventually("the site answers from its database", DEADLINE, || {
            std::thread::sleep(PAUSE);
            let page = self.browser.get("https://shop.example.com/", &[])?;
            let number = page.body.strip_prefix(&format!("{greeting}, visitor "));
            anyhow::Ok(
                number
                    .with_context(|| format!("{page:?}"))?
                    .trim()
                    .parse::<u64>()?,
            )
        })
    }

    fn check(&self) -> Result<()> {
        self.visit("Welcome")?;
        self.operator.soon(
            "sleep 1; starling volume backup ls shop_data | sed 1d | grep .",
            &[],
        )?;
        let inspect = "starling backup verify s3://backups/shop --passphrase-file ~/.keys/passphrase.txt \
                       --s3-endpoint https://s3.example.com --s3-credentials-file ~/.keys/s3.txt";
        let inspect = format!("cd site; {}", self.adapted(inspect));
        self.operator.soon(&inspect, &["2 services"])?;
        self.reads("Check it")?;
        self.slack.wait_for("This receiver works").map(drop)
    }

    fn undo(&self) -> Result<()> {
        let lines = self.page.examples("Undo a release")?;
        let (rollback, release) = lines.split_last().context("no commands")?;
        self.types_all(release)?;
        let visits = self.visit("Goodbye")?;
        self.types(rollback, 0)?;
        ensure!(self.visit("Welcome")? > visits, "rows are lost");
        Ok(())
    }

    fn release_crash(&self) -> Result<()> {
        let lines = self.page.examples("Release a crash")?;
        let (deploy, edits) = lines.split_last().context("no commands")?;
        self.types_all(edits)?;
        has(&self.types(deploy, 1)?, "can't open '/missing.conf'")?;
        self.visit("Welcome").map(drop)
    }

    fn lose_host(&self) -> Result<()> {
        // The worst case: the context's manager, which has built all images, also has the database.
        let gather = "starling ps | grep shop_db || starling volume move shop_data m1";
        self.operator.soon(gather, &[])?;
        let visits = self.visit("Welcome")?;
        self.operator.soon("starling volume ls", &["in step on"])?;
        self.operator.0.host("m1").crash()?;
        let cut = Instant::now();
        ensure!(self.visit("Welcome")? > visits, "rows are lost");
        println!("the site was back after {:.1?}", cut.elapsed());
        self.slack.wait_for("of stack shop has failed")?;
        self.reads("Lose a host")?;
        self.types_all(&self.page.examples("Release the correction")?)?;
        self.visit("Hello")?;
        for message in self.slack.received() {
            println!("{}", message.body);
        }
        self.slack.wait_for("ERROR: m1 is down").map(drop)
    }
}
