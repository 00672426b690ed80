//! Volumes and the other kinds of mount.

use super::{
    IMAGE, assert_contains, docker, ensure_refused, exec, on_a_host, run_script, start_idle,
};
use anyhow::Result;
use cluster_tests::hosts::Host;
use serde_json::{Value, json};

#[test]
fn volumes_from_creation_to_pruning() -> Result<()> {
    on_a_host(|host| {
        docker(host, "volume create --label team=a kept")?;
        docker(
            host,
            "volume create -o type=tmpfs -o device=tmpfs -o o=size=2m memory",
        )?;
        assert_eq!(
            docker(host, "volume inspect -f {{.Options.o}} memory")?,
            "size=2m"
        );
        assert_contains(
            &run_script(host, "-v memory:/m -v /gone", "grep ' /m ' /proc/mounts")?,
            "size=2048k",
        );
        run_script(host, "-v kept:/etc", "echo written > /etc/note")?;
        assert_contains(
            &run_script(host, "-v kept:/k:ro", "cat /k/group /k/note; rm /k/note")?,
            "root:x:0: written rm:",
        );
        assert_contains(
            &run_script(host, "-v bare:/etc:nocopy", "cat /etc/group")?,
            "No such file",
        );
        assert_eq!(docker(host, "volume ls -q")?, "bare kept memory");

        start_idle(host, "user", "--mount src=kept,dst=/k -v /own")?;
        exec(host, "user", "echo shared > /own/note")?;
        let seen = run_script(
            host,
            "--volumes-from user:ro",
            "cat /k/note /own/note; touch /own/a",
        )?;
        assert_eq!(seen, "written shared touch: /own/a: Read-only file system");
        ensure_refused(host, "volume rm kept", "volume is in use")?;
        for (filter, expected) in [
            ("label=team=a", "kept"),
            ("dangling=true", "bare memory"),
            ("name=^mem", "memory"),
        ] {
            assert_eq!(
                docker(host, &format!("volume ls -q -f {filter}"))?,
                expected
            );
        }
        docker(host, "rm -f user")?;
        let anonymous = docker(host, "volume ls -q -f label=com.docker.volume.anonymous")?;
        assert_eq!(anonymous.len(), 64, "{anonymous}");
        docker(host, "volume rm bare memory")?;
        assert_contains(
            &docker(host, "volume prune -f --filter label!=team")?,
            &anonymous,
        );
        start_idle(host, "user", "-v /own")?;
        docker(host, "rm -f -v user")?;
        assert_eq!(docker(host, "volume ls -q")?, "kept");
        Ok(())
    })
}

#[test]
fn bind_and_tmpfs_mounts_honor_their_options() -> Result<()> {
    on_a_host(|host| {
        let path = host.dir().join("made");
        run_script(
            host,
            &format!("-v {}:/h", path.display()),
            "echo hello > /h/note",
        )?;
        assert_eq!(std::fs::read_to_string(path.join("note"))?, "hello\n");
        let options = format!(
            "--mount type=bind,src={}/note,dst=/note,readonly --tmpfs /a:exec,size=1m --mount type=tmpfs,dst=/b,tmpfs-mode=700",
            path.display()
        );
        let seen = run_script(
            host,
            &options,
            "cat /note; touch /note; stat -c %a /b; cat /proc/mounts",
        )?;
        assert_contains(&seen, "hello touch: /note: Read-only file system 700");
        assert_contains(&seen, "/a tmpfs rw,nosuid,nodev,relatime,size=1024k");
        assert_contains(&seen, "/b tmpfs rw,nosuid,nodev,noexec");
        Ok(())
    })
}

