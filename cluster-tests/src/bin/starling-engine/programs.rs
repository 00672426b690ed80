//! Debian's servers, from their packages to data that outlives their containers, all by Docker's command line.

use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host, Story, eventually};

use crate::calls::{LIMIT, REGISTRY, registry, shell};

/// A server, and scripts that use the container `server` from its host.
struct Program {
    package: &'static str,
    flags: &'static str,
    command: &'static str,
    /// Succeeds when it serves.
    ready: &'static str,
    /// Stores something, and puts it under load.
    load: &'static str,
    /// Prints `kept` if that is still there.
    read: &'static str,
}

const PROGRAMS: [Program; 4] = [
    Program {
        package: "nginx",
        flags: "-p 8080:80 -v pages:/var/www/html",
        command: "nginx -g 'daemon off;'",
        ready: "busybox wget -Y off -qO- 127.0.0.1:8080 | grep -c nginx",
        load: "echo kept | docker exec -i server tee /var/www/html/page
               wrk -d3 -c20 http://127.0.0.1:8080/page | awk '/errors|Non-2xx/ {exit 1} /Requests.sec/'",
        read: "busybox wget -Y off -qO- 127.0.0.1:8080/page",
    },
    Program {
        package: "redis-server",
        flags: "-u redis -v keys:/var/lib/redis -w /var/lib/redis --read-only",
        command: "redis-server --appendonly yes --protected-mode no",
        ready: "docker exec server redis-cli ping | grep PONG",
        load: "docker exec server redis-cli set key kept
               docker run --rm --network own $IMAGE redis-benchmark -h server -t set -n 50000 --csv",
        read: "docker exec server redis-cli get key",
    },
    Program {
        package: "postgresql",
        flags: "-u postgres -v tables:/var/lib/postgresql --stop-signal INT",
        command: "sh -c 'exec /usr/lib/postgresql/*/bin/postgres -D /etc/postgresql/*/main'",
        ready: "docker exec server pg_isready",
        load: "docker exec server sh -ec 'pgbench -iq; pgbench -c 4 -t 500' | grep tps",
        read: "docker exec server psql -Atc \"select 'kept' from pgbench_history having count(*) = 2000\"",
    },
    Program {
        package: "python3",
        flags: "-p 8081:8000 -v files:/srv -w /srv --stop-signal INT",
        command: "python3 -m http.server",
        ready: "busybox wget -Y off -qO- 127.0.0.1:8081",
        load: "docker exec server python3 -c 'import multiprocessing as m; open(\"f\", \"w\").write(\"\".join(m.Pool(4).map(str.lower, \"KEPT\")))'
               wrk -d2 -c2 http://127.0.0.1:8081/f | grep Requests/sec",
        read: "busybox wget -Y off -qO- 127.0.0.1:8081/f",
    },
];

pub(crate) fn try_all(debian: &Path) -> Result<()> {
    let story = Story::begin("real programs");
    let cluster = Cluster::builder().without_swarm().without_image().start()?;
    let host = cluster.host("m1");
    let _registry = registry(host, &host.dir().join("registry"))?;
    let base = format!("{REGISTRY}/debian");
    shell(
        host,
        &format!(
            "docker import {} {base}; docker push {base}",
            debian.display()
        ),
    )?;
    for Program { package, .. } in PROGRAMS {
        story.step(&format!("{package} is installed, committed and pushed"), || {
            let install = "apt-get install -y --no-download --no-install-recommends";
            let script = format!(
                "docker run --name {package} --network none -e DEBIAN_FRONTEND=noninteractive {base} {install} {package}
                 docker commit {package} {REGISTRY}/{package}; docker push {REGISTRY}/{package}"
            );
            shell(host, &script)
        })?;
    }
    let left = shell(
        host,
        "docker system prune -af >/dev/null; docker images -aq",
    )?;
    ensure!(left.is_empty(), "images are left: {left}");
    shell(host, "docker network create own")?;
    for program in &PROGRAMS {
        let what = format!("{} is pulled, serves, and keeps its data", program.package);
        story.step(&what, || serve(host, program))?;
    }
    story.end("all is well");
    Ok(())
}

fn serve(host: &Host, program: &Program) -> Result<()> {
    let Program {
        package,
        flags,
        command,
        ..
    } = program;
    let shell = |script: &str| shell(host, &format!("IMAGE={REGISTRY}/{package}; {script}"));
    let while_it_runs = |script: &str| {
        shell(&format!(
            "docker run -d --name server --network own {flags} $IMAGE {command}"
        ))?;
        let ready = format!("{} || {{ docker logs server; false; }}", program.ready);
        eventually("it serves", LIMIT / 5, || shell(&ready))?;
        let said = shell(script)?;
        let code = shell(
            "docker stop server >/dev/null; docker wait server; docker rm server >/dev/null",
        )?;
        ensure!(code == "0", "it ended with {code}");
        Ok(said)
    };
    println!("    {}", while_it_runs(program.load)?.replace('\n', " "));
    let file = host.dir().join("saved.tar");
    let file = file.display();
    shell(&format!(
        "docker save -o {file} $IMAGE; docker rmi $IMAGE; docker load -i {file}"
    ))?;
    let read = while_it_runs(program.read)?;
    ensure!(read == "kept", "the next container has {read:?}");
    Ok(())
}
