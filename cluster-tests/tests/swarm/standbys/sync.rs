//! Synchronous standbys, under the writers of `scripts/lib/commits.py`.

pub(crate) mod costs;
mod damage;
mod everyday;
mod faults;
mod gated;

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::{refuses, says, sh};
use cluster_tests::hosts::{Host, IMAGE, Story, eventually};
use test_support::{DEADLINE, expect_within};

use super::REPOSITORY;
use super::hosts::Swarm;

/// What `--protect` gives.
const LABEL: &str = "starling.standby=sync=write,failover=auto";
/// The commits that show that the writer works.
const COMMITS: usize = 10;

/// The service `db` with the volume `data`, on a worker.
struct Database(Swarm);

impl Database {
    fn start(kind: &str, flags: &str) -> Result<Database> {
        Database::on(Swarm::start(1, 2)?, kind, flags)
    }

    fn on(swarm: Swarm, kind: &str, flags: &str) -> Result<Database> {
        fs::copy(
            format!("{REPOSITORY}/scripts/lib/commits.py"),
            swarm.shared("commits.py"),
        )?;
        fs::write(swarm.shared("acknowledged"), "")?;
        let flags = format!(
            "--mount src=data,dst=/data -e KIND={kind} --restart-delay 200ms --update-monitor 200ms {flags} {IMAGE}"
        );
        swarm.create("db", &flags, "exec /usr/bin/python3 /shared/commits.py")?;
        let database = Database(swarm);
        database.commits_on(database.0.primary("data")?)?;
        Ok(database)
    }

    fn acknowledged(&self) -> Result<String> {
        Ok(fs::read_to_string(self.0.shared("acknowledged"))?)
    }

    /// The acknowledged commits that a task has missed at its start.
    fn lost(&self) -> Result<String> {
        Ok(fs::read_to_string(self.0.shared("lost"))?)
    }

    /// Waits for new commits whose lines are as wanted, and returns the container of the last.
    fn commits(&self, is_wanted: &dyn Fn(&str) -> bool) -> Result<String> {
        let before = self.acknowledged()?.len();
        let container = eventually("the writer commits", DEADLINE, || {
            let all = self.acknowledged()?;
            let line = all[before..]
                .lines()
                .filter(|it| is_wanted(it))
                .nth(COMMITS);
            anyhow::Ok(
                line.and_then(|it| it.rsplit(' ').next())
                    .context("too few")?
                    .to_owned(),
            )
        });
        let state = [
            "volume ls",
            "service ps --no-trunc db",
            "service logs -n 20 db",
        ];
        container.with_context(|| {
            String::from_iter(state.map(|it| {
                sh(
                    self.0.cluster.host("m1"),
                    &format!("starling {it} 2>&1 || true"),
                )
                .unwrap_or_default()
                    + "\n"
            }))
        })
    }

    fn commits_on(&self, host: &Host) -> Result<String> {
        let container = self.commits(&|line| line.contains(&format!(" {} ", host.name())))?;
        ensure!(self.lost()?.is_empty(), "these are lost:\n{}", self.lost()?);
        Ok(container)
    }

    /// Causes a new task, which checks all commits.
    fn restarts(&self, cause: &dyn Fn() -> Result<()>) -> Result<()> {
        let old = self.commits(&|_| true)?;
        cause()?;
        self.commits(&|line| !line.ends_with(&old))?;
        self.commits_on(self.0.primary("data")?).map(drop)
    }

    fn updates(&self, flags: &str) -> Result<()> {
        self.restarts(&|| {
            self.0
                .cli(&format!("service update -d {flags} db"))
                .map(drop)
        })
    }

    /// Waits until the standby is in step, and returns the primary and it.
    fn in_step(&self) -> Result<(&Host, &Host)> {
        let claim = self.0.claim("data", "the standby is in step", &|it| {
            it["Standbys"]["Members"][0]["InStep"] == true
        })?;
        let hosts = [&claim, &claim["Standbys"]["Members"][0]]
            .map(|it| self.0.cluster.host(it["Host"].as_str().unwrap_or_default()));
        Ok(hosts.into())
    }

    fn shows(&self, command: &str, text: &str) -> Result<()> {
        eventually(text, DEADLINE, || {
            says(
                self.0.cluster.host("m1"),
                &format!("starling {command} 2>&1 || true"),
                text,
            )
        })
    }
}

