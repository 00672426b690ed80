//! Users with Docker's own client: contexts, roles, and the end of their streams. Needs root and Docker's command line.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, settled};
use cluster_tests::hosts::{Background, Cluster, Host, IMAGE, Story, eventually};
use serde_json::json;
use test_support::DEADLINE;

/// A variable's value that only some roles may see.
const HIDDEN: &str = "hunter2";

/// Clients that run inside a host and share a directory of contexts.
pub(super) struct Clients<'a> {
    pub(super) host: &'a Host,
    pub(super) dir: String,
}

impl Clients<'_> {
    /// The words of a line that starts with `docker` or `starling`.
    fn command(&self, line: &str) -> Result<Vec<String>> {
        let (program, rest) = line.split_once(' ').context("no arguments")?;
        let program = match program {
            "starling" => self.host.binary()?.display().to_string(),
            other => other.to_owned(),
        };
        // Tests follow a deploy's build by its steps.
        let steps = if rest.contains("deploy --build") {
            "env BUILDKIT_PROGRESS=plain"
        } else {
            ""
        };
        let line = format!("{steps} {program} --config {}/config {rest}", self.dir);
        Ok(line.split_whitespace().map(str::to_owned).collect())
    }

    pub(super) fn ok(&self, line: &str) -> Result<String> {
        let output = self.host.exec(&self.command(line)?)?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{line}: {errors}");
        Ok(String::from_utf8(output.stdout)?)
    }

    pub(super) fn refused(&self, line: &str, why: &str) -> Result<()> {
        let output = self.host.exec(&self.command(line)?)?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(
            !output.status.success() && errors.contains(why),
            "{line}: {errors}"
        );
        Ok(())
    }

    /// Starts a stream and waits until it has printed `text`.
    pub(super) fn follow(&self, name: &str, line: &str, text: &str) -> Result<Background> {
        let stream = self.host.run(name, &self.command(line)?)?;
        eventually(line, DEADLINE, || match stream.output() {
            output if output.contains(text) => Ok(()),
            output => Err(output),
        })?;
        Ok(stream)
    }

    /// Creates a user on `manager`, and imports its context under the same name.
    pub(super) fn create(&self, manager: &Host, name: &str, flags: &str) -> Result<()> {
        let file = format!("{}/{name}.tar", self.dir);
        manager.cli_words(&format!("user create {name} {flags} --output {file}"), &[])?;
        ensure!(fs::metadata(&file)?.permissions().mode() & 0o777 == 0o600);
        self.ok(&format!("docker context import {name} {file}"))
            .map(drop)
    }
}

#[test]
fn users_connect_with_their_roles_until_they_lose_them() -> Result<()> {
    let story = Story::begin("users");
    let cluster = Cluster::builder().managers(2).workers(1).start()?;
    let [m1, m2, w1] = ["m1", "m2", "w1"].map(|name| cluster.host(name));
    let dir = cluster.dir().display().to_string();
    let clients = Clients { host: w1, dir };
    Service::named("web")
        .runs("echo started; trap exit TERM; while sleep 0.2; do :; done")
        .constraint("node.hostname==m2")
        .with(
            "/TaskTemplate/ContainerSpec/Env",
            json!([format!("A={HIDDEN}")]),
        )
        .create(&m1.api())?;
    story.step("one setting, which Docker's client keeps", || {
        let said = m1.cli_refuses("swarm update --api-port 2377", &[])?;
        ensure!(said.contains("for the nodes"), "{said}");
        m1.cli_words("swarm update --api-port 2376", &[])?;
        m1.docker_words("swarm update --task-history-limit 3", &[])?;
        clients.create(m1, "boss", "--role admin")?;
        clients.create(m1, "ci", "--role deployer --stack shop")?;
        clients.create(m2, "proxy", "--role monitor")?;
        clients.create(m2, "ann", "--role viewer")?;
        eventually("both managers listen", DEADLINE, || {
            clients.ok("docker -c boss node ls")?;
            clients.ok("docker -c ann node ls")
        })?;
        settled(&m1.api(), "web", 1, DEADLINE)
    })?;
    story.step("each role has its rights", || roles(&clients))?;
    story.step("a renewal ends the old certificate", || renewal(&clients))?;
    story.step("losing rights ends streams on every manager", || {
        let logs = clients.follow("logs", "docker -c ann service logs -f web", "started")?;
        let events = clients.follow("events", "docker -c proxy events --since 1", "web")?;
        let exec = clients.follow(
            "exec",
            "starling -c boss2 service exec web tail -f /etc/passwd",
            "root",
        )?;
        m1.cli_words("user update proxy --role viewer", &[])?;
        m1.cli_words("user update ann --role monitor", &[])?;
        m2.cli_words("user rm boss", &[])?;
        for mut stream in [logs, exec] {
            stream.ended(DEADLINE)?;
        }
        clients.refused("docker -c boss2 service ls", "no longer valid")?;
        ensure!(events.runs(), "more rights ended it: {}", events.output());
        m1.cli_words("user rm proxy", &[])?;
        { events }.ended(DEADLINE)
    })?;
    story.step("a context outlives the nodes' CA and an address", || {
        m1.docker_words("node promote w1", &[])?;
        eventually("the new manager serves", DEADLINE, || {
            w1.cli_words("node ls", &[])
        })?;
        clients.create(w1, "late", "--role viewer")?;
        eventually("the new manager serves users", DEADLINE, || {
            clients.ok("docker -c late node ls")
        })?;
        m1.docker_words("swarm ca --rotate --quiet", &[])?;
        clients.ok("docker -c late node ls")?;
        follow_a_move(&clients, "late")
    })?;
    story.step("a manager that is cut off ends its streams", || {
        let mut events = clients.follow("cut", "docker -c late events --since 1", " ")?;
        w1.part()?;
        events.ended(DEADLINE)
    })?;
    story.end("users have only their roles");
    Ok(())
}

