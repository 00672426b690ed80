//! `diff`, `export` and `commit`.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::settled;
use cluster_tests::hosts::{Cluster, IMAGE, eventually};

use super::{DEADLINE, ensure_refused, exec, run, shell};

#[test]
fn changes_are_listed_exported_and_committed() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let docker = |line: &str| host.docker_words(line, &[]);
    run(host, "--name untouched --init", "echo x >>/etc/hosts")?;
    assert_eq!(docker("diff untouched")?, "");
    run(
        host,
        "--name base",
        "mkdir -p /d/sub /moved; touch /d/old /d/sub/old /moved/f",
    )?;
    docker("commit base base")?;
    docker("run -d --name c -e A=1 -l tier=web -v data:/var base sleep 1000")?;
    let work = "rm -r /bin/vi /d; mkdir -p /d/sub; echo new >/d/new; ln /d/new /twin; chown 5:6 /twin; chmod 4750 /twin
        mv /moved /there; chmod 600 /etc/group; touch /var/in-volume";
    exec(host, "c", work)?;
    let expected = "C /bin,D /bin/vi,C /d,D /d/old,A /d/new,C /d/sub,D /d/sub/old,C /etc,C /etc/group,D /moved,A /there,A /there/f,A /twin";
    assert_eq!(docker("diff c")?.replace('\n', ","), expected);

    let changes = [
        "-c",
        "ENV B=2",
        "-c",
        r#"CMD ["sh", "-c", "echo $A$B"]"#,
        "c",
        "made:1",
    ];
    let id = host.docker_words("commit -a me -m why", &changes)?;
    let fields =
        docker("inspect -f {{.Id}},{{.Author}},{{.Comment}},{{.Config.Labels.tier}} made:1")?;
    assert_eq!(fields, format!("{id},me,why,web"));
    assert_eq!(docker("run --rm made:1")?, "12");
    ensure_refused(host, "commit -c RUN c", "RUN")?;
    shell(
        host,
        "docker export c >running.tar; docker kill c; docker export c | cmp - running.tar; docker import running.tar flat",
    )?;
    for image in ["made:1", "flat"] {
        let inspect_script = "test ! -e /bin/vi -a ! -e /moved; echo $(find /d /there /var | sort); stat -c '%a %u:%g %h' /twin; cat /twin /etc/group";
        let seen = host.docker_words(&format!("run --rm {image} sh -ec"), &[inspect_script])?;
        assert_eq!(
            seen, "/d /d/new /d/sub /there /there/f /var\n4750 5:6 2\nnew\nroot:x:0:",
            "{image}"
        );
    }
    assert_eq!(shell(host, "find data/images/layers -name .dockerenv")?, "");
    Ok(())
}

#[test]
fn commit_and_export_omit_secrets() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let host = cluster.host("m1");
    shell(host, "printf hunter2hunter2 | docker secret create word -")?;
    host.cli_words(
        &format!(
            "service create -d --name s --secret word --secret-env word=WORD {IMAGE} sleep 1000"
        ),
        &[],
    )?;
    settled(&host.api(), "s", 1, DEADLINE)?;
    let id = host.docker_words("ps -q", &[])?;
    assert_eq!(
        exec(
            host,
            &id,
            "cat /run/secrets/word /proc/1/environ | tr '\\0' '\\n' | grep -c hunter2"
        )?,
        "2"
    );
    assert_eq!(host.docker_words("diff", &[&id])?, "");
    shell(
        host,
        &format!(
            "docker commit {id} kept; docker export {id} >all.tar; ! grep -r hunter2hunter2 all.tar data/images"
        ),
    )?;
    Ok(())
}

#[test]
fn a_daemon_that_dies_in_a_commit_leaves_nothing() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    run(host, "-d --name c", "sleep 1000")?;
    // A sparse file: it uses no space here, but takes many seconds to commit.
    exec(host, "c", "truncate -s 4G /large")?;
    let stored = || {
        shell(
            host,
            "docker images -aq; find data/images -maxdepth 3 | sort",
        )
    };
    let before = stored()?;
    let status = || anyhow::Ok(host.api().get("/containers/c/json")?["State"]["Status"].clone());
    let mut commit = host.follow("commit", &["docker", "commit", "c", "half"])?;
    eventually("the commit writes", DEADLINE, || {
        let (status, temp_files) = (
            status()?,
            fs::read_dir(host.dir().join("data/images/tmp"))?.count(),
        );
        ensure!(
            status == "paused" && temp_files > 0,
            "{status}, {temp_files} files"
        );
        Ok(())
    })?;
    host.kill_daemon()?;
    ensure!(!commit.ended(DEADLINE)?.success());
    host.start()?;
    assert_eq!(status()?, "running");
    assert_eq!(exec(host, "c", "rm /large; echo resumed")?, "resumed");
    eventually("the store is back in its earlier state", DEADLINE, || {
        let now = stored()?;
        ensure!(now == before, "{now}");
        Ok(())
    })?;
    // A commit must not unpause a container that the user paused.
    shell(host, "docker pause c; docker commit c")?;
    assert_eq!(status()?, "paused");
    host.docker_words("rm -f c", &[]).map(drop)
}
