//! `swarm create`, with the examples of docs/guides/one-server-to-three.md and docs/guides/restore.md.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::{Example, Page, Placement};
use cluster_tests::hosts::web::{holder, spare_address};
use cluster_tests::hosts::{Background, Cluster, Host, Story};
use serde_json::json;
use test_support::not_checked;

use super::{Operator, SSHD, configure, make_bare, on, prepare, serve_ssh};
use crate::backup::Files;
use crate::backup::schedule::{ACCESS_KEY, SECRET_KEY, server};
use crate::pebble::Pebble;

/// The exit code of a check that has failed.
const REFUSED: i32 = 3;
/// A stack whose image and volume exist only in the swarm and its backups.
const SHOP: &str = "
services:
  db:
    build: .
    init: true
    command: sleep 1000000
    volumes: [data:/data]
    deploy: {update_config: {monitor: 200ms}}
volumes:
  data:
";

/// Replaces a server with a bare one at the same address.
fn reinstall(cluster: &Cluster, host: &Host) -> Result<Background> {
    fs::remove_dir_all(host.dir().join("data"))?;
    fs::create_dir(host.dir().join("data"))?;
    host.start()?;
    make_bare(cluster, host, Path::new("/run/layers"))?;
    configure(host, json!({}))?;
    serve_ssh(host)
}

