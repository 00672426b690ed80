//! `swarm create`, with the example of docs/guides/one-server-to-three.md.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::{Example, Page, Placement};
use cluster_tests::hosts::web::{holder, spare_address};
use cluster_tests::hosts::{Cluster, Story};
use serde_json::json;
use test_support::not_checked;

use super::{Operator, SSHD, configure, on, prepare};
use crate::backup::Files;
use crate::backup::schedule::{ACCESS_KEY, SECRET_KEY, server};
use crate::pebble::Pebble;

/// The exit code of a check that has failed.
const REFUSED: i32 = 3;

#[test]
fn three_servers_become_a_swarm_despite_a_failure() -> Result<()> {
    let weed = std::env::var("STARLING_WEED").unwrap_or_default();
    if !(Path::new(SSHD).exists() && Path::new(&weed).exists() && Pebble::is_installed()) {
        not_checked(
            "sshd",
            "swarm create needs STARLING_WEED, and Debian's openssh-server and pebble",
        );
        return Ok(());
    }
    let (story, files) = (Story::begin("swarm create"), Files::new()?);
    let cluster = Cluster::builder().managers(3).workers(1);
    let cluster = cluster.program(["sleep", "infinity"]).start()?;
    let (operator, outside) = (Operator(&cluster), cluster.host("w1"));
    let mut servers = prepare(&cluster)?;
    let s3 = server(&weed, &files, &outside.address().to_string())?;
    servers.push(outside.run("weed", &s3)?);
    let pebble = Pebble::start(&cluster, outside, spare_address(&cluster))?;
    operator.installs_key()?;
    for host in cluster.managers() {
        configure(host, json!({}))?;
    }
    let keys = format!("aws_access_key_id={ACCESS_KEY}\naws_secret_access_key={SECRET_KEY}\n");
    fs::write(cluster.dir().join("s3.txt"), keys)?;
    fs::write(
        cluster.dir().join("passphrase.txt"),
        "correct horse battery staple\n",
    )?;

    let examples = Page::read("docs/guides/one-server-to-three.md")?.examples("Make a swarm")?;
    let [example] = <[Example; 1]>::try_from(examples)
        .ok()
        .context("not one command")?;
    let endpoint = format!(
        "https://{}:8333 --s3-ca {}",
        outside.address(),
        files.path("cert")
    );
    let mut stand_ins = vec![
        ("192.0.2.10".to_owned(), spare_address(&cluster).to_string()),
        ("--acme-email admin@example.com".to_owned(), pebble.flags()),
        ("https://s3.example.com".to_owned(), endpoint),
    ];
    for (host, number) in cluster.managers().zip(1..) {
        stand_ins.push((format!("192.0.2.{number}"), host.address().to_string()));
    }
    let it = Reader {
        operator,
        example,
        stand_ins,
    };
    story.step("bad input changes nothing", || it.refuse())?;
    story.step("a host of another swarm is left alone", || it.spare())?;
    it.operator.creates_bucket(&weed)?;
    story.step("a failure, and the repetition", || it.create())?;
    story.step("later runs change nothing", || it.repeat())?;
    drop((pebble, servers));
    cluster.take_down()
}

struct Reader<'a> {
    operator: Operator<'a>,
    example: Example,
    /// Texts of the guide, and the test's texts that stand in for them.
    stand_ins: Vec<(String, String)>,
}

