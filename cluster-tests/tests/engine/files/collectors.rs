//! The log drivers `fluentd` and `gelf`, against servers from the libraries of the Fluent project and of Graylog.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Background, Cluster, Host, IMAGE, eventually};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use test_support::not_checked;

use super::{DEADLINE, run, shell};

/// The directory of the receivers, if it has this file.
fn installed(file: &str) -> Option<String> {
    let directory = std::env::var("STARLING_LOG_RECEIVERS").ok();
    let directory = directory.filter(|directory| Path::new(directory).join(file).exists());
    if directory.is_none() {
        not_checked(
            "log-receivers",
            &format!("STARLING_LOG_RECEIVERS has no {file}"),
        );
    }
    directory
}

/// Waits for at least `count` records that have this value in this field.
fn received(receiver: &Background, field: &str, value: &str, count: usize) -> Result<Vec<Value>> {
    eventually(&format!("{count} records of {value}"), DEADLINE, || {
        let output = receiver.output();
        let lines = output.lines().filter(|line| line.contains(value));
        let records = lines.filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let records: Vec<_> = records.filter(|record| record[field] == value).collect();
        let last = output.lines().next_back().unwrap_or_default();
        ensure!(records.len() >= count, "{}; {last:.500}", records.len());
        Ok(records)
    })
}

fn ensure_fields(record: &Value, fields: Value) -> Result<()> {
    for (name, value) in fields.as_object().into_iter().flatten() {
        ensure!(record[name] == *value, "{name} is not {value}: {record}");
    }
    Ok(())
}

fn ensure_logged(host: &Host, words: &str) -> Result<()> {
    eventually(words, DEADLINE, || {
        let log = fs::read_to_string(host.log_file())?;
        ensure!(log.contains(words), "{}", host.logs());
        Ok(())
    })
}

#[test]
fn fluentd_gets_every_line_through_outages() -> Result<()> {
    let Some(tools) = installed("node_modules/@fluent-org/logger") else {
        return Ok(());
    };
    let default = [
        "--log-driver=fluentd",
        "--log-opt=fluentd-retry-wait=100ms",
        "--log-opt=tag=app.{{.Name}}",
    ];
    let cluster = Cluster::builder().without_swarm().daemon_args(&default);
    let cluster = cluster.start()?;
    let host = cluster.host("m1");
    let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    fs::write(host.dir().join("cert.pem"), pair.cert.pem())?;
    fs::write(host.dir().join("key.pem"), pair.signing_key.serialize_pem())?;
    fs::write(
        host.dir().join("r.js"),
        include_str!("collectors/fluentd.js"),
    )?;
    let directory = host.dir().display();
    let server = format!(
        "NODE_PATH={tools}/node_modules exec {tools}/node {directory}/r.js {directory} /run/fluentd"
    );
    let start = |name| host.run(name, &["sh", "-c", &server]);
    let of = |receiver: &Background, name: &str, count| {
        received(receiver, "tag", &format!("app.{name}"), count)
    };
    let run = |flags: &str, script: &str| run(host, &format!("--network none {flags}"), script);

    let flags = "-d --name early -l team=a -e STAGE=b --log-opt labels=team --log-opt env-regex=^STA --log-opt fluentd-sub-second-precision=true";
    let id = run(flags, "echo héllo; printf '%40000s\\n' end")?;
    ensure_logged(host, "once the receiver is reachable")?;
    let receiver = start("first")?;
    let records = of(&receiver, "early", 4)?;
    let fields = json!({"log": "héllo", "source": "stdout", "container_id": id, "container_name": "/early",
        "team": "a", "STAGE": "b", "partial_message": null});
    ensure_fields(&records[0], fields)?;
    ensure!(records[0]["nanos"].is_u64(), "{}", records[0]);
    let mut whole = String::new();
    for (ordinal, part) in (1..).zip(&records[1..4]) {
        let fields = json!({"partial_message": "true", "partial_id": records[1]["partial_id"], "nanos": records[1]["nanos"],
            "partial_ordinal": format!("{ordinal}"), "partial_last": format!("{}", ordinal == 3)});
        ensure_fields(part, fields)?;
        whole += part["log"].as_str().unwrap_or_default();
    }
    ensure!(whole == format!("{:>40000}", "end"));

    let flags = "--rm --name unix --log-opt fluentd-address=unix:///run/fluentd";
    run(flags, "echo wrong >&2")?;
    let fields = json!({"log": "wrong", "source": "stderr", "nanos": null});
    ensure_fields(&of(&receiver, "unix", 1)?[0], fields)?;
    let flags = "--name tls --log-opt fluentd-address=tls://127.0.0.1:24225";
    run(flags, "echo private")?;
    ensure_logged(host, "invalid peer certificate")?;

    // A receiver that reads nothing delays neither a container, nor its stop, nor that of the daemon.
    receiver.signal(Signal::SIGSTOP)?;
    let flags = "-d --name stalled --log-opt fluentd-request-ack=true";
    run(flags, "seq 3000; sleep 1000")?;
    eventually("the container has written everything", DEADLINE, || {
        ensure!(host.docker_words("logs --tail 1 stalled", &[])? == "3000");
        Ok(())
    })?;
    host.docker_words("stop -t 0 stalled", &[])?;
    let binary = host.binary()?.display();
    let script = format!(
        r#"printf '#!/bin/sh\nSSL_CERT_FILE=%s exec %s "$@"\n' $PWD/cert.pem {binary} >trusting; chmod +x trusting"#
    );
    shell(host, &script)?;
    host.upgrade(&host.dir().join("trusting"))?;
    receiver.stop()?;
    let receiver = start("second")?;
    let records = of(&receiver, "stalled", 3000)?;
    let numbers = records
        .iter()
        .filter_map(|record| record["log"].as_str()?.parse().ok());
    ensure!(numbers.collect::<BTreeSet<u32>>().into_iter().eq(1..=3000));
    let flags = "--rm --name trusted --log-opt fluentd-address=tls://127.0.0.1:24225";
    run(flags, "seq 500")?;
    ensure_fields(&of(&receiver, "trusted", 500)?[499], json!({"log": "500"}))
}

