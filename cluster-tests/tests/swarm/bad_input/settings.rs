//! A daemon with a `daemon.json`: each key takes effect, and an invalid file is refused.

use std::fs;
use std::io::Read;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, running};
use cluster_tests::hosts::{Api, Background, Host, IMAGE, eventually, rootfs_tar};
use hyper::Method;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use test_support::DEADLINE;

/// A daemon that refuses to start exits immediately.
const REFUSAL_LIMIT: Duration = Duration::from_secs(10);
/// How long an API may take to pull from a registry that does not speak HTTP.
const REGISTRY_LIMIT: Duration = Duration::from_secs(5);

/// The directory of a second daemon, which runs beside the host's own.
struct SecondDaemon<'a> {
    host: &'a Host,
    dir: PathBuf,
}

impl SecondDaemon<'_> {
    fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    fn text(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    fn cgroup(&self) -> String {
        format!("{}/from-file", self.host.cgroup())
    }

    fn settings(&self, registry: u16) -> Value {
        json!({
            "data-root": self.text("data"),
            "exec-root": self.text("exec"),
            "pidfile": self.text("pid"),
            "hosts": [format!("unix://{}", self.text("one.sock")), format!("unix://{}", self.text("two.sock"))],
            "cgroup-parent": self.cgroup(),
            "labels": ["disk=ssd", "row=7"],
            "log-level": "warn",
            "insecure-registries": [format!("{}:{registry}", self.host.address()), "10.9.0.0/16"],
        })
    }

    fn write(&self, text: &str) -> Result<String> {
        fs::write(self.path("daemon.json"), text)?;
        Ok(self.text("daemon.json"))
    }
}

/// Runs a daemon that is configured only by its file.
pub(crate) fn daemon_reads_its_config_file(host: &Host) -> Result<()> {
    let dir = host.dir().join("from-file");
    fs::create_dir_all(&dir)?;
    let second = SecondDaemon { host, dir };
    let registry = host.in_network(|| Ok(TcpListener::bind((host.address(), 0))?))?;
    let settings = second.settings(registry.local_addr()?.port());
    let file = second.write(&settings.to_string())?;
    let binary = host.binary()?.display().to_string();
    // Without this variable the daemon would query a registry for its images. The host's own daemon has it too.
    let offline = "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1";
    let command = ["env", offline, &binary, "daemon", "--config-file", &file];
    let mut daemon = host.run("from-file", &command)?;
    let api = ready(&second, &daemon)?;
    check_info(&second, &api)?;
    plain_registry(&api, &registry)?;
    container_and_addresses(&second, &api)?;
    signals(&second, &api, &settings, &daemon)?;
    check_shutdown(&second, &mut daemon)
}

fn ready(second: &SecondDaemon, daemon: &Background) -> Result<Api> {
    let apis = ["one.sock", "two.sock"].map(|name| Api::new(&second.path(name)));
    eventually("both sockets answer", DEADLINE, || {
        ensure!(daemon.runs(), "the daemon exited: {}", daemon.output());
        apis.iter().try_for_each(|api| {
            let reply = api.send(Method::GET, "/_ping", None)?;
            ensure!(reply.status == 200, "{}", reply.text());
            Ok(())
        })
    })?;
    let [api, _] = apis;
    Ok(api)
}

fn check_info(second: &SecondDaemon, api: &Api) -> Result<()> {
    let info = api.get("/info")?;
    ensure!(info["DockerRootDir"] == second.text("data"), "{info}");
    ensure!(info["Labels"] == json!(["disk=ssd", "row=7"]), "{info}");
    let registries = &info["RegistryConfig"];
    let networks = json!(["::1/128", "127.0.0.0/8", "10.9.0.0/16"]);
    ensure!(registries["InsecureRegistryCIDRs"] == networks, "{info}");
    for name in ["data/engine-id", "exec/supervisor.sock"] {
        ensure!(second.path(name).exists(), "no {name}");
    }
    let pid: i32 = fs::read_to_string(second.path("pid"))?.trim().parse()?;
    // The PID belongs to the host's PID namespace, so look it up there.
    let name = second.host.exec(&["cat", &format!("/proc/{pid}/comm")])?;
    let name = String::from_utf8_lossy(&name.stdout).into_owned();
    ensure!(name.trim() == "starling", "process {pid} is {name}");
    Ok(())
}

