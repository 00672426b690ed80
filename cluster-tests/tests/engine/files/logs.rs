//! `logs` and the log drivers. The receivers are sockets of these tests, inside the host.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::{TcpListener, UdpSocket};
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::settled;
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};

use super::{DEADLINE, ensure_refused, exec, run, shell};

/// Listens at a path below the host's own `/run`.
fn listen(host: &Host, path: &str) -> Result<UnixDatagram> {
    let path = format!(
        "/proc/{}/root/run/{path}",
        host.daemon().context("no daemon")?.pid
    );
    fs::create_dir_all(Path::new(&path).parent().context("no directory")?)?;
    let socket = UnixDatagram::bind(path)?;
    socket.set_read_timeout(Some(DEADLINE))?;
    Ok(socket)
}

fn receive(socket: &UnixDatagram) -> Result<String> {
    let mut message = [0; 4096];
    let length = socket.recv(&mut message).context("no message")?;
    Ok(String::from_utf8_lossy(&message[..length]).into())
}

#[test]
fn logs_are_filtered_tagged_and_followed() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let docker = |line: &str| host.docker_words(line, &[]);
    let log_flags = "--log-opt labels=tier --log-opt env-regex=^A --log-opt tag={{.Name}} -l tier=a,b -l x=1 -e AB=1 -e B=2";
    run(
        host,
        &format!("-d --name c {log_flags}"),
        "mkfifo /go; echo one; cat /go",
    )?;
    let mut follower = host.follow("logs", &["docker", "logs", "-f", "c"])?;
    eventually("the first line", DEADLINE, || {
        ensure!(follower.output() == "one\n", "{}", follower.output());
        Ok(())
    })?;
    host.docker_words("exec -d c sh -c", &["echo two >/go"])?;
    ensure!(follower.ended(DEADLINE)?.success());
    assert_eq!(follower.output(), "one\ntwo\n");
    let last = docker("logs -t --details --tail 1 c")?;
    let (time, rest) = last.split_once(' ').context("no time")?;
    assert_eq!(rest, "AB=1,tag=c,tier=a%2Cb two");
    assert_eq!(docker(&format!("logs --since {time} c"))?, "two");
    assert_eq!(docker(&format!("logs -f --until {time} c"))?, "one");
    let file = fs::read_to_string(docker("inspect -f {{.LogPath}} c")?)?;
    ensure!(
        file.contains(r#""attrs":{"AB":"1","tag":"c","tier":"a,b"}"#),
        "{file}"
    );

    for (name, flag, out, err) in [
        ("pipes", "", "out\n", "err\n"),
        ("terminal", "-t", "out\r\nerr\r\n", ""),
    ] {
        run(
            host,
            &format!("--name {name} {flag}"),
            "echo out; echo err >&2",
        )?;
        let logs = host.try_docker(&["logs", name])?;
        assert_eq!((logs.stdout, logs.stderr), (out.into(), err.into()));
    }
    assert_eq!(
        shell(
            host,
            &format!("docker logs -f $(docker create {IMAGE} true)")
        )?,
        ""
    );
    assert_eq!(
        run(
            host,
            "--name silent --log-driver none",
            "echo $((111111 * 7))x"
        )?,
        "777777x"
    );
    ensure_refused(host, "logs silent", "does not support reading")?;
    shell(host, "! grep -r 777777x data/containers")?;
    for (flags, expected) in [
        ("--log-driver splunk", "not built yet"),
        ("--log-driver gelf", "gelf-address is a required parameter"),
        (
            "--log-opt colour=red",
            "unknown log opt 'colour' for json-file",
        ),
        ("--log-opt env-regex=(", "env-regex"),
        ("--log-opt tag={{.Colour}}", "Colour"),
    ] {
        ensure_refused(host, &format!("create {flags} {IMAGE} true"), expected)?;
    }

    let id = run(
        host,
        "-d --log-driver local --log-opt max-size=50k --log-opt max-file=20",
        "seq 5000",
    )?;
    let all = shell(host, "seq 5000")?;
    assert_eq!(docker(&format!("logs -f {id}"))?, all);
    eventually("rotated files are compressed", DEADLINE, || {
        let rotated = shell(host, &format!("ls data/containers/{id}/*.log.*"))?;
        ensure!(
            rotated.lines().all(|name| name.ends_with(".gz")),
            "{rotated}"
        );
        Ok(())
    })?;
    assert_eq!(docker(&format!("logs {id}"))?, all);
    assert_eq!(
        docker(&format!("logs --tail 3000 {id}"))?,
        shell(host, "seq 2001 5000")?
    );
    Ok(())
}

