//! A context outlives its manager. Needs root and Docker's command line.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

use super::users::Clients;

#[test]
fn a_context_goes_on_with_another_manager() -> Result<()> {
    let story = Story::begin("contexts");
    let cluster = Cluster::builder().managers(3).workers(0).start()?;
    let [m1, m2, m3] = ["m1", "m2", "m3"].map(|name| cluster.host(name));
    let dir = cluster.dir().display().to_string();
    let clients = Clients {
        host: m3,
        dir: dir.clone(),
    };
    story.step(
        "Docker's client uses, exports and imports the context",
        || {
            m1.cli_words("swarm update --api-port 2376", &[])?;
            eventually("m1 knows all managers", DEADLINE, || {
                let known = m1.api().get("/_ping?managers=1")?;
                ensure!(known["Managers"][2].is_object(), "{known}");
                Ok(())
            })?;
            clients.create(m1, "boss", "--role admin")?;
            eventually("m1 listens", DEADLINE, || {
                clients.ok("docker -c boss node ls")
            })?;
            clients.ok(&format!("docker context export boss {dir}/copy.tar"))?;
            clients.ok(&format!("starling context import copy {dir}/copy.tar"))
        },
    )?;
    let ui = clients.follow("ui", "starling -c boss ui --port 7827", "#code=")?;
    let printed = ui.output();
    let code = printed
        .split_once("#code=")
        .and_then(|it| it.1.lines().next());
    let session = browse(m3, "POST /session", "", &json!({"Code": code}))?;
    let token = session["Token"].as_str().context("no token")?;
    browse(m3, "GET /api/nodes", token, &json!({}))?;
    story.step("a deploy outlives the manager that builds", || {
        lose_a_builder(&clients, m1)
    })?;
    story.step("the power is cut between a write and its answer", || {
        lose_an_answer(&clients, m1, m2)
    })?;
    story.step("the dashboard goes on", || {
        let spec = json!({"Name": "page", "Data": "eA=="});
        let created = browse(m3, "POST /api/configs/create", token, &spec)?;
        ensure!(
            created["ID"] == m2.api().get("/configs/page")?["ID"],
            "{created}"
        );
        Ok(())
    })?;
    story.step("the volumes are listed by another manager", || {
        m2.cli_words("volume create of-m2", &[])?;
        m3.cli_words("volume create of-m3", &[])?;
        let table = clients.ok("starling -c copy volume ls")?;
        ensure!(table.contains("of-m"), "{table}");
        Ok(())
    })?;
    story.step("no other host stands in for m1 itself", || {
        clients.refused(
            "starling -c copy node update --availability drain self",
            "own host",
        )
    })?;
    story.end("a context outlives its manager");
    Ok(())
}

fn lose_a_builder(clients: &Clients<'_>, builder: &Host) -> Result<()> {
    let dir = format!("{}/shop", clients.dir);
    fs::create_dir(&dir)?;
    let dockerfile = |step: &str| {
        fs::write(
            format!("{dir}/Dockerfile"),
            format!("FROM {IMAGE}\n{step}\n"),
        )
    };
    dockerfile("RUN --network=none echo step-$((1+1)) && sleep 600")?;
    // The leader may not have declared m1 down yet.
    let deploy = json!({"placement": {"constraints": ["node.hostname!=m1"]}, "update_config": {"monitor": "200ms"}});
    let web = json!({"build": ".", "command": ["sleep", "600"], "deploy": deploy});
    fs::write(
        format!("{dir}/compose.yml"),
        json!({"services": {"web": web}}).to_string(),
    )?;
    let line = format!("starling -c copy stack deploy --build --atomic -c {dir}/compose.yml shop");
    let mut client = clients.follow("deploy", &line, "step-2")?;
    dockerfile("COPY Dockerfile /")?;
    builder.kill_daemon()?;
    let (status, said) = (client.ended(DEADLINE)?, client.output());
    println!("{said}");
    ensure!(status.success() && said.contains("building again"));
    builder.start()?;
    eventually("m1 serves again", DEADLINE, || {
        clients.ok("docker -c boss node ls")
    })
    .map(drop)
}

/// Sends a request to the dashboard on `host`, as its page would.
fn browse(host: &Host, line: &str, token: &str, body: &Value) -> Result<Value> {
    let mut stream = host.in_network(|| Ok(TcpStream::connect("127.0.0.1:7827")?))?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let length = body.to_string().len();
    let request = format!(
        "{line} HTTP/1.0\r\nHost: localhost:7827\r\nOrigin: http://localhost:7827\r\nAuthorization: Bearer {token}\r\n\
         Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes())?;
    let response = io::read_to_string(stream)?;
    let (head, body) = response.split_once("\r\n\r\n").context("no response")?;
    ensure!(head.starts_with("HTTP/1.0 20"), "{response}");
    Ok(serde_json::from_str(body)?)
}

/// Removes a secret through a relay that withholds the answer. Applied again, the removal would fail.
fn lose_an_answer(clients: &Clients<'_>, first: &Host, second: &Host) -> Result<()> {
    first
        .api()
        .post("/secrets/create", &json!({"Name": "once", "Data": "eA=="}))?;
    let socket = |host: &Host| host.docker_host().replace("unix://", "");
    let [relay, other] = ["relay", "other"].map(|name| format!("{}/{name}", clients.dir));
    let listener = UnixListener::bind(&relay)?;
    listener.set_nonblocking(true)?;
    clients.ok(&format!(
        "starling context create relay --docker host={relay}"
    ))?;
    let stored = clients.ok("starling context inspect relay -f {{.Storage.MetadataPath}}")?;
    let file = format!("{}/meta.json", stored.trim());
    let mut meta: Value = serde_json::from_slice(&fs::read(&file)?)?;
    meta["Metadata"]["Starling"] =
        json!({"Host": format!("unix://{relay}"), "Endpoints": [{"Host": other}]});
    fs::write(file, meta.to_string())?;
    std::thread::scope(|scope| {
        let removal = scope.spawn(|| clients.ok("starling -c relay secret rm once"));
        let (mut client, _) = eventually("the client connects", DEADLINE, || listener.accept())?;
        let mut daemon = UnixStream::connect(socket(first))?;
        let (mut from, mut to) = (client.try_clone()?, daemon.try_clone()?);
        scope.spawn(move || {
            let _ = io::copy(&mut from, &mut to);
            let _ = to.shutdown(Shutdown::Both);
        });
        let mut bytes = [0; 8192];
        loop {
            let length = daemon.read(&mut bytes)?;
            if length == 0 || bytes.starts_with(b"HTTP/1.1 204") {
                break;
            }
            client.write_all(&bytes[..length])?;
        }
        let crashed = first.crash();
        // Only now can the client reach the second manager, however slow the first was.
        std::os::unix::fs::symlink(socket(second), &other)?;
        ensure!(removal.join().expect("no panic")?.trim() == "once");
        ensure!(bytes.starts_with(b"HTTP/1.1 204"), "no answer was lost");
        clients.refused("starling -c boss secret rm once", "not found")?;
        crashed
    })
}
