//! A label protects the volume of several replicas, or is a problem whose remedy works. Needs root.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, settled};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

/// Waits until the problems about labels have exactly these IDs, and one of them has `words`.
fn lists(manager: &Host, ids: &[&str], words: &str) -> Result<()> {
    eventually(&format!("the problems are {ids:?}"), DEADLINE, || {
        let list = manager.api().get("/swarm/problems")?;
        let all = list["Problems"].as_array().into_iter().flatten();
        let mut found = Vec::from_iter(all.filter_map(|it| it["ID"].as_str()));
        found.retain(|id| {
            ["label", "split", "at-risk", "behind"]
                .iter()
                .any(|it| id.contains(it))
        });
        ensure!(found == ids && list.to_string().contains(words), "{list}");
        Ok(())
    })
}

/// Waits until both replicas of `cms_web` run on `host`.
fn runs_on(manager: &Host, host: &str) -> Result<()> {
    let id = manager.api().get(&format!("/nodes/{host}"))?["ID"].take();
    eventually(&format!("both replicas run on {host}"), DEADLINE, || {
        let tasks = settled(&manager.api(), "cms_web", 2, DEADLINE)?;
        ensure!(tasks.iter().all(|task| task["NodeID"] == id), "{tasks:?}");
        Ok(())
    })
}

#[test]
fn replicas_share_a_labelled_volume_once_an_operator_has_chosen_among_split_data() -> Result<()> {
    let story = Story::begin("labels of volumes");
    let cluster = Cluster::builder().workers(1).start()?;
    let (manager, file) = (cluster.host("m1"), cluster.dir().join("stack.yaml"));
    let deploy = |flags: &[&str], services: Value| -> Result<String> {
        let volumes = json!({"uploads": {}, "cache": {}, "fresh": {}});
        fs::write(
            &file,
            json!({"services": services, "volumes": volumes}).to_string(),
        )?;
        let file = file.display().to_string();
        let line = [
            "stack",
            "deploy",
            "--resolve-image",
            "never",
            "-c",
            &file,
            "cms",
        ];
        let output = manager.try_cli(&[&line, flags].concat())?;
        ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
    };
    let service = |replicas: u64, volumes: &[&str], labels: Value| {
        let script = format!("echo started >>/data/starts; {RUN_UNTIL_STOPPED}");
        let deploy =
            json!({"replicas": replicas, "labels": labels, "update_config": {"parallelism": 0}});
        json!({"image": IMAGE, "command": ["sh", "-c", script], "volumes": volumes, "deploy": deploy})
    };
    let standby = || json!({"starling.standby": "every=1s,failover=auto"});
    let web = |labels| json!({"web": service(2, &["uploads:/data"], labels)});
    story.step("without a label, each host has its own volume", || {
        let said = deploy(&["--dry-run"], web(json!({})))?;
        ensure!(
            said.contains("cms_uploads of service cms_web is split over m1, w1"),
            "{said}"
        );
        deploy(&[], web(json!({})))?;
        settled(&manager.api(), "cms_web", 2, DEADLINE)?;
        lists(manager, &["volume-split/cms_uploads"], "split over m1, w1")?;
        let said = manager.try_cli(&["volume", "ls", "--cluster"])?;
        let said = String::from_utf8(said.stderr)?;
        ensure!(said.contains("WARNING: volume cms_uploads"), "{said}");
        Ok(())
    })?;
    story.step(
        "a label chooses no half, even after the service was removed",
        || {
            manager.cli_words("stack rm --detach=false cms", &[])?;
            let said = deploy(&[], web(standby()))?;
            ensure!(
                said.contains("WARNING: service cms_web asks for standbys"),
                "{said}"
            );
            settled(&manager.api(), "cms_web", 2, DEADLINE)?;
            let ids = ["standby-label/cms_web", "failover-at-risk/cms_web"];
            lists(manager, &ids, "split over m1, w1")
        },
    )?;
    story.step(
        "the remedies gather the replicas, and name the other half",
        || {
            manager.cli_words("volume claim cms_uploads w1", &[])?;
            let services = manager.cli_words("volume ls --cluster --format {{.Service}}", &[])?;
            ensure!(!services.contains("(imported)"), "{services}");
            let ids = ["volume-split/cms_uploads", "failover-at-risk/cms_web"];
            lists(manager, &ids, "tasks on m1 still write")?;
            manager.cli_words("service update -d --force cms_web", &[])?;
            runs_on(manager, "w1")?;
            lists(manager, &ids, "on m1 is neither used")?;
            let archive = cluster.dir().join("half.tar").display().to_string();
            manager.cli_words(
                "volume export --no-claim --node m1 cms_uploads -o",
                &[&archive],
            )?;
            eventually("the other half is removed", DEADLINE, || {
                let stopped = manager.cli_words("ps -aq --filter volume=cms_uploads", &[])?;
                for id in stopped.split_whitespace() {
                    manager.cli_words("rm", &[id])?;
                }
                manager.cli_words("volume rm cms_uploads", &[])
            })?;
            lists(manager, &ids[1..], "are paused if m1 is lost")
        },
    )?;
    story.step("both replicas move with the volume", || {
        manager.cli_words("volume move cms_uploads m1", &[])?;
        runs_on(manager, "m1")?;
        lists(
            manager,
            &["failover-at-risk/cms_web"],
            "does not fail over if m1 is lost",
        )
    })?;
    story.step(
        "a new volume is claimed for both, and a deploy names its reader",
        || {
            let app = service(2, &["fresh:/data"], standby());
            let reader = service(1, &["fresh:/fresh:ro", "cache:/data"], json!({}));
            for flags in [&["--dry-run"][..], &[]] {
                let said = deploy(flags, json!({"app": app, "nginx": reader}))?;
                let warnings =
                    said.matches("cms_nginx cannot follow a failover of volume cms_fresh");
                ensure!(
                    warnings.count() == 1 && said.contains("only one manager"),
                    "{said}"
                );
            }
            let tasks = settled(&manager.api(), "cms_app", 2, DEADLINE)?;
            ensure!(tasks[0]["NodeID"] == tasks[1]["NodeID"], "{tasks:?}");
            Ok(())
        },
    )?;
    cluster.take_down()
}
