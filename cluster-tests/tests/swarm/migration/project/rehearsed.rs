//! `migrate --check` and `--deploy` over a real sshd, and the return to Docker, as the guides show them.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::{Page, Reader};
use cluster_tests::hosts::registries::{REGISTRY, registry, sh};
use cluster_tests::hosts::{Api, Background, Cluster, Host, Story, eventually, rootfs_tar};
use serde_json::json;
use test_support::DEADLINE;

use super::{docker, dockerd, has_all, socket};

const SSHD: &str = "/usr/sbin/sshd";
/// The parent of the project on the old host. Compose's labels separate paths with commas.
const PARENT: &str = "srv,1";

/// `db` saves at its shutdown, as Redis does. `web` starts as root, and serves as another user.
const SHOP: &str = r#"
services:
  db:
    image: $REGISTRY/db:1
    user: "999:999"
    command: [sh, -c, 'trap "sleep 1; cp /tmp/memory /data/dump; exit" TERM; echo >/tmp/memory; sleep 1d & wait']
    volumes: ["./data:/data"]
  web:
    build: .
    command: [sh, -c, '. /app.conf; exec httpd -f -u 33:33 -h /uploads -p $$PORT']
    environment: {MODE: "${MODE:-test}"}
    healthcheck: {test: "test ! -e /tmp/sick", interval: 1s, retries: 1}
    stop_signal: SIGKILL
    volumes: ["./app.conf:/app.conf"]
"#;
const OVERRIDE: &str = "{services: {web: {volumes: ['uploads:/uploads']}}, volumes: {uploads: {}}}";

struct Move<'a> {
    old: &'a Host,
    reader: Reader<'a>,
    sshd: Background,
    plugins: String,
}

#[test]
fn a_project_is_rehearsed_deployed_and_returned() -> Result<()> {
    let [packages, plugins] = ["STARLING_DOCKERD", "STARLING_DOCKER_PLUGINS"].map(std::env::var);
    let (Ok(packages), Ok(plugins), true) = (packages, plugins, Path::new(SSHD).exists()) else {
        test_support::not_checked(
            "dockerd",
            "migrate --deploy: set STARLING_DOCKERD and STARLING_DOCKER_PLUGINS, and install openssh-server",
        );
        return Ok(());
    };
    let story = Story::begin("a project moves with a rehearsal, and returns");
    let cluster = Cluster::builder().managers(3).workers(1).without_swarm();
    let cluster = cluster.without_image().ask_registries().start()?;
    let (m1, old) = (cluster.host("m1"), cluster.host("w1"));
    let dockerd = dockerd(old, packages.as_ref())?;
    let registries = registries(&cluster)?;
    let init = format!("swarm init --advertise-addr {}", m1.address());
    m1.cli_words(&init, &[])?;
    let token = m1.cli_words("swarm join-token -q manager", &[])?;
    for host in cluster.managers().skip(1) {
        let join = format!("swarm join --token {token} {}:2377", m1.address());
        host.cli_words(&join, &[])?;
    }
    let mut reader = Reader::without_image(&cluster)?;
    reader.stand_in("/srv/", format!("{}/{PARENT}/", old.dir().display()));
    reader.stand_in("on old", "on w1");
    let sshd = sshd(old, &reader, &plugins)?;
    let mut it = Move {
        old,
        reader,
        sshd,
        plugins,
    };
    story.step("Docker runs the project", || it.run_project())?;
    story.step("the check names what would fail", || it.refuse())?;
    story.step("root cannot read all of a share", || it.squash())?;
    let guide = Page::read("docs/guides/one-server-to-three.md")?;
    it.reader.follows(&guide, "Check")?;
    story.step("Ctrl-C during the stop", || it.interrupt())?;
    let flags = story.step("no port opens", || it.fall_back())?;
    (it.reader).stand_in("--deploy ", format!("--deploy {flags} "));
    story.step("the move", || it.deploy(&guide, m1))?;
    // The test `machines::one_command` runs these.
    guide.examples("Make a swarm")?;
    guide.finish()?;
    story.step("the return to Docker", || it.go_back())?;
    drop((it, dockerd, registries));
    cluster.take_down()
}