fn servers(host: &Host) -> Vec<cluster_tests::hosts::Process> {
    host.processes()
        .into_iter()
        .filter(|it| it.args.contains("volume-server"))
        .collect()
}

#[test]
fn a_lost_host_loses_no_commit_and_only_a_standby_in_step_takes_over() -> Result<()> {
    let (story, db) = (
        Story::begin("the loss of hosts with synchronous standbys"),
        Database::start("sqlite-normal", &format!("--label {LABEL}"))?,
    );
    let (first, second) = db.in_step()?;
    db.shows("volume ls", &format!("in step on {}", second.name()))?;
    db.shows("swarm what-if", "takes over")?;
    db.shows("swarm what-if", "commits wait")?;
    story.step("the primary is cut off, and runs on", || {
        let began = Instant::now();
        first.cut()?;
        db.commits_on(second)?;
        expect_within("the failover", began.elapsed(), Duration::from_secs(10));
        db.shows("swarm doctor", "no standby of data is in step")?;
        first.heal()?;
        db.in_step()?;
        db.updates("--force")
    })?;
    story.step(
        "the primary goes on without its standby, which then does not take over",
        || {
            first.crash()?;
            db.commits_on(second)?;
            second.crash()?;
            first.start()?;
            db.shows("swarm doctor", &format!("{} is not in step", first.name()))?;
            // The leader gives it up, whatever a client has checked.
            let api = db.0.cluster.host("m1").api();
            eventually("the request", DEADLINE, || {
                api.post("/swarm/claims/data/failover", &serde_json::json!({}))
            })?;
            eventually("the failover has failed", DEADLINE, || {
                let listed = api.get("/volumes?claims=1")?;
                let failover = &listed["Starling"]["Claims"][0]["Standbys"]["Failover"];
                let error = failover["Error"].as_str().unwrap_or_default();
                ensure!(error.contains("may lack commits"), "{failover}");
                Ok(())
            })?;
            second.start()?;
            db.commits_on(second)?;
            db.in_step().map(drop)
        },
    )?;
    story.step(
        "with alone=wait, it commits nothing without its standby, and still stops",
        || {
            db.0.cli(&format!(
                "service update -d --label-add {LABEL},alone=wait db"
            ))?;
            db.commits_on(second)?;
            first.crash()?;
            let before = db.acknowledged()?.lines().count();
            db.shows("swarm doctor", "its writers wait")?;
            says(second, "starling volume export data | tar -t", "db")?;
            second.shut_down()?;
            ensure!(db.acknowledged()?.lines().count() <= before + 1);
            Ok(())
        },
    )?;
    story.end("kept");
    db.0.take_down()
}

#[test]
fn alone_wait_refuses_a_volume_in_plain_use_and_leaving_ends_its_other_users() -> Result<()> {
    let db = Database::start("sqlite-full", "--label starling.standby=every=1m")?;
    let primary = db.0.primary("data")?;
    sh(
        primary,
        &format!(
            "starling run -d --name other -l starling.writes-with=db -v data:/data {IMAGE} sleep 1000"
        ),
    )?;
    db.0.cli("service update -d --update-failure-action continue --label-add starling.standby=sync=write,alone=wait db")?;
    db.shows("service ps --no-trunc db", "has alone=wait, but")?;
    sh(primary, "starling kill other")?;
    db.commits_on(primary)?;
    sh(primary, "starling start other; starling swarm leave")?;
    eventually("the other container is killed", DEADLINE, || {
        says(
            primary,
            "starling inspect -f {{.State.Status}} other",
            "exited",
        )
    })?;
    says(
        primary,
        "starling start other; starling exec other ls /data && echo readable",
        "readable",
    )?;
    sh(primary, "touch data/volumes/data/_data/free")?;
    db.0.take_down()
}

