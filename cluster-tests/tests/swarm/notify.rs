//! Notifications.

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use cluster_tests::hosts::service::Service;
use cluster_tests::hosts::webhook::{Received, SECRET_PATH, Webhook};
use cluster_tests::hosts::{Cluster, eventually};
use ring::hmac;
use std::collections::BTreeSet;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(60);

fn verify(request: &Received, key: &str) -> Result<()> {
    let [id, time, signature] =
        ["id", "timestamp", "signature"].map(|it| &request.headers[&format!("webhook-{it}")]);
    let key = hmac::Key::new(hmac::HMAC_SHA256, &BASE64_STANDARD.decode(key)?);
    let tag = hmac::sign(&key, format!("{id}.{time}.{}", request.body).as_bytes());
    ensure!(
        *signature == format!("v1,{}", BASE64_STANDARD.encode(tag)),
        "{request:?}"
    );
    Ok(())
}

/// The number of different messages whose `list` has `text`.
fn messages(hook: &Webhook, list: &str, text: &str) -> usize {
    let all = hook
        .received()
        .into_iter()
        .filter(|it| it.lists(list, text));
    BTreeSet::from_iter(all.map(|it| it.headers["webhook-id"].clone())).len()
}

#[test]
fn a_problem_begins_and_ends_once_across_a_lost_leader_and_beside_a_hanging_receiver() -> Result<()>
{
    let cluster = Cluster::builder()
        .managers(3)
        .workers(0)
        .without_image()
        .start()?;
    let (leader, manager) = (cluster.leader()?, cluster.follower()?);
    let (team, monitor) = (Webhook::start(&cluster)?, Webhook::start(&cluster)?);
    let stuck = Webhook::hanging(&cluster)?;
    manager.cli_words("notify add --name stuck --after 0s", &[stuck.url()])?;
    let file = cluster.dir().join("url").display().to_string();
    std::fs::write(&file, format!("{}\n", team.url()))?;
    let added = manager.cli_words("notify add --name team --after 1s --url-file", &[&file])?;
    let key = added.split_once("whsec_").context("no key")?.1.trim();
    manager.cli_words("notify add --format ping", &[monitor.url()])?;
    ensure!(monitor.wait_for("")?.method == "GET");
    ensure!(manager.cli_words("notify test team", &[])?.trim() == "team: delivered");
    team.wait_for(r#""type":"test""#)?;
    let mut shown = manager.cli_refuses("notify rm", &[team.url()])?;
    ensure!(
        shown.contains("not a URL"),
        "the URL has reached the daemon: {shown}"
    );
    shown += &manager.cli_refuses("notify add", &[team.url()])?;

    Service::named("nowhere")
        .constraint("node.labels.a==b")
        .create(&manager.api())?;
    team.wait_for_problem("begun", "service logs nowhere")?;
    let first = stuck.wait_for("")?;
    leader.kill_daemon()?;
    eventually("the next leader's attempt and ping", DEADLINE, || {
        ensure!(stuck.received().len() > 1 && monitor.received().len() > 1);
        Ok(())
    })?;
    leader.start()?;
    eventually("only the strict doctor fails", DEADLINE, || {
        let said = manager.cli_words("swarm doctor", &[])?;
        ensure!(said.contains("service nowhere has 0 of 1"), "{said}");
        manager.cli_refuses("swarm doctor --strict", &[])
    })?;
    team.wait_for_problem("begun", "stuck")?;
    for again in stuck.received() {
        ensure!(again.headers["webhook-id"] == first.headers["webhook-id"]);
        ensure!(again.body == first.body);
    }
    shown += &manager.cli_words("notify ls", &[])?;
    ensure!(shown.contains("did not answer"), "{shown}");
    ensure!(messages(&team, "ended", "nowhere") == 0);

    manager.cli_words("service rm nowhere", &[])?;
    manager.cli_words("notify rm stuck", &[])?;
    for name in ["nowhere", "stuck"] {
        team.wait_for_problem("ended", name)?;
        ensure!(
            messages(&team, "begun", name) == 1,
            "{:#?}",
            team.received()
        );
    }
    for request in team.received() {
        verify(&request, key)?;
        shown += &request.body;
    }
    for path in ["/receivers", "/swarm", "/info"] {
        shown += &manager.api().get(path)?.to_string();
    }
    ensure!(
        !shown.contains(SECRET_PATH) && !shown.contains(key),
        "{shown}"
    );
    for host in cluster.hosts() {
        let (dir, log) = (
            host.dir().display().to_string(),
            host.log_file().display().to_string(),
        );
        let search = |text: &str| -> Result<String> {
            let found =
                host.exec(&["grep", "-rlF", "-D", "skip", "--", text, &dir, &log, "/run"])?;
            Ok(String::from_utf8(found.stdout)?)
        };
        let found = search(SECRET_PATH)? + &search(key)?;
        ensure!(found.is_empty(), "a secret is in {found}");
        // The search does reach the audit log.
        ensure!(host.name() != manager.name() || !search("receiver.create")?.is_empty());
    }
    cluster.take_down()
}
