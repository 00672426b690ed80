//! A protected stack that keeps writing while its hosts change their version.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::{says, sh};
use cluster_tests::hosts::service::{ids, serves};
use cluster_tests::hosts::{Cluster, Daemon, Host, IMAGE, eventually};
use test_support::DEADLINE;

const FILE: &str = r#"
x-base: &base
  image: IMAGE
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 200ms}}
services:
  web:
    <<: *base
    command: httpd -f -h /www
    volumes: ["./site:/www:ro"]
  db:
    <<: *base
    command: sh /write.sh
    volumes: ["./data:/data", "./write.sh:/write.sh"]
"#;

/// It logs a row only after that is synced.
const WRITER: &str = "while sleep 0.3; do
    read row </proc/sys/kernel/random/uuid
    echo $row | dd of=/data/rows oflag=append conv=notrunc,fsync 2>/dev/null && echo acknowledged $row
done";

/// Three managers of the released version, if its binary is there.
pub(super) fn managers_of(version: &str) -> Result<Option<(Cluster, Daemon)>> {
    let Some(binary) = test_support::released(version) else {
        return Ok(None);
    };
    let args = Vec::new();
    let daemon = Daemon::Starling { binary, args };
    let cluster = Cluster::builder().managers(3).daemon(daemon.clone());
    Ok(Some((cluster.start()?, daemon)))
}

/// The stack `shop`.
pub(super) struct Shop<'a>(&'a Cluster);

impl<'a> Shop<'a> {
    /// Writes its project, and sets a destination for its backups.
    pub(super) fn prepare(cluster: &'a Cluster) -> Result<Shop<'a>> {
        let project = cluster.dir().join("shop");
        fs::create_dir_all(project.join("site"))?;
        fs::write(project.join("compose.yaml"), FILE.replace("IMAGE", IMAGE))?;
        fs::write(project.join("write.sh"), WRITER)?;
        let script = "cd ..; mkdir backups; echo correct horse battery >passphrase
            starling backup set $PWD/backups --passphrase-file passphrase";
        sh(cluster.host("m1"), script)?;
        Ok(Shop(cluster))
    }

    pub(super) fn manager(&self) -> Result<&'a Host> {
        self.0
            .managers()
            .find(|it| it.is_up())
            .context("no manager")
    }

    /// Deploys it with the client of a manager's version, and waits until it serves this page.
    pub(super) fn deploy(&self, page: &str) -> Result<()> {
        let script = format!(
            "cd ../shop; echo {page} >site/index.html; [ ! -e .git ] || git add site/index.html
             starling stack deploy --resolve-image never --protect=sync --detach=false shop"
        );
        sh(self.manager()?, &script)?;
        self.serves(page)
    }

    pub(super) fn serves(&self, page: &str) -> Result<()> {
        let fetch = "starling service exec shop_db timeout 5 wget -qO- http://web/";
        eventually("the page", DEADLINE, || says(self.manager()?, fetch, page))
    }

    pub(super) fn tasks(&self) -> Result<BTreeSet<String>> {
        let (api, mut all) = (self.manager()?.api(), BTreeSet::new());
        for service in ["shop_web", "shop_db"] {
            all.extend(ids(&serves(&api, service, 1, DEADLINE)?));
        }
        Ok(all)
    }

    pub(super) fn host_names(&self) -> Result<String> {
        let both =
            "starling service exec shop_web hostname && starling service exec shop_db hostname";
        eventually("the host names", DEADLINE, || sh(self.manager()?, both))
    }

    pub(super) fn claim(&self, volume: &str) -> Result<serde_json::Value> {
        let list = self.manager()?.api().get("/volumes?claims=1")?;
        let mut claims = list["Starling"]["Claims"].as_array().into_iter().flatten();
        let claim = claims.find(|it| it["Volume"] == volume);
        (claim.cloned()).with_context(|| format!("no claim of {volume} in {list}"))
    }

    /// Waits until the standby is in step, and returns the primary.
    pub(super) fn in_step(&self) -> Result<&'a Host> {
        eventually("the standby is in step", DEADLINE, || {
            let claim = self.claim("shop_dir.data")?;
            ensure!(claim["Standbys"]["Members"][0]["InStep"] == true, "{claim}");
            Ok(self.0.host(claim["Host"].as_str().context("no host")?))
        })
    }

    /// The rows in the logs of all containers, also on a host that is down.
    fn acknowledged(&self) -> Result<BTreeSet<String>> {
        let search = "cat ../m?/data/containers/*/*-json.log | grep -ao 'acknowledged [0-9a-f-]\\{36\\}' | cut -d' ' -f2";
        let rows = sh(self.manager()?, search)?;
        Ok(rows.lines().map(str::to_owned).collect())
    }

    /// Waits for a new row, and checks that the volume has all that were acknowledged.
    pub(super) fn writes_and_has_lost_nothing(&self) -> Result<()> {
        let before = self.acknowledged()?;
        let (acknowledged, stored) = eventually("a new row", DEADLINE, || {
            let now = self.acknowledged()?;
            ensure!(!now.is_subset(&before), "none after {}", before.len());
            let read = "service exec shop_db cat /data/rows";
            Ok((now, self.manager()?.cli_words(read, &[])?))
        })?;
        let lost = Vec::from_iter(
            before
                .union(&acknowledged)
                .filter(|it| !stored.contains(*it)),
        );
        ensure!(lost.is_empty(), "these rows are lost: {lost:?}");
        Ok(())
    }

    /// On a busy machine, a daemon's restart takes longer than a failover waits. The next deploy resets the label.
    pub(super) fn delay_failovers(&self) -> Result<()> {
        let patient = "service update -d --label-add starling.standby=sync=write,failover=auto,failover-after=5m shop_db";
        self.manager()?.cli_words(patient, &[]).map(drop)
    }

    /// Gives one host after the other this daemon, the leader second. No task may be replaced, and no row lost.
    pub(super) fn outlives_the_change_to(&self, daemon: &Daemon) -> Result<()> {
        self.delay_failovers()?;
        let (before, leader) = (self.tasks()?, self.0.leader()?);
        let mut order = Vec::from_iter(self.0.hosts().filter(|it| it.name() != leader.name()));
        order.insert(1, leader);
        for host in order {
            self.in_step()?;
            host.replace_daemon(daemon.clone())?;
            self.0.wait_all_ready()?;
            self.writes_and_has_lost_nothing()?;
        }
        self.in_step()?;
        let backup = "volume backup create shop_dir.data";
        eventually("a backup", DEADLINE, || {
            self.manager()?.cli_words(backup, &[])
        })?;
        ensure!(self.tasks()? == before, "a task was replaced");
        Ok(())
    }

    pub(super) fn survives_its_host(&self) -> Result<()> {
        self.writes_and_has_lost_nothing()?;
        self.in_step()?.crash()?;
        self.writes_and_has_lost_nothing()
    }
}
