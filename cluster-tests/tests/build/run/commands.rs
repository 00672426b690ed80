//! How commands run, and how their failures are reported.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, IMAGE};

use super::Project;

#[test]
fn run_and_onbuild_honor_the_dockerfile_and_flags() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let app = Project::new(cluster.host("m1"), "app")?;
    let output = app.build(
        "--add-host db=10.1.2.3 --shm-size 8m --ulimit nofile=321:321 --build-arg B=b --build-arg http_proxy=p",
        r#"RUN echo app:x:7:8::/srv/app:/bin/sh >> /etc/passwd; grep '10.1.2.3.db' /etc/hosts; \
             grep shm.*size=8192k /proc/mounts; test $(ulimit -n) = 321; test $http_proxy = p
           ENV http_proxy=old
           RUN --mount=type=cache,target=/c --mount=type=tmpfs,target=/c test $http_proxy = p && grep ' /c tmpfs' /proc/mounts
           USER app
           ENV A=a
           ARG B
           WORKDIR /tmp
           RUN echo $(id -u):$(id -g) $HOME $PWD $A $B $(hostname) > shell
           RUN ["touch", "$A"]
           RUN <<END
           #!/bin/awk -f
           BEGIN { print "awk" > "script" }
           END
           RUN seq -s, 20000; printf 'no %s' end >&2"#,
    )?;
    assert_eq!(
        app.run("cat shell script '$A'")?,
        "7:8 /srv/app /tmp a b buildkitsandbox\nawk"
    );
    ensure!(
        output.matches(',').count() >= 19999 && output.contains("no end"),
        "{output}"
    );
    app.build(
        "",
        "FROM scratch\nRUN --mount=from=base,source=/bin,target=/bin touch /only",
    )?;
    assert_eq!(app.top_layer()?, "only");

    app.build(
        "-t parent",
        "ONBUILD COPY Dockerfile /\nONBUILD RUN tail -1 /Dockerfile >> /log",
    )?;
    app.run("test ! -e /Dockerfile")?;
    app.build("-t child", "FROM parent")?;
    app.build("", "FROM child\nRUN echo end >> /log")?;
    assert_eq!(app.run("cat /log")?, "FROM parent\nend");
    app.ensure_no_leftovers()
}

#[test]
fn host_network_and_insecure_mode_need_allow() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let app = Project::new(host, "app")?;
    app.build(
        "",
        "RUN ip route | grep default\nRUN --network=none test -z \"$(ip route)\"; hostname -i",
    )?;
    let on_host = format!("ip address | grep {}/", host.address());
    let host_network_step = format!("RUN --network=host {on_host}");
    app.build("--allow network.host", &host_network_step)?;
    app.expect_failure("", &host_network_step, "network.host is not allowed")?;
    app.build("--network host", &format!("RUN {on_host}; true"))?;

    let mount_step = "RUN --security=insecure mount -t tmpfs none /tmp";
    app.expect_failure("", mount_step, "security.insecure is not allowed")?;
    app.build("--allow security.insecure", mount_step)?;
    app.expect_failure(
        "--allow security.insecure",
        "RUN mount -t tmpfs none /tmp",
        "permission denied",
    )?;

    let fetch_step = "RUN wget -O- web/group | grep root";
    app.expect_failure("--network inner", fetch_step, "inner not found")?;
    app.ensure_no_leftovers()?;
    host.cli_words("network create inner", &[])?;
    host.cli_words(
        &format!("run -d --name web --network inner {IMAGE} httpd -f -h /etc"),
        &[],
    )?;
    app.build("--network inner", fetch_step).map(drop)
}

#[test]
fn a_failure_names_its_cause() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let app = Project::new(cluster.host("m1"), "app")?;
    app.shell(
        r"printf '#!/bin/sh\r\ntrue\r\n' > setup; head -c 4096 /bin/true > other
          printf '\376\0' | dd of=other bs=1 seek=18 conv=notrunc; chmod +x setup other",
    )?;
    for (steps, expected) in [
        (
            "RUN exit 7",
            r#"process "/bin/sh -exc exit 7" did not complete successfully: exit code: 7"#,
        ),
        (
            "COPY setup /bin\nRUN true && setup",
            "setup has Windows line endings",
        ),
        (
            "RUN --mount=target=/src /src/other",
            "for a different architecture",
        ),
        ("RUN [\"absent\"]", "executable file not found"),
        ("USER absent\nRUN true", "unable to find user absent"),
        ("RUN touch /.wh.a", "rename it"),
        (
            "RUN --mount=from=base,source=/absent,target=/a true",
            "\"/absent\": not found",
        ),
        (
            "RUN --mount=type=secret,id=a,required true",
            "--secret id=a",
        ),
        ("RUN --mount=type=ssh,required true", "--ssh default"),
    ] {
        app.expect_failure("", steps, expected)?;
    }
    app.prepare_build("", "RUN dd if=/dev/zero of=/dev/null bs=200M count=1")?;
    let output = app.shell("DOCKER_BUILDKIT=0 docker build --memory 16m . 2>&1 || true")?;
    ensure!(output.contains("out of memory"), "{output}");
    app.ensure_no_leftovers()
}

#[test]
fn a_failed_step_is_kept_without_its_secrets() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let app = Project::new(host, "app")?;
    app.shell("echo hush > ../token; echo source > file")?;
    let start_hint = "starling start -ai ";
    let output = app.expect_failure(
        &format!(
            "--keep-failed --secret id=t,src={}/token",
            host.dir().display()
        ),
        "RUN echo before > /tmp/a\nENV A=a\nUSER 7\nWORKDIR /tmp
         RUN --mount=target=/src --mount=type=secret,id=t,env=T,target=/t echo half > b; false",
        start_hint,
    )?;
    let name = output
        .split(start_hint)
        .nth(1)
        .and_then(|rest| rest.split_whitespace().next())
        .context("no name")?;
    host.cli_words("builder prune -af", &[])?;
    host.kill_daemon()?;
    host.start()?;
    assert_eq!(host.docker_words("ps -a --format {{.Names}}", &[])?, name);
    let typed = "test -e /t || echo $(id -u) $A $T $(cat a b /src/file); exit";
    let seen = app.shell(&format!(
        "echo '{typed}' | timeout 60 script -qec '{} start -ai {name}' /dev/null",
        host.binary()?.display()
    ))?;
    ensure!(seen.contains("7 a before half source"), "{seen}");
    host.cli(&["rm", name])?;
    app.ensure_no_leftovers()
}