#[test]
fn sync_begins_and_ends_and_works_with_restarts_backups_and_moves() -> Result<()> {
    let (story, db) = (
        Story::begin("a volume with synchronous standbys"),
        Database::start("mmap", "--label starling.standby=every=5s")?,
    );
    let manager = db.0.cluster.host("m1");
    ensure!(servers(db.0.copied("data", 1)?.0).is_empty());
    story.step("rounds give way to sync", || {
        db.updates("--label-add starling.standby=sync=commit")
    })?;
    let (first, second) = db.in_step()?;
    story.step("the task outlives the upgrade of both daemons", || {
        let container = db.commits_on(first)?;
        let upgraded = db.0.cluster.dir().join("upgraded");
        fs::copy(first.binary()?, &upgraded)?;
        for host in [first, second] {
            host.upgrade(&upgraded)?;
            ensure!(db.commits_on(first)? == container);
            db.in_step()?;
        }
        Ok(())
    })?;
    story.step("a standby whose record is damaged catches up again", || {
        second.kill_daemon()?;
        sh(second, "echo damaged | tee data/standbys/*/standby.json")?;
        second.start()?;
        eventually("it has a new record", DEADLINE, || {
            sh(second, "grep taken_at data/standbys/*/standby.json")
        })?;
        db.in_step().map(drop)
    })?;
    story.step("it restarts if its server dies", || {
        let worker = servers(first)
            .into_iter()
            .find(|it| it.args.ends_with("worker"));
        let worker = worker.context("no server")?;
        db.restarts(&|| worker.id.kill())?;
        db.shows(
            "service ps --no-trunc db",
            "the server of volume data was killed",
        )?;
        ensure!(fs::read_to_string(first.log_file())?.contains("a volume's server was killed"));
        Ok(())
    })?;
    story.step("other writers use the server, and backups have their files", || {
        sh(first, "echo copied >file; starling cp file $(starling ps -q):/data; echo direct >$(starling volume inspect -f {{.Mountpoint}} data)/host")?;
        sh(first, "ln -s data/volumes link")?;
        refuses(first, "touch data/volumes/data/_data/added", "Read-only file system")?;
        for volumes in ["data/volumes", "link"] {
            refuses(first, &format!("starling run --rm -v $PWD/{volumes}/data/_data:/d {IMAGE} true"), "mount it by its name")?;
        }
        for query in ["volume ls --format {{.Mountpoint}}", "inspect -f '{{range .Mounts}}{{println .Source}}{{end}}' $(starling ps -q)"] {
            sh(first, &format!("starling {query} | grep -Fx $(starling volume inspect -f {{{{.Mountpoint}}}} data)"))?;
        }
        says(manager, "starling volume export data | tar -t", "host")?;
        says(manager, "mkdir backups; echo correct horse battery | starling backup set $PWD/backups --passphrase-file -
             starling volume backup create data; starling volume backup cat data file", "copied")
    })?;
    story.step("it moves to its standby, and back at a shutdown", || {
        db.in_step()?;
        db.0.cli(&format!("service update -d --label-add {LABEL} db"))?;
        db.0.cli(&format!("volume move data {}", second.name()))?;
        db.commits_on(second)?;
        says(
            second,
            "starling exec $(starling ps -q) cat /data/file /data/host",
            "copied\ndirect",
        )?;
        db.in_step()?;
        eventually("the retired copy is deleted", DEADLINE, || {
            sh(
                first,
                "! ls data/volumes | grep . && ! grep /_data /proc/mounts | grep $PWD",
            )
        })?;
        second.shut_down()?;
        db.commits_on(first)?;
        second.start()?;
        db.in_step().map(drop)
    })?;
    story.step("without tasks, its directory stays read-only, and an import replaces it", || {
        db.0.cli("service scale db=0")?;
        eventually("the task has ended", DEADLINE, || sh(first, "! starling ps -q | grep ."))?;
        let replace = "mv $(mktemp -p .) data/volumes/data/_data/file";
        refuses(first, replace, "Read-only file system")?;
        sh(manager, "starling volume export data >data.tar; starling volume import --force data <data.tar")?;
        db.0.cli("service scale -d db=1")?;
        db.commits_on(first)?;
        refuses(first, replace, "Read-only file system")?;
        db.in_step().map(drop)
    })?;
    story.step("without the label, no server and no copy is left", || {
        db.updates("--label-rm starling.standby")?;
        eventually("they are gone", DEADLINE, || {
            ensure!(
                servers(first).is_empty() && servers(second).is_empty(),
                "a server runs"
            );
            sh(first, "touch data/volumes/data/_data/free")?;
            sh(second, "! ls data/standbys | grep .")
        })
    })?;
    story.end("kept");
    db.0.take_down()
}
