//! A service that writes numbered rows to a claimed volume with backups and a standby. Its tasks on all hosts acknowledge
//! the rows in one file, which so has their order.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::scrape::Scrape;
use cluster_tests::hosts::service::Service;
use cluster_tests::hosts::{Host, eventually};
use serde_json::json;
use test_support::DEADLINE;

use crate::run::{Run, shell, starling};

/// Rows of 16 bytes never cross a block, so a full disk cannot tear one. The task then fails, and the next continues.
const SCRIPT: &str = r"set -e; touch /data/rows; number=$(wc -l </data/rows)
    while :; do
        number=$((number + 1))
        printf '%015d\n' $number >>/data/rows
        $COMMIT /data /data/rows
        echo $HOST $number >>/acknowledged
        sleep 1
    done";
/// Rows and reports of standbys are rarer than this, and each look takes CPU time.
const LOOK_EVERY: Duration = Duration::from_millis(500);

const FAILOVERS: &str = "automatic failovers with rounds";
const SYNC_FAILOVERS: &str = "automatic failovers with sync";
const SCHEDULED: &str = "scheduled backups of volumes";
const RESTORED: &str = "requested backups of volumes, each restored";
pub(crate) const REQUIRED: [&str; 4] = [FAILOVERS, SYNC_FAILOVERS, SCHEDULED, RESTORED];

pub(crate) struct Writer<'a> {
    run: &'a Run,
    /// That of its service, its volume and its file of acknowledgements.
    name: &'static str,
    is_sync: bool,
    /// The index of the last acknowledgement that was checked.
    checked: usize,
    /// The number of rows that the standby is known to have.
    copied: usize,
    /// The time of the last backup that was counted, in seconds since 1970.
    backed_up: f64,
}

#[derive(Debug)]
struct Row {
    host: String,
    number: usize,
}

impl<'a> Writer<'a> {
    /// One whose standby gets rounds, and one with a synchronous standby.
    pub(crate) fn start_both(run: &'a Run) -> Result<[Writer<'a>; 2]> {
        let destination = run.cluster.dir().join("volume-backups");
        fs::create_dir(&destination)?;
        fs::write(
            run.cluster.dir().join("passphrase"),
            "correct horse battery staple",
        )?;
        let set = format!(
            "backup set {} --passphrase-file passphrase",
            destination.display()
        );
        starling(run, run.cluster.leader()?, &set)?;
        Ok([Writer::start(run, false)?, Writer::start(run, true)?])
    }

    fn start(run: &'a Run, is_sync: bool) -> Result<Writer<'a>> {
        let (name, option, commit) = match is_sync {
            true => ("synced", "sync=write", "COMMIT=sync"),
            false => ("rounds", "every=5s", "COMMIT=true"),
        };
        let acknowledged = run.cluster.dir().join(name);
        fs::write(&acknowledged, "")?;
        let mounts = json!([
            {"Type": "volume", "Source": name, "Target": "/data"},
            {"Type": "bind", "Source": acknowledged, "Target": "/acknowledged"},
        ]);
        let labels = json!({
            "starling.backup": "every=1m,keep-last=3",
            "starling.standby": format!("{option},failover=auto"),
        });
        Service::named(name)
            .runs(SCRIPT)
            .constraint("node.role==worker")
            .with("/TaskTemplate/ContainerSpec/Mounts", mounts)
            .with(
                "/TaskTemplate/ContainerSpec/Env",
                json!(["HOST={{.Node.Hostname}}", commit]),
            )
            .with("/Labels", labels)
            .create(&run.cluster.leader()?.api())?;
        Ok(Writer {
            run,
            name,
            is_sync,
            checked: 0,
            copied: 0,
            backed_up: 0.0,
        })
    }

    /// Checks that it writes, has lost only what a failover may lose, and has a current standby. Returns the primary.
    pub(crate) fn check(&mut self) -> Result<&'a Host> {
        let run = self.run;
        let last = self.next_row("the writer writes", |_| true)?;
        let written = Instant::now();
        match self.is_sync {
            true => self.check_unique()?,
            false => self.check_order()?,
        }
        let primary = run.cluster.host(&last.host);
        has_rows(primary, self.name, last.number)?;
        eventually("the standby has a new snapshot", DEADLINE, || {
            std::thread::sleep(LOOK_EVERY);
            let limit = written.elapsed();
            let list = run.cluster.host("m1").api().get("/volumes?claims=1")?;
            let mut claims = list["Starling"]["Claims"].as_array().into_iter().flatten();
            let claim = claims
                .find(|it| it["Volume"] == self.name)
                .context("no claim")?;
            let standby = &claim["Standbys"]["Members"][0];
            let age = standby["Age"].as_u64().map(Duration::from_nanos);
            ensure!(
                standby["Reachable"] == true
                    && (standby["InStep"] == true) == self.is_sync
                    && age.is_some_and(|it| it < limit),
                "{claim}"
            );
            Ok(())
        })?;
        self.copied = last.number;
        if self.has_new_backup()? {
            run.count(SCHEDULED);
        }
        Ok(primary)
    }

