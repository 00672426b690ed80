//! `userns-remap`: a container's root is unprivileged on the host, and owns the container's files.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::settled;
use cluster_tests::hosts::{Cluster, IMAGE, Story};
use test_support::DEADLINE;

#[test]
fn root_inside_is_not_root_outside() -> Result<()> {
    let story = Story::begin("user namespace remapping");
    let args = ["--userns-remap", "default"];
    let cluster = Cluster::builder().daemon_args(&args).start()?;
    let host = cluster.host("m1");
    let run = |flags: &str, script: &str| {
        host.docker_words(&format!("run --rm {flags} {IMAGE} sh -ec"), &[script])
    };
    let exec =
        |flags: &str, script: &str| host.docker_words(&format!("exec {flags} sh -ec"), &[script]);

    story.step("no container or exec process is host root", || {
        let line =
            format!("run -d --init --name c -v data:/data --tmpfs /t:uid=7 {IMAGE} sleep 1000");
        host.docker_words(&line, &[])?;
        host.docker_words("exec -d c sleep 1000", &[])?;
        let processes = host.container_processes();
        ensure!(processes.len() >= 3, "{processes:?}");
        for process in processes
            .iter()
            .filter(|process| !process.comm.starts_with("starling"))
        {
            let status = fs::read_to_string(format!("/proc/{}/status", process.id.pid))?;
            let ids = status
                .lines()
                .filter(|line| line.starts_with("Uid:") || line.starts_with("Gid:"));
            ensure!(
                ids.flat_map(str::split_whitespace).all(|id| id != "0"),
                "{status}"
            );
        }
        let options = host.docker_words("info -f {{.SecurityOptions}}", &[])?;
        ensure!(options.contains("name=userns"), "{options}");
        Ok(())
    })?;
    story.step("the container owns its files and terminals", || {
        let script = "id -u; echo a >>/etc/passwd; echo b >>/etc/hosts; rm /bin/vi; touch /data/f /new; chown 5:6 /data/f /new
            stat -c %u:%g / /bin/busybox /dev/null /dev/shm /t /new >/dev/stdout";
        assert_eq!(exec("c", script)?, "0\n0:0\n0:0\n0:0\n0:0\n7:0\n5:6");
        let terminal = "stat -c %u:%g $(tty)";
        assert_eq!(run("-t -u 9", terminal)?, "9:5");
        assert_eq!(exec("-t c", terminal)?, "0:5");
        assert_eq!(run("--pid container:c", "pidof sleep | wc -w")?, "2");
        assert_eq!(run("", "httpd -p 80; echo listens")?, "listens");
        Ok(())
    })?;
    story.step("volumes and commits have the container's IDs", || {
        let file = fs::metadata(host.dir().join("data/volumes/data/_data/f"))?;
        assert_eq!((file.uid(), file.gid()), (5, 6));
        let above = fs::metadata(host.dir().join("data/volumes/data"))?;
        assert_eq!(
            above.mode() & 0o007,
            0,
            "users of the host reach the volume"
        );
        host.docker_words("commit c kept", &[])?;
        let owner = host.docker_words("run --rm --userns host kept stat -c %u:%g /new", &[])?;
        assert_eq!(owner, "5:6");
        Ok(())
    })?;
    story.step("the host's accounts reach no volume", || {
        let write = "echo text >/v/f; chmod 644 /v/f";
        run("--userns host -v plain:/v", write)?;
        let data_root = host.dir().join("data");
        // The directories above the data root must not be the reason.
        let read = format!(
            "cd {} && setpriv --reuid 65534 --regid 65534 --clear-groups cat volumes/plain/_data/f",
            data_root.display()
        );
        let is_closed = || -> Result<()> {
            let said = String::from_utf8(host.exec(&["sh", "-c", &read])?.stderr)?;
            ensure!(said.contains("Permission denied"), "{said}");
            assert_eq!(fs::metadata(&data_root)?.mode() & 0o077, 0);
            Ok(())
        };
        is_closed()?;
        host.stop_daemon()?;
        // The modes of 0.3.0.
        for (path, mode) in [(".", 0o711), ("volumes", 0o755)] {
            fs::set_permissions(data_root.join(path), fs::Permissions::from_mode(mode))?;
        }
        assert_eq!(host.exec(&["sh", "-c", &read])?.stdout, b"text\n");
        host.start()?;
        is_closed()?;
        assert_eq!(exec("-u 5 c", "echo more >>/data/f; cat /data/f")?, "more");
        Ok(())
    })?;
    story.step("the host's files are not writable", || {
        let dir = host.dir().join("of-root");
        fs::create_dir(&dir)?;
        let dir = dir.display();
        host.docker_words(
            &format!("volume create -o type=none -o o=bind -o device={dir} bound"),
            &[],
        )?;
        let write = "touch /h/f 2>&1 && echo written || true";
        for source in [dir.to_string(), "bound".into()] {
            let output = run(&format!("-v {source}:/h"), write)?;
            ensure!(output.contains("Permission denied"), "{source}: {output}");
        }
        assert_eq!(
            run(&format!("--userns host -v {dir}:/h"), write)?,
            "written"
        );
        Ok(())
    })?;
    story.step("incompatible options are refused", || {
        for flags in ["--privileged", "--cap-add net_admin"] {
            let output = host.docker_refuses(&format!("create {flags} {IMAGE} true"), &[])?;
            ensure!(output.contains("--userns host"), "{output}");
        }
        let output = host.docker_refuses(&format!("run --rm -u 2000000000 {IMAGE} true"), &[])?;
        ensure!(output.contains("/etc/subuid"), "{output}");
        Ok(())
    })?;
    story.step("a task reads its secret", || {
        let file = host.dir().join("secret");
        fs::write(&file, "hush")?;
        host.cli_words(&format!("secret create s {}", file.display()), &[])?;
        let flags = "-d --no-resolve-image --name web --secret source=s,uid=9,mode=0400";
        host.cli_words(&format!("service create {flags} {IMAGE} sleep 1000"), &[])?;
        settled(&host.api(), "web", 1, DEADLINE)?;
        let id = host.docker_words("ps -q -f name=web", &[])?;
        assert_eq!(exec(&format!("-u 9 {id}"), "cat /run/secrets/s")?, "hush");
        assert_eq!(exec(&id, "awk '{print ($2 > 0)}' /proc/1/uid_map")?, "1");
        Ok(())
    })?;
    cluster.take_down()
}
