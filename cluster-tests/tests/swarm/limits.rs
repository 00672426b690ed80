//! Specs that 0.3.0 stored without limits, after an upgrade. Needs root.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, settled};
use cluster_tests::hosts::{Cluster, Daemon, Host, IMAGE, Story, eventually};
use hyper::Method;
use serde_json::{Value, json};
use test_support::DEADLINE;

/// The memory that the daemon may ever have had, in KiB. 0.3.0 needs several GiB for these specs.
const MAX_MEMORY: u64 = 500 << 10;

fn preferring(name: &str, count: usize) -> Service {
    let one = json!({"Spread": {"SpreadDescriptor": "node.labels.a"}});
    Service::named(name).with(
        "/TaskTemplate/Placement",
        json!({"Preferences": vec![one; count]}),
    )
}

#[test]
fn a_harmful_spec_of_0_3_0_is_held_back_and_a_large_one_runs() -> Result<()> {
    let Some(binary) = test_support::released("0.3.0") else {
        return Ok(());
    };
    let story = Story::begin("specs above the limits");
    let cluster = story.step("a manager of 0.3.0", || {
        let args = Vec::new();
        let daemon = Daemon::Starling { binary, args };
        Cluster::builder()
            .managers(1)
            .workers(0)
            .daemon(daemon)
            .start()
    })?;
    let host = cluster.host("m1");
    let file = host.dir().join("stack.json").display().to_string();
    story.step("it stores the specs", || {
        let preferences =
            Vec::from_iter((0..1_100).map(|n| json!({"spread": format!("node.labels.a{n}")})));
        let deploy = json!({"replicas": 0, "placement": {"preferences": preferences}});
        let stack = json!({"services": {"web": {"image": IMAGE, "deploy": deploy}}});
        std::fs::write(&file, stack.to_string())?;
        host.cli_words("stack deploy --resolve-image never s -c", &[&file])?;
        let label = json!({"large": "x".repeat(600_000)});
        preferring("large", 100)
            .with("/Labels", label)
            .create(&host.api())?;
        settled(&host.api(), "large", 1, DEADLINE)?;
        // 0.3.0 survives the specs below as long as they wait for a dependency, because they have no task until then.
        let waits = json!({"DependsOn": [{"Service": "first", "Condition": "started"}]});
        let doubling = "{{$a = print $a $a}}".repeat(20);
        let variable = r#"A={{$a := printf "%9999s" ""}}"#.to_owned() + &doubling;
        Service::named("template")
            .with("/TaskTemplate/ContainerSpec/Env", json!([variable]))
            .with("/Starling", waits.clone())
            .create(&host.api())?;
        for name in ["corrected", "removed"] {
            let mounts = json!([{"Type": "volume", "Source": name, "Target": "/v"}]);
            preferring(name, 15_000)
                .with("/TaskTemplate/ContainerSpec/Mounts", mounts)
                .with("/Starling", waits.clone())
                .create(&host.api())?;
        }
        Ok(())
    })?;
    story.step("the upgraded manager names them", || {
        // A supervisor of 0.3.0 is too old to be adopted.
        host.shut_down()?;
        host.start_with(Daemon::starling()?)?;
        cluster.wait_all_ready()?;
        Service::named("first").create(&host.api())?;
        eventually("the task says why it waits", DEADLINE, || {
            let tasks = host.cli_words("service ps --no-trunc removed", &[])?;
            ensure!(tasks.contains("held back"), "{tasks}");
            Ok(())
        })?;
        ensure!(held_back(host)? == 3);
        let findings = host.api().get("/swarm/doctor")?["Findings"].to_string();
        ensure!(findings.contains("template is held back"), "{findings}");
        let refusal = host.cli_refuses("stack deploy --resolve-image never s -c", &[&file])?;
        ensure!(refusal.contains("s_web is held back"), "{refusal}");
        Ok(())
    })?;
    story.step("an admin corrects one and removes the others", || {
        let correct = "service update -d --no-resolve-image --placement-pref-rm spread=node.labels.a corrected";
        host.cli_words(correct, &[])?;
        host.cli_words("service rm removed template s_web", &[])?;
        settled(&host.api(), "corrected", 1, DEADLINE)?;
        ensure!(held_back(host)? == 0);
        Ok(())
    })?;
    story.step(
        "Docker's client scales the large one and rolls it back",
        || {
            host.docker_words("service scale -d large=2", &[])?;
            settled(&host.api(), "large", 2, DEADLINE)?;
            host.docker_words("service rollback -d large", &[])?;
            settled(&host.api(), "large", 1, DEADLINE).map(drop)
        },
    )?;
    story.step("new requests are refused", || {
        new_requests_are_refused(host)
    })?;
    let pid = host.daemon().context("the daemon has exited")?.pid;
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let peak: u64 = peak
        .context("no VmHWM")?
        .trim_end_matches("kB")
        .trim()
        .parse()?;
    ensure!(peak < MAX_MEMORY, "the daemon had {peak} KiB");
    cluster.take_down()
}

/// The number of warnings about services that are held back.
fn held_back(host: &Host) -> Result<usize> {
    let info = host.api().get("/info")?;
    let warnings = info["Swarm"]["Warnings"].as_array().into_iter().flatten();
    let warnings = warnings.filter_map(Value::as_str);
    Ok(warnings.filter(|it| it.contains("is held back")).count())
}

fn new_requests_are_refused(host: &Host) -> Result<()> {
    let container = host.cli_words("ps -q --filter name=corrected", &[])?;
    let exec = format!("/containers/{}/exec", container.trim());
    let variables = json!({"Image": IMAGE, "Cmd": ["true"], "Env": vec!["A=1"; 16_385]});
    for (path, body) in [
        ("/services/create", preferring("new", 33).spec()),
        ("/containers/create", &variables),
        (exec.as_str(), &variables),
    ] {
        let reply = host.api().send_json(Method::POST, path, body)?;
        let message = reply.message();
        ensure!(
            reply.status == 400 && message.contains("the limit is"),
            "{path}: {message}"
        );
    }
    Ok(())
}
