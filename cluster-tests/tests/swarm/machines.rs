//! `starling machine` against a real sshd on bare hosts. The operator works on the host w1.

mod applications;
mod first_application;
mod one_command;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{
    Background, Cluster, Daemon, Host, Story, built_binary, eventually, rootfs_tar,
};
use serde_json::Value;
use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use test_support::{DEADLINE, not_checked};

const SSHD: &str = "/usr/sbin/sshd";
const PREPARE: &str = include_str!("machines/host.sh");
const SHOP: &str = "
services:
  web:
    build: .
    init: true
    command: sleep 1000000
    deploy: {mode: global, update_config: {monitor: 200ms}}
  db:
    build: .
    init: true
    command: sleep 1000000
    volumes: [data:/data]
    deploy: {placement: {constraints: [node.hostname == m2]}, update_config: {monitor: 200ms}}
volumes:
  data:
";

/// The operator's shell.
struct Operator<'a>(&'a Cluster);

impl Operator<'_> {
    fn script(&self, script: &str) -> String {
        let dir = self.0.dir().display();
        let clean = "unset DOCKER_HOST DOCKER_CONFIG DOCKER_CONTEXT SSH_AUTH_SOCK \
                     STARLING_HOST STARLING_CONTEXT MACHINE_STORAGE_PATH MACHINE_DRIVER";
        format!(
            "exec 2>&1; {clean}; export HOME=/run/users/root SHELL=/bin/sh PATH={dir}/bin:$PATH; cd {dir}; {script}"
        )
    }

    /// Checks that the script ends with this code and prints these texts in this order, and returns its output.
    fn ends(&self, code: i32, script: &str, texts: &[&str]) -> Result<String> {
        self.ends_within(DEADLINE, code, script, texts)
    }

    fn ends_within(
        &self,
        limit: Duration,
        code: i32,
        script: &str,
        texts: &[&str],
    ) -> Result<String> {
        let (limit, whole) = (limit.as_secs().to_string(), self.script(script));
        let output = self
            .0
            .host("w1")
            .exec(&["timeout", "-sKILL", &limit, "sh", "-ec", &whole])?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        let rest = texts
            .iter()
            .try_fold(said.as_str(), |rest, text| Some(rest.split_once(text)?.1));
        ensure!(
            output.status.code() == Some(code) && rest.is_some(),
            "{script}\nshould end with {code} and say {texts:?}, but ended with {}:\n{said}",
            output.status
        );
        Ok(said)
    }

    fn says(&self, script: &str, texts: &[&str]) -> Result<String> {
        self.ends(0, script, texts)
    }

    fn soon(&self, script: &str, texts: &[&str]) -> Result<String> {
        eventually(script, DEADLINE, || self.says(script, texts))
    }

    /// Makes ssh use the key without a flag.
    fn installs_key(&self) -> Result<()> {
        let copy = "tr -d '\\r' <key >$HOME/.ssh/id_ed25519; chmod 600 $HOME/.ssh/id_ed25519";
        self.says(copy, &[]).map(drop)
    }

    /// Creates the bucket `backups` in the SeaweedFS on the operator's host.
    fn creates_bucket(&self, weed: &str) -> Result<()> {
        let create = format!(
            "printf 's3.bucket.create -name backups\\ns3.bucket.list\\n' | timeout 10 {weed} -logtostderr shell -master={address}:9333 && bash -c ': </dev/tcp/{address}/8333'",
            address = self.0.host("w1").address()
        );
        self.soon(&create, &["backups", "size:"]).map(drop)
    }

    /// Returns the command that creates the machine of a host's name.
    fn create(&self, name: &str, flags: &str) -> String {
        let host = self.0.host(name);
        let (address, cgroup) = (host.address(), host.cgroup());
        format!(
            "starling machine create --driver generic --generic-ip-address {address} --generic-ssh-key key \
             --engine-opt cgroup-parent={cgroup} {flags} {name}"
        )
    }
}

