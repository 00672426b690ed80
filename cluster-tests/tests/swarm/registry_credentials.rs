//! Images of a registry that asks for a password (Debian's `docker-registry`, on one of the hosts): credentials travel
//! with the service, and are found nowhere else. Needs root, docker-registry, skopeo and Docker's command line.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, ids, settled, summary};
use cluster_tests::hosts::{Api, Background, Cluster, Host, Story, eventually, rootfs_tar};
use hyper::Method;
use serde_json::{Value, json};
use test_support::DEADLINE;

/// The registry runs on `m1`.
const REGISTRY: &str = "10.211.0.11:5000";
const IMAGE: &str = "10.211.0.11:5000/closed:1";
pub(crate) const USER: &str = "puller";
pub(crate) const PASSWORD: &str = "pulls-only-with-this-7431";
/// bcrypt of the password, the only kind that docker-registry takes: `htpasswd -B`.
pub(crate) const HASH: &str = "$2y$05$abcdefghijklmnopqrstuuKsX0Lt/1qeJcDSmL5k78CZ09Frbfl5C";
/// Base64 of `puller:pulls-only-with-this-7431`, as in Docker's configuration file and in a request's header.
const BASIC: &str = "cHVsbGVyOnB1bGxzLW9ubHktd2l0aC10aGlzLTc0MzE=";

type Step = fn(&Fixture<'_>) -> Result<()>;

/// The state that the steps share.
struct Fixture<'a> {
    cluster: &'a Cluster,
    host: &'a Host,
    api: Api,
    /// Docker's client configuration, where it stores credentials. It is outside the hosts' directories.
    login: PathBuf,
}

#[test]
fn credentials_are_stored_with_the_service() -> Result<()> {
    let story = Story::begin("registry credentials");
    let cluster = story.step("1 manager with a registry, 2 workers, no image", || {
        Cluster::builder()
            .workers(2)
            .without_image()
            .ask_registries()
            .daemon_args(&["--insecure-registry", REGISTRY])
            .start()
    })?;
    let host = cluster.host("m1");
    let _registry = story.step("a registry that requires a login", || start_registry(host))?;
    let directory = tempfile::tempdir()?;
    let shared = Fixture {
        cluster: &cluster,
        host,
        api: host.api(),
        login: directory.path().to_owned(),
    };
    let steps: [(&str, Step); 7] = [
        ("an image is pushed", prepare),
        ("docker login asks the registry", login),
        (
            "without the flag the task is rejected and says why",
            rejected,
        ),
        ("with the flag a worker pulls", pulled),
        ("credentials survive an update and a restart", kept),
        (
            "no response and no file contains the credentials",
            credentials_do_not_leak,
        ),
        (
            "a stack is updated only when the credentials are new",
            stack,
        ),
    ];
    for (what, step) in steps {
        story.step(what, || step(&shared))?;
    }
    cluster.take_down()
}

fn start_registry(host: &Host) -> Result<Background> {
    let config = host.dir().join("registry.json");
    let users = host.dir().join("registry.users");
    fs::write(&users, format!("{USER}:{HASH}\n"))?;
    let text = json!({
        "version": "0.1",
        "log": {"level": "warn", "accesslog": {"disabled": true}},
        "storage": {"filesystem": {"rootdirectory": host.dir().join("registry")}},
        "auth": {"htpasswd": {"realm": "closed", "path": users}},
        "http": {"addr": REGISTRY},
    });
    // The registry reads YAML, which is a superset of JSON.
    fs::write(&config, text.to_string())?;
    let command = ["docker-registry", "serve", &path_string(&config)];
    let registry = host.run("registry", &command)?;
    let address = REGISTRY.parse()?;
    eventually("the registry listens", DEADLINE, || {
        ensure!(
            registry.runs(),
            "the registry exited:\n{}",
            registry.output()
        );
        let connect = || Ok(std::net::TcpStream::connect_timeout(&address, DEADLINE)?);
        host.in_network(connect).map(drop)
    })?;
    Ok(registry)
}

fn path_string(path: &Path) -> String {
    path.display().to_string()
}

