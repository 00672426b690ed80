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
            format!("volume backup target set {dir}/backups --passphrase-file {dir}/passphrase"),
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

    fn claim(&self) -> Result<Value> {
        let list = self.cluster.host("m1").api().get("/volumes?claims=1")?;
        let mut claims = list["Starling"]["Claims"].as_array().into_iter().flatten();
        let claim = claims.find(|it| it["Volume"] == "site");
        claim.cloned().with_context(|| list.to_string())
    }

    /// Adds a line to the page, and returns the primary.
    fn write(&mut self) -> Result<&'a Host> {
        let claim = eventually("the volume is claimed", DEADLINE, || self.claim())?;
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
        eventually("a backup is made", DEADLINE, || {
            (self.cluster.host("m1")).cli_words("volume backup create site", &[])
        })?;
        eventually("the standby has the line", DEADLINE, || {
            let (limit, claim) = (written.elapsed(), self.claim()?);
            let age = claim["Standbys"]["Members"][0]["Age"].as_u64();
            ensure!(
                age.is_some_and(|it| Duration::from_nanos(it) < limit),
                "{claim}"
            );
            Ok(())
        })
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