/// If TLS to an insecure registry fails, the daemon falls back to plain HTTP.
fn plain_registry(api: &Api, registry: &TcpListener) -> Result<()> {
    let image = format!("{}/none", registry.local_addr()?);
    std::thread::scope(|scope| {
        let pull = scope.spawn(|| {
            let path = format!("/images/create?fromImage={image}&tag=1");
            api.within(DEADLINE).send(Method::POST, &path, None)
        });
        let asked = plain_request(registry);
        let reply = pull.join().expect("the thread ends")?;
        ensure!(asked?, "only TLS was tried: {}", reply.text());
        Ok(())
    })
}

/// Closes each connection until one sends a plain HTTP request.
fn plain_request(registry: &TcpListener) -> Result<bool> {
    registry.set_nonblocking(true)?;
    let mut asked = false;
    let result = eventually("a plain request", REGISTRY_LIMIT, || {
        let (mut stream, _) = registry.accept()?;
        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(REGISTRY_LIMIT))?;
        let mut start = [0; 7];
        stream.read_exact(&mut start)?;
        asked = &start == b"GET /v2";
        ensure!(asked, "the request started with {start:?}");
        Ok(())
    });
    result.map(|()| asked)
}

/// Starts a swarm on an interface given by name, and checks that its container is in the configured cgroup.
fn container_and_addresses(second: &SecondDaemon, api: &Api) -> Result<()> {
    let (name, tag) = IMAGE.split_once(':').context("the test image has a tag")?;
    let import = format!("/images/create?fromSrc=-&repo={name}&tag={tag}");
    api.upload(&import, rootfs_tar()?)?;
    let refused = json!({"ListenAddr": "eth0:2377", "AdvertiseAddr": "eth9"});
    let reply = api.send_json(Method::POST, "/swarm/init", &refused)?;
    let text = "advertise address must be a non-zero IP address or network interface (with optional port number)";
    ensure!(
        reply.status == 400 && reply.message().ends_with(text),
        "{} {}",
        reply.status,
        reply.message()
    );
    api.post("/swarm/init", &json!({"ListenAddr": "eth0:2377"}))?;
    let address = &api.get("/info")?["Swarm"]["NodeAddr"];
    ensure!(
        *address == second.host.address().to_string(),
        "the address of eth0 is not {address}"
    );
    Service::named("one")
        .constraint("engine.labels.row==7")
        .create(api)?;
    eventually("its container runs", DEADLINE, || {
        ensure!(running(api, "one")?.len() == 1);
        Ok::<_, anyhow::Error>(())
    })?;
    let groups = count_cgroups(&second.cgroup());
    ensure!(groups == 1, "{groups} cgroups in {}", second.cgroup());
    api.post("/swarm/leave?force=1", &json!({})).map(drop)
}

/// Counts the cgroups below `parent`, in the `pids` hierarchy or the unified one.
fn count_cgroups(parent: &str) -> usize {
    let parent = parent.trim_start_matches('/');
    let roots = ["/sys/fs/cgroup/pids", "/sys/fs/cgroup"].map(Path::new);
    let below = roots
        .iter()
        .find_map(|root| fs::read_dir(root.join(parent)).ok());
    let groups = below.into_iter().flatten().flatten();
    groups.filter(|entry| entry.path().is_dir()).count()
}

