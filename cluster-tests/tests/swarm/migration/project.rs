//! A Compose project goes from a host without a swarm to a swarm, with a copy and a deploy of its own. Needs root.

mod month;
mod rehearsed;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::registries::{REGISTRY, registry, sh};
use cluster_tests::hosts::{Api, Background, Cluster, Host, IMAGE, Story, eventually, rootfs_tar};
use cluster_tests::moves::programs;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use test_support::DEADLINE;

use super::{ROWS, docker, dockerd, has_all, socket};

/// PostgreSQL's programs come from the machine. `web` has the name of an image that Compose has built, and that image declares
/// `/app/cache`, which hides a part of `./app`.
const SHOP: &str = r#"
services:
  db:
    image: $REGISTRY/postgres:latest
    user: "65534:65534"
    restart: always
    command:
      - sh
      - -ec
      - |
        [ -d /data/pg ] || { $BIN/initdb -A trust -U postgres --no-locale --no-sync --wal-segsize=1 /data/pg
          echo 'host all all all trust' >/data/pg/pg_hba.conf; }
        exec $BIN/postgres -D /data/pg -k '' -h '*' -c jit=off -c fsync=off -c min_wal_size=2MB -c max_wal_size=4MB -c dynamic_shared_memory_type=mmap
    stop_signal: SIGINT
    volumes: ["./data:/data", "/usr:/usr:ro", "/lib:/lib:ro", "$LOADER:$LOADER:ro", "/etc/passwd:/etc/passwd:ro"]
  web:
    build: .
    command: [httpd, -f, -p, "8000"]
    stop_signal: SIGKILL
    depends_on: [db]
    volumes: ["uploads:/uploads", "./app:/app", "./app/static:/static:ro", "../shared:/shared", "./app.conf:/app.conf"]
  nightly: {image: shop-web, profiles: [jobs]}
volumes: {uploads: {}}
"#;

/// The volumes of that project, and where their files are on its host.
const VOLUMES: [(&str, &str); 5] = [
    ("shop_dir.app", "shop/app"),
    ("shop_dir.data", "shop/data"),
    ("shop_dir.shared..*", "shared"),
    ("shop_uploads", "docker/volumes/shop_uploads/_data"),
    (
        "shop_web.at.app.cache",
        "docker/volumes/$(ls docker/volumes | grep '^.\\{64\\}$')/_data",
    ),
];
/// Lists the working directory's files, with their kinds, owners, modes, links, times and content.
const LISTING: &str = "find . -printf '%p %y %U:%G %m %n %l\\n' -type f -printf '%p %Ts\\n' -exec sha256sum {} + | sort";
/// The attribute `security.capability` with `CAP_NET_RAW`.
const CAPABILITY: &str = "0100000200200000000000000000000000000000";

/// m1 and w1 are the swarm, and w2 is the old server.
struct Shop {
    cluster: Cluster,
    /// The directory of PostgreSQL's programs.
    bin: PathBuf,
    /// The directory of Docker's Compose.
    plugins: String,
}

#[test]
fn a_compose_project_leaves_docker_with_its_data() -> Result<()> {
    let [packages, plugins] = ["STARLING_DOCKERD", "STARLING_DOCKER_PLUGINS"].map(std::env::var);
    let (Ok(packages), Ok(plugins), Some(bin)) = (packages, plugins, programs()) else {
        test_support::not_checked(
            "dockerd",
            "the migration of a Compose project: set STARLING_DOCKERD and STARLING_DOCKER_PLUGINS, and install postgresql",
        );
        return Ok(());
    };
    let story = Story::begin("a Compose project moves from Docker to a swarm");
    let cluster = Cluster::builder()
        .workers(2)
        .without_swarm()
        .without_image();
    let cluster = cluster.ask_registries().start()?;
    let it = Shop {
        cluster,
        bin,
        plugins,
    };
    let dockerd = dockerd(it.old(), packages.as_ref())?;
    form_swarm(&it.cluster)?;
    let registry = registry(it.m1(), REGISTRY, json!({}))?;
    let rows = story.step("Docker runs the project", || it.run_project())?;
    let mut reader = Reader::without_image(&it.cluster)?;
    reader.stand_in("ssh://old", it.address());
    reader.stand_in("/srv", it.old().dir().display());
    reader.stand_in("on old", "on w2");
    story.step("the check changes nothing", || it.check(&reader))?;
    story.step("refusals leave the project running", || it.refuse())?;
    story.step("a writer during the copy", || it.disturb())?;
    story.step("an interrupted copy", || it.interrupt())?;
    story.step(
        "the next run completes it, and a third has nothing to do",
        || it.complete(),
    )?;
    story.step("Docker runs it again, and the copies are replaced", || {
        it.go_back(&rows)?;
        it.query(&it.exec("db"), "delete from orders where id > 4000")?;
        it.docker("docker exec shop-web-1 sh -c 'echo new >/uploads/second'")?;
        it.migrate("shop", 0, &["run 'starling stack deploy --protect shop'"])?;
        it.has_equal_files()
    })?;
    story.step("a stack finds the data", || it.deploy(&reader))?;
    story.step("no later run replaces what the stack has written", || {
        it.repeat()
    })?;
    drop((dockerd, registry));
    it.cluster.take_down()
}