fn on(host: &Host, script: &str) -> Result<String> {
    let output = host.exec(&["sh", "-ec", script])?;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Writes the operator's files, and starts an sshd on each of the other hosts.
fn prepare(cluster: &Cluster) -> Result<Vec<Background>> {
    write_files(cluster)?;
    for host in cluster.hosts() {
        // In memory, the upload of the binary costs less.
        make_bare(cluster, host, Path::new("/run/layers"))?;
    }
    cluster.managers().map(serve_ssh).collect()
}

fn write_files(cluster: &Cluster) -> Result<()> {
    // Without its symbols, the binary is uploaded in half the time.
    let files = r#"mkdir bin shop; strip -o bin/starling "$0"; ln -s starling bin/docker-machine
        ssh-keygen -q -t ed25519 -N '' -f key; sed -i 's/$/\r/' key"#;
    let mut shell = Command::new("sh");
    shell
        .args(["-ec", files])
        .arg(Daemon::starling()?.binary()?);
    ensure!(
        shell.current_dir(cluster.dir()).status()?.success(),
        "{files}"
    );
    fs::write(cluster.dir().join("shop/root.tar"), rootfs_tar()?)?;
    Ok(())
}

/// Gives the host files of its own, in `layers`. If that is on its disk, a call after a reboot brings them back.
fn make_bare(cluster: &Cluster, host: &Host, layers: &Path) -> Result<()> {
    let key = fs::read_to_string(cluster.dir().join("key.pub"))?;
    let [dir, layers] = [host.dir(), layers].map(|it| it.display().to_string());
    let address = host.address().to_string();
    let output = host.exec(&[
        "sh",
        "-c",
        PREPARE,
        "sh",
        &dir,
        &address,
        key.trim(),
        &layers,
    ])?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

fn serve_ssh(host: &Host) -> Result<Background> {
    let sshd = host.run("sshd", &[SSHD, "-D", "-e", "-f", "/run/sshd/config"])?;
    eventually("sshd listens", DEADLINE, || {
        let connected = host.in_network(|| Ok(TcpStream::connect((host.address(), 22))?));
        connected.with_context(|| sshd.output())
    })?;
    Ok(sshd)
}

/// Keeps the containers of a host's daemon in the host's cgroup, for a command that gives all hosts the same flags.
fn configure(host: &Host, mut settings: Value) -> Result<()> {
    settings["cgroup-parent"] = host.cgroup().into();
    on(
        host,
        &format!("mkdir -p /etc/starling; echo '{settings}' >/etc/starling/daemon.json"),
    )
    .map(drop)
}

#[test]
fn three_bare_hosts_run_an_application() -> Result<()> {
    if !Path::new(SSHD).exists() || !Path::new("/usr/bin/sudo").exists() {
        not_checked(
            "sshd",
            "machines need sshd and sudo: apt-get install openssh-server sudo",
        );
        return Ok(());
    }
    let story = Story::begin("machines");
    let cluster = Cluster::builder()
        .managers(3)
        .workers(1)
        .program(["sleep", "infinity"])
        .start()?;
    let _servers = story.step("bare hosts", || prepare(&cluster))?;
    let operator = &Operator(&cluster);
    story.step("create", || create(operator))?;
    story.step("stack deploy --build", || deploy(operator))?;
    story.step("clients", || clients(operator))?;
    story.step("upgrade", || upgrade(operator))?;
    story.step("rm", || remove(operator))?;
    cluster.take_down()
}

fn create(operator: &Operator<'_>) -> Result<()> {
    if cfg!(target_arch = "x86_64") {
        let bare = "PATH=$PWD/bin starling machine create -d qemu --qemu-image none vm";
        operator.ends(3, bare, &["install the package qemu-system-x86"])?;
        operator.ends(1, "starling machine status vm", &["does not exist"])?;
    }
    let denied = operator.create("m1", "--generic-ssh-user stranger");
    operator.ends(3, &denied, &["pre-create check", "Permission denied"])?;
    let first = operator.create("m1", "--swarm-init --engine-label rack=7");
    operator.says(
        &first,
        &["Uploading", "no systemd", "Initializing", "up and running"],
    )?;

    let volumes = on(operator.0.host("m1"), "realpath /var/lib/docker/volumes")?;
    assert_eq!(volumes, "/var/lib/starling/volumes");

    let moved = operator.create("m1", "--swarm-init --engine-opt data-root=/var/lib/other");
    operator.ends(1, &moved, &["would lose its data root"])?;

    let second = operator.create(
        "m2",
        "--generic-ssh-user ops --swarm-join m1 --role manager",
    );
    let killed = format!(
        "mkfifo said; setsid {second} >said & grep -q Uploading said; kill -9 -$! || true; wait"
    );
    operator.says(&killed, &[])?;
    operator.says(&second, &["up and running"])?;
    create_with_the_client_alone(operator)?;
    let nodes = "starling --context m3 node ls --format '{{.Hostname}} {{.Status}}'";
    operator.soon(nodes, &["m1 Ready", "m2 Ready", "m3 Ready"])?;
    Ok(())
}

fn create_with_the_client_alone(operator: &Operator<'_>) -> Result<()> {
    let (version, architecture) = (env!("CARGO_PKG_VERSION"), std::env::consts::ARCH);
    let name = format!("starling-{version}-linux-{architecture}");
    let files = format!(
        "mkdir -p client release {name}/usr/bin; ln -s {} client/starling; ln bin/starling {name}/usr/bin
        tar -c {name} | gzip -1 >release/{name}.tar.gz; echo '00  {name}.tar.gz' >release/SHA256SUMS",
        built_binary("starling-client")?.display()
    );
    operator.says(&files, &[])?;
    let create = |flags| format!("client/{}", operator.create("m3", flags));
    operator.ends(3, &create(""), &["only the client", "--archive"])?;
    let create = create("--archive release --swarm-join m1 --role manager");
    operator.ends(3, &create, &["does not match its checksum"])?;
    on(
        operator.0.host("m3"),
        "! ls -A /usr/bin /etc | grep starling",
    )?;
    operator.says("cd release; sha256sum *.tar.gz >SHA256SUMS", &[])?;
    operator.says(&create, &["Uploading", "as a manager"])?;
    let upgrade = "client/starling machine upgrade --archive release/*.tar.gz m1 m3";
    operator.says(upgrade, &["(m1) Already at", "(m3) Already at"])?;
    Ok(())
}

fn deploy(operator: &Operator<'_>) -> Result<()> {
    let shop = operator.0.dir().join("shop");
    fs::write(shop.join("Dockerfile"), "FROM scratch\nADD root.tar /\n")?;
    fs::write(shop.join("compose.yaml"), SHOP)?;
    operator.says(
        "cd shop; starling --context m1 stack deploy --build shop",
        &[],
    )?;
    let tasks = "starling --context m1 stack ps shop -f desired-state=running --format '{{.Node}} {{.CurrentState}}' | sort";
    operator.soon(
        tasks,
        &["m1 Running", "m2 Running", "m2 Running", "m3 Running"],
    )?;
    Ok(())
}

fn clients(operator: &Operator<'_>) -> Result<()> {
    let m2 = operator.0.host("m2").address();
    let info = "docker info --format '{{.Name}} {{.Swarm.Managers}} {{.Labels}}'";
    let list = "docker-machine ls -f '{{.Name}} {{.Active}} {{.State}} {{.Swarm}}'";
    let listed = ["m1 3 [rack=7]", "m1 * Running m1 (manager)", "m2 - Running"];
    operator.soon(
        &format!("eval \"$(starling machine env m1)\"; {info}; {list}"),
        &listed,
    )?;
    operator.says(
        "for verb in ip url status 'inspect -f {{.Driver.SSHUser}}'; do docker-machine $verb m2; done",
        &[&format!("{m2}\nssh://ops@{m2}\nRunning\nops\n")],
    )?;
    let copy = "echo hello >note; docker-machine scp note m1:copy; docker-machine ssh m1 'cat copy; exit 7'";
    operator.ends(7, copy, &["hello"])?;
    // Another host's key under the address of m2.
    let changed = format!(
        "known=$HOME/.ssh/known_hosts; cp $known known; echo {m2} $(cat key.pub) >$known; docker-machine status m2; cp known $known"
    );
    operator.says(&changed, &["SSH key has changed", "Error"])?;
    Ok(())
}

fn upgrade(operator: &Operator<'_>) -> Result<()> {
    let cluster = operator.0;
    let pids = || -> Result<Vec<String>> {
        cluster
            .managers()
            .map(|host| on(host, "cat /run/starling.pid"))
            .collect()
    };
    operator.soon("starling --context m1 node demote m3", &[])?;
    operator.soon("starling machine ls --filter name=m3", &["(worker)"])?;
    // The daemon of m2 would not start again.
    on(cluster.host("m2"), "echo broken >/etc/starling/daemon.json")?;
    let before = pids()?;
    operator.ends(
        1,
        "cp bin/starling next; echo >>next; starling machine upgrade --binary next m3 m1 m2",
        &[
            "(m1) Upgraded",
            "stopped at m2",
            "daemon.json",
            "Not upgraded: m3",
        ],
    )?;
    let after = pids()?;
    ensure!(
        before[0] != after[0] && before[1..] == after[1..],
        "{before:?} {after:?}"
    );
    on(cluster.host("m2"), "rm /etc/starling/daemon.json").map(drop)
}

fn remove(operator: &Operator<'_>) -> Result<()> {
    let m2 = operator.0.host("m2");
    on(
        m2,
        "tar -cf - -C /etc passwd | starling -H /run/starling.sock volume import old -",
    )?;
    on(m2, "starling -H /run/starling.sock volume release old")?;
    eventually("the released copy is known", DEADLINE, || {
        let table = on(m2, "starling -H /run/starling.sock volume ls")?;
        ensure!(table.contains("released on m2"), "{table}");
        Ok(())
    })?;
    operator.ends(
        1,
        "echo n | starling machine rm m2",
        &[
            "volume shop_data of service shop_db",
            "the released copy old is on it",
            "About to remove m2",
            "Nothing was removed",
        ],
    )?;
    operator.says(
        "starling context use m2 && starling machine rm -y m2",
        &[
            "drained",
            "demoted",
            "Leaving",
            "m2 was the current context",
            "Successfully removed m2",
        ],
    )?;
    eventually("m2 has no containers", DEADLINE, || {
        let left = on(
            operator.0.host("m2"),
            "starling -H /run/starling.sock ps -q",
        )?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    })?;
    let rest =
        "echo $(starling --context m1 node ls --format {{.Hostname}}) / $(starling context ls -q)";
    operator.soon(rest, &["m1 m3 / default m1 m3\n"])?;
    operator.ends(1, "starling machine rm -y m1", &["still has the node m3"])?;
    on(operator.0.host("m3"), "kill -9 $(cat /run/starling.pid)")?;
    operator.ends(
        1,
        "starling machine upgrade m1 m3",
        &["Nothing was upgraded, because m3 is not healthy"],
    )?;
    operator.says(
        "starling machine rm -f m3",
        &["its node is removed", "Successfully removed m3"],
    )?;
    Ok(())
}
