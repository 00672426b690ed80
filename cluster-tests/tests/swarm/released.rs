//! Data roots of released versions open without loss. Each archive in `data/` is a data root that a released binary
//! wrote, stored beside what its API returned. Needs root.

mod documented;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::{says, sh};
use cluster_tests::hosts::service::{force_update, serves, serving, settled, summary};
use cluster_tests::hosts::stored::{self, VOLUME, VOLUME_FILE, protected};
use cluster_tests::hosts::web::{Browser, route_ca};
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use test_support::DEADLINE;

#[test]
fn the_data_root_of_0_1_0_opens_whole() -> Result<()> {
    open_recorded("0.1.0")
}

#[test]
fn the_data_root_of_0_2_0_opens_whole() -> Result<()> {
    open_recorded("0.2.0")
}

#[test]
fn the_data_roots_of_0_3_0_and_later_open_whole() -> Result<()> {
    for version in &stored::releases()[2..] {
        open_recorded(version)?;
    }
    Ok(())
}

#[test]
fn the_used_data_root_of_0_1_0_opens_whole() -> Result<()> {
    open_used("0.1.0")?.take_down()
}

#[test]
fn the_used_data_root_of_0_2_0_opens_whole() -> Result<()> {
    open_used("0.2.0")?.take_down()
}

#[test]
fn the_used_data_root_of_0_3_0_opens_whole_and_its_other_files_work() -> Result<()> {
    let cluster = open_used("0.3.0")?;
    its_other_files_work(cluster.host("m1"), "0.3.0")?;
    cluster.take_down()
}

#[test]
fn the_used_data_root_of_0_4_0_opens_whole_and_its_site_and_backups_work() -> Result<()> {
    let cluster = open_used("0.4.0")?;
    its_site_and_backups_work(&cluster, "0.4.0")?;
    its_other_files_work(cluster.host("m1"), "0.4.0")?;
    cluster.take_down()
}

#[test]
fn the_used_data_root_of_0_5_0_opens_whole_and_its_provider_site_and_backups_work() -> Result<()> {
    let cluster = open_used("0.5.0")?;
    says(cluster.host("m1"), "starling provider ls", "cloud")?;
    its_site_and_backups_work(&cluster, "0.5.0")?;
    its_other_files_work(cluster.host("m1"), "0.5.0")?;
    cluster.take_down()
}

#[test]
fn the_used_data_root_of_0_6_0_opens_whole_and_its_protected_stack_works() -> Result<()> {
    let cluster = open_used("0.6.0")?;
    its_protected_stack_works(&cluster, "0.6.0", "98131f9a0f1c30a240f1a0a2f90388f1")?;
    cluster.take_down()
}

#[test]
fn the_used_data_root_of_0_7_0_opens_whole_and_its_record_and_its_restore_count() -> Result<()> {
    let cluster = open_used("0.7.0")?;
    let host = cluster.host("m1");
    let has = |command: &str, text: &str| {
        let script = format!("starling service exec kept_app {command}");
        eventually(text, DEADLINE, || says(host, &script, text))
    };
    has("cat /d/row", "earlier")?;
    has("sh -c 'echo $TOKEN'", "t0ken")?;
    let file = used_file("0.7.0", "kept.yaml");
    let deploy =
        format!("starling stack deploy --dry-run --resolve-image never -c {file} kept 2>&1");
    says(host, &format!("! {deploy}"), "TOKEN")?;
    sh(host, &format!("TOKEN=t0ken {deploy}"))?;
    sh(host, "starling stack restore --undo kept")?;
    has("cat /d/row", "later")?;
    its_protected_stack_works(&cluster, "0.7.0", "bb8deb5c0e41264876ace71ee022e6a2")?;
    cluster.take_down()
}

