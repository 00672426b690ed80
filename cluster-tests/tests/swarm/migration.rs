//! A real Docker swarm on two hosts moves to a Starling swarm on the same hosts, as docs/guides/migrating.md describes. Needs
//! root.

mod project;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::{Page, Reader};
use cluster_tests::hosts::registries::{REGISTRY, registry, sh};
use cluster_tests::hosts::{Api, Background, Cluster, Host, Story, eventually, rootfs_tar};
use cluster_tests::moves::programs;
use serde_json::{Value, json};
use test_support::DEADLINE;

/// The content of the secret that only Docker's tasks have.
const PASSWORD: &str = "s3cr3t-of-docker";
/// The database's rows, as a checksum.
const ROWS: &str = "select count(*), md5(string_agg(note, chr(44) order by id)) from orders";

/// The kernel may lack IPVS, without which Docker has neither virtual addresses nor a routing mesh. PostgreSQL's
/// programs come from the machine.
const STACK: &str = r#"
version: "3.8"
services:
  db:
    image: shop:1
    user: "65534:65534"
    command:
      - sh
      - -ec
      - |
        [ -d /data/pg ] || { $BIN/initdb -A trust -U postgres --no-locale --no-sync --wal-segsize=1 /data/pg
          echo 'host all all all trust' >/data/pg/pg_hba.conf; }
        exec $BIN/postgres -D /data/pg -k '' -h '*' -c jit=off -c fsync=off -c min_wal_size=2MB -c max_wal_size=4MB -c dynamic_shared_memory_type=mmap
    stop_signal: SIGINT
    volumes: ["data:/data", "/usr:/usr:ro", "/lib:/lib:ro", "$LOADER:$LOADER:ro", "/etc/passwd:/etc/passwd:ro"]
    secrets: [password]
    ports: [{target: 5432, published: 5432, mode: host}]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.disk==ssd]}}
  web:
    image: $WEB
    command: [httpd, -f, -h, /run/secrets]
    stop_signal: SIGKILL
    secrets: [password, key]
    configs: [{source: page, target: /run/secrets/page}]
    ports: [{target: 80, published: 8080, mode: host}]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.id==$MANAGER]}}
volumes: {data: {}}
secrets: {password: {external: true}, key: {file: ./secrets/shop_key}}
configs: {page: {file: ./page}}
"#;

/// Runs the examples under a heading of the guide, whose output must have these phrases.
type Follow<'a> = &'a dyn Fn(&str, &[&str]) -> Result<()>;

struct Move {
    cluster: Cluster,
    /// The directory of PostgreSQL's programs.
    bin: PathBuf,
}

#[test]
fn a_docker_swarm_arrives_whole() -> Result<()> {
    let (Some(packages), Some(bin)) = (std::env::var_os("STARLING_DOCKERD"), programs()) else {
        test_support::not_checked(
            "dockerd",
            "the migration of a Docker swarm: set STARLING_DOCKERD, and install postgresql",
        );
        return Ok(());
    };
    let story = Story::begin("a Docker swarm moves to Starling");
    let cluster = Cluster::builder()
        .workers(1)
        .without_swarm()
        .without_image()
        .start()?;
    let it = Move { cluster, bin };
    let dockerds = [
        dockerd(it.m1(), packages.as_ref())?,
        dockerd(it.w1(), packages.as_ref())?,
    ];
    story.step("both swarms run on both hosts", || it.form_swarms())?;
    let (reader, page) = (
        it.reader()?,
        Page::read("docs/guides/migrating.md")?.before("Return to Docker")?,
    );
    let follow = |heading: &str, phrases: &[&str]| {
        let printed = reader.follows(&page, heading)?;
        has_no_secret(&printed)?;
        has_all(&printed, phrases)
    };
    let rows = story.step("Docker runs a stack with a database", || it.deploy())?;
    let before = it.docker_state()?;
    story.step("the check lists all problems and changes nothing", || {
        it.check(&follow)
    })?;
    story.step("a copy leaves Docker serving, and can be repeated", || {
        it.copy(&follow)
    })?;
    ensure!(it.docker_state()? == before, "Docker has changed: {before}");
    story.step("the switch", || it.switch(&follow, &rows))?;
    page.finish()?;
    story.step("a later run keeps what Starling has written", || {
        it.repeat()
    })?;
    story.step("Docker takes over again", || it.return_to_docker(&rows))?;
    story.step("a second switch does not pass for complete", || {
        it.switch_again()
    })?;
    drop(dockerds);
    it.cluster.take_down()
}

