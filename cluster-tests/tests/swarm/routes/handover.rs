//! A route passes between the services of a stack while a client keeps asking.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use cluster_tests::hosts::web::Browser;
use cluster_tests::hosts::{Cluster, Host, IMAGE};

const URL: &str = "http://moved.example.com/";

/// Deploys a stack whose service `name` answers with that name, after a migration that exits with `code`.
fn deploy(host: &Host, name: &str, port: u16, code: u8) -> Result<bool> {
    let text = format!(
        r#"
services:
  migrate: {{image: "{IMAGE}", command: "sh -c 'sleep 1; exit {code}' {name}"}}
  {name}:
    image: "{IMAGE}"
    command: sh -c 'echo {name} >/tmp/index.html; exec httpd -f -p {port} -h /tmp'
    stop_signal: SIGKILL
    healthcheck: {{test: "wget -q -O /dev/null http://127.0.0.1:{port}", interval: 200ms, retries: 99}}
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
    deploy:
      labels: {{starling.route: "{URL},port={port}"}}
      update_config: {{monitor: 200ms}}
"#
    );
    let file = host.dir().join("moved.yaml");
    fs::write(&file, text)?;
    let line = format!("stack deploy --atomic --prune -c {} moved", file.display());
    let output = host.try_cli(&Vec::from_iter(line.split(' ')))?;
    println!("{}", String::from_utf8_lossy(&output.stderr));
    Ok(output.status.success())
}

/// Renames a service, first with a migration that fails, and rolls that back.
#[test]
fn a_renamed_service_loses_no_request() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let host = cluster.leader()?;
    let browser = Browser {
        cluster: &cluster,
        address: host.address().into(),
        roots: "/dev/null".into(),
    };
    ensure!(deploy(host, "web", 8000, 0)?);
    browser.soon(URL, &[], 200)?;
    let is_over = AtomicBool::new(false);
    let ask = || {
        let mut answers = Vec::new();
        while !is_over.load(Ordering::Relaxed) {
            let page = browser.get(URL, &[])?;
            ensure!(page.status == 200, "after {answers:?}: {page:?}");
            answers.push(page.body.trim().to_owned());
            answers.dedup();
        }
        Ok(answers)
    };
    let release = || {
        ensure!(!deploy(host, "app", 9000, 1)? && deploy(host, "app", 9000, 0)?);
        let names = host.cli_words("stack services moved --format {{.Name}}", &[])?;
        ensure!(names == "moved_app\nmoved_migrate", "{names}");
        host.cli_words("stack rollback --to 1 moved", &[])
    };
    let (answers, released) = std::thread::scope(|scope| {
        let client = scope.spawn(ask);
        let released = release();
        is_over.store(true, Ordering::Relaxed);
        (client.join().expect("no panic"), released)
    });
    released?;
    let answers = answers?;
    ensure!(answers == ["web", "app", "web"], "{answers:?}");
    cluster.take_down()
}