/// SIGHUP reloads the file, an invalid file changes nothing, and SIGUSR1 does not kill the daemon.
fn signals(second: &SecondDaemon, api: &Api, settings: &Value, daemon: &Background) -> Result<()> {
    let has_labels = |labels: Value| {
        eventually("the labels", DEADLINE, || {
            let info = api.get("/info")?;
            ensure!(info["Labels"] == labels, "{}", info["Labels"]);
            Ok::<_, anyhow::Error>(())
        })
    };
    let mut next = settings.clone();
    next["labels"] = json!(["disk=nvme"]);
    next["insecure-registries"] = json!(["10.9.8.0/24"]);
    next["hosts"] = json!(["unix:///elsewhere.sock"]);
    second.write(&next.to_string())?;
    daemon.signal(Signal::SIGHUP)?;
    has_labels(json!(["disk=nvme"]))?;
    let registries = api.get("/info")?["RegistryConfig"]["InsecureRegistryCIDRs"].to_string();
    ensure!(registries.contains("10.9.8.0/24"), "{registries}");
    second.write(r#"{"labels": ["#)?;
    daemon.signal(Signal::SIGHUP)?;
    daemon.signal(Signal::SIGUSR1)?;
    eventually("the invalid file is logged", DEADLINE, || {
        let printed = daemon.output();
        ensure!(
            printed.contains("keeping the current one") && printed.contains("EOF while parsing"),
            "{printed}"
        );
        ensure!(
            printed.contains("need a restart") && printed.contains("hosts"),
            "{printed}"
        );
        Ok::<_, anyhow::Error>(())
    })?;
    ensure!(daemon.runs(), "{}", daemon.output());
    has_labels(json!(["disk=nvme"]))
}

/// Checks that the daemon exits cleanly on SIGTERM, and logged nothing below the warning level.
fn check_shutdown(second: &SecondDaemon, daemon: &mut Background) -> Result<()> {
    daemon.signal(Signal::SIGTERM)?;
    let status = daemon.ended(DEADLINE)?;
    let printed = daemon.output();
    ensure!(status.success(), "{status}: {printed}");
    ensure!(
        !printed.contains("INFO"),
        "log-level has no effect: {printed}"
    );
    for name in ["pid", "one.sock", "two.sock"] {
        ensure!(!second.path(name).exists(), "{name} is left");
    }
    Ok(())
}

/// With an invalid file or flag, the daemon prints the reason and does not start.
pub(crate) fn invalid_settings(host: &Host) -> Result<()> {
    let dir = host.dir().join("refused");
    fs::create_dir_all(&dir)?;
    let second = SecondDaemon { host, dir };
    let file =
        second.write(r#"{"data-root": "/var/lib/one", "labels": ["a=b"], "log-level": "warn"}"#)?;
    let with = |file: &str, flags: &[&str]| {
        let limit = REFUSAL_LIMIT.as_secs().to_string();
        let binary = host.binary()?.display().to_string();
        let mut command = vec!["timeout", &limit, &binary, "daemon", "--config-file", file];
        command.extend(flags);
        refused(&host.exec(&command)?)
    };
    let printed = with(&file, &["--data-root", "/var/lib/two", "--label", "c=d"])?;
    let expected = format!(
        "unable to configure the daemon with file {file}: the following directives are specified both as a flag and in \
         the configuration file: data-root: (from flag: /var/lib/two, from file: /var/lib/one), \
         labels: (from flag: [c=d], from file: [a=b])"
    );
    ensure!(printed.contains(&expected), "{printed}");
    for (text, words) in [
        (
            r#"{"storage-driver": "zfs"}"#,
            "storage-driver 'zfs' is not built",
        ),
        (r#"{"labels": ["#, "EOF while parsing"),
        (r#"{"labels": 7}"#, "labels must be a list"),
        (
            r#"{"selinux-enabled": true}"#,
            "not built yet: selinux-enabled",
        ),
        (r#"{"hosts": ["tcp://0.0.0.0:2375"]}"#, "--tls=false"),
        (
            r#"{"data-root": "here"}"#,
            "data-root must be an absolute path",
        ),
        (
            r#"{"log-level": "loud"}"#,
            "log-level 'loud' is not one of trace, debug",
        ),
    ] {
        let printed = with(&second.write(text)?, &[])?;
        ensure!(printed.contains(words), "no {words:?} in: {printed}");
        ensure!(printed.contains(&file), "{file} is not named: {printed}");
    }
    let missing = second.text("missing.json");
    let printed = with(&missing, &[])?;
    ensure!(
        printed.contains(&missing) && printed.contains("No such file or directory"),
        "{printed}"
    );
    Ok(())
}

/// The output of a daemon that refused to start.
fn refused(output: &Output) -> Result<String> {
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    let status = output.status.code();
    ensure!(status == Some(1), "{}: {printed}", output.status);
    Ok(printed)
}