#[test]
fn a_rented_server_is_examined_first_and_restored_from_a_directory() -> Result<()> {
    if !Path::new(SSHD).exists() || !Path::new("/usr/sbin/iptables").exists() {
        not_checked("sshd", "it needs Debian's openssh-server and iptables");
        return Ok(());
    }
    let cluster = Cluster::builder().managers(2).workers(1);
    let cluster = cluster.program(["sleep", "infinity"]).start()?;
    let (operator, servers) = (Operator(&cluster), prepare(&cluster)?);
    let [m1, m2] = ["m1", "m2"].map(|name| cluster.host(name));
    operator.installs_key()?;
    configure(m1, json!({}))?;
    configure(m2, json!({}))?;
    let files =
        "mkdir backups; touch shop/Dockerfile; echo correct horse battery staple >shop/pass";
    operator.says(files, &[])?;
    on(
        m1,
        "iptables -P FORWARD DROP; touch /usr/bin/dockerd
         ip link add eth1 type bridge; ip address add 10.0.1.2/24 dev eth1; ip link set eth1 up",
    )?;
    let create = |host: &Host, flags: &str| {
        let address = host.address();
        format!(
            "starling swarm create ops@{address} --backup $PWD/backups --passphrase-file {flags}"
        )
    };
    let cure = |said: &str| {
        let line = said.lines().find(|line| line.starts_with("  "));
        line.map(str::to_owned).context("no cure")
    };
    let said = operator.ends(REFUSED, &create(m1, "shop/pass"), &["is in the project"])?;
    operator.says(&cure(&said)?, &[])?;
    let named = [
        "firewall (iptables)",
        "Docker",
        "--advertise-addr eth1",
        "drops forwarded",
    ];
    let said = operator.ends(REFUSED, &create(m1, "~/.keys/pass"), &named)?;
    on(
        m1,
        &format!("test ! -e /usr/bin/starling; {}", cure(&said)?),
    )?;

    let logins = || servers[0].output().matches("Accepted publickey").count();
    let before = logins();
    let flags = "~/.keys/pass --advertise-addr eth1 --default-addr-pool 10.0.0.0/16";
    operator.says(&create(m1, flags), &["The swarm runs."])?;
    ensure!(logins() == before + 2, "{}", servers[0].output());
    let network = "starling info --format {{.Swarm.NodeAddr}}
        for name in a b; do starling network create -d overlay $name; done
        starling network inspect a b --format '{{(index .IPAM.Config 0).Subnet}}'";
    operator.says(network, &["10.0.1.2\n", "10.0.0.0/24\n10.0.2.0/24"])?;
    on(m1, "ip route add 10.0.2.0/25 via 10.0.1.1")?;
    let overlap = "network b overlaps the route of m1 to 10.0.2.0/25";
    operator.soon("! starling swarm doctor", &[overlap])?;

    operator.says("starling backup create", &[])?;
    let restore = |host| create(host, "~/.keys/pass --restore");
    operator.ends(REFUSED, &restore(m1), &["leave out --restore"])?;
    m1.crash()?;
    operator.ends(REFUSED, &create(m2, "~/.keys/pass"), &["add --restore"])?;
    let wrong = format!(
        "echo another long passphrase | {}",
        create(m2, "- --restore")
    );
    operator.ends(REFUSED, &wrong, &["cannot use", "passphrase"])?;
    on(m2, "test ! -e /usr/bin/starling")?;
    operator.says(&restore(m2), &["The lost node m1", "The swarm runs."])?;
    let state = "starling network ls; echo nodes $(starling node ls --format {{.Hostname}})";
    operator.says(state, &[" b ", "nodes m2\n"])?;
    drop(servers);
    cluster.take_down()
}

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
    operator.says(
        &format!("mkdir ~/.keys; printf '{keys}' >~/.keys/s3.txt"),
        &[],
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
    story.step("a stack with data", || it.fill(&weed))?;
    let new = story.step("all servers are lost", || {
        cluster.managers().try_for_each(Host::crash)?;
        let new = cluster.managers().map(|host| reinstall(&cluster, host));
        new.collect::<Result<Vec<_>>>()
    })?;
    story.step("one command restores them", || it.restore())?;
    drop((pebble, servers, new));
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
        let short = "--passphrase-file short.txt --backup";
        self.refuses("--backup", short, "16 characters")?;
        self.refuses("", "", "cannot look for backups")?;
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
        self.refuses("", "", "no terminal to show a new passphrase")?;
        let said = self.types(
            1,
            &format!("script -qec '{command}' /dev/null"),
            &[
                "The backups get this passphrase",
                "(m1) Initializing",
                "machine m2",
                "daemon.json",
                "Repeat the command",
            ],
        )?;
        let kept = self.types(0, "cat ~/.docker/starling/passphrase-*", &[])?;
        ensure!(said.contains(kept.trim()), "{said}");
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
        let verify = "starling backup verify s3://backups/shop --passphrase-file ~/.docker/starling/passphrase-* \
                      --s3-endpoint https://s3.example.com --s3-credentials-file ~/.keys/s3.txt";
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
        let m3 = self.operator.0.host("m3");
        on(
            m3,
            "nft 'table inet shut { chain in { type filter hook input priority 0; udp dport 4789 drop; }; }'",
        )?;
        self.types(
            1,
            &self.example.command,
            &["does not work", "UDP port 4789"],
        )?;
        on(m3, "nft delete table inet shut")?;
        self.types(0, &self.example.command, &["nothing is missing"])?;
        self.refuses("backups/shop", "backups/other", "leave out --backup")?;
        self.refuses("192.0.2.3", "", "the manager m3, which is not named")?;
        let after = state()?;
        ensure!(before == after, "{before:?}\n{after:?}");
        Ok(())
    }

    /// Deploys that stack, and writes a row that is in a backup.
    fn fill(&self, weed: &str) -> Result<()> {
        let operator = &self.operator;
        let shop = operator.0.dir().join("shop");
        fs::write(shop.join("Dockerfile"), "FROM scratch\nADD root.tar /\n")?;
        fs::write(shop.join("compose.yaml"), SHOP)?;
        let deploy = "cd shop; starling stack deploy --protect --detach=false shop
        starling service exec shop_db sh -c 'echo sold >/data/rows; sync /data/rows'";
        operator.says(deploy, &[])?;
        let save = "starling volume backup create shop_data; starling backup create";
        operator.soon(save, &[])?;
        // The image, and the list of pins.
        let images = format!(
            "test $(echo fs.ls /buckets/backups/shop/.images/snapshots | {weed} -logtostderr shell -master={}:9333 | grep -Ec '[0-9a-f]{{64}}') -ge 2",
            operator.0.host("w1").address()
        );
        operator.soon(&images, &[]).map(drop)
    }

    fn restore(&self) -> Result<()> {
        let examples = Page::read("docs/guides/restore.md")?.examples("If all hosts are lost")?;
        let example = examples.first().context("no command")?;
        self.types(0, "rm ~/.ssh/known_hosts", &[])?;
        self.refuses("", "", "add --restore")?;
        self.is_bare("m1")?;
        for (host, number) in self.operator.0.managers().zip(1..) {
            on(host, &format!("ip address add 10.9.1.{number}/24 dev eth0"))?;
        }
        let command = format!("{} --advertise-addr 10.9.1.0/24", example.command);
        example.check(&self.types(0, &command, &[])?, Placement::Any)?;
        let nodes = "echo nodes $(starling node inspect $(starling node ls -q) \
                     --format '{{.Description.Hostname}} {{.ManagerStatus.Addr}}' | sort)";
        let all = "nodes m1 10.9.1.1:2377 m2 10.9.1.2:2377 m3 10.9.1.3:2377\n";
        self.types(0, nodes, &[all])?;
        let read = "starling service exec shop_db cat /data/rows";
        self.operator.soon(read, &["sold"])?;
        holder(self.operator.0, spare_address(self.operator.0)).map(drop)
    }
}
