//! A user whose commands hang holds up no backup or restore test of another. Needs root.

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, settled};
use cluster_tests::hosts::{Cluster, IMAGE, Story, eventually};
use test_support::DEADLINE;

use super::backup::has;
use super::volume_retention::set_destination;

#[test]
fn previews_whose_commands_hang_leave_a_place_for_production() -> Result<()> {
    let story = Story::begin("places for backups");
    let cluster = Cluster::builder().managers(1).workers(0).start()?;
    let (m1, dir) = (cluster.host("m1"), cluster.dir().display().to_string());
    let shows = |words: &str| {
        eventually(words, DEADLINE, || {
            has(&m1.cli_words("volume backup ls", &[])?, words)
        })
    };
    story.step("three previews and production have volumes", || {
        m1.cli_words("swarm update --api-port 2376 --volume-claims", &[])?;
        set_destination(m1, &cluster.dir().join("destination"))?;
        let user = "user create previews --role deployer --stack pr-* --output";
        m1.cli_words(user, &[&format!("{dir}/previews.tar")])?;
        let stacks = [
            ("pr-1", "starling.backup.verify=sleep 99999"),
            ("pr-2", "starling.snapshot.before=sleep 99999"),
            ("pr-3", "starling.snapshot.before=sleep 99999"),
            ("shop", "starling.backup.verify=true"),
        ];
        for (stack, label) in stacks {
            let line = format!(
                "service create -d --no-resolve-image --name {stack}_db --mount src={stack}_data,dst=/data --label com.docker.stack.namespace={stack} --label"
            );
            m1.cli_words(&line, &[label, IMAGE, "sh", "-c", RUN_UNTIL_STOPPED])?;
        }
        for (stack, _) in stacks {
            settled(&m1.api(), &format!("{stack}_db"), 1, DEADLINE)?;
        }
        Ok(())
    })?;
    story.step("a restore test runs beside one that hangs", || {
        for volume in ["pr-1_data", "shop_data"] {
            eventually("a backup is made", DEADLINE, || {
                m1.cli_words("volume backup create", &[volume])
            })?;
            if volume == "pr-1_data" {
                shows("checking")?;
            }
        }
        eventually("the test passes", DEADLINE, || {
            has(
                &m1.cli_words("volume backup verify shop_data", &[])?,
                "was restored",
            )
        })?;
        shows("checking")
    })?;
    story.step("a backup runs beside two that hang", || {
        m1.cli_words("volume backup create -d pr-2_data pr-3_data", &[])?;
        // The previews' own request has ended their check.
        eventually("both have begun", DEADLINE, || {
            let listed = m1.cli_words("volume backup ls", &[])?;
            ensure!(listed.matches("taking a snapshot").count() == 2, "{listed}");
            Ok(())
        })?;
        m1.cli_words("volume backup create -d pr-1_data", &[])?;
        has(&m1.cli_words("volume backup create shop_data", &[])?, "backed up")?;
        shows("waiting: this user's places for backups on m1 are taken (volumes pr-2_data, pr-3_data)")
    })?;
    story.end("no user holds all places");
    Ok(())
}
