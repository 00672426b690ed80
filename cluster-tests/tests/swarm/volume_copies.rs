//! The swarm knows every copy of a volume: through the loss of a host, its return, and a restore. Needs root.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::settled;
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use test_support::DEADLINE;

use crate::volume_claims::{create, has_started, volume, wait_for_task_error};

const DB: &str = "--mount source=data,target=/data";

fn has(text: &str, part: &str) -> Result<()> {
    ensure!(text.contains(part), "{part:?} is not in: {text}");
    Ok(())
}

/// Waits for a row of `volume ls` with these words and a size. Returns its name.
fn listed(manager: &Host, words: &str) -> Result<String> {
    eventually(words, DEADLINE, || {
        let table = manager.cli_words("volume ls", &[])?;
        let mut rows = table.lines();
        let row = rows.find(|row| row.contains(words) && row.contains("B "));
        let name = row.and_then(|row| row.split_whitespace().nth(1));
        name.map(str::to_owned).context(table.clone())
    })
}

#[test]
fn a_lost_host_is_replaced_as_the_manual_says_and_its_copy_is_kept() -> Result<()> {
    let story = Story::begin("a lost host");
    let cluster = Cluster::builder().workers(2).start()?;
    let [m1, w1, w2] = ["m1", "w1", "w2"].map(|name| cluster.host(name));
    let archive = cluster.dir().join("data.tar").display().to_string();
    story.step("a database on w1 is saved, and writes on", || {
        m1.cli_words("node update --availability pause m1", &[])?;
        m1.cli_words("node update --availability pause w2", &[])?;
        create(m1, "db", DB)?;
        has_started(w1, 1)?;
        m1.cli_words("volume export --live data -o", &[&archive])?;
        fs::write(volume(w1).join("_data/later"), "not in the archive")?;
        m1.cli_words("node activate w2", &[])?;
        listed(m1, "db on w1")
    })?;
    story.step("w1 is lost, and each refusal names the remedy", || {
        let remedy = "volume import --force --node NODE data FILE";
        w1.crash()?;
        wait_for_task_error(m1, "db", "is down")?;
        has(
            &m1.cli_refuses("volume import --force data", &[&archive])?,
            remedy,
        )?;
        has(
            &m1.cli_refuses("volume move data w2", &[])?,
            "volume use data COPY",
        )?;
        has(
            &m1.cli_refuses("volume import --node w2 data", &[&archive])?,
            "use --force",
        )?;
        has(
            &m1.api().get("/swarm/doctor")?["Findings"].to_string(),
            remedy,
        )
    })?;
    story.step(
        "the manual's commands start the database with the archive",
        || {
            w2.cli_words("volume create data", &[])?;
            fs::write(volume(w2).join("_data/own"), "never claimed")?;
            m1.cli_words("volume import --force --node w2 data", &[&archive])?;
            has_started(w2, 2)?;
            let retired = volume(w2).with_file_name(listed(m1, "retired on w2")?);
            ensure!(retired.join("_data/own").exists());
            listed(m1, "released on w1 (down)")
        },
    )?;
    story.step("w1 returns, and a move there retires its copy", || {
        w1.start()?;
        cluster.wait_all_ready()?;
        w1.cli_words("volume prune -a -f", &[])?;
        // On a busy machine a node may count as down, which fails the move.
        eventually("the move", DEADLINE, || {
            m1.cli_words("volume move data w1", &[])
        })?;
        has_started(w1, 3)?;
        let retired = volume(w1).with_file_name(listed(m1, "retired on w1")?);
        ensure!(retired.join("_data/later").exists());
        Ok(())
    })?;
    story.step("a manager removes a copy, but no other volume", || {
        let retired = listed(m1, "retired on w2")?;
        m1.cli_words("volume rm --node w2", &[&retired])?;
        ensure!(!volume(w2).with_file_name(retired).exists());
        w2.cli_words("volume create own", &[])?;
        has(
            &m1.cli_refuses("volume rm --node w2 own", &[])?,
            "never had a claim",
        )?;
        has(
            &m1.cli_refuses("volume rm -f --node w1 data", &[])?,
            "in use",
        )
    })?;
    story.step(
        "only our client removes the volume of a stopped service",
        || {
            m1.cli_words("service stop db", &[])?;
            eventually("the refusal", DEADLINE, || {
                has(
                    &w1.docker_refuses("volume rm --force data", &[])?,
                    "service db mounts the volume",
                )
            })?;
            w1.cli_words("volume rm --force data", &[])?;
            ensure!(!volume(w1).exists());
            listed(m1, "retired on w1")?;
            m1.cli_words("node update --availability pause w1", &[])?;
            m1.cli_words("service start db", &[])?;
            has_started(w2, 1)
        },
    )?;
    story.step("an export has what a removed service saves last", || {
        let create = "service create -d --name cache --mount src=cache,dst=/data";
        let saves = "trap 'sleep 2; echo saved >/data/dump; exit' TERM; : >/ready; sleep 1d & wait";
        m1.cli_words(create, &[cluster_tests::hosts::IMAGE, "sh", "-c", saves])?;
        eventually("it runs", DEADLINE, || {
            m1.cli_words("service exec cache cat /ready", &[])
        })?;
        let export = "starling service rm cache; starling volume export cache | tar -t";
        cluster_tests::hosts::registries::says(m1, export, "dump")
    })?;
    cluster.take_down()
}

