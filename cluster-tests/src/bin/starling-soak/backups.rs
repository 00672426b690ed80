//! Takes backups during the faults, and restores each one on a spare host. Its content becomes part of the history, so
//! it must contain every write that was acknowledged before the backup began.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_tests::hosts::Host;
use cluster_tests::random::Random;

use crate::clients;
use crate::run::{Run, shell, starling};

/// Between two backups: about one for each pass of faults.
const PAUSE: Duration = Duration::from_secs(6);
pub(crate) const RESTORED: &str = "backups, each inspected and restored";

pub(crate) fn take(run: &Run, spare: &Host, mut random: Random) -> Result<()> {
    let make_identity = "age-keygen -o ../identity; age-keygen -y ../identity";
    let recipient = shell(run.cluster.host("m1"), make_identity)?;
    while run.pause(PAUSE * run.pace.slow_operator) {
        let manager = run.any_manager(&mut random);
        let start = run.history.now();
        let backup = format!("backup create --output backup --recipient {recipient}");
        if starling(run, manager, &backup).is_err() {
            run.count("backups that failed");
            continue;
        }
        let times = (start, run.history.now());
        restore(run, spare, times)
            .with_context(|| format!("the backup through {} at {start:.1?}", manager.name()))?;
        run.count(RESTORED);
    }
    Ok(())
}

fn restore(run: &Run, spare: &Host, times: (Duration, Duration)) -> Result<()> {
    starling(run, spare, "backup verify backup --identity identity")?;
    let address = spare.address();
    let clone =
        format!("swarm restore backup --identity identity --clone --advertise-addr {address}");
    starling(run, spare, &clone)?;
    clients::read_all(run, spare, Some(times))?;
    starling(run, spare, "swarm leave --force")?;
    Ok(fs::remove_file(run.cluster.dir().join("backup"))?)
}