fn socket(host: &Host) -> PathBuf {
    host.dir().join("docker.sock")
}

/// Starts dockerd in the host's namespaces. Overlays take what it writes outside of its data root.
fn dockerd(host: &Host, packages: &Path) -> Result<Background> {
    let (root, dir) = (packages.display(), host.dir().display());
    let script = format!(
        r#"cd '{dir}'; echo '{{}}' >docker.json
        for path in /etc /opt /var/lib; do
            own=/run/dockerd-writes$path; mkdir -p $own/upper $own/work
            [ ! -d $path ] || mount -t overlay -o lowerdir=$path,upperdir=$own/upper,workdir=$own/work own $path
        done
        export PATH='{root}/usr/sbin:{root}/usr/bin:/usr/sbin:/usr/bin:/sbin:/bin' DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1
        export LD_LIBRARY_PATH=$(echo '{root}'/lib/*-linux-gnu '{root}'/usr/lib/*-linux-gnu | tr ' ' :)
        exec dockerd --config-file docker.json --data-root '{dir}/docker' -H 'unix://{dir}/docker.sock' --bridge none \
            --cgroup-parent '{}/docker' --exec-opt native.cgroupdriver=cgroupfs"#,
        host.cgroup()
    );
    host.run("dockerd", &["unshare", "--mount", "sh", "-ec", &script])
}

/// Runs a script in which `docker` is Docker's client for this host's dockerd.
fn docker(host: &Host, script: &str) -> Result<String> {
    sh(
        host,
        &format!(
            "export DOCKER_HOST=unix://{}\n{script}",
            socket(host).display()
        ),
    )
}

fn has_all(text: &str, phrases: &[&str]) -> Result<()> {
    let missing = phrases.iter().find(|it| !text.contains(**it));
    ensure!(missing.is_none(), "{missing:?} is missing in:\n{text}");
    Ok(())
}

fn has_no_secret(text: &str) -> Result<()> {
    ensure!(
        !text.contains(PASSWORD) && !text.contains("key-of-file"),
        "{text}"
    );
    Ok(())
}

impl Move {
    fn reader(&self) -> Result<Reader<'_>> {
        let mut reader = Reader::without_image(&self.cluster)?;
        for host in self.cluster.hosts() {
            let real = format!("unix://{}", socket(host).display());
            reader.stand_in(&format!("ssh://{}", host.name()), real);
        }
        reader.stand_in("./secrets", self.m1().dir().join("secrets").display());
        Ok(reader)
    }

    fn m1(&self) -> &Host {
        self.cluster.host("m1")
    }

    fn w1(&self) -> &Host {
        self.cluster.host("w1")
    }

    /// Docker's swarm comes first, as on a team's hosts, so it has its usual ports.
    fn form_swarms(&self) -> Result<()> {
        for host in self.cluster.hosts() {
            eventually("dockerd answers", DEADLINE, || {
                Api::new(&socket(host)).get("/version")
            })
            .with_context(|| {
                fs::read_to_string(host.dir().join("dockerd.log")).unwrap_or_default()
            })?;
        }
        let (m1, w1) = (self.m1().address(), self.w1().address());
        let init = format!("swarm init --dispatcher-heartbeat 20s --advertise-addr {m1}");
        let token = docker(
            self.m1(),
            &format!("docker {init} >/dev/null; docker swarm join-token -q worker"),
        )?;
        // The client gives up after 20 s while the join continues. The next wait tells whether it succeeded.
        docker(
            self.w1(),
            &format!("docker swarm join --token {token} {m1}:2377 || true"),
        )?;
        for host in self.cluster.hosts() {
            eventually("Docker holds port 7946", DEADLINE, || {
                sh(host, "ss -Htlnp 'sport = 7946' | grep dockerd")
            })?;
        }
        let ports = format!("--listen-addr {m1}:2477 --data-path-port 4799");
        self.m1().cli_words(&format!("{init}:2477 {ports}"), &[])?;
        let token = self.m1().cli_words("swarm join-token -q worker", &[])?;
        self.w1().cli_words(
            &format!("swarm join --listen-addr {w1}:2477 --token {token} {m1}:2477"),
            &[],
        )?;
        // Docker drops forwarded packets unless forwarding was on before its start.
        let manual = fs::read_to_string(
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guides/migrating.md"),
        )?;
        let rules = manual.lines().find(|line| line.contains("iptables -I"));
        let rules = rules.context("the manual has no firewall rules")?;
        for host in self.cluster.hosts() {
            eventually("the manual's rules are added", DEADLINE, || {
                sh(host, &format!("PATH=$PATH:/usr/sbin; {rules}"))
            })?;
        }
        self.cluster.wait_all_ready()
    }

    /// Returns the checksum of the rows.
    fn deploy(&self) -> Result<String> {
        let dir = self.m1().dir();
        fs::write(dir.join("rootfs.tar"), rootfs_tar()?)?;
        fs::write(dir.join("stack.yml"), STACK)?;
        let w1 = format!("docker -H unix://{}", socket(self.w1()).display());
        eventually("Docker's worker has joined", DEADLINE, || {
            docker(self.m1(), "docker node update --label-add disk=ssd w1")
        })?;
        // The registry ends with this step, so the image with a digest can only come from Docker.
        let _registry = registry(self.m1(), REGISTRY, json!({}))?;
        docker(self.m1(), &format!(
            "mkdir -p secrets more/data; printf key-of-file >secrets/shop_key; printf hello >page
            tar -rf rootfs.tar -C more --owner 65534 --group 65534 --mode 750 data
            docker import rootfs.tar shop:1; docker save shop:1 | {w1} load
            docker tag shop:1 $R/web:1; docker push $R/web:1 | grep -o 'sha256:[0-9a-f]*' >digest
            printf {PASSWORD} | docker secret create password -
            {} docker stack deploy --resolve-image never -c stack.yml shop
            docker service create -d --no-resolve-image --name odd --replicas 0 --log-driver awslogs \
                --mount source=far,target=/far,volume-driver=rexray shop:1",
            self.variables("docker")
        ))?;
        // Reading a file leaves the CPU to initdb, unlike starting clients.
        let status = self
            .w1()
            .dir()
            .join("docker/volumes/shop_data/_data/pg/postmaster.pid");
        eventually("PostgreSQL is ready", DEADLINE, || {
            has_all(&fs::read_to_string(&status)?, &["ready"])
        })?;
        // They would be two thirds of each copy.
        eventually("the templates are dropped", DEADLINE, || {
            self.query("update pg_database set datistemplate = false")?;
            self.query("drop database if exists template0")?;
            self.query("drop database if exists template1")
        })?;
        let fill = "create table if not exists orders as select id, md5(id::text) note from generate_series(1, 5000) id";
        eventually("the table is filled", DEADLINE, || self.query(fill))?;
        self.serves()?;
        eventually("Docker's manager knows that both run", DEADLINE, || {
            has_all(
                &docker(
                    self.m1(),
                    "docker service ls --format '{{.Name}} {{.Replicas}}'",
                )?,
                &["db 1/1", "web 1/1"],
            )
        })?;
        self.query(ROWS)
    }

    /// The variables of the stack file.
    fn variables(&self, client: &str) -> String {
        let loader = if Path::new("/lib64").exists() {
            "/lib64"
        } else {
            "/usr/lib"
        };
        let id = format!("$({client} node inspect -f '{{{{.ID}}}}' m1)");
        format!(
            "WEB=$R/web:1@$(cat digest) BIN={} LOADER={loader} MANAGER={id}",
            self.bin.display()
        )
    }

    fn query(&self, sql: &str) -> Result<String> {
        let server = format!(
            "host={} user=postgres sslmode=disable gssencmode=disable connect_timeout=20",
            self.w1().address()
        );
        sh(
            self.w1(),
            &format!("{}/psql -XtA -c '{sql}' '{server}'", self.bin.display()),
        )
    }

    fn has_rows(&self, rows: &str) -> Result<()> {
        eventually("the database has its rows", DEADLINE, || {
            has_all(&self.query(ROWS)?, &[rows])
        })
    }

    fn serves(&self) -> Result<()> {
        let address = self.m1().address();
        let script = format!(
            "for file in password key page; do curl -fsSm 2 --noproxy '*' {address}:8080/$file; done"
        );
        eventually("the secrets and the config are served", DEADLINE, || {
            has_all(
                &sh(self.m1(), &script)?,
                &[&format!("{PASSWORD}key-of-filehello")],
            )
        })
    }

    /// Docker's objects, with the specs of services and nodes.
    fn docker_state(&self) -> Result<String> {
        let mut state = docker(self.m1(), "docker secret ls -q; docker config ls -q
            docker service inspect -f '{{json .Spec}}' $(docker service ls -q | sort); docker node inspect -f '{{json .Spec}}' m1 w1")?;
        for host in self.cluster.hosts() {
            state += &docker(
                host,
                "{ docker ps -aq; docker ps -q; docker volume ls -q; docker images -q; } | sort",
            )?;
        }
        Ok(state)
    }

    /// Runs `migrate`, and checks its exit code and its output.
    fn migrate(&self, flags: &str, code: i32, phrases: &[&str]) -> Result<String> {
        let mut args = vec!["migrate".to_owned()];
        args.extend(
            self.cluster
                .hosts()
                .map(|host| format!("--from=unix://{}", socket(host).display())),
        );
        let secrets = self.m1().dir().join("secrets").display().to_string();
        args.extend(
            flags
                .split_whitespace()
                .map(|it| it.replace("DIR", &secrets)),
        );
        let output = self.m1().try_cli(&args)?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(
            output.status.code() == Some(code),
            "{flags}: {}:\n{text}",
            output.status
        );
        has_no_secret(&text)?;
        has_all(&text, phrases)?;
        Ok(text)
    }

    fn check(&self, follow: Follow<'_>) -> Result<()> {
        let problems = [
            "awslogs",
            "rexray",
            "secret password: ",
            "secret shop_key: ",
            "service shop_db can write",
        ];
        self.migrate("--check", 3, &problems)?;
        follow("Check", &["service shop_db: would be created"])?;
        let api = self.m1().api();
        for path in ["/services", "/secrets", "/configs", "/images/json"] {
            ensure!(api.get(path)? == json!([]), "{path} has changed");
        }
        ensure!(
            api.get("/nodes/w1")?["Spec"]["Labels"] == json!({})
                && api.get("/networks/shop_default").is_err()
        );
        Ok(())
    }

    fn copy(&self, follow: Follow<'_>) -> Result<()> {
        let first = [
            "image shop:1: copied",
            "/web:1: copied",
            "service shop_web: created",
            "service shop_db can write",
        ];
        follow("Copy", &first)?;
        self.migrate("--secrets DIR --secrets-from-tasks", 1, &["rexray"])?;
        let services = || -> Result<Vec<Value>> {
            let specs =
                ["shop_db", "shop_web"].map(|it| self.m1().api().get(&format!("/services/{it}")));
            specs
                .into_iter()
                .map(|it| Ok(it?["Spec"].clone()))
                .collect()
        };
        let before = services()?;
        let again = [
            "service shop_db: unchanged",
            "image shop:1: unchanged",
            "service shop_web: it still runs in Docker",
        ];
        self.migrate("--start shop", 1, &again)?;
        ensure!(services()? == before, "a service has changed");
        self.migrate(
            "--with-registry-auth shop_web",
            0,
            &["service shop_web: updated"],
        )?;
        self.serves()
    }

    fn set_availability(&self, availability: &str) -> Result<()> {
        for node in ["w1", "m1"] {
            let update = format!("docker node update --availability {availability} {node}");
            eventually(&update, DEADLINE, || docker(self.m1(), &update))?;
        }
        Ok(())
    }

    fn drain(&self) -> Result<()> {
        self.set_availability("pause")?;
        self.set_availability("drain")?;
        let api = Api::new(&socket(self.m1()));
        eventually("Docker's tasks have stopped", DEADLINE, || {
            let tasks = api.get("/tasks")?;
            let mut states = tasks
                .as_array()
                .into_iter()
                .flatten()
                .map(|it| it["Status"]["State"].as_str());
            let rests = states.all(|it| {
                matches!(
                    it,
                    Some("pending" | "shutdown" | "failed" | "complete" | "rejected")
                )
            });
            ensure!(rests, "{tasks}");
            Ok(())
        })
    }

    fn switch(&self, follow: Follow<'_>, rows: &str) -> Result<()> {
        self.drain()?;
        follow(
            "Switch",
            &[
                "volume shop_data on w1: copied and claimed",
                "volume shop_data on w1: unchanged",
                "service shop_db: started",
            ],
        )?;
        self.has_rows(rows)?;
        self.serves()?;
        has_all(
            &sh(self.w1(), "stat -c '%u:%g %a' data/volumes/shop_data/_data")?,
            &["65534:65534 750"],
        )?;
        has_all(&self.m1().cli_words("stack ls", &[])?, &["shop"])?;
        eventually(
            "web reaches db on the overlay of the other host",
            DEADLINE,
            || {
                self.m1().cli_words(
                    "service exec shop_web sh -c",
                    &["nc -w 2 db 5432 </dev/null"],
                )
            },
        )?;
        Ok(())
    }

    fn repeat(&self) -> Result<()> {
        self.query("delete from orders where id > 10")?;
        self.migrate("--start shop", 0, &["service shop_db: already switched"])?;
        has_all(&self.query(ROWS)?, &["10|"])?;
        self.m1()
            .cli_words("service stop -q shop_db shop_web", &[])?;
        self.migrate(
            "--start --overwrite shop_data shop",
            0,
            &["stopped after the switch"],
        )?;
        self.m1().cli_words("service rm shop_db", &[])?;
        self.migrate("--start shop_db", 1, &["pass --overwrite shop_data"])?;
        self.migrate(
            "--overwrite shop_data shop_db",
            0,
            &["volume shop_data on w1: copied"],
        )?;
        let deploy = "starling stack deploy --dry-run --resolve-image never -c stack.yml shop";
        let plan = sh(
            self.m1(),
            &format!("export {}; {deploy}", self.variables("starling")),
        )?;
        ensure!(
            !plan.contains("create "),
            "the stack's objects are not recognized:\n{plan}"
        );
        Ok(())
    }

    fn return_to_docker(&self, rows: &str) -> Result<()> {
        self.set_availability("active")?;
        self.has_rows(rows)?;
        self.serves()
    }

    fn switch_again(&self) -> Result<()> {
        self.drain()?;
        self.migrate("--start shop_web", 1, &["Docker has run it again"])?;
        self.m1().cli_words("service rm shop_web", &[])?;
        self.migrate("--start shop_web", 0, &["service shop_web: started"])?;
        self.serves()
    }
}
