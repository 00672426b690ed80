//! `cp` into and out of containers.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Reply};
use hyper::Method;
use tar::{Builder, EntryType, Header};

use super::{ensure_refused, exec, run, shell};

const TREE: &str = "mkdir -p tree/sub; cd tree; echo one >file; ln file twin; ln -s /file link; mkfifo pipe
    head -c 3000000 /dev/urandom >sub/$(printf %0150d 0); chown -h 5:6 file link; chmod 4751 file; chmod 1770 sub
    touch -h -d @1000000000 file link sub";
const DESCRIBE: &str =
    "stat -c '%n %f %Y' file link sub; stat -c %h twin; readlink link; test -p pipe; md5sum sub/*";

fn put(host: &Host, directory: &str, tar: Vec<u8>) -> Result<Reply> {
    let path = format!("/containers/c/archive?path={directory}");
    host.api()
        .send(Method::PUT, &path, Some(("application/x-tar", tar.into())))
}

/// Builds an archive of empty members, each given as type, name and link target.
fn tar(members: &[(EntryType, &str, &str)]) -> Result<Vec<u8>> {
    let mut tar = Builder::new(Vec::new());
    for (kind, name, target) in members {
        let mut header = Header::new_gnu();
        header.set_entry_type(*kind);
        header.set_mode(0o777);
        header.set_size(0);
        header.set_cksum();
        tar.append_pax_extensions([("path", name.as_bytes()), ("linkpath", target.as_bytes())])?;
        tar.append(&header, &[][..])?;
    }
    Ok(tar.into_inner()?)
}

#[test]
fn cp_works_in_every_container_state() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let original = shell(host, &format!("mkdir bound; {TREE}; {DESCRIBE}"))?;
    shell(
        host,
        &format!(
            "docker create --name c -u 7:8 -w /work -v data:/data -v $PWD/bound:/bound {IMAGE} sleep 1000"
        ),
    )?;
    let pass = |state: &str| {
        for directory in ["work", "data", "bound"] {
            let (there, back) = (
                format!("c:/{directory}/{state}"),
                format!("{directory}-{state}"),
            );
            let script =
                format!("docker cp tree {there}; docker cp {there} {back}; cd {back}; {DESCRIBE}");
            assert_eq!(shell(host, &script)?, original, "{back}");
        }
        anyhow::Ok(())
    };
    pass("created")?;
    host.kill_daemon()?;
    host.start()?;
    assert_eq!(
        host.docker_words("inspect -f {{.State.Status}} c", &[])?,
        "created"
    );
    host.docker_words("start c", &[])?;
    pass("running")?;
    host.docker_words("kill c", &[])?;
    pass("exited")?;
    host.docker_words("start c", &[])?;
    for state in ["created", "running", "exited"] {
        let inside = exec(
            host,
            "-u 0 c",
            &format!("cd /work/{state}; {DESCRIBE}; stat -c %u:%g link"),
        )?;
        assert_eq!(inside, format!("{original}\n5:6"));
        assert_eq!(
            shell(
                host,
                &format!("cat bound/{state}/file data/volumes/data/_data/{state}/file")
            )?,
            "one\none"
        );
    }

    shell(
        host,
        "docker cp -a tree/file c:/file; tar -cz -C tree twin | docker cp - c:/tmp; docker cp tree/file c:/etc/hosts",
    )?;
    let seen = exec(
        host,
        "-u 0 c",
        "stat -c %u:%g /file; cat /tmp/twin /etc/hosts; grep -c /etc/hosts /proc/mounts",
    )?;
    assert_eq!(seen, "7:8\none\none\n1");
    let out = "docker cp -L c:/work/created/link followed; mkdir flat; docker cp c:/tmp/. flat; docker cp c:/ all
        cat followed flat/twin all/data/created/file; ls all/proc; docker cp c:/tmp - | tar -t";
    assert_eq!(shell(host, out)?, "one\none\none\ntmp/\ntmp/twin");
    let missing = host
        .api()
        .send(Method::GET, "/containers/c/archive?path=/nothing", None)?;
    assert_eq!(
        missing.message(),
        "Could not find the file /nothing in container c"
    );
    assert_eq!(
        put(host, "/file", Vec::new())?.message(),
        "extraction point is not a directory"
    );
    let error = put(host, "/", vec![b'x'; 2000])?.message();
    ensure!(error.contains("cannot be read as a tar"), "{error}");
    let error = put(
        host,
        "/&noOverwriteDirNonDir=1",
        tar(&[(EntryType::Regular, "tmp", "")])?,
    )?
    .message();
    ensure!(error.contains("cannot overwrite directory"), "{error}");
    Ok(())
}

