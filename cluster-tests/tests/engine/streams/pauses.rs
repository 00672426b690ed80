//! Clients that pause between their steps, or do not pause at all, get what they get from Docker.

use super::talk::Session;
use super::{exec, on_a_host, script, shell_args, wait_for_field};
use anyhow::{Result, ensure};
use cluster_tests::hosts::{Host, eventually, filters};
use hyper::Method;
use serde_json::json;
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::time::{Duration, UNIX_EPOCH};
use test_support::DEADLINE;

#[test]
fn no_output_or_exit_code_depends_on_a_clients_pace() -> Result<()> {
    on_a_host(|host| {
        late_reader_of_the_head(host)?;
        reader_after_the_exit(host)?;
        early_end_of_input(host)?;
        questions_after_a_removal(host)?;
        end_of_a_removal(host)?;
        late_attach(host)?;
        wait_during_a_start(host)?;
        events_of_the_last_call(host)
    })
}

fn send(host: &Host, line: &str, headers: &str) -> Result<UnixStream> {
    let mut socket = UnixStream::connect(host.dir().join("starling.sock"))?;
    socket.set_read_timeout(Some(DEADLINE))?;
    let headers = format!("Host: d\r\n{headers}Content-Length: 2");
    socket.write_all(format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{{}}").as_bytes())?;
    Ok(socket)
}

fn status(host: &Host, method: Method, path: &str) -> Result<u16> {
    Ok(host.api().send(method, path, None)?.status)
}

/// docker-py loses whatever its read of the head returns besides.
fn late_reader_of_the_head(host: &Host) -> Result<()> {
    for headers in ["Connection: Upgrade\r\nUpgrade: tcp\r\n", ""] {
        let exec = exec(host, false, "echo hello")?;
        let mut socket = send(host, &format!("POST {exec}/start"), headers)?;
        wait_for_field(host, &exec, "/ExitCode", json!(0))?;
        // Longer than any pause of the daemon's.
        std::thread::sleep(Duration::from_millis(300));
        let (mut head, mut rest) = ([0; 8192], Vec::new());
        let length = socket.read(&mut head)?;
        let head = &head[..length];
        ensure!(head.ends_with(b"\r\n\r\n"), "{}", head.escape_ascii());
        socket.read_to_end(&mut rest)?;
        assert_eq!(rest, b"\x01\0\0\0\0\0\0\x06hello\n");
    }
    Ok(())
}

/// Testcontainers for Go did this.
fn reader_after_the_exit(host: &Host) -> Result<()> {
    let lines = "for i in $(seq 10000); do printf '%099d\\n' $i; done";
    let exec = exec(host, false, lines)?;
    let talk = Session::start(host, &exec, false)?;
    wait_for_field(host, &exec, "/ExitCode", json!(0))?;
    assert_eq!(talk.outputs()?[0].len(), 1_000_000);
    Ok(())
}

/// As with `printf … | nc`.
fn early_end_of_input(host: &Host) -> Result<()> {
    let start = format!("POST {}/start", exec(host, false, "echo hello")?);
    for (line, expected) in [(start.as_str(), "hello\n"), ("GET /info", "DockerRootDir")] {
        let (mut socket, mut answer) = (send(host, line, "")?, String::new());
        socket.shutdown(Shutdown::Write)?;
        socket.read_to_string(&mut answer)?;
        ensure!(answer.contains(expected), "{line}: {answer}");
    }
    Ok(())
}

/// Runs a container with `--rm`, and returns its ID once it is gone.
fn removed(host: &Host) -> Result<String> {
    let id = script(host, "create --rm --name brief", "echo said; exit 3")?;
    host.api()
        .send(Method::POST, "/containers/brief/start", None)?;
    eventually("the container is removed", DEADLINE, || {
        ensure!(status(host, Method::GET, "/containers/brief/json")? == 404);
        Ok(id.trim().to_owned())
    })
}

fn questions_after_a_removal(host: &Host) -> Result<()> {
    let (api, id) = (host.api(), removed(host)?);
    let path = format!("/containers/{id}");
    let logs = api.send(Method::GET, &format!("{path}/logs?stdout=1&follow=1"), None)?;
    assert_eq!(logs.text(), "\x01\0\0\0\0\0\0\x05said\n");
    let attached = Session::attach(host, &id, "logs=1&stream=1&stdout=1")?;
    assert_eq!(attached.outputs()?, ["said\n", ""]);
    assert_eq!(status(host, Method::POST, &format!("{path}/stop"))?, 304);
    assert_eq!(status(host, Method::POST, &format!("{path}/kill"))?, 409);
    let state = api.get(&format!("{path}/json"))?["State"].take();
    ensure!(
        state["Status"] == "removing" && state["ExitCode"] == 3,
        "{state}"
    );
    // A client that waits for it to be gone is not kept for long, and neither are its files.
    eventually("nothing is left", DEADLINE, || {
        ensure!(status(host, Method::GET, &format!("{path}/json"))? == 404);
        ensure!(std::fs::read_dir(host.dir().join("data/trash"))?.count() == 0);
        Ok(())
    })?;
    assert_eq!(host.docker(&["wait", &id[..12], "brief"])?, "3\n3");
    // The exit of an earlier container with the name is not the answer for a later one.
    script(host, "create --name brief", "true")?;
    host.docker(&["rm", "brief"])?;
    assert_eq!(status(host, Method::POST, "/containers/brief/wait")?, 404);
    Ok(())
}

/// A client that has been told of the removal never sees the container again.
fn end_of_a_removal(host: &Host) -> Result<()> {
    for (method, action, expected) in [
        (Method::DELETE, "", 204),
        (Method::POST, "/wait?condition=removed", 200),
    ] {
        let path = format!("/containers/{}", removed(host)?);
        assert_eq!(status(host, method, &format!("{path}{action}"))?, expected);
        assert_eq!(status(host, Method::GET, &format!("{path}/json"))?, 404);
    }
    let id = script(host, "run -d --rm", "sleep 1000000")?;
    host.docker(&["rm", "-f", id.trim()])?;
    host.docker_refuses("inspect", &[id.trim()]).map(drop)
}

fn late_attach(host: &Host) -> Result<()> {
    script(host, "run --name over", "echo said")?;
    let attached = Session::attach(host, "over", "logs=1&stream=1&stdout=1")?;
    assert_eq!(attached.outputs()?, ["said\n", ""]);
    Ok(())
}

/// The network's event comes while the start is in progress.
fn wait_during_a_start(host: &Host) -> Result<()> {
    let create = shell_args("create --name slow").replace("--network none", "");
    host.docker_words(&create, &["exit 7"])?;
    let connects = filters(&[("event", "connect")]);
    let (mut events, _) = Session::request(host, &format!("GET /events?{connects}"), "", "")?;
    let _start = send(host, "POST /containers/slow/start", "")?;
    events.read_until("connect")?;
    let exit = host.api().post("/containers/slow/wait", &json!({}))?;
    assert_eq!(exit["StatusCode"], 7);
    Ok(())
}

fn events_of_the_last_call(host: &Host) -> Result<()> {
    let api = host.api();
    // Docker ignores the filter `status`, and watchers have it.
    let wanted = filters(&[("event", "rename"), ("status", "die")]);
    for (old, new) in [("box", "crate"), ("crate", "box")].repeat(10) {
        let now = || anyhow::Ok(format!("{:.6}", UNIX_EPOCH.elapsed()?.as_secs_f64()));
        let since = now()?;
        api.send(
            Method::POST,
            &format!("/containers/{old}/rename?name={new}"),
            None,
        )?;
        let path = format!("/events?since={since}&until={}&{wanted}", now()?);
        assert_eq!(api.get(&path)?["Actor"]["Attributes"]["name"], new);
    }
    Ok(())
}
