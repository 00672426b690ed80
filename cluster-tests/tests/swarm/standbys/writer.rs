//! A service that writes numbered rows. Its tasks on all hosts acknowledge them in one file, which so has their order.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Host, IMAGE, eventually};
use test_support::DEADLINE;

use super::hosts::{Swarm, files};

/// It continues after the last row of its first volume. It ignores SIGTERM, so it writes if it is resumed to be stopped.
const SCRIPT: &str = r#"
    set -- /volumes/*
    number=$(cat $1/rows | wc -l)
    while :; do
        number=$((number + 1))
        for volume; do echo $number >>$volume/rows; done
        read time _ </proc/uptime
        echo $HOST $number $time >>/shared/$NAME
        usleep 100000
    done"#;
/// A longer time between two rows is more than a snapshot and a busy machine explain.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

pub(super) struct Writer<'a> {
    swarm: &'a Swarm,
    /// The name of the service, and of its first volume.
    pub(super) name: String,
}

struct Row {
    host: String,
    number: usize,
    time: Duration,
}

impl<'a> Writer<'a> {
    pub(super) fn start(swarm: &'a Swarm, name: &str, flags: &str) -> Result<Writer<'a>> {
        swarm.create(
            name,
            &format!("--mount src={name},dst=/volumes/1 {flags} {IMAGE}"),
            SCRIPT,
        )?;
        let writer = Writer {
            swarm,
            name: name.into(),
        };
        eventually("it writes", DEADLINE, || writer.last())?;
        Ok(writer)
    }

    fn acknowledged(&self) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        for line in fs::read_to_string(self.swarm.shared(&self.name))?.split_inclusive('\n') {
            if let ([host, number, time], true) = (
                &line.split_whitespace().collect::<Vec<_>>()[..],
                line.ends_with('\n'),
            ) {
                rows.push(Row {
                    host: (*host).into(),
                    number: number.parse()?,
                    time: Duration::from_secs_f64(time.parse()?),
                });
            }
        }
        Ok(rows)
    }

    /// The number of the last acknowledged row.
    pub(super) fn last(&self) -> Result<usize> {
        Ok(self.acknowledged()?.last().context("no row")?.number)
    }

    /// Checks that exactly these hosts have written, each only after the last row of the one before.
    pub(super) fn has_run_on(&self, hosts: &[&Host]) -> Result<()> {
        let mut turns = Vec::from_iter(self.acknowledged()?.into_iter().map(|it| it.host));
        turns.dedup();
        ensure!(
            turns.iter().eq(hosts.iter().map(|it| it.name())),
            "the rows came from {turns:?}"
        );
        Ok(())
    }

    /// Waits for a new row from `host`, and returns all rows.
    fn writes_on(&self, host: &Host) -> Result<Vec<Row>> {
        let before = self.acknowledged()?.len();
        let written = eventually(
            &format!("{} writes on {}", self.name, host.name()),
            DEADLINE,
            || {
                let rows = self.acknowledged()?;
                ensure!(
                    rows[before..].iter().any(|it| it.host == host.name()),
                    "no new row"
                );
                Ok(rows)
            },
        );
        written.with_context(|| format!("{:?}", self.swarm.cli("volume ls")))
    }

    /// Waits until the last of `hosts` has taken over, with at least `kept` rows. Returns how many it began with.
    pub(super) fn continues(&self, hosts: &[&Host], kept: usize) -> Result<usize> {
        let host = hosts.last().context("no host")?;
        let rows = self.writes_on(host)?;
        self.has_run_on(hosts)?;
        let pair = rows
            .windows(2)
            .rfind(|it| it[0].host != it[1].host)
            .context("it has not moved")?;
        let (found, pause) = (pair[1].number - 1, pair[1].time - pair[0].time);
        println!(
            "{} continues after {pause:.1?}, with {found} of {} rows",
            self.name, pair[0].number
        );
        ensure!(found >= kept, "the copy should have {kept} rows");
        let stored = fs::read_to_string(files(host, &self.name).join("rows"))?;
        let expected = String::from_iter((1..=found).map(|it| format!("{it}\n")));
        ensure!(stored.starts_with(&expected), "{stored}");
        Ok(found)
    }

    /// Checks that it still writes on its first host, and has not paused since the row `number`.
    pub(super) fn has_not_paused(&self, host: &Host, number: usize) -> Result<()> {
        let rows = self.writes_on(host)?;
        let pauses = rows[number - 1..]
            .windows(2)
            .map(|it| it[1].time - it[0].time);
        let longest = pauses.max().context("no rows")?;
        println!("the longest time between two rows was {longest:.2?}");
        ensure!(longest < LONGEST_PAUSE, "the writer has paused");
        self.has_run_on(&[host])
    }
}