#[test]
fn cp_respects_read_only_and_busy_mounts() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let dir = host.dir().display();
    shell(host, "mkdir kept; echo old >kept/file; echo new >file")?;
    let flags = format!(
        "-d --name c --read-only -v data:/data -v {dir}/kept:/data/kept:ro -v {dir}/kept/file:/data/file:ro"
    );
    run(host, &flags, "sleep 1000")?;
    ensure_refused(host, "cp c:/proc/1/status -", "the kernel's")?;
    for _running_then_stopped in 0..2 {
        ensure_refused(
            host,
            &format!("cp {dir}/file c:/tmp"),
            "container rootfs is marked read-only",
        )?;
        for (from, to) in [("file", "/data/kept"), ("file", "/data"), ("kept", "/data")] {
            ensure_refused(
                host,
                &format!("cp {dir}/{from} c:{to}"),
                "mounted volume is marked read-only",
            )?;
        }
        for name in ["kept", "file"] {
            let error = put(host, "/data", tar(&[(EntryType::Fifo, name, "")])?)?.message();
            ensure!(error.contains("busy"), "{name}: {error}");
        }
        assert_eq!(
            shell(
                host,
                "docker cp file c:/data/other; docker cp c:/data/file - | tar -xO"
            )?,
            "old"
        );
        host.docker_words("stop -t 0 c", &[])?;
    }
    Ok(())
}

#[test]
fn cp_does_not_follow_links_to_the_host() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let outside = format!("{}/outside", host.dir().display());
    let inspect_script = "stat -c '%n %a %h %y' outside outside/*; cat outside/*";
    let before = shell(
        host,
        &format!("mkdir outside; echo of-the-host >outside/file; {inspect_script}"),
    )?;
    let swap = format!(
        "set +e; cd /tmp; while :; do mkdir d; ln -s {outside}/file d/file; rm -rf d; ln -s {outside} d; rm -rf d; done 2>&-"
    );
    run(host, "-d --name c", &swap)?;

    let up = format!("{}{outside}", "../".repeat(20));
    for (name, target) in [("absolute", &outside), ("relative", &up)] {
        let through = format!("{name}/{name}");
        let reply = put(
            host,
            "/var",
            tar(&[
                (EntryType::Symlink, name, target),
                (EntryType::Regular, &through, ""),
            ])?,
        )?;
        assert_eq!(reply.text(), "");
        host.docker_refuses(&format!("cp c:/var/{name}/file -"), &[])?;
        let error = put(
            host,
            "/var",
            tar(&[(EntryType::Link, "hard", &format!("{name}/file"))])?,
        )?
        .message();
        ensure!(error.contains("No such file"), "{error}");
    }
    assert_eq!(
        exec(host, "c", &format!("ls {outside}"))?,
        "absolute\nrelative"
    );
    let error = put(
        host,
        "/var",
        tar(&[(EntryType::Regular, &format!("{up}/file"), "")])?,
    )?
    .message();
    ensure!(error.contains("is outside of"), "{error}");

    // Any of these may fail; none may reach the host.
    let members = tar(&[
        (EntryType::Directory, "d", ""),
        (EntryType::Regular, "d/file", ""),
    ])?;
    for _ in 0..100 {
        put(host, "/tmp", members.clone())?;
        for path in ["/tmp", "/tmp/d/file"] {
            let got = host.api().send(
                Method::GET,
                &format!("/containers/c/archive?path={path}"),
                None,
            );
            ensure!(!got.is_ok_and(|got| got.text().contains("of-the-host")));
        }
    }
    assert_eq!(
        (shell(host, inspect_script)?, fs::read_dir(outside)?.count()),
        (before, 1)
    );
    Ok(())
}

#[test]
fn cp_uses_container_ids_under_userns_remap() -> Result<()> {
    let cluster = Cluster::builder()
        .without_swarm()
        .daemon_args(&["--userns-remap", "default"])
        .start()?;
    let host = cluster.host("m1");
    shell(
        host,
        &format!("docker create --name c -v data:/data {IMAGE} sleep 1000; {TREE}"),
    )?;
    shell(
        host,
        "docker cp tree c:/early; docker start c; docker cp tree c:/late; docker cp tree c:/data",
    )?;
    let inside = exec(
        host,
        "c",
        "echo $(stat -c %u:%g /early /early/file /late /late/file /data/tree/file)",
    )?;
    assert_eq!(inside, "0:0 5:6 0:0 5:6 5:6");
    for out in ["cp c:/late -", "export c"] {
        let listed = shell(
            host,
            &format!("docker {out} | tar -tv --numeric-owner late/file"),
        )?;
        ensure!(listed.contains(" 5/6 "), "{listed}");
    }
    Ok(())
}

#[test]
fn large_files_are_streamed_and_a_slow_reader_does_not_block_rm() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    run(host, "--name c", "truncate -s 256M /large")?;
    shell(
        host,
        &format!("docker create --name copy {IMAGE} stat -c %s /large"),
    )?;
    let peak_kib = || {
        let status = fs::read_to_string(format!(
            "/proc/{}/status",
            host.daemon().context("no daemon")?.pid
        ))?;
        let mut expected = status
            .split_whitespace()
            .skip_while(|word| *word != "VmHWM:");
        anyhow::Ok(expected.nth(1).context("no peak")?.parse::<u64>()?)
    };
    let before = peak_kib()?;
    shell(host, "docker cp c:/large - | docker cp - copy:/")?;
    let grown = peak_kib()?.saturating_sub(before);
    ensure!(grown < 128 << 10, "the daemon has grown by {grown} KiB");
    assert_eq!(shell(host, "docker start -a copy")?, "268435456");
    // An export must fail if its container is removed while it runs.
    let slow = "(docker export c || touch broken) | (head -c 1; timeout 60 docker rm c; cat) >/dev/null; ls broken";
    assert_eq!(shell(host, slow)?, "broken");
    Ok(())
}