#[test]
fn gelf_arrives_from_services_compose_and_containers() -> Result<()> {
    let Some(tools) = installed("gelf") else {
        return Ok(());
    };
    let cluster = Cluster::builder().start()?;
    let host = cluster.host("m1");
    let udp = "--log-driver gelf --log-opt gelf-address=udp://127.0.0.1:12201";
    let create = format!(
        "service create -d --no-resolve-image --name web {udp} --log-opt tag=web --log-opt labels-regex=service.name"
    );
    let script = "echo; echo hello; sleep 1000";
    host.docker_words(&format!("{create} {IMAGE} sh -c"), &[script])?;
    ensure_logged(host, "once the receiver is reachable")?;
    let receiver = host.run("gelf", &[&format!("{tools}/gelf"), "127.0.0.1:12201"])?;
    let record = &received(&receiver, "_tag", "web", 1)?[0];
    let id = host.docker_words("ps -q --no-trunc", &[])?;
    let inspected = |field| host.docker_words(&format!("inspect -f {{{{.{field}}}}} {id}"), &[]);
    let fields = json!({"version": "1.1", "host": "m1", "short_message": "hello", "level": 6, "_container_id": id,
        "_container_name": inspected("Name")?[1..], "_image_id": inspected("Image")?, "_image_name": inspected("Config.Image")?,
        "_created": inspected("Created")?, "_command": format!("sh -c {script}"), "_com.docker.swarm.service.name": "web"});
    ensure_fields(record, fields)?;
    ensure!(record["timestamp"].as_f64() > Some(1e9), "{record}");
    assert_eq!(
        host.docker_words("service logs --raw web", &[])?.trim(),
        "hello"
    );

    // Random text needs several chunks even when it is compressed.
    let script = "echo $(head -c 6000 /dev/urandom | base64)";
    for kind in ["gzip", "zlib", "none"] {
        let flags = format!(
            "--rm --network none {udp} --log-opt tag={kind} --log-opt gelf-compression-type={kind}"
        );
        let line = run(host, &flags, script)?;
        ensure!(line.len() > 8000, "{line}");
        let record = &received(&receiver, "_tag", kind, 1)?[0];
        ensure_fields(record, json!({"short_message": line}))?;
    }

    let options = json!({"gelf-address": "tcp://127.0.0.1:12201", "gelf-tcp-max-reconnect": 3, "tag": "{{.Name}}"});
    let service = json!({"image": IMAGE, "network_mode": "none", "command": "sh -c 'seq 200 >&2'",
        "logging": {"driver": "gelf", "options": options}});
    let file = json!({"services": {"a": service}});
    fs::write(host.dir().join("compose.yaml"), file.to_string())?;
    let up = format!("{} compose -p p up -d 2>&1", host.binary()?.display());
    let said = shell(host, &up)?;
    ensure!(said.contains("ignoring gelf-tcp-max-reconnect"), "{said}");
    let record = &received(&receiver, "_tag", "p-a-1", 200)?[199];
    ensure_fields(record, json!({"short_message": "200", "level": 3}))
}