/// Each manager has a registry of its own under one name, which alone has the database's image.
fn registries(cluster: &Cluster) -> Result<Vec<Background>> {
    fs::write(cluster.dir().join("rootfs.tar"), rootfs_tar()?)?;
    let save = "starling import ../rootfs.tar $R/db:1; starling save -o ../db.tar $R/db:1";
    sh(cluster.host("m1"), save)?;
    cluster.managers().map(registry_with_db).collect()
}

fn registry_with_db(host: &Host) -> Result<Background> {
    let own = registry(host, REGISTRY, json!({}))?;
    let push = "starling load -i ../db.tar; starling push $R/db:1; starling rmi $R/db:1";
    sh(host, push).map(|_| own)
}

/// Its login script prints, and Docker's usual socket is that of the test.
fn sshd(old: &Host, reader: &Reader, plugins: &str) -> Result<Background> {
    let (dir, home, socket) = (old.dir(), reader.dir(), socket(old));
    let (dir, home, socket) = (dir.display(), home.display(), socket.display());
    let address = old.address();
    sh(
        old,
        &format!(
            r#"mkdir -p /run/sshd; ssh-keygen -q -t ed25519 -N '' -f key
            cat >login <<'END'
export PATH={plugins}:/usr/local/bin:/usr/bin:/bin DOCKER_HOST=unix://{socket}
case $SSH_ORIGINAL_COMMAND in *dial-stdio) echo Welcome;; esac
eval "$(echo "$SSH_ORIGINAL_COMMAND" | sed 's|/var/run/docker.sock|{socket}|; s|docker compose|docker-compose|')"
END
            printf '%s\n' 'HostKey {dir}/key' 'AuthorizedKeysFile {dir}/key.pub' 'StrictModes no' 'PidFile none' \
                'ListenAddress {address}' 'ForceCommand sh {dir}/login' >sshd.conf
            printf '%s\n' 'HostName {address}' 'IdentityFile {dir}/key' 'StrictHostKeyChecking no' \
                'UserKnownHostsFile /dev/null' 'LogLevel error' >ssh.conf
            printf '#!/bin/sh\nexec /usr/bin/ssh -F {dir}/ssh.conf "$@"\n' >{home}/.bin/ssh; chmod +x {home}/.bin/ssh"#
        ),
    )?;
    let config = format!("{dir}/sshd.conf");
    let sshd = old.run("sshd", &[SSHD, "-D", "-e", "-f", &config])?;
    eventually("sshd answers", DEADLINE, || reader.sh("ssh old true"))?;
    Ok(sshd)
}

