//! A site with a route, a standby and backups, which a released version has set up.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::serves;
use cluster_tests::hosts::web::{Browser, route_ca};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use serde_json::Value;
use test_support::DEADLINE;

pub(super) struct Site<'a> {
    cluster: &'a Cluster,
    roots: PathBuf,
    /// The content of its page, which is in its volume.
    page: String,
    first_backup: String,
}

impl<'a> Site<'a> {
    pub(super) fn start(cluster: &'a Cluster) -> Result<Site<'a>> {
        let (manager, dir) = (cluster.host("m1"), cluster.dir().display());
        fs::create_dir(cluster.dir().join("backups"))?;
        fs::write(
            cluster.dir().join("passphrase"),
            "correct horse battery staple",
        )?;
        for line in [
            format!("backup set {dir}/backups --passphrase-file {dir}/passphrase"),
            format!(
                "service create -d --no-resolve-image --name site --constraint node.role==worker --stop-signal SIGKILL \
                 --mount src=site,dst=/www --label starling.route=https://site.internal,port=80 \
                 --label starling.standby=every=2s,failover=auto {IMAGE} httpd -f -h /www"
            ),
        ] {
            manager.cli_words(&line, &[])?;
        }
        serves(&manager.api(), "site", 1, DEADLINE)?;
        let mut site = Site {
            cluster,
            roots: route_ca(cluster, manager)?,
            page: String::new(),
            first_backup: String::new(),
        };
        site.is_served_and_protected()?;
        let list = manager.cli_words("volume backup ls -q site", &[])?;
        site.first_backup = list.lines().next().context("no backup")?.into();
        Ok(site)
    }

    /// Adds a line to the page, and returns the primary.
    fn write(&mut self) -> Result<&'a Host> {
        let claim = eventually("the volume is claimed", DEADLINE, || {
            claim(self.cluster, "site")
        })?;
        let primary = self
            .cluster
            .host(claim["Host"].as_str().context("no host")?);
        self.page += "line\n";
        let file = primary.dir().join("data/volumes/site/_data/index.html");
        fs::write(file, &self.page)?;
        Ok(primary)
    }

    fn is_served(&self) -> Result<()> {
        for host in self.cluster.hosts().filter(|it| it.is_up()) {
            let browser = Browser {
                cluster: self.cluster,
                address: host.address().into(),
                roots: self.roots.clone(),
            };
            let page = browser.soon("https://site.internal/", &[], 200)?;
            ensure!(page.body == self.page, "{page:?}");
        }
        Ok(())
    }

    /// A new line reaches the clients of all hosts, a backup and the standby.
    pub(super) fn is_served_and_protected(&mut self) -> Result<()> {
        self.write()?;
        let written = Instant::now();
        self.is_served()?;
        is_protected(self.cluster, "site", written)
    }

    pub(super) fn recovers(&mut self) -> Result<()> {
        let manager = self.cluster.host("m1");
        let restore = "volume backup restore site --as first --node m1 --id";
        manager.cli_words(restore, &[&self.first_backup])?;
        let restored = fs::read(manager.dir().join("data/volumes/first/_data/index.html"))?;
        ensure!(restored == b"line\n", "{restored:?}");
        self.write()?.shut_down()?;
        self.is_served()
    }
}

fn claim(cluster: &Cluster, volume: &str) -> Result<Value> {
    let list = cluster.host("m1").api().get("/volumes?claims=1")?;
    let mut claims = list["Starling"]["Claims"].as_array().into_iter().flatten();
    let claim = claims.find(|it| it["Volume"] == volume);
    claim.cloned().with_context(|| list.to_string())
}

/// Makes a backup of the volume, and waits until its standby has what was `written` then.
fn is_protected(cluster: &Cluster, volume: &str, written: Instant) -> Result<()> {
    eventually("a backup is made", DEADLINE, || {
        (cluster.host("m1")).cli_words("volume backup create", &[volume])
    })?;
    eventually("the standby has the line", DEADLINE, || {
        let (limit, claim) = (written.elapsed(), claim(cluster, volume)?);
        let age = claim["Standbys"]["Members"][0]["Age"].as_u64();
        ensure!(
            age.is_some_and(|it| Duration::from_nanos(it) < limit),
            "{claim}"
        );
        Ok(())
    })
}

/// Gives a service a standby for a while. Its primary sends a snapshot only once it has a lease.
pub(super) fn gets_a_backup_and_a_standby(
    cluster: &Cluster,
    service: &str,
    volume: &str,
) -> Result<()> {
    let (manager, began) = (cluster.host("m1"), Instant::now());
    let add = "service update -d --label-add starling.standby=every=2s,failover=auto";
    manager.cli_words(add, &[service])?;
    is_protected(cluster, volume, began)?;
    let remove = "service update -d --label-rm starling.standby";
    manager.cli_words(remove, &[service]).map(drop)
}