/// `table_sum` is the MD5 of the file `table` in its volume.
fn its_protected_stack_works(cluster: &Cluster, version: &str, table_sum: &str) -> Result<()> {
    let host = cluster.host("m1");
    let has_its_files = || {
        let script = "starling service exec safe_app sh -c 'find /etc/app /etc/app.ini /d/row -type f | xargs cat; md5sum /d/table' | sort -u";
        let files = format!("{table_sum}  /d/table\none\nrow\ntwo");
        eventually("the task has its files", DEADLINE, || {
            says(host, script, &files)
        })
    };
    has_its_files()?;
    host.cli_words(
        "service update --force --update-monitor 200ms safe_app",
        &[],
    )?;
    has_its_files()?;
    says(host, "starling provider ls", "cloud")?;
    its_site_and_backups_work(cluster, version)?;
    says(
        host,
        "starling volume backup cat safe_dir.data table | md5sum",
        table_sum,
    )?;
    its_other_files_work(host, version)?;
    has_its_files()
}

/// Only the standbys' host starts, so the data can only come from the copies that the release has written.
#[test]
fn the_standbys_of_protected_stacks_of_0_6_0_and_later_take_over() -> Result<()> {
    for version in &stored::releases()[5..] {
        let cluster = protected::hosts().without_start().start()?;
        for host in cluster.hosts() {
            let archive = protected::archive(&seen_file(version), host.name());
            stored::unpack(&archive, &host.dir().join("data"))?;
        }
        let [standby, primary] = ["m1", "w1"].map(|name| cluster.host(name));
        standby.start()?;
        for stack in protected::STACKS {
            let takes_over = format!(
                "starling volume copies --format '{{{{.Kind}}}} {{{{.Host}}}}' {stack}_dir.data | grep -x 'current m1' ||
                 starling volume use --failover --force {stack}_dir.data m1:standby"
            );
            eventually("the standby takes over", DEADLINE, || {
                sh(standby, &takes_over)
            })?;
            serves(&standby.api(), &format!("{stack}_app"), 1, DEADLINE)?;
            for (file, content) in [
                ("rows/row", protected::ROW),
                ("app.ini", protected::SETTING),
            ] {
                let read =
                    format!("starling cp $(starling ps -qf name={stack}_app):/{file} - | tar -xO");
                says(standby, &read, content)?;
            }
        }
        primary.start()?;
        protected::have_standbys(standby, primary)?;
        cluster.take_down()?;
    }
    Ok(())
}

fn its_site_and_backups_work(cluster: &Cluster, version: &str) -> Result<()> {
    let host = cluster.host("m1");
    let browser = Browser {
        cluster,
        address: host.address().into(),
        roots: route_ca(cluster, host)?,
    };
    let page = browser.soon("https://site.internal/page", &[], 200)?;
    ensure!(page.body.trim() == "served", "{page:?}");

    let files = ["volume-backups.tar.xz", "passphrase"];
    let [destination, passphrase] = files.map(|name| used_file(version, name));
    sh(host, &format!("tar -xJf {destination}"))?;
    // `backup set` would refuse the short passphrases of the first releases.
    let target = serde_json::json!({
        "Destination": host.dir().join("backups"),
        "Passphrase": fs::read_to_string(passphrase)?.trim(),
    });
    host.api().post("/volume-backups/target", &target)?;
    host.cli_words("volume backup restore rows --as restored", &[])?;
    ensure!(fs::read(host.dir().join("data/volumes/restored/_data/row"))? == b"first\n");
    Ok(())
}

fn seen_file(version: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("data/{version}.json"))
}