impl Move<'_> {
    /// Runs a script in the project's directory.
    fn docker(&self, script: &str) -> Result<String> {
        let start = format!("mkdir -p {PARENT}/shop; cd {PARENT}/shop");
        let plugins = &self.plugins;
        docker(
            self.old,
            &format!("PATH={plugins}:$PATH; {start}\n{script}"),
        )
    }

    fn ensure_running(&self, count: usize) -> Result<()> {
        let running = self.docker("docker ps")?;
        ensure!(running.lines().count() == count + 1, "{running}");
        Ok(())
    }

    fn migrate(&self, flags: &str, code: i32, phrases: &[&str]) -> Result<String> {
        let line = format!("starling migrate --from ssh://old {flags} shop");
        let printed = self
            .reader
            .sh(&format!("{line} && echo code 0 || echo code $?"))?;
        has_all(&printed, phrases)?;
        has_all(&printed, &[&format!("code {code}\n")])?;
        Ok(printed)
    }

    fn run_project(&self) -> Result<()> {
        eventually("dockerd answers", DEADLINE, || {
            Api::new(&socket(self.old)).get("/version")
        })?;
        let (checkout, image) = (self.reader.dir(), self.old.dir().join("../rootfs.tar"));
        fs::write(checkout.join("compose.yaml"), SHOP)?;
        fs::write(checkout.join("compose.override.yaml"), OVERRIDE)?;
        let (checkout, image) = (checkout.display(), image.display());
        self.reader.sh(&format!(
            "echo REGISTRY={REGISTRY} >.env; echo PORT=8000 >app.conf; chmod 600 app.conf
            mkdir backups; echo the-passphrase-of-the-shop | starling backup set $PWD/backups --passphrase-file -"
        ))?;
        let _own = registry_with_db(self.old)?;
        self.docker(&format!(
            "(cd {checkout}; tar -c .env app.conf compose*) | tar -x; chown 33 app.conf
            install -d -o 999 -g 999 -m 750 data data/empty; chmod 751 data; echo begin >data/sparse; truncate -s 9M data/sparse; echo end >>data/sparse
            docker pull -q $R/db:1; docker import -c 'VOLUME /cache' {image} shop-web
            MODE=live docker-compose up -d --no-build; docker exec shop-web-1 sh -c 'echo old | tee /uploads/first /cache/gone'"
        ))
        .map(drop)
    }

    fn refuse(&self) -> Result<()> {
        self.docker("docker exec shop-web-1 touch /tmp/sick")?;
        eventually("web is unhealthy", DEADLINE, || {
            has_all(&self.docker("docker ps")?, &["unhealthy"])
        })?;
        let problems = [
            "Problems:",
            "its variable MODE would have another value",
            "container shop-web-1 is unhealthy",
            "/app.conf would belong to root",
            "its data at /uploads goes into volume shop_uploads",
        ];
        let printed = self.migrate("--deploy -c compose.yaml", 1, &problems)?;
        ensure!(!printed.contains("live"), "a value is shown: {printed}");
        let elsewhere = "mkdir empty; cd empty; starling migrate --from ssh://old --check shop
            ! starling migrate --from ssh://old --deploy shop";
        let phrases = [
            "it was not rehearsed",
            "is unhealthy",
            "nothing prevents the migration",
        ];
        has_all(&self.reader.sh(elsewhere)?, &phrases)?;
        self.reader
            .sh("rm .env; starling stack env set shop MODE=live; chmod 644 app.conf")?;
        self.docker("docker exec shop-web-1 rm /tmp/sick")?;
        eventually("web is healthy", DEADLINE, || {
            has_all(&self.docker("docker ps")?, &["(healthy)"])
        })
    }

    /// An overlay has the rights of who has mounted it, as a share with `root_squash` has those of nobody.
    fn squash(&self) -> Result<()> {
        let enter = "nsenter -t $(cat /var/run/docker.pid) -m";
        let mount = |change: &str| {
            self.docker(&format!(
                "mkdir -p ../a ../b; cd ..; {change}; {enter} setpriv --bounding-set -dac_override,-dac_read_search \
                    sh -c \"cd $PWD; mount -t overlay -o lowerdir=a:b share shop/data/empty\""
            ))
        };
        let unmount = format!("{enter} umount $PWD/data/empty");
        mount("install -d -o 999 -g 999 -m 750 a/private; echo >a/private/key")?;
        self.migrate(
            "",
            1,
            &["cannot list ./empty/private of", "nothing was changed"],
        )?;
        self.docker(&unmount)?;
        // Now it looks empty, as each closed directory does from Docker 24 on.
        mount("chmod 744 a/private")?;
        self.migrate("--check", 3, &["cannot list ./empty/private of"])?;
        self.docker(&unmount)?;
        mount("chmod 755 a/private; chown 999 a/private/key; chmod 600 a/private/key")?;
        self.migrate("--check", 3, &["cannot read ./empty/private/key of"])?;
        self.docker(&unmount)?;
        self.ensure_running(2)
    }

    /// A terminal sends the signal to `ssh` too.
    fn interrupt(&self) -> Result<()> {
        let printed = self.reader.sh(
            "env --default-signal=INT setsid starling migrate --from ssh://old --deploy shop >out 2>&1 &
            until grep -q 'shop: stopping' out || ! kill -0 $!; do sleep .1; done
            sleep .3; kill -INT -$! || true; wait $! || echo code $?; cat out; starling image ls",
        )?;
        let phrases = ["code 130", "Interrupted. The project was started again"];
        has_all(&printed, &phrases)?;
        let images = printed
            .split_once("REPOSITORY")
            .or(printed.split_once("IMAGE"));
        has_all(images.context("no images")?.1, &["/db"])?;
        self.ensure_running(2)
    }

    /// Returns the flags that the next run needs.
    fn fall_back(&self) -> Result<String> {
        self.reader.sh("echo PORT=8001 >app.conf")?;
        let refusal = "the checkout has other content for /app.conf";
        self.migrate("--deploy", 1, &[refusal, "--accept web:/app.conf"])?;
        let phrases = [
            "service shop_web: ",
            "so it was stopped, and keeps its volumes. The project was started again",
        ];
        let flags =
            "--deploy --accept web:/app.conf --timeout 6s --https web=shop.example.com:8000";
        let printed = self.migrate(flags, 1, &phrases)?;
        self.ensure_running(2)?;
        let left = self
            .reader
            .sh("starling ps -q; test -n \"$(starling volume ls -q)\"")?;
        ensure!(left.is_empty(), "{left}");
        self.reader
            .sh("echo PORT=8000 >app.conf; starling stack rm --detach=false shop")?;
        let flags = (printed.lines()).find_map(|it| it.split_once("repeat the command with "));
        Ok(flags.context("no advice")?.1.to_owned())
    }

    fn deploy(&self, guide: &Page, m1: &Host) -> Result<()> {
        let logins = || self.sshd.output().matches("Accepted publickey").count();
        let before = logins();
        self.reader.follows(guide, "Move")?;
        ensure!(logins() == before + 1, "{}", self.sshd.output());
        self.ensure_running(0)?;
        let page = "starling service exec shop_web wget -qO- http://127.0.0.1:8000/first";
        has_all(&self.reader.sh(page)?, &["old"])?;
        let original = self.old.dir().join(PARENT).join("shop/data/sparse");
        let blocks = sh(
            m1,
            &format!(
                "cd data/volumes/shop_dir.data/_data; cmp sparse {}; du -k sparse | cut -f1",
                original.display()
            ),
        )?;
        ensure!(blocks.parse::<u32>()? < 200, "{blocks} kB");
        // Visitors may have written by now.
        self.reader.sh("starling service stop shop_web")?;
        let phrases = ["shop_web: it is stopped", "the project stays stopped"];
        self.migrate("--timeout 1s --https web=a.example --deploy", 1, &phrases)?;
        self.ensure_running(0)?;
        self.reader.sh("starling service start shop_web").map(drop)
    }

    fn go_back(&mut self) -> Result<()> {
        self.reader.sh(
            "starling service exec shop_db sh -c 'echo saved >/tmp/memory'
            starling service exec shop_web sh -c 'echo new >/uploads/first; mv /cache/gone /cache/moved'",
        )?;
        let mounts = ["/usr", "/lib", "/lib64"].into_iter();
        let mounts = mounts.filter(|it| Path::new(it).exists());
        let mounts = String::from_iter(mounts.map(|it| format!("-v {it}:{it}:ro ")));
        // GNU tar comes from the machine.
        (self.reader).stand_in(
            "debian:13",
            format!("--network none {mounts}{REGISTRY}/db:1"),
        );
        let page = Page::read("docs/guides/migrating.md")?.starting_at("Return to Docker")?;
        self.reader.follows(&page, "Return a Compose project")?;
        page.finish()?;
        let read = self.docker(
            "docker exec shop-db-1 sh -c 'cat /data/dump; stat -c %u:%a /data; tail -c4 /data/sparse'
            docker exec shop-web-1 sh -c 'cat /uploads/first; ls /cache'
            tar -xOf ../../docker/volumes/shop-replaced/_data/shop_uploads.*.tar ./first",
        )?;
        ensure!(read == "saved\n999:751\nend\nnew\nmoved\nold", "{read}");
        Ok(())
    }
}
