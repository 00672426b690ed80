//! `RUN --mount`.

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, IMAGE, eventually};

use super::{DEADLINE, Project};

#[test]
fn mounts_are_seen_and_leave_no_trace() -> Result<()> {
    all_mounts(&[])
}

#[test]
fn mounts_have_the_same_owners_under_userns_remap() -> Result<()> {
    all_mounts(&["--userns-remap", "default"])
}

fn all_mounts(daemon: &[&str]) -> Result<()> {
    let cluster = Cluster::builder()
        .without_swarm()
        .daemon_args(daemon)
        .start()?;
    let host = cluster.host("m1");
    let app = Project::new(host, "app")?;
    app.shell("printf hush-hush > ../token; echo context > file; chmod 600 file")?;
    let steps = format!(
        "RUN mkdir /made /run; echo stage > /made/file; chown 5:6 /made/file; ln -s /made /link; ln -s /run /var/run
         RUN --mount=target=/src/all --mount=source=file,target=/root/one \\
           --mount=from={IMAGE},source=/etc,target=/image grep context /src/all/file; grep context /root/one; \\
           grep root /image/group; if touch /src/all/new; then false; fi
         FROM first
         RUN --mount=from=first,source=/link,target=/deep/rw,rw \\
           --mount=type=cache,target=/var/run/cache,uid=7,gid=8,mode=0700 \\
           --mount=type=cache,target=/seeded,from=first,source=/made,ro \\
           --mount=type=tmpfs,target=/out/memory,size=1m \\
           --mount=type=secret,id=token,uid=9 --mount=type=secret,id=token,env=TOKEN --mount=type=secret,id=absent <<END
         test $(stat -c %u:%g /deep/rw/file) = 5:6; echo changed > /deep/rw/file
         test $(stat -c %u:%g:%a /run/cache) = 7:8:700; touch /run/cache/file
         grep stage /seeded/file; if touch /seeded/new; then false; fi
         grep memory.*size=1024k /proc/mounts; touch /out/memory/file
         test $(stat -c %u:%a:%s /run/secrets/token) = 9:400:9; test ! -e /run/secrets/absent
         set +x; test $TOKEN = $(cat /run/secrets/token)
         touch /out/file; chown 3:4 /out/file
         END"
    );
    app.build(
        &format!("--secret id=token,src={}/token", host.dir().display()),
        &steps,
    )?;
    assert_eq!(app.top_layer()?, "out out/file");
    assert_eq!(
        app.run("cat /made/file; ls /root; test ! -e /src; stat -c %u:%g /out/file")?,
        "stage\n3:4"
    );
    assert_eq!(
        app.shell("grep -rls hush-hush ../data ../daemon.log || true")?,
        ""
    );
    check_ssh_agent(&app)?;
    app.ensure_no_leftovers()
}

fn check_ssh_agent(app: &Project) -> Result<()> {
    if app.shell("command -v ssh-agent").is_err() {
        test_support::not_checked("ssh-agent", "no ssh-agent");
        return Ok(());
    }
    let socket = app.host.dir().join("agent").display().to_string();
    let _agent = app
        .host
        .follow("agent", &["ssh-agent", "-D", "-a", &socket])?;
    app.shell(
        "ssh-keygen -q -t ed25519 -N '' -C of-the-test -f ../key; mkdir tools; cd tools
         cp $(command -v ssh-add) $(ldd $(command -v ssh-add) | grep -o '/[^ ]*') .",
    )?;
    eventually("the agent has the key", DEADLINE, || {
        app.shell(&format!("SSH_AUTH_SOCK={socket} ssh-add ../key"))
    })?;
    app.build(
        &format!("--ssh default={socket}"),
        "USER 7\nRUN --mount=type=ssh,uid=7 --mount=source=tools,target=/t /t/ld-* --library-path /t /t/ssh-add -l | grep of-the-test",
    )?;
    assert_eq!(app.top_layer()?, "");
    Ok(())
}

#[test]
fn cache_mounts_honor_sharing_and_are_kept_until_pruned() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let app = Project::new(host, "app")?;
    let with = |sharing: &str, script: &str| {
        format!("RUN --mount=type=cache,id=c,target=/c,sharing={sharing} {script}")
    };
    let holds =
        "touch /c/first; echo $((6*7))nd; until test -e /c/go; do sleep 0.05; done; touch /c/last";
    let mut first = app.spawn_build(&with("shared", holds), "42nd")?;
    let mut locked = app.spawn_build(
        &with("locked", "test -e /c/last"),
        "waiting for the locked cache",
    )?;
    app.build("", &with("private", "test ! -e /c/first"))?;
    host.cli_words("builder prune -af", &[])?;
    app.build("", &with("shared", "test -e /c/first; touch /c/go"))?;
    for build in [&mut first, &mut locked] {
        ensure!(build.ended(DEADLINE)?.success(), "{}", build.output());
    }
    host.kill_daemon()?;
    host.start()?;
    let listed = host.docker_words("system df -v", &[])?;
    ensure!(listed.matches("exec.cachemount").count() == 1, "{listed}");
    app.build("", &with("private", "test -e /c/last"))?;
    host.cli_words("builder prune -af", &[])?;
    app.build("", &with("shared", "test ! -e /c/last"))
        .map(drop)
}

#[test]
fn secrets_cannot_cover_kernel_files() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let app = Project::new(cluster.host("m1"), "app")?;
    let token = app.shell("echo hush > token; echo $PWD/token")?;
    app.expect_failure(
        &format!("--secret id=token,src={token}"),
        "RUN --mount=type=secret,id=token,target=/proc/version true",
        "it is inside /proc",
    )?;
    app.ensure_no_leftovers()
}
