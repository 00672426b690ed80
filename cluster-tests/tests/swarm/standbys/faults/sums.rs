//! Whatever interrupts a round, the standby has one point in time: the sums of SQLite, PostgreSQL and mapped files agree.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Host, eventually};
use cluster_tests::random::Random;
use test_support::DEADLINE;

use crate::standbys::hosts::{Swarm, files, is_set};
use crate::standbys::{REPOSITORY, setting};

const WRITERS: [&str; 3] = ["sqlite", "mmap", "postgresql"];
/// With three volumes and this interval, a round is under way most of the time.
const FLAGS: &str = "--label starling.standby=every=1s,failover=auto --label starling.snapshot=max-pause=1m --limit-cpu 0.15";
/// Enough for each daemon to be hit at several steps of a round.
const KILLS: u32 = 16;
/// The longest time before a kill in ms, in which some rounds complete.
const KILL_WITHIN: u64 = 4000;

/// Each script writes on `w1`, and checks elsewhere.
const PYTHON: &str = r#"
    [ $HOST != w1 ] || exec python3 /shared/writers.py write $NAME
    python3 /shared/writers.py check $NAME >/shared/$NAME 2>&1
    echo correct >/shared/$NAME; exec sleep 1d"#;
const POSTGRESQL: &str = r#"
    rm -f $PGDATA/postmaster.pid
    POSTGRES_PASSWORD=unused serve &
    until pg_isready -q; do sleep 1; done
    if [ $HOST = w1 ]; then
        pgbench -i -q; pgbench -n -t 1; touch $PGDATA/ready
        # Between two checkpoints, PostgreSQL's log would repair even a mixed copy.
        while psql -qc checkpoint; do sleep 0.5; done &
        pgbench -n -c 2 -T 86400
    fi
    psql -At >/shared/$NAME 2>&1 -c "select case when count(distinct sum) = 1 and count(sum) = 4 then 'correct' end from (
        select sum(abalance) from pgbench_accounts union all select sum(bbalance) from pgbench_branches union all
        select sum(tbalance) from pgbench_tellers union all select sum(delta) from pgbench_history) as sums"
    wait"#;

/// Starts the writers, and checks their sums after `fault`, which gets the primary and the standby, and ends the former.
fn survives(fault: fn(&Swarm, &Host, &Host) -> Result<()>) -> Result<()> {
    let swarm = Swarm::without_image(1, 2, 0)?;
    let [primary, standby] = ["w1", "w2"].map(|it| swarm.cluster.host(it));
    swarm.load_postgres("bare")?;
    fs::copy(
        format!("{REPOSITORY}/scripts/lib/snapshot-writers.py"),
        swarm.shared("writers.py"),
    )?;
    swarm.cli("node update --availability pause w2")?;
    for name in WRITERS {
        let (path, user, script) = match name {
            "postgresql" => ("/var/lib/postgresql/data", "postgres", POSTGRESQL),
            _ => ("/data", "root", PYTHON),
        };
        swarm.create(
            name,
            &format!("{FLAGS} --mount src={name},dst={path} -u {user} postgres:17"),
            script,
        )?;
    }
    for name in WRITERS {
        eventually(&format!("{name} writes"), DEADLINE, || {
            fs::metadata(files(primary, name).join("ready"))
        })?;
    }
    swarm.cli("node update --availability active w2")?;
    all_copied(&swarm)?;
    fault(&swarm, primary, standby)?;
    for name in WRITERS {
        swarm.claim(name, "it has failed over", &|it| {
            it["Host"] == standby.name()
        })?;
        eventually(&format!("the sum of {name} is correct"), DEADLINE, || {
            let verdict = fs::read_to_string(swarm.shared(name))?;
            ensure!(verdict == "correct\n", "{verdict}");
            Ok(())
        })?;
    }
    swarm.take_down()
}

fn all_copied(swarm: &Swarm) -> Result<()> {
    for name in WRITERS {
        ensure!(
            swarm.copied(name, 1)?.0.name() == "w1",
            "{name} has failed over too early"
        );
    }
    Ok(())
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn daemons_are_killed_during_rounds() -> Result<()> {
    survives(|swarm, primary, standby| {
        let seed = setting("STARLING_SEED", std::process::id().into())?;
        println!("STARLING_SEED={seed}");
        let mut random = Random::new(seed);
        for _ in 0..KILLS {
            sleep(Duration::from_millis(random.below(KILL_WITHIN)));
            let victim = *random.pick(&[primary, standby]);
            victim.kill_daemon()?;
            victim.start()?;
        }
        all_copied(swarm)?;
        // No later round can repair what this kill leaves.
        sleep(Duration::from_millis(random.below(KILL_WITHIN)));
        standby.kill_daemon()?;
        primary.crash()?;
        standby.start()
    })
}

#[test]
#[ignore = "scripts/slow standby-faults"]
fn the_standby_s_disk_is_full() -> Result<()> {
    survives(|swarm, primary, standby| {
        let fill = || {
            for name in WRITERS {
                // A failed round frees what it has fetched.
                swarm.fill(standby)?;
                swarm.claim(name, "a round fails", &|it| {
                    is_set(&it["Standbys"]["Members"][0]["Error"])
                })?;
            }
            swarm.fill(standby)
        };
        fs::remove_file(fill()?)?;
        all_copied(swarm)?;
        let filler = fill()?;
        primary.crash()?;
        Ok(fs::remove_file(filler)?)
    })
}