impl Reader<'_> {
    /// Runs a command that has the guide's addresses, and returns its output with those.
    fn types(&self, code: i32, line: &str, texts: &[&str]) -> Result<String> {
        let pairs = || self.stand_ins.iter();
        let line = pairs().fold(line.to_owned(), |text, (shown, real)| {
            text.replace(shown, real)
        });
        let said = self.operator.ends(code, &line, texts)?;
        ensure!(
            !said.contains(SECRET_KEY) && !said.contains("horse") && !said.contains("SWMTKN"),
            "{said}"
        );
        Ok(pairs().fold(said, |text, (shown, real)| text.replace(real, shown)))
    }

    /// Runs the guide's command with one change, which must be refused for this reason.
    fn refuses(&self, old: &str, new: &str, why: &str) -> Result<()> {
        let line = self.example.command.replacen(old, new, 1);
        self.types(REFUSED, &line, &[why, "Nothing was changed"])
            .map(drop)
    }

    fn is_bare(&self, name: &str) -> Result<()> {
        let bare = "test ! -e /usr/bin/starling; test $(hostname) = bare";
        on(self.operator.0.host(name), bare).map(drop)
    }

    fn refuse(&self) -> Result<()> {
        self.types(
            0,
            "echo short >short.txt; echo 192.0.2.1 twin >>/etc/hosts",
            &[],
        )?;
        self.refuses("passphrase.txt", "short.txt", "16 characters")?;
        self.refuses("192.0.2.3", "stranger@192.0.2.3", "Permission denied")?;
        self.refuses("192.0.2.3", "twin", "the same host")?;
        self.refuses("192.0.2.10", "192.0.2.2", "belongs to one of the hosts")?;
        self.types(0, "test -z \"$(ls $HOME/.docker/machine/starling)\"", &[])?;
        self.is_bare("m1")
    }

    fn spare(&self) -> Result<()> {
        let missing = [
            "Fewer than 3 managers",
            "--address",
            "--acme-email",
            "--backup",
        ];
        self.types(0, "starling swarm create m3=192.0.2.3", &missing)?;
        self.refuses("", "", "a swarm that the first host does not manage")?;
        self.types(0, "starling swarm leave --force", &[])?;
        // A host with Starling, whose daemon does not run.
        let (m2, dir) = (self.operator.0.host("m2"), self.operator.0.dir().display());
        on(m2, &format!("ln -s {dir}/bin/starling /usr/bin"))?;
        self.refuses("", "", "may be in another swarm")?;
        on(m2, "rm /usr/bin/starling")?;
        self.is_bare("m1")
    }

    fn create(&self) -> Result<()> {
        let (cluster, command) = (self.operator.0, &self.example.command);
        on(cluster.host("m2"), "echo broken >/etc/starling/daemon.json")?;
        self.types(
            1,
            command,
            &[
                "(m1) Initializing",
                "machine m2",
                "daemon.json",
                "Repeat the command",
            ],
        )?;
        configure(cluster.host("m2"), json!({}))?;
        let said = self.types(0, command, &[])?;
        self.example.check(&said, Placement::Any)?;
        ensure!(
            !said.contains("(m1) Installing") && !said.contains("(m3) Installing"),
            "{said}"
        );
        let nodes = "starling context show; starling node ls --format '{{.Hostname}} {{.Status}} {{.ManagerStatus}}'";
        self.types(
            0,
            nodes,
            &["m1\nm1 Ready Leader\nm2 Ready Reachable\nm3 Ready Reachable"],
        )?;
        holder(cluster, spare_address(cluster))?;
        self.types(0, "starling info", &["ops@example.com"])?;
        let verify = "starling backup verify s3://backups/shop --passphrase-file passphrase.txt \
                      --s3-endpoint https://s3.example.com --s3-credentials-file s3.txt";
        self.types(0, verify, &["3 nodes"]).map(drop)
    }

    fn repeat(&self) -> Result<()> {
        let state = || {
            let hosts = self.operator.0.managers();
            let daemons: Result<Vec<_>> = hosts
                .map(|host| on(host, "cat /run/starling.pid"))
                .collect();
            let settings = "starling address ls --format {{.Address}}; starling info | grep -i acme; starling backup ls";
            anyhow::Ok((daemons?, self.types(0, settings, &[])?))
        };
        let before = state()?;
        self.types(0, &self.example.command, &["nothing is missing"])?;
        self.refuses("backups/shop", "backups/other", "leave out --backup")?;
        self.refuses("192.0.2.3", "", "the manager m3, which is not named")?;
        let after = state()?;
        ensure!(before == after, "{before:?}\n{after:?}");
        Ok(())
    }
}
