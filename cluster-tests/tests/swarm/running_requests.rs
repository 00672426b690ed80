//! Running requests finish before a task's stop signal, and streams have its grace period. Needs root.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{Service, force_update, nanoseconds, settled, update_over};
use cluster_tests::hosts::web::echo;
use cluster_tests::hosts::{Cluster, Story, eventually};
use serde_json::json;
use test_support::DEADLINE;

const UPGRADE: &str = "Connection: upgrade\r\nUpgrade: websocket\r\n";

fn routed(name: &str, command: &str) -> Result<Service> {
    let route = format!("http://{name}.example.com,port=8000");
    let service = echo(name, json!({"starling.route": route}))?;
    Ok(service.runs(command).with("/Starling", json!({})))
}

/// Sends a request through the worker, which runs no task.
fn send(cluster: &Cluster, port: u16, name: &str, path: &str, more: &str) -> Result<TcpStream> {
    let address = (cluster.host("w1").address(), port);
    let mut stream = cluster.in_outside_network(|| Ok(TcpStream::connect(address)?))?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let head = format!("GET {path} HTTP/1.1\r\nHost: {name}.example.com\r\n{more}\r\n");
    stream.write_all(head.as_bytes())?;
    Ok(stream)
}

fn expect_status(stream: &TcpStream, status: &str) -> Result<()> {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
    ensure!(
        head.first().is_some_and(|it| it.contains(status)),
        "{head:?}"
    );
    Ok(())
}

fn answers(cluster: &Cluster, port: u16, name: &str) -> Result<()> {
    eventually(&format!("{name} answers"), DEADLINE, || {
        expect_status(&send(cluster, port, name, "/", "")?, " 200 ")
    })
}

#[test]
fn slow_requests_outlast_an_update_and_streams_a_removal() -> Result<()> {
    let story = Story::begin("running requests");
    let cluster = Cluster::builder().workers(1).start()?;
    let api = cluster.host("m1").api();
    story.step("a program that exits at once answers slow requests", || {
        let port = json!({"TargetPort": 8000, "PublishedPort": 8080});
        routed("quick", "trap 'exit 0' TERM; /echo echo & wait")?
            .constraint("node.hostname==m1")
            .with("/EndpointSpec", json!({"Ports": [port]}))
            .create(&api)?;
        settled(&api, "quick", 1, DEADLINE)?;
        let mut slow = Vec::new();
        for port in [80, 8080] {
            answers(&cluster, port, "quick")?;
            slow.push(send(&cluster, port, "quick", "/sleep/15", "")?);
        }
        force_update(&api, "quick")?;
        slow.iter().try_for_each(|it| expect_status(it, " 200 "))?;
        ensure!(update_over(&api, "quick", DEADLINE)? == "completed");
        api.delete("/services/quick").map(drop)
    })?;
    story.step(
        "a websocket lasts through the last route's grace period",
        || {
            let grace = json!(nanoseconds(Duration::from_secs(30)));
            routed("chat", "/echo echo & wait")?
                .constraint("node.hostname==m1")
                .with("/TaskTemplate/ContainerSpec/StopGracePeriod", grace)
                .create(&api)?;
            settled(&api, "chat", 1, DEADLINE)?;
            answers(&cluster, 80, "chat")?;
            let mut socket = send(&cluster, 80, "chat", "/", UPGRADE)?;
            expect_status(&socket, " 101 ")?;
            api.delete("/services/chat")?;
            std::thread::sleep(Duration::from_secs(8));
            // A text frame whose mask is zero.
            socket.write_all(b"\x81\x82\0\0\0\0hi")?;
            let mut echoed = [0; 4];
            socket.read_exact(&mut echoed)?;
            ensure!(echoed == *b"\x81\x02hi", "{echoed:?}");
            Ok(())
        },
    )?;
    story.end("all answered");
    cluster.take_down()
}
