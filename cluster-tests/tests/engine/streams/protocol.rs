//! Details of the attach and exec protocol that client libraries rely on.

use super::talk::Session;
use super::{ALL, exec, on_a_host, script, wait_for_field};
use anyhow::Result;
use cluster_tests::hosts::IMAGE;
use hyper::Method;
use serde_json::json;

#[test]
fn attach_works_raw_upgraded_and_over_websocket() -> Result<()> {
    on_a_host(|host| {
        script(host, "run -di --name cat", "cat; echo closed")?;
        let plain = format!("POST /containers/cat/attach?{ALL}");
        let (mut talk, head) = Session::request(host, &plain, "", "")?;
        assert_eq!(
            head,
            "HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\n"
        );
        talk.write("one\n")?;
        assert_eq!(talk.read_until("\n")?, "\x01\0\0\0\0\0\0\x04one\n");
        // Without StdinOnce this ends the attach, and not the input.
        talk.close_input()?;
        assert_eq!(talk.read_rest()?, b"");
        // Attach with `stream` first: once the supervisor has responded, it has also written the log.
        let both = Session::attach(host, "cat", "logs=1&stream=1&stdout=1")?;
        assert_eq!(
            Session::attach(host, "cat", "logs=1&stdout=1")?.outputs()?,
            ["one\n", ""]
        );
        let errors = Session::attach(host, "cat", "stream=1&stderr=1")?;

        // The key and the accept value are from the example in RFC 6455.
        let headers = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
        let (mut web, head) = Session::request(
            host,
            &format!("GET /containers/cat/attach/ws?{ALL}"),
            headers,
            "",
        )?;
        assert!(head.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{head}");
        let mut observer = Session::attach(host, "cat", ALL)?;
        web.write(b"\x81\x84\0\0\0\0two\n")?;
        observer.read_until("two\n")?;

        host.docker(&["pause", "cat"])?;
        let (mut refused, head) = Session::request(host, &plain, "", "")?;
        assert!(
            head.starts_with("HTTP/1.1 409") && head.contains("raw-stream"),
            "{head}"
        );
        refused.read_until("unpause the container before attach\r\n")?;
        host.docker(&["kill", "cat"])?;
        assert_eq!(web.read_rest()?, b"\x82\x04two\n\x88\0");
        assert_eq!(both.outputs()?, ["one\ntwo\n", ""]);
        assert_eq!(errors.outputs()?, ["", ""]);

        let never_started = Session::attach(host, "cat", ALL)?;
        host.docker(&["rm", "cat"])?;
        assert_eq!(never_started.read_rest()?, b"");

        // All input is sent before the process starts.
        script(host, "create -i --name early", "cat; echo closed >&2")?;
        let mut talk = Session::attach(host, "early", ALL)?;
        talk.write("before")?;
        talk.close_input()?;
        host.docker(&["start", "early"])?;
        assert_eq!(talk.outputs()?, ["before", "closed\n"]);
        Ok(())
    })
}

#[test]
fn resize_detach_keys_and_events_work() -> Result<()> {
    on_a_host(|host| {
        let api = host.api();
        let post = |path: &str| api.send(Method::POST, path, None).map(|reply| reply.status);
        let sizes = "while stty size; read code; [ -z $code ]; do :; done; exit $code";
        let config = json!({"Image": IMAGE, "Cmd": ["sh", "-c", sizes], "Tty": true, "OpenStdin": true,
            "HostConfig": {"NetworkMode": "none", "ConsoleSize": [11, 22]}});
        api.post("/containers/create?name=tty", &config)?;
        assert_eq!(post("/containers/tty/resize?h=1&w=1")?, 409);
        assert_eq!(post("/containers/tty/attach?detachKeys=ctrl-1")?, 400);
        let mut talk = Session::attach(host, "tty", &format!("{ALL}&detachKeys=ctrl-a,x"))?;
        assert_eq!(post("/containers/tty/start")?, 204);
        assert_eq!(talk.read_until("\n")?, "11 22\r\n");
        assert_eq!(post("/containers/tty/resize?h=33")?, 400);
        assert_eq!(post("/containers/tty/resize?h=33&w=44")?, 200);
        talk.write("\r")?;
        talk.read_until("33 44\r\n")?;
        talk.write("\x01x")?;
        assert_eq!(talk.read_rest()?, b"");

        let exec = exec(host, true, sizes)?;
        let start = format!("{exec}/start");
        wait_for_field(
            host,
            "/containers/box",
            "/ExecIDs",
            json!([exec.strip_prefix("/exec/")]),
        )?;
        let (mut talk, _) = Session::request(
            host,
            &format!("POST {start}"),
            "",
            r#"{"Tty":true,"ConsoleSize":[5,6]}"#,
        )?;
        assert_eq!(talk.read_until("\n")?, "5 6\r\n");
        Session::start(host, &exec, true)?.read_until("is already running")?;
        talk.write("\x10\x11")?;
        assert_eq!(talk.read_rest()?, b"");
        wait_for_field(host, &exec, "/ExitCode", json!(null))?;
        assert_eq!(post(&format!("{exec}/resize?h=7&w=8"))?, 200);
        let mut talk = Session::start(host, &exec, true)?;
        talk.write("\r")?;
        talk.read_until("7 8")?;
        talk.write("3\r")?;
        talk.read_rest()?;
        assert_eq!(api.get(&format!("{exec}/json"))?["ExitCode"], 3);
        wait_for_field(host, "/containers/box", "/ExecIDs", json!(null))?;
        Session::start(host, &exec, true)?.read_until("has already run")?;
        assert_eq!(
            api.send_json(Method::POST, &start, &json!({"Detach": true}))?
                .status,
            409
        );
        assert_eq!(
            api.send_json(Method::POST, "/containers/box/exec", &json!({}))?
                .status,
            400
        );
        assert_eq!(post("/exec/none/start")?, 404);

        let (mut events, _) = Session::request(host, "GET /events?since=1", "", "")?;
        for action in [
            "attach",
            "resize",
            "detach",
            "exec_create: sh -c",
            "exec_start: sh -c",
            "exec_detach",
            "exec_die",
        ] {
            events.read_until(&format!("\"Action\":\"{action}"))?;
        }
        events.read_until("\"exitCode\":\"3\"")?;
        Ok(())
    })
}