    /// A task that lacks an acknowledged row, or writes beside another, uses a number again.
    fn check_unique(&mut self) -> Result<()> {
        let rows = self.acknowledged()?;
        let from = std::mem::replace(&mut self.checked, rows.len() - 1);
        let repeated = rows.windows(2).find(|it| it[0].number == it[1].number);
        ensure!(repeated.is_none(), "a commit was lost: {repeated:?}");
        for pair in rows[from..]
            .windows(2)
            .filter(|it| it[0].host != it[1].host)
        {
            self.run
                .say(&format!("{} failed over to {}", self.name, pair[1].host));
            self.run.count(SYNC_FAILOVERS);
        }
        Ok(())
    }

    fn check_order(&mut self) -> Result<()> {
        let rows = self.acknowledged()?;
        let from = std::mem::replace(&mut self.checked, rows.len() - 1);
        let mut has_moved = false;
        for pair in rows[from..].windows(2) {
            if pair[0].host == pair[1].host {
                ensure!(
                    pair[1].number > pair[0].number,
                    "rows were lost without a failover: {pair:?}"
                );
                continue;
            }
            // A pass of faults is too short for two failovers.
            ensure!(!has_moved, "two hosts wrote at the same time: {pair:?}");
            has_moved = true;
            ensure!(
                pair[1].number > self.copied,
                "the standby should have had {} rows: {pair:?}",
                self.copied
            );
            let lost = (pair[0].number + 1).saturating_sub(pair[1].number);
            self.run.say(&format!(
                "{} failed over to {}, rows lost: {lost}",
                self.name, pair[1].host
            ));
            self.run.count(FAILOVERS);
        }
        Ok(())
    }

    /// Cuts the primary off until the standby has taken over. All other faults are shorter than a lease.
    pub(crate) fn fail_over(&mut self) -> Result<()> {
        let primary = self.check()?;
        self.run.say(&format!(
            "{} (primary of {}): partition",
            primary.name(),
            self.name
        ));
        primary.part()?;
        let moved = self.next_row("the standby takes over", |row| row.host != primary.name());
        primary.rejoin()?;
        moved.map(drop)
    }

    /// Checks that a new backup has all rows that were acknowledged before it.
    pub(crate) fn back_up_and_restore(&mut self) -> Result<()> {
        let run = self.run;
        let manager = run.cluster.host("m1");
        let last = self.next_row("the writer writes", |_| true)?;
        for command in [
            "create",
            "verify --read-data",
            "restore --force --as restored --node m1",
        ] {
            let line = &format!("volume backup {command} {}", self.name);
            // A rotation of the CA or an election may interrupt a command.
            eventually(line, DEADLINE, || {
                std::thread::sleep(LOOK_EVERY);
                starling(run, manager, line).inspect_err(|error| run.say(error.to_string().trim()))
            })?;
        }
        has_rows(manager, "restored", last.number)?;
        run.count(RESTORED);
        self.has_new_backup().map(drop)
    }

    fn has_new_backup(&mut self) -> Result<bool> {
        let time = eventually("the leader reports the last backup", DEADLINE, || {
            let metric = "starling_volume_backup_last_success_timestamp_seconds";
            Scrape::of(self.run.cluster.leader_now()?)?
                .value(metric, &format!("volume={:?}", self.name))
        })?;
        Ok(time > std::mem::replace(&mut self.backed_up, time))
    }

    fn next_row(&self, what: &str, is_wanted: impl Fn(&Row) -> bool) -> Result<Row> {
        let before = self.acknowledged()?.len();
        eventually(what, DEADLINE, || {
            std::thread::sleep(LOOK_EVERY);
            let last = self.acknowledged()?.split_off(before).pop();
            last.filter(&is_wanted)
                .with_context(|| format!("{} has no such row", self.name))
        })
    }

    fn acknowledged(&self) -> Result<Vec<Row>> {
        let text = fs::read_to_string(self.run.cluster.dir().join(self.name))?;
        let lines = text
            .split_inclusive('\n')
            .filter_map(|it| it.strip_suffix('\n'));
        let row = |line: &str| -> Result<Row> {
            let (host, number) = line.split_once(' ').context("a row has no host")?;
            Ok(Row {
                host: host.to_owned(),
                number: number.parse()?,
            })
        };
        let mut rows = lines.map(row).collect::<Result<Vec<_>>>()?;
        if self.is_sync {
            // A stopped daemon may pass a standby's confirmation on after the failover.
            rows.sort_by_key(|it| it.number);
        }
        Ok(rows)
    }
}

/// Checks that a volume has at least `count` rows, and that they count from 1 without a gap.
fn has_rows(host: &Host, volume: &str, count: usize) -> Result<()> {
    let rows = shell(host, &format!("cat data/volumes/{volume}/_data/rows"))?;
    let place = format!("{volume} on {}", host.name());
    for (number, row) in (1_usize..).zip(rows.lines()) {
        ensure!(
            row.parse::<usize>().ok() == Some(number),
            "row {number} of {place} is {row:?}"
        );
    }
    let found = rows.lines().count();
    ensure!(found >= count, "{place} has {found} of {count} rows");
    Ok(())
}