#[test]
fn a_bind_that_overlaps_the_data_root_follows_the_hosts_mounts() -> Result<()> {
    on_a_host(|host| {
        let on_host = |script: &str| -> Result<()> {
            let script = format!("cd {}; {script}", host.dir().display());
            let output = host.exec(&["sh", "-ec", &script])?;
            anyhow::ensure!(output.status.success(), "{script}: {output:?}");
            Ok(())
        };
        // The container starts even if the source does not propagate.
        on_host("mount --make-rprivate /")?;
        assert_eq!(run_script(host, "-v /:/host:ro", "echo ran")?, "ran");
        on_host(
            "mkdir -p disks/early disks/late; mount -t tmpfs early disks/early; mount --make-rshared /",
        )?;
        let dir = host.dir().display().to_string();
        let binds =
            format!("-v {dir}:/short --mount type=bind,src={dir},dst=/long -v {dir}/disks:/other");
        start_idle(host, "one", &binds)?;
        start_idle(host, "two", "--volumes-from one")?;
        on_host("mount -t tmpfs late disks/late; umount disks/early")?;
        for name in ["one", "two"] {
            assert_eq!(
                exec(
                    host,
                    name,
                    "grep -E '^(early|late) ' /proc/mounts | cut -d' ' -f2 | sort"
                )?,
                "/long/disks/late /other/early /short/disks/late"
            );
        }
        let shown = host.docker_words(
            "inspect one -f",
            &["{{range .Mounts}}{{.Destination}}={{.Propagation}} {{end}}"],
        )?;
        for expected in ["/short=rslave", "/long=rslave", "/other=rprivate"] {
            assert_contains(&shown, expected);
        }
        let private = json!([{"Type": "bind", "Source": "/", "Target": "/h", "BindOptions": {"Propagation": "rprivate"}}]);
        let made = create(host, "private", &private, "true")?;
        assert_contains(&made["Warnings"].to_string(), "use rslave");
        docker(host, "start -a private").map(drop)
    })
}

/// Creates a container through the API, because older CLIs support neither subpaths nor image mounts.
fn create(host: &Host, name: &str, mounts: &Value, script: &str) -> Result<Value> {
    let request = json!({"Image": IMAGE, "Cmd": ["sh", "-c", script], "HostConfig": {"NetworkMode": "none", "Mounts": mounts}});
    host.api()
        .post(&format!("/containers/create?name={name}"), &request)
}

#[test]
fn image_and_subpath_mounts_work_and_reject_escaping_links() -> Result<()> {
    on_a_host(|host| {
        let outside = super::file(host, "outside", "not for containers")?;
        let fill = format!(
            "for d in /v /i; do mkdir -p $d/part; echo $d > $d/part/note; ln -s {outside} $d/out; done"
        );
        host.docker_words(
            &format!("run --name maker -v data:/v {IMAGE} sh -c"),
            &[&fill],
        )?;
        docker(host, "commit maker content")?;
        let volume = |part| json!({"Type": "volume", "Source": "data", "Target": "/a", "VolumeOptions": {"Subpath": part}});
        let image = |part| json!({"Type": "image", "Source": "content", "Target": "/b", "ImageOptions": {"Subpath": part}});
        let (made, maker) = (
            host.api().get("/v1.43/images/content/json")?,
            host.api().get("/containers/maker/json")?,
        );
        assert_eq!(made["Container"], maker["Id"]);
        assert_eq!(made["ContainerConfig"]["Image"], IMAGE);
        for (kind, mount) in [("volume", volume("out")), ("image", image("i/out"))] {
            create(host, "linked", &json!([mount]), "true")?;
            ensure_refused(
                host,
                "start linked",
                &format!("leads out of the {kind} through a symbolic link"),
            )?;
            docker(host, "rm linked")?;
        }
        let refused = create(host, "up", &json!([volume("../..")]), "true").unwrap_err();
        assert_contains(&format!("{refused:#}"), "subpath must be a relative path");
        let foreign = json!([{"Type": "volume", "Target": "/a", "VolumeOptions": {"DriverConfig": {"Name": "other"}}}]);
        let refused = create(host, "foreign", &foreign, "true").unwrap_err();
        assert_contains(&format!("{refused:#}"), "404");

        let mounts = json!([volume("part"), image("i/part"), {"Type": "image", "Source": IMAGE, "Target": "/c"}]);
        create(
            host,
            "reader",
            &mounts,
            "cat /a/note /b/note /c/etc/group; touch /c/a 2>&1; true",
        )?;
        let expected = "/v /i root:x:0: touch: /c/a: Read-only file system";
        assert_eq!(docker(host, "start -a reader")?, expected);
        ensure_refused(host, "rmi content", "conflict")?;
        docker(host, "rmi -f content")?;
        host.kill_daemon()?;
        host.start()?;
        assert_eq!(docker(host, "start -a reader")?, expected);
        assert_eq!(host.dir().join("data/mounts").read_dir()?.count(), 0);
        Ok(())
    })
}