#[test]
fn a_restore_on_the_managers_host_keeps_its_place_and_finds_the_newest_copies() -> Result<()> {
    let story = Story::begin("copies after a restore");
    let cluster = Cluster::builder().workers(1).start()?;
    let [m1, w1] = ["m1", "w1"].map(|name| cluster.host(name));
    let path = |name: &str| cluster.dir().join(name).display().to_string();
    let (archive, backup) = (path("data.tar"), path("swarm.age"));
    let (key, open) = (path("key"), format!("--identity {}", path("key")));
    story.step("two databases on the manager, and a backup", || {
        m1.cli_words("node update --label-add db=yes m1", &[])?;
        m1.cli_words("node update --availability pause w1", &[])?;
        create(m1, "db", DB)?;
        create(
            m1,
            "own",
            "--mount source=own,target=/data --constraint node.labels.db==yes",
        )?;
        m1.cli_words("node activate w1", &[])?;
        has_started(m1, 1)?;
        let keygen = |args: &[&str]| std::process::Command::new("age-keygen").args(args).output();
        keygen(&["-o", &key])?;
        let recipient = String::from_utf8(keygen(&["-y", &key])?.stdout)?;
        m1.cli_words(
            "backup create --recipient",
            &[recipient.trim(), "--output", &backup],
        )
    })?;
    story.step(
        "one is given up and imported on the worker, and stays stopped",
        || {
            m1.cli_words("service stop db", &[])?;
            eventually("the export", DEADLINE, || {
                m1.cli_words("volume export data -o", &[&archive])
            })?;
            let binary = m1.binary()?.display();
            let declines = format!("echo n | script -qec '{binary} volume release data' /dev/null");
            let asked = m1.exec(&["sh", "-c", &declines])?;
            ensure!(!asked.status.success(), "{asked:?}");
            has(&String::from_utf8(asked.stdout)?, "data was not given up")?;
            let given_up = m1.try_cli(&["volume", "release", "data"])?;
            has(
                &String::from_utf8(given_up.stderr)?,
                "service db will start with an empty volume",
            )?;
            m1.cli_words("volume import --node w1 data", &[&archive])?;
            fs::write(volume(w1).join("_data/starts"), "monday\nfriday\n")?;
            m1.cli_words("volume import --node w1 later", &[&archive])
        },
    )?;
    story.step("the manager's host restores the swarm", || {
        m1.cli_words("swarm leave --force", &[])?;
        let line = format!(
            "swarm restore {backup} {open} --advertise-addr {}",
            m1.address()
        );
        has(&m1.cli_words(&line, &[])?, "takes the place of the node m1")?;
        has(
            &m1.cli_words("node inspect m1 --format {{.Spec.Labels.db}}", &[])?,
            "yes",
        )?;
        settled(&m1.api(), "own", 1, DEADLINE)?;
        for row in ["own on m1", "db on w1", "released on m1", "(found) on w1"] {
            listed(m1, row)?;
        }
        m1.cli_words("service update -d --force db", &[])?;
        has_started(w1, 3)
    })?;
    story.step(
        "a host that joins again has the data, and the remedy of info uses it",
        || {
            w1.cli_words("swarm leave", &[])?;
            m1.cli_words("node rm --force w1", &[])?;
            let join = m1.cli_words("swarm join-token worker", &[])?;
            let (_, flags) = join.split_once("swarm join ").context("no command")?;
            w1.cli_words(&format!("swarm join {flags}"), &[])?;
            eventually("the warning", DEADLINE, || {
                let warnings = m1.api().get("/info")?["Swarm"]["Warnings"].to_string();
                has(&warnings, "starling volume use data COPY")
            })?;
            // The claim's node was removed, and had the same host name.
            let list = m1.cli_words(
                "volume copies data --format",
                &["{{.ID}} {{.Kind}} {{.Host}} {{.Name}}"],
            )?;
            let copy = list
                .lines()
                .find_map(|row| row.strip_suffix(" old copy w1 data"));
            m1.cli_words("volume use --force data", &[copy.context(list.clone())?])?;
            has_started(w1, 4)
        },
    )?;
    story.step("an operator goes back to the older copy", || {
        m1.cli_words("service stop db", &[])?;
        m1.cli_words("volume claim data m1", &[])?;
        m1.cli_words("service start db", &[])?;
        has_started(m1, 2)
    })?;
    cluster.take_down()
}