impl Fixture<'_> {
    /// Runs Docker's client, with or without stored credentials.
    fn docker(&self, logged_in: bool, line: &str, more: &[&str]) -> Result<String> {
        let config = self.login.join(if logged_in { "in" } else { "out" });
        let line = format!("--config {} {line}", config.display());
        self.host.docker_words(&line, more)
    }

    fn image_on(&self, name: &str) -> Result<bool> {
        let images = self.cluster.host(name).api().get("/images/json")?;
        Ok(images.to_string().contains("closed"))
    }
}

fn prepare(fixture: &Fixture<'_>) -> Result<()> {
    let host = fixture.host;
    host.api()
        .upload("/images/create?fromSrc=-&repo=seed&tag=1", rootfs_tar()?)?;
    let archive = host.dir().join("seed.tar");
    host.docker(&["image", "save", "-o", &path_string(&archive), "seed:1"])?;
    let output = host.exec(&[
        "skopeo",
        "--insecure-policy",
        "copy",
        "--dest-tls-verify=false",
        "--dest-creds",
        &format!("{USER}:{PASSWORD}"),
        &format!("docker-archive:{}", archive.display()),
        &format!("docker://{IMAGE}"),
    ])?;
    ensure!(
        output.status.success(),
        "skopeo: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    host.api().delete("/images/seed:1")?;
    fs::remove_file(&archive)?;
    Ok(())
}

fn login(fixture: &Fixture<'_>) -> Result<()> {
    let file = fixture.login.join("in/config.json");
    let config = format!("--config {} login", path_string(&fixture.login.join("in")));
    let wrong = ["-u", USER, "-p", "wrong", REGISTRY];
    let printed = fixture.host.docker_refuses(&config, &wrong)?;
    ensure!(printed.contains("unauthorized"), "{printed}");
    ensure!(!file.exists(), "a wrong password is kept");
    let printed = fixture.docker(true, "login", &["-u", USER, "-p", PASSWORD, REGISTRY])?;
    ensure!(printed.contains("Login Succeeded"), "{printed}");
    let kept: Value = serde_json::from_slice(&fs::read(&file)?)?;
    ensure!(kept["auths"][REGISTRY]["auth"] == BASIC, "{kept}");
    Ok(())
}

fn rejected(fixture: &Fixture<'_>) -> Result<()> {
    let create =
        "service create -d --name closed --restart-delay 200ms --constraint node.hostname==w1";
    fixture.docker(false, create, &[IMAGE, "sh", "-c", RUN_UNTIL_STOPPED])?;
    eventually("the task is rejected, and it says why", DEADLINE, || {
        let listed = fixture.docker(false, "service ps --no-trunc closed", &[])?;
        ensure!(
            listed.contains("Rejected") && listed.contains(IMAGE),
            "{listed}"
        );
        ensure!(
            listed.contains("authentication required")
                || listed.contains("unauthorized")
                || listed.contains("no basic auth credentials"),
            "{listed}"
        );
        Ok(())
    })?;
    ensure!(!fixture.image_on("w1")?);
    // A logged-in client changes nothing unless it sends its credentials.
    fixture.docker(
        true,
        "service update -d --label-add a=b --no-resolve-image closed",
        &[],
    )?;
    fixture.docker(false, "service rm closed", &[]).map(drop)
}

fn pulled(fixture: &Fixture<'_>) -> Result<()> {
    let create = "service create -q --with-registry-auth --name closed --restart-delay 200ms --update-monitor 200ms --constraint node.hostname==w1";
    fixture.docker(true, create, &[IMAGE, "sh", "-c", RUN_UNTIL_STOPPED])?;
    settled(&fixture.api, "closed", 1, DEADLINE)?;
    ensure!(fixture.image_on("w1")? && !fixture.image_on("w2")?);
    // The client asked the daemon for the digest, with the same credentials.
    let format = "{{.Spec.TaskTemplate.ContainerSpec.Image}}";
    let pinned = fixture.docker(false, "service inspect --format", &[format, "closed"])?;
    ensure!(pinned.starts_with(&format!("{IMAGE}@sha256:")), "{pinned}");
    Ok(())
}

fn kept(fixture: &Fixture<'_>) -> Result<()> {
    // The credentials survive a manager restart, because they are in the encrypted log.
    fixture.host.kill_daemon()?;
    fixture.host.start()?;
    fixture.cluster.wait_all_ready()?;
    let before = ids(&settled(&fixture.api, "closed", 1, DEADLINE)?);
    // A client without credentials moves the service. The stored credentials are used, as in Docker.
    let update = "service update -q --no-resolve-image --constraint-rm node.hostname==w1 --constraint-add node.hostname==w2 closed";
    fixture.docker(false, update, &[])?;
    let after = settled(&fixture.api, "closed", 1, DEADLINE)?;
    ensure!(
        before.is_disjoint(&ids(&after)),
        "{}",
        summary(&fixture.api, "closed")?
    );
    ensure!(fixture.image_on("w2")?);
    Ok(())
}

fn stack(fixture: &Fixture<'_>) -> Result<()> {
    let file = fixture.login.join("compose.yaml");
    let web = json!({"image": IMAGE, "command": ["sh", "-c", RUN_UNTIL_STOPPED]});
    fs::write(&file, json!({"services": {"web": web}}).to_string())?;
    for (config, flags, expected) in [
        ("in", "", "Creating service"),
        ("in", "--with-registry-auth", "Updating service"),
        ("in", "--with-registry-auth", "is up to date"),
        ("in", "--resolve-image changed", "is up to date"),
        // This client cannot resolve the digest.
        ("out", "", "is up to date"),
    ] {
        let line = format!(
            "--config {} stack deploy {flags} st -c",
            path_string(&fixture.login.join(config))
        );
        let printed = fixture.host.cli_words(&line, &[&path_string(&file)])?;
        ensure!(printed.contains(expected), "{line}: {printed}");
    }
    let tasks = settled(&fixture.api, "st_web", 1, DEADLINE)?;
    let image = tasks[0]["Spec"]["ContainerSpec"]["Image"].to_string();
    ensure!(image.contains("closed:1@sha256:"), "{image}");
    Ok(())
}

fn credentials_do_not_leak(fixture: &Fixture<'_>) -> Result<()> {
    let tasks = settled(&fixture.api, "closed", 1, DEADLINE)?;
    let task = tasks[0]["ID"].as_str().context("no ID")?;
    let container = tasks[0]["Status"]["ContainerStatus"]["ContainerID"]
        .as_str()
        .context("no container")?;
    for (host, path) in [
        ("m1", "/services".to_owned()),
        ("m1", "/services/closed?insertDefaults=true".to_owned()),
        ("m1", "/services/closed/history".to_owned()),
        ("m1", "/tasks".to_owned()),
        ("m1", format!("/tasks/{task}")),
        ("m1", "/swarm".to_owned()),
        ("w2", format!("/containers/{container}/json")),
        ("w2", "/info".to_owned()),
        ("w2", "/images/json?digests=1".to_owned()),
    ] {
        let reply = fixture
            .cluster
            .host(host)
            .api()
            .send(Method::GET, &path, None)?;
        ensure!(reply.status == 200, "{path}: {}", reply.text());
        ensure_no_credentials(&path, &reply.body)?;
    }
    let inspected: Value =
        serde_json::from_str(&fixture.docker(false, "service inspect closed", &[])?)?;
    ensure!(
        inspected[0]["PreviousSpec"].is_object(),
        "the checked responses have no previous spec"
    );
    let mut files = 0;
    for host in fixture.cluster.hosts() {
        files += search(host.dir())?;
    }
    ensure!(files > 20, "only {files} files were looked at");
    Ok(())
}

fn ensure_no_credentials(what: &str, bytes: &[u8]) -> Result<()> {
    for text in [PASSWORD, BASIC, BASIC.trim_end_matches('=')] {
        let found = bytes
            .windows(text.len())
            .any(|part| part == text.as_bytes());
        ensure!(!found, "{what} holds the credentials");
    }
    Ok(())
}

/// Checks that no file below `dir` contains the credentials, and returns the number of files.
fn search(dir: &Path) -> Result<usize> {
    let mut files = 0;
    for entry in fs::read_dir(dir).into_iter().flatten() {
        let entry = entry?;
        let (path, kind) = (entry.path(), entry.file_type()?);
        if kind.is_dir() {
            files += search(&path)?;
        } else if kind.is_file()
            && let Ok(bytes) = fs::read(&path)
        {
            // A file that was removed in the meantime is skipped.
            ensure_no_credentials(&path_string(&path), &bytes)?;
            files += 1;
        }
    }
    Ok(files)
}