/// Leaves w2 out.
fn form_swarm(cluster: &Cluster) -> Result<()> {
    let (m1, w1) = (cluster.host("m1"), cluster.host("w1"));
    m1.cli_words(
        &format!("swarm init --advertise-addr {}", m1.address()),
        &[],
    )?;
    let token = m1.cli_words("swarm join-token -q worker", &[])?;
    w1.cli_words(
        &format!("swarm join --token {token} {}:2377", m1.address()),
        &[],
    )?;
    eventually("w1 is ready", DEADLINE, || {
        let node = m1.api().get("/nodes/w1")?;
        ensure!(node["Status"]["State"] == "ready", "{node}");
        Ok(())
    })
}

/// Runs `migrate` on m1, and checks its exit code and its output.
fn migrate(cluster: &Cluster, line: &str, code: i32, phrases: &[&str]) -> Result<String> {
    let args = Vec::from_iter(["migrate"].into_iter().chain(line.split_whitespace()));
    let output = cluster.host("m1").try_cli(&args)?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(
        output.status.code() == Some(code),
        "{line}: {}:\n{text}",
        output.status
    );
    has_all(&text, phrases)?;
    Ok(text)
}

/// The claims, as `VOLUME@HOST`.
fn claims(cluster: &Cluster) -> Result<Vec<String>> {
    let volumes = cluster.host("m1").api().get("/volumes?claims=1")?;
    let claims = volumes["Starling"]["Claims"]
        .as_array()
        .context("no claims")?;
    let shown = |it: &Value| format!("{}@{}", it["Volume"], it["Host"]).replace('"', "");
    Ok(claims.iter().map(shown).collect())
}

fn ensure_equal(ours: (&Host, &str), theirs: (&Host, &str)) -> Result<()> {
    let [ours, theirs] =
        [ours, theirs].map(|(host, path)| sh(host, &format!("cd {path}; {LISTING}")));
    let (ours, theirs) = (ours?, theirs?);
    ensure!(
        ours == theirs && ours.lines().count() > 1,
        "{ours}\ndiffers from\n{theirs}"
    );
    Ok(())
}

