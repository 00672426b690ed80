//! What the swarm predicts, it has asked its hosts, and a planned step that fails is undone. Needs root.

mod generated;
mod stacks;

use anyhow::{Result, ensure};
use cluster_tests::hosts::reboots::{ALLOWED, obey_during};
use cluster_tests::hosts::registries::{refuses, says, serve, sh};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, settled};
use cluster_tests::hosts::{Cluster, IMAGE, Story, eventually};
use test_support::DEADLINE;

const PORT: u16 = 7070;

#[test]
fn hosts_are_asked_before_a_promise_and_a_move_that_fails_is_undone() -> Result<()> {
    let story = Story::begin("predictions");
    let cluster = Cluster::builder()
        .workers(2)
        .daemon_args(&ALLOWED)
        .start()?;
    let [m1, w1, w2] = ["m1", "w1", "w2"].map(|name| cluster.host(name));
    let own = cluster.own_path()?.display().to_string();
    sh(
        m1,
        "starling swarm update --dispatcher-heartbeat 10s; starling node drain m1 w2",
    )?;
    let files = "mkdir uploads; echo a >app.conf; printf '#!/bin/sh\\nexec \"$@\"\\n' >start";
    sh(
        w1,
        &format!("{files}; chmod +x start; starling tag {IMAGE} 127.0.0.1:1/local"),
    )?;
    // The file is there, so only a start shows that it cannot be executed.
    sh(w2, &format!("{files}; rm app.conf"))?;
    let address = format!("127.0.0.1:{PORT}");
    let _other = serve(
        w2,
        "other",
        &address,
        &["busybox", "httpd", "-f", "-p", &address],
    )?;
    let create = |name: &str, flags: &str, script: &str| {
        let line = format!(
            "service create -d --no-resolve-image --restart-delay 100ms --name {name} {flags}"
        );
        m1.cli_words(
            &line,
            &["sh", "-c", &format!("{script}; {RUN_UNTIL_STOPPED}")],
        )?;
        settled(&m1.api(), name, 1, DEADLINE).map(drop)
    };
    let bind = |name: &str| format!("--mount type=bind,src={own}/{name},dst=/{name}");
    let data = "--mount src=data,dst=/data";
    create("file", &format!("{},ro {IMAGE}", bind("app.conf")), ":")?;
    create(
        "image",
        "--label starling.image.share=false 127.0.0.1:1/local",
        ":",
    )?;
    create(
        "port",
        &format!("-p mode=host,published={PORT},target=80 {IMAGE}"),
        ":",
    )?;
    sh(
        w1,
        "starling volume create site; echo a >data/volumes/site/_data/index",
    )?;
    create(
        "site",
        &format!("--mount src=site,dst=/site,ro {IMAGE}"),
        ":",
    )?;
    create("uploads", &format!("{} {IMAGE}", bind("uploads")), ":")?;
    create(
        "db",
        &format!(
            "--label starling.standby=every=5s {data} {},ro {IMAGE} /start",
            bind("start")
        ),
        ":",
    )?;
    create(
        "log",
        &format!("-e HOST={{{{.Node.Hostname}}}} {data} {IMAGE}"),
        "echo $HOST >>/data/hosts",
    )?;
    sh(m1, "starling node activate w2")?;

    story.step(
        "what-if, the doctor and dry runs name what w2 lacks",
        || {
            let lacks = [
                "service file cannot start on w2: bind source path does not exist",
                "service image cannot start on w2: it lacks image",
                "service port cannot start on w2: another program has port 7070",
                "service site cannot start on w2: site is empty there",
                "/uploads",
            ];
            for command in [
                "swarm what-if --strict w1",
                "swarm doctor --strict",
                "node reboot --dry-run w1",
                "node drain --dry-run w1",
            ] {
                // A busy host may answer too late.
                eventually(command, DEADLINE, || {
                    let said = m1.cli_refuses(command, &[])?;
                    ensure!(lacks.iter().all(|it| said.contains(it)), "{said}");
                    Ok(())
                })?;
            }
            let deploy = format!(
                "starling service create --dry-run --constraint node.hostname==w2 {},ro {IMAGE}",
                bind("app.conf")
            );
            eventually("a deploy's dry run", DEADLINE, || {
                refuses(m1, &deploy, "cannot start on w2: bind source")
            })
        },
    )?;

    story.step("a reboot moves a database back that does not start, with what was written meanwhile", || {
        sh(m1, "starling service rm file image port site; starling service update -d --label-add starling.mounts.disposable=/uploads uploads")?;
        eventually("the standby", DEADLINE, || says(m1, "starling volume copies data", "w2:standby"))?;
        eventually("the plan", DEADLINE, || says(m1, "starling node reboot --dry-run w1", "service log pauses while its volume moves"))?;
        let rebooted = obey_during(&cluster, || {
            refuses(m1, "starling node reboot w1", "volume data is back on w1, because on w2, service db does not start")
        })?;
        ensure!(rebooted.is_empty());
        settled(&m1.api(), "db", 1, DEADLINE)?;
        eventually("each start is in the volume", DEADLINE, || says(w1, "cat data/volumes/data/_data/hosts | xargs", "w1 w2 w1"))
    })?;

    story.step(
        "a move by hand is refused beforehand if the host can tell",
        || {
            sh(w2, "rm start")?;
            refuses(
                m1,
                "starling volume move data w2",
                "service db cannot start on w2: bind source path does not exist",
            )
        },
    )?;
    cluster.take_down()
}
