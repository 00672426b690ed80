//! A restored path and a one-off task write through the volume's server, so a standby has their files.

use anyhow::{Result, ensure};
use cluster_tests::hosts::eventually;
use cluster_tests::hosts::registries::{refuses, says, sh};
use test_support::DEADLINE;

use super::{Database, LABEL};

#[test]
fn a_restored_path_and_the_writes_of_a_one_off_task_survive_the_host() -> Result<()> {
    let db = Database::start("sqlite-full", &format!("--label {LABEL}"))?;
    let (m1, destination) = (db.0.cluster.host("m1"), db.0.shared("backups"));
    db.in_step()?;
    sh(m1, &format!(
        "mkdir {0}; echo correct horse battery staple | starling backup set {0} --passphrase-file -
        starling service run --volumes db sh -ec 'cd /data; mkdir -m 750 up; echo one >up/a; ln up/a up/b; ln -s /etc up/l
            chown -R 33:34 up; chmod 640 up/a'
        starling volume backup create data",
        destination.display()
    ))?;
    let (restore, inside) = (
        "starling volume backup restore data --path",
        "starling service exec db sh -ec",
    );
    sh(m1, &format!("{inside} 'cd /data; rm -r up; ln -s /tmp up'"))?;
    refuses(
        m1,
        &format!("{restore} up/a --force"),
        "symlinks are not followed",
    )?;
    refuses(m1, &format!("{restore} up"), "--force")?;
    refuses(m1, &format!("{restore} down"), "up to that time has down")?;
    says(m1, &format!("{restore} up --force"), "is now up.replaced-")?;
    sh(m1, &format!("{inside} 'rm /data/up/b'; {restore} up/b"))?;
    let part = "starling service create -q --name part --mount src=data,dst=/up,volume-subpath=up,ro --stop-signal KILL --update-monitor 1ms --no-resolve-image";
    sh(
        m1,
        &format!(
            "{part} $(starling service inspect -f {{{{.Spec.TaskTemplate.ContainerSpec.Image}}}} db) sleep 1d"
        ),
    )?;
    refuses(m1, &format!("{restore} up --force"), "stop it first")?;
    sh(m1, "starling service rm part")?;

    let (primary, standby) = db.in_step()?;
    let starling = m1.binary()?.display().to_string();
    let script = "echo two >/data/last; sync /data/last; echo written; exec sleep 1000";
    let run = [
        &starling,
        "service",
        "run",
        "--volumes",
        "db",
        "sh",
        "-c",
        script,
    ];
    let written = |name: &str| {
        let client = m1.follow(name, &run)?;
        eventually("it has written", DEADLINE, || {
            ensure!(client.output().contains("written"), "{}", client.output());
            Ok(())
        })?;
        anyhow::Ok(client)
    };
    // A move waits for it, as for any job.
    let client = written("moved")?;
    db.0.cli(&format!("volume move -d data {}", standby.name()))?;
    db.commits_on(primary)?;
    ensure!(client.runs(), "{}", client.output());
    client.stop()?;
    db.commits_on(standby)?;
    db.in_step()?;
    let _client = written("lost")?;
    sh(m1, &format!("{restore} up/a --force"))?;
    standby.crash()?;
    db.commits_on(primary)?;
    let script = "cd /data; stat -c \"%n %a %u:%g\" up up/a up/b; readlink up/l; readlink up.replaced-*; cat up/a up/a.* last; ls -A | grep starling-restore || true";
    let found = eventually("the task is known", DEADLINE, || {
        sh(m1, &format!("{inside} '{script}'"))
    })?;
    ensure!(
        found == "up 750 33:34\nup/a 640 33:34\nup/b 640 33:34\n/etc\n/tmp\none\none\ntwo",
        "{found}"
    );
    db.0.take_down()
}