fn used_file(version: &str, name: &str) -> String {
    format!("{}/data/used/{version}/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// The data roots that were used by hand have more: real programs, a stack, a built image.
fn open_used(version: &str) -> Result<Cluster> {
    let (builder, archive) = (stored::one_host(), used_file(version, "data.tar.xz"));
    let cluster = stored::open_used(builder.without_swarm(), Path::new(&archive))?;
    let host = cluster.host("m1");
    let before = serde_json::from_slice(&fs::read(used_file(version, "seen.json"))?)?;
    let differences = stored::differences(&before, &stored::seen(&host.api())?, "");
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    serves(&host.api(), "web", 2, DEADLINE)?;
    Ok(cluster)
}

/// A user's context, an exported volume and a backup, all made from the data root that `host` runs.
fn its_other_files_work(host: &Host, version: &str) -> Result<()> {
    let files = ["ci.tar", "rows.tar", "backup.age", "passphrase"];
    let [context, export, backup, passphrase] = files.map(|name| used_file(version, name));
    let config = format!("--config {}/client", host.dir().display());
    host.cli_words(&format!("{config} context import ci"), &[&context])?;
    let binary = host.binary()?.display();
    let list = format!("{binary} {config} --context ci service ls --format {{{{.Name}}}}");
    eventually("the deployer sees its stack", DEADLINE, || {
        let output = host.exec(&Vec::from_iter(list.split(' ')))?;
        ensure!(output.stdout == b"shop_front\n", "{output:?}");
        Ok(())
    })?;

    host.cli_words("volume import copy", &[&export])?;
    for volume in ["rows", "copy"] {
        let row = host.dir().join(format!("data/volumes/{volume}/_data/row"));
        ensure!(fs::read(row)? == b"first\n", "{volume}");
    }
    serves(&host.api(), "db", 1, DEADLINE)?;

    let services = host.cli_words("service ls -q", &[])?;
    host.cli_words("swarm leave --force", &[])?;
    let restore = format!("swarm restore --advertise-addr {}", host.address());
    host.cli_words(&restore, &[&backup, "--passphrase-file", &passphrase])?;
    ensure!(host.cli_words("service ls -q", &[])? == services);
    // The volume and its claim are older than this version, and the manager is a new node.
    eventually("the database runs with its data", DEADLINE, || {
        ensure!(host.cli_words("service exec db cat /d/row", &[])? == "first");
        Ok(())
    })
}

fn open_recorded(version: &str) -> Result<()> {
    let expected = seen_file(version);
    let story = Story::begin(&format!("the data root of {version}"));
    let cluster = stored::one_host().without_swarm().without_start().start()?;
    let host = cluster.host("m1");
    stored::unpack(&expected.with_extension("tar.gz"), &host.dir().join("data"))?;
    story.step("the data root opens with all its objects", || {
        host.start()?;
        cluster.wait_all_ready()?;
        let before = serde_json::from_slice(&fs::read(&expected)?)?;
        let differences = stored::differences(&before, &stored::seen(&host.api())?, "");
        ensure!(differences.is_empty(), "{}", differences.join("\n"));
        let kept = host.dir().join("data/volumes").join(VOLUME).join("_data");
        ensure!(fs::read(kept.join(VOLUME_FILE))? == b"kept\n");
        if before.get("containers").is_some() {
            host.cli_words("start ended", &[])?;
            ensure!(host.cli_words("wait ended", &[])?.trim() == "0");
        }
        Ok(())
    })?;
    story.step("its services run again, and are updated", || {
        settled(&host.api(), "web", 2, DEADLINE)?;
        eventually("the global service runs", DEADLINE, || {
            let count = serving(&host.api(), "each")?.len();
            ensure!(count == 1, "{}", summary(&host.api(), "each")?);
            Ok::<_, anyhow::Error>(())
        })?;
        force_update(&host.api(), "web")?;
        eventually("the update is over", DEADLINE, || {
            let web = host.api().get("/services/web")?;
            let state = &web["UpdateStatus"]["State"];
            ensure!(state == "completed", "{state}");
            Ok::<_, anyhow::Error>(())
        })?;
        serves(&host.api(), "web", 2, DEADLINE).map(drop)
    })?;
    if host.api().get("/services/tried").is_ok() {
        story.step("its claim holds, and its canary is rolled back", || {
            serves(&host.api(), "db", 1, DEADLINE)?;
            let tried = host.api().get("/services/tried")?;
            ensure!(tried["Starling"]["Canary"].is_string(), "{tried}");
            host.cli_words("service rollback -d tried", &[])?;
            settled(&host.api(), "tried", 2, DEADLINE).map(drop)
        })?;
    }
    story.step("it opens again after a crash", || {
        host.crash()?;
        host.start()?;
        settled(&host.api(), "web", 2, DEADLINE).map(drop)
    })?;
    cluster.take_down()
}