/// A file's extended attribute, in hex. With a `value`, sets it first.
fn attribute(host: &Host, path: &str, name: &str, value: Option<&str>) -> Result<String> {
    let at = format!("'{path}', '{name}'");
    let set = value.map_or(String::new(), |it| {
        format!("os.setxattr({at}, bytes.fromhex('{it}')); ")
    });
    sh(
        host,
        &format!(r#"python3 -c "import os; {set}print(os.getxattr({at}).hex())""#),
    )
}

impl Shop {
    fn m1(&self) -> &Host {
        self.cluster.host("m1")
    }

    fn w1(&self) -> &Host {
        self.cluster.host("w1")
    }

    fn old(&self) -> &Host {
        self.cluster.host("w2")
    }

    fn address(&self) -> String {
        format!("unix://{}", socket(self.old()).display())
    }

    fn docker(&self, script: &str) -> Result<String> {
        docker(
            self.old(),
            &format!("PATH={}:$PATH\n{script}", self.plugins),
        )
    }

    fn migrate(&self, flags: &str, code: i32, phrases: &[&str]) -> Result<String> {
        let line = format!("--from {} {flags}", self.address());
        migrate(&self.cluster, &line, code, phrases)
    }

    /// The start of a command in a container of the old project.
    fn exec(&self, service: &str) -> String {
        format!("docker -H {} exec shop-{service}-1", self.address())
    }

    fn query(&self, exec: &str, sql: &str) -> Result<String> {
        let psql = format!("{}/psql -XtA -h 127.0.0.1 -U postgres", self.bin.display());
        eventually(sql, DEADLINE, || {
            sh(self.m1(), &format!("{exec} {psql} -c '{sql}'"))
        })
    }

    /// Returns the checksum of the rows.
    fn run_project(&self) -> Result<String> {
        let dir = self.old().dir();
        eventually("dockerd answers", DEADLINE, || {
            Api::new(&socket(self.old())).get("/version")
        })?;
        let loader = if Path::new("/lib64").exists() {
            "/lib64"
        } else {
            "/usr/lib"
        };
        let variables = format!(
            "REGISTRY={REGISTRY}\nBIN={}\nLOADER={loader}\n",
            self.bin.display()
        );
        fs::create_dir(dir.join("shop"))?;
        fs::write(dir.join("shop/.env"), variables)?;
        fs::write(dir.join("shop/compose.yaml"), SHOP)?;
        fs::write(dir.join("rootfs.tar"), rootfs_tar()?)?;
        let _own = registry(self.old(), REGISTRY, json!({}))?;
        self.docker(
            "mkdir -p shop/app/static shop/app/cache shared; install -d -o 65534 -g 65534 -m 750 shop/data
            echo hidden >shop/app/cache/hidden; echo logo >shop/app/static/logo; echo a >shared/a; echo a >shop/app.conf
            docker import rootfs.tar $R/postgres:latest; docker push -q $R/postgres:latest
            docker import -c 'VOLUME /app/cache' -c 'LABEL com.docker.compose.project=shop' rootfs.tar shop-web
            cd shop; docker-compose up -d --no-build
            docker exec shop-web-1 sh -ec 'echo kept >/app/cache/session; cd /uploads; echo photo >first; ln first hard; ln -s first soft
                chown 33:44 . first; chmod 2770 .; chmod 640 first; echo >/tmp/scratch; echo 1 >/forgotten.sqlite3'
            touch -d '1 second' app.conf",
        )?;
        attribute(
            self.old(),
            "shop/app/static/logo",
            "security.capability",
            Some(CAPABILITY),
        )?;
        let status = dir.join("shop/data/pg/postmaster.pid");
        eventually("PostgreSQL is ready", DEADLINE, || {
            has_all(&fs::read_to_string(&status)?, &["ready"])
        })?;
        for sql in [
            // The templates would be two thirds of each copy.
            "update pg_database set datistemplate = false",
            "drop database if exists template0",
            "drop database if exists template1",
            "create table if not exists orders as select id, md5(id::text) note from generate_series(1, 5000) id",
        ] {
            self.query(&self.exec("db"), sql)?;
        }
        self.query(&self.exec("db"), ROWS)
    }

    /// Docker's objects, and when its containers have started.
    fn docker_state(&self) -> Result<String> {
        self.docker("docker inspect -f '{{.Name}} {{.State.Status}} {{.State.StartedAt}}' $(docker ps -aq); docker volume ls -q")
    }

    fn running(&self) -> Result<usize> {
        Ok(self.docker("docker ps -q")?.lines().count())
    }

    fn check(&self, reader: &Reader) -> Result<()> {
        let before = self.docker_state()?;
        let printed = reader.sh("! starling migrate --from ssh://old --check shop")?;
        has_all(
            &printed,
            &[
                "file /srv/shop/app.conf: it has changed",
                "would stay behind: the database /forgotten.sqlite3. ",
                "service nightly: it is left out, unless the deploy gets --profile jobs",
            ],
        )?;
        let fetch = printed.lines().find_map(|it| it.split_once("run there: "));
        let fetched = reader.sh(&format!(
            "mkdir checkout; cd checkout; {}; ls -A",
            fetch.context("no command")?.1
        ))?;
        ensure!(fetched == "app.conf\n", "{fetched}");
        ensure!(
            self.docker_state()? == before,
            "Docker has changed: {before}"
        );
        let api = self.m1().api();
        ensure!(api.get("/images/json")? == json!([]) && api.get("/configs")? == json!([]));
        ensure!(api.get("/volumes")?["Volumes"] == json!([]));
        self.migrate("shop", 1, &["--accept web:files", "nothing was changed"])?;
        let bind = self.old().dir().join("shop/app.conf");
        let accepted = format!(
            "--check --accept web:files --accept {} shop",
            bind.display()
        );
        let phrases = [
            "volume shop_dir.app on m1: would be copied from",
            "volume shop_dir.shared..",
            "postgres:latest: would be copied",
        ];
        self.migrate(&accepted, 0, &phrases)?;
        let save = printed.split('`').find(|it| it.contains(" cp -a "));
        let save = save.context("no command")?;
        self.docker(&format!(
            "cd shop; docker stop shop-web-1; (cd app; {save}); touch -d '1 day ago' app.conf
            docker-compose up -d --no-build --no-deps --force-recreate web
            docker exec shop-web-1 grep 1 /app/forgotten.sqlite3"
        ))
        .map(drop)
    }

    fn refuse(&self) -> Result<()> {
        self.docker("docker run -d --name other --network none -v $PWD/shop/app/static:/static $R/postgres sleep infinity")?;
        let before = self.docker_state()?;
        self.migrate("shop", 1, &["container other can write to it"])?;
        self.migrate("--check shop", 3, &["container other can write to it"])?;
        self.migrate(
            "--check --skip shop_dir.app shop",
            0,
            &["shop_dir.app: it is not copied"],
        )?;
        self.migrate(
            "--skip shop_typo shop",
            1,
            &["name a volume that --check lists"],
        )?;
        self.migrate("--start shop", 1, &["omit --start"])?;
        self.migrate("--node w2=w9 shop", 1, &["no node named w9"])?;
        self.migrate("shp", 1, &["it has those of shop"])?;
        ensure!(
            self.docker_state()? == before,
            "Docker has changed: {before}"
        );
        self.docker("docker rm -f other").map(drop)
    }

    /// Returns a suspended run, which has copied the first volume to w1 and a part of the second.
    fn suspended_copy(&self) -> Result<Background> {
        self.w1().slow_down(8)?;
        let (binary, from) = (self.m1().binary()?.display().to_string(), self.address());
        let command = [&binary, "migrate", "--from", &from, "--node=w2=w1", "shop"];
        let run = self.m1().follow("migrate", &command)?;
        eventually("the database is on its way", DEADLINE, || {
            has_all(&run.output(), &["volume shop_dir.app on w1: copied"])?;
            let mut imports = fs::read_dir(self.w1().dir().join("data/imports"))?.flatten();
            ensure!(imports.any(|it| it.path().join("_data/pg").exists()));
            Ok(())
        })?;
        run.signal(Signal::SIGSTOP)?;
        self.w1().speed_up()?;
        ensure!(self.running()? == 0);
        Ok(run)
    }

    fn disturb(&self) -> Result<()> {
        let mut run = self.suspended_copy()?;
        self.docker("docker start shop-db-1; docker stop shop-db-1")?;
        run.signal(Signal::SIGCONT)?;
        ensure!(!run.ended(DEADLINE)?.success(), "{}", run.output());
        has_all(
            &run.output(),
            &["ran during the copy", "The project was started again"],
        )?;
        ensure!(self.running()? == 2 && claims(&self.cluster)? == ["shop_dir.app@w1"]);
        Ok(())
    }

    fn interrupt(&self) -> Result<()> {
        let mut run = self.suspended_copy()?;
        run.signal(Signal::SIGKILL)?;
        run.ended(DEADLINE)?;
        has_all(&run.output(), &["docker start shop-db-1 shop-web-1"])?;
        ensure!(claims(&self.cluster)? == ["shop_dir.app@w1"]);
        Ok(())
    }

    fn complete(&self) -> Result<()> {
        // The others of `web` follow its first volume, and the database goes to the manager.
        let phrases = [
            "image shop-web:latest: unchanged",
            "shop_dir.app on w1: unchanged",
            "shop_uploads on w1: copied",
            "shop_dir.data on m1: copied",
        ];
        self.migrate("shop", 0, &phrases)?;
        self.has_equal_files()?;
        let again = self.migrate("shop", 0, &["shop_dir.data on m1: unchanged"])?;
        ensure!(!again.contains(": copied"), "{again}");
        let containers = self.docker("docker ps -a --format '{{.Names}}' | sort")?;
        ensure!(containers == "shop-db-1\nshop-web-1", "{containers}");
        let policy =
            self.docker("docker inspect -f {{.HostConfig.RestartPolicy.Name}} shop-db-1")?;
        ensure!(policy == "unless-stopped", "{policy}");
        Ok(())
    }

    fn has_equal_files(&self) -> Result<()> {
        let claims = claims(&self.cluster)?;
        ensure!(claims.len() == VOLUMES.len(), "{claims:?}");
        for (volume, path) in VOLUMES {
            let host = if volume == "shop_dir.data" {
                self.m1()
            } else {
                self.w1()
            };
            let (start, end) = (volume.trim_end_matches('*'), format!("@{}", host.name()));
            ensure!(
                claims
                    .iter()
                    .any(|it| it.starts_with(start) && it.ends_with(&end)),
                "{claims:?}"
            );
            ensure_equal(
                (host, &format!("data/volumes/{volume}/_data")),
                (self.old(), path),
            )?;
        }
        let logo = "data/volumes/shop_dir.app/_data/static/logo";
        ensure!(attribute(self.w1(), logo, "security.capability", None)? == CAPABILITY);
        Ok(())
    }

    fn go_back(&self, rows: &str) -> Result<()> {
        self.docker("cd shop; docker-compose start")?;
        has_all(&self.query(&self.exec("db"), ROWS)?, &[rows])
    }

    fn deploy(&self, reader: &Reader) -> Result<()> {
        fs::write(reader.dir().join("compose.yaml"), SHOP)?;
        reader.sh("cp checkout/app.conf .")?;
        let check = reader.sh("starling migrate --from ssh://old --check shop")?;
        has_all(&check, &["deploy: rehearsed"])?;
        reader.sh("starling stack deploy --protect --detach=false shop")?;
        has_all(
            &self.query("starling service exec shop_db", ROWS)?,
            &["4000|"],
        )?;
        let name = self.docker("docker inspect -f '{{.Config.Hostname}}' shop-db-1")?;
        let now = sh(
            self.m1(),
            "starling service exec shop_db sh -c 'echo $HOSTNAME'",
        )?;
        ensure!(name.trim() == now.trim(), "{name} is now {now}");
        let read = "starling service exec shop_web cat /uploads/second /app/cache/session";
        has_all(&sh(self.m1(), read)?, &["new\nkept"])
    }

    fn repeat(&self) -> Result<()> {
        sh(
            self.m1(),
            "starling service exec shop_web touch /uploads/third",
        )?;
        self.migrate("--overwrite shop_uploads shop", 0, &["has got all data"])?;
        self.docker("docker start shop-web-1; docker exec shop-web-1 touch /uploads/late")?;
        self.migrate(
            "shop",
            1,
            &["it runs on w2, but stack shop is deployed too"],
        )?;
        self.docker("docker stop shop-web-1")?;
        self.migrate(
            "shop",
            1,
            &["volume shop_uploads: its files on w2 have changed"],
        )?;
        self.m1().cli_words("stack rm --detach=false shop", &[])?;
        self.docker("docker start shop-web-1")?;
        self.migrate(
            "shop",
            1,
            &[
                "pass --overwrite shop_uploads",
                "pass --overwrite shop_dir.data",
            ],
        )?;
        ensure!(self.running()? == 1);
        sh(self.w1(), "test -e data/volumes/shop_uploads/_data/third")?;
        self.migrate(
            "--overwrite shop_uploads --overwrite shop_dir.data shop",
            0,
            &[],
        )?;
        self.has_equal_files()
    }
}

#[test]
fn a_project_of_starling_compose_becomes_a_stack() -> Result<()> {
    let cluster = Cluster::builder().workers(2).without_swarm().start()?;
    form_swarm(&cluster)?;
    let [m1, w1, w2] = ["m1", "w1", "w2"].map(|it| cluster.host(it));
    let run = |host: &Host, name: &str| {
        sh(host, &format!(
            "mkdir -p {name}/data; cd {name}; cat >compose.yaml <<END
services:
  app:
    image: {IMAGE}
    command: [sleep, infinity]
    stop_signal: SIGKILL
    restart: always
    volumes:
      - named:/named
      - ./data:/data
      - /anonymous
      - {}/far:/far
volumes: {{named: {{}}}}
END
            starling compose up -d
            starling exec {name}-app-1 sh -ec 'for it in named data anonymous far; do echo $it >/$it/file; chown 7:8 /$it/file; done
                truncate -s 9M /named/holes; echo end >>/named/holes'",
            host.dir().display()
        ))
    };

    // w2 is in no swarm.
    run(w2, "blog")?;
    let named = "data/volumes/blog_named/_data";
    let file = format!("{named}/file");
    attribute(w2, &file, "user.note", Some("abcd"))?;
    let line = format!("--from {} blog", w2.docker_host());
    sh(
        w2,
        r"starling exec blog-app-1 sh -c 'printf SQLite\ format\ 3\\0 >/tmp/state; truncate -s 9M /tmp/state; mkdir /empty'",
    )?;
    migrate(&cluster, &line, 1, &["behind: the database /tmp/state. "])?;
    sh(w2, "starling exec blog-app-1 sh -c 'echo text >/tmp/state'")?;
    // In place of SSH: the host has no Docker, and its client reaches Starling.
    let (starling, socket) = (m1.binary()?.display(), w2.docker_host());
    let printed = sh(
        m1,
        &format!(
            r#"mkdir bin; cat >bin/ssh <<'END'
#!/bin/sh
case "$*" in *docker.sock*) exit 1;; esac
exec {starling} -H {socket} system dial-stdio
END
        chmod +x bin/ssh; PATH=$PWD/bin:$PATH; starling migrate --from ssh://w2 blog"#
        ),
    )?;
    has_all(&printed, &["starling start blog-app-1"])?;
    ensure_equal((m1, "data/volumes/blog_dir.*far*/_data"), (w2, "far"))?;
    ensure_equal((m1, named), (w2, named))?;
    ensure_equal((m1, "data/volumes/blog_dir.data/_data"), (w2, "blog/data"))?;
    ensure!(attribute(m1, &file, "user.note", None)? == "abcd");
    migrate(&cluster, &line, 0, &["blog_named on m1: unchanged"])?;
    let again = sh(
        w2,
        "cd blog; starling compose start; starling exec blog-app-1 cat /anonymous/file /named/file",
    )?;
    has_all(&again, &["anonymous\nnamed"])?;

    // w1 is in the swarm, so its named volume stays, and the others join it.
    run(w1, "wiki")?;
    let line = format!(
        "--from {} --skip {}/far wiki",
        w1.docker_host(),
        w1.dir().display()
    );
    migrate(
        &cluster,
        &line,
        0,
        &[
            "wiki_named on w1: used in place",
            "wiki_dir.data on w1: copied",
        ],
    )?;
    let policy = w1.cli_words(
        "inspect -f {{.HostConfig.RestartPolicy.Name}} wiki-app-1",
        &[],
    )?;
    ensure!(policy == "unless-stopped", "{policy}");
    let read = sh(
        m1,
        &format!(
            "mkdir wiki; cd wiki; grep -v far {}/wiki/compose.yaml >compose.yaml
        ! starling stack deploy wiki 2>refusal; grep 'only with --protect' refusal
        timeout 60 {} stack deploy --protect --detach=false wiki
        starling service exec wiki_app cat /named/file /data/file /anonymous/file",
            w1.dir().display(),
            m1.binary()?.display()
        ),
    )?;
    has_all(&read, &["named\ndata\nanonymous"])?;
    migrate(&cluster, &line, 0, &["has got all data"])?;
    cluster.take_down()
}