#[test]
fn default_syslog_driver_resumes_after_a_daemon_restart() -> Result<()> {
    let default = [
        "--log-driver=syslog",
        "--log-opt=syslog-address=unixgram:///run/logs",
        "--log-opt=tag={{.Name}}",
    ];
    let cluster = Cluster::builder()
        .without_swarm()
        .daemon_args(&default)
        .start()?;
    let host = cluster.host("m1");
    assert_eq!(
        host.docker_words("info -f {{.LoggingDriver}}", &[])?,
        "syslog"
    );
    shell(host, "mkfifo go")?;
    let flags = format!("-d --name c -v {}/go:/go", host.dir().display());
    let id = run(
        host,
        &flags,
        "echo before the receiver; cat /go; sleep 1000",
    )?;
    let socket = listen(host, "logs")?;
    let expect = |priority: &str, text: &str| {
        let message = receive(&socket)?;
        ensure!(
            message.starts_with(priority) && message.contains(" c[") && message.ends_with(text),
            "{message}"
        );
        Ok(())
    };
    expect("<30>", "]: before the receiver\n")?;
    eventually("the line is recorded as sent", DEADLINE, || {
        shell(host, &format!("test -s data/containers/{id}/*.sent"))
    })?;
    host.kill_daemon()?;
    shell(host, "echo without a daemon >go")?;
    host.start()?;
    expect("<30>", "]: without a daemon\n")?;
    exec(host, "c", "echo wrong >/proc/1/fd/2")?;
    expect("<27>", "]: wrong\n")?;
    assert_eq!(
        host.docker_words("logs c", &[])?,
        "before the receiver\nwithout a daemon"
    );

    let (udp, tcp) = host.in_network(|| {
        Ok((
            UdpSocket::bind("127.0.0.1:5514")?,
            TcpListener::bind("127.0.0.1:5514")?,
        ))
    })?;
    let flags = "--rm --log-opt syslog-address=udp://127.0.0.1:5514 --log-opt syslog-facility=local0 --log-opt syslog-format=rfc5424";
    run(host, flags, "echo brief")?;
    let mut message = [0; 512];
    udp.set_read_timeout(Some(DEADLINE))?;
    let length = udp.recv(&mut message)?;
    let message = String::from_utf8_lossy(&message[..length]);
    ensure!(
        message.starts_with("<134>1 ") && message.ends_with(" - brief\n"),
        "{message}"
    );
    run(
        host,
        "--rm --log-opt syslog-address=tcp://127.0.0.1:5514",
        "seq 3000",
    )?;
    tcp.set_nonblocking(true)?;
    let (stream, _) = eventually("a connection", DEADLINE, || tcp.accept())?;
    stream.set_read_timeout(Some(DEADLINE))?;
    // The stream ends because the container was removed.
    let lines: Vec<String> = BufReader::new(stream).lines().collect::<Result<_, _>>()?;
    ensure!(
        lines
            .iter()
            .filter_map(|line| line.rsplit(' ').next()?.parse::<u32>().ok())
            .eq(1..=3000),
        "{lines:?}"
    );
    Ok(())
}

#[test]
fn a_service_writes_to_the_journal() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let host = cluster.host("m1");
    let journal = listen(host, "systemd/journal/socket")?;
    let create = "service create -d --no-resolve-image --name web --log-driver journald";
    ensure_refused(
        host,
        &format!("{create} --log-opt labels-regex=( {IMAGE} true"),
        "labels-regex",
    )?;
    let options = "--log-opt labels=com.docker.swarm.service.name --log-opt tag={{.ImageName}} --log-opt mode=non-blocking";
    host.docker_words(
        &format!("{create} {options} {IMAGE} sh -c"),
        &["echo hello; sleep 1000"],
    )?;
    let entry = receive(&journal)?;
    let tag = format!("\nSYSLOG_IDENTIFIER={IMAGE}");
    for field in [
        "MESSAGE=hello\nPRIORITY=6\n",
        "\nCONTAINER_NAME=web.1.",
        "\nCOM_DOCKER_SWARM_SERVICE_NAME=web\n",
        &tag,
    ] {
        ensure!(entry.contains(field), "{field}: {entry}");
    }
    settled(&host.api(), "web", 1, DEADLINE)?;
    assert_eq!(host.docker_words("service logs --raw web", &[])?, "hello");
    Ok(())
}