fn roles(clients: &Clients<'_>) -> Result<()> {
    let denied = "access denied";
    ensure!(
        clients
            .ok("docker -c boss swarm join-token -q manager")?
            .contains("SWMTKN")
    );
    ensure!(clients.ok("docker -c proxy service ls")?.contains("web"));
    let container = clients.ok("docker -c proxy ps -q")?;
    let inspect =
        |user: &str| clients.ok(&format!("docker -c {user} container inspect {container}"));
    let trimmed = inspect("proxy")?;
    ensure!(trimmed.contains("com.docker.swarm.service.name") && !trimmed.contains(HIDDEN));
    ensure!(inspect("ann")?.contains(HIDDEN));
    clients.refused("docker -c proxy service logs web", denied)?;
    clients.refused("docker -c ann service scale web=2", denied)?;
    clients.refused("starling -c ann service exec web true", denied)?;
    let copy = format!("docker -c ann container export {container}");
    clients.refused(&copy, denied)?;
    for user in ["proxy", "ann", "ci"] {
        clients.refused(&format!("docker -c {user} swarm join-token worker"), denied)?;
        clients.refused(&format!("starling -c {user} user ls"), denied)?;
    }
    clients.refused(&format!("docker -c ci create {IMAGE} true"), denied)?;
    let file = format!("{}/shop.yml", clients.dir);
    let service = json!({"image": IMAGE, "command": ["sleep", "600"], "stop_signal": "SIGKILL"});
    fs::write(
        &file,
        json!({"version": "3.8", "services": {"app": service}}).to_string(),
    )?;
    for program in ["docker", "starling"] {
        clients.ok(&format!(
            "{program} -c ci stack deploy --detach=true --resolve-image never -c {file} shop"
        ))?;
    }
    eventually("the deployer runs a command", DEADLINE, || {
        let tasks = clients.ok("docker -c ci stack ps shop")?;
        ensure!(tasks.contains("shop_app.1"), "{tasks}");
        clients.ok("starling -c ci service exec shop_app true")
    })?;
    clients.ok("docker -c ci stack rm shop").map(drop)
}

/// An admin renews its own certificate, so the request ends the connection that carries its response.
fn renewal(clients: &Clients<'_>) -> Result<()> {
    let file = format!("{}/boss2.tar", clients.dir);
    clients.ok(&format!("starling -c boss user renew boss --output {file}"))?;
    clients.refused("docker -c boss node ls", "no longer valid")?;
    clients.ok(&format!("starling context import boss2 {file}"))?;
    let listed = clients.ok("starling -c boss2 user ls")?;
    ensure!(
        listed.contains("deployer") && listed.contains("shop"),
        "{listed}"
    );
    Ok(())
}

/// Gives the clients' own host, a manager, another address, and points the user's context to it as the manual says.
fn follow_a_move(clients: &Clients<'_>, user: &str) -> Result<()> {
    let (host, dir) = (clients.host, &clients.dir);
    let to = super::new_addresses::renumber(host, host.address(), 100)?;
    super::new_addresses::change(host, to)?;
    let unpacked = host.exec(&["tar", "-C", dir, "-xf", &format!("{dir}/{user}.tar")])?;
    ensure!(unpacked.status.success(), "{unpacked:?}");
    let files = ["ca", "cert", "key"].map(|file| format!("{file}={dir}/tls/docker/{file}.pem"));
    let endpoint = format!("host=tcp://{to}:2376,{}", files.join(","));
    clients.ok(&format!("docker context update {user} --docker {endpoint}"))?;
    eventually("it listens at the new address", DEADLINE, || {
        clients.ok(&format!("docker -c {user} node ls"))
    })
    .map(drop)
}
