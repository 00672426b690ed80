//! The clients of `POST /build`.

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Host, IMAGE};
use nix::sys::signal::Signal;

use super::{
    WEB, docker_20_10, ensure_prints, host_with_app, interrupt, private_registry, web_server, write,
};
use cluster_tests::hosts::registries::sh;

const BUILD: &str = "DOCKER_BUILDKIT=0 docker build";

fn check_classic_builds(host: &Host, docker: &str) -> Result<()> {
    let build = format!("DOCKER_BUILDKIT=0 {docker} build");
    ensure_prints(
        host,
        &format!("{build} -t a -t b:1 --build-arg WORD=x --build-arg IDLE=1 --iidfile id app"),
        &[
            &format!("Step 1/5 : FROM {IMAGE}\n ---> "),
            "\nmade-x\n",
            "Step 5/5 : CMD",
            "build-args [IDLE] were not consumed",
            "Successfully built ",
            "Successfully tagged a:latest\nSuccessfully tagged b:1",
        ],
    )?;
    assert_eq!(sh(host, "docker run --rm b:1")?, "one\nmade-x");
    ensure_prints(
        host,
        &format!("{build} --build-arg WORD=x app"),
        &["/src/word\n ---> Using cache\n"],
    )?;
    assert_eq!(
        sh(host, &format!("{build} -q --build-arg WORD=x app"))?,
        sh(host, "cat id")?
    );
    for flag in ["", "-q"] {
        ensure_prints(
            host,
            &format!("{build} {flag} -f app/failing app || echo status $?"),
            &["42\n", "exit 7' returned a non-zero code: 7\n", "status 7"],
        )?;
    }
    Ok(())
}

#[test]
fn the_command_line_without_buildx() -> Result<()> {
    let cluster = host_with_app()?;
    let host = cluster.host("m1");
    check_classic_builds(host, "docker")?;
    write(
        host,
        &[(
            "settings",
            "FROM BASE\nRUN grep db /etc/hosts; echo files $(ulimit -n); df -k /dev/shm; echo devices $(ls /sys/class/net | grep -c eth)\n",
        )],
    )?;
    let flags = "--add-host db:192.0.2.9 --ulimit nofile=77 --shm-size 3m --network none -m 64m --label k=v -t s";
    ensure_prints(
        host,
        &format!("{BUILD} {flags} - <settings; docker inspect s"),
        &[
            "192.0.2.9",
            "files 77",
            " 3072 ",
            "devices 0",
            r#""k": "v""#,
        ],
    )?;
    ensure_prints(
        host,
        &format!("! echo FORM x | {BUILD} -"),
        &[
            "Error response from daemon",
            "line 1: unknown instruction: FORM",
        ],
    )?;
    ensure_prints(
        host,
        &format!("! tar -cC app src | {BUILD} -"),
        &["Cannot locate specified Dockerfile: Dockerfile"],
    )?;
    ensure_prints(
        host,
        &format!("! printf 'FROM scratch\\nCOPY src/b.log /' | {BUILD} -f - app"),
        &[
            "COPY failed: file not found in build context or excluded by .dockerignore: stat src/b.log: file does not exist",
        ],
    )?;
    interrupt(host, BUILD, Signal::SIGKILL)?;

    ensure_prints(host, "docker system df -v", &["regular"])?;
    let cache_records = || {
        Ok::<_, anyhow::Error>(
            host.api().get("/system/df")?["BuildCache"]
                .as_array()
                .map_or(0, Vec::len),
        )
    };
    let before = cache_records()?;
    sh(
        host,
        "DOCKER_BUILDKIT=0 docker builder prune -af --filter until=1h",
    )?;
    ensure!(before > 0 && cache_records()? == before);
    ensure_prints(
        host,
        "DOCKER_BUILDKIT=0 docker builder prune -af",
        &["Deleted build cache objects"],
    )?;
    assert_eq!(cache_records()?, 0);
    ensure_prints(
        host,
        "docker events --since 1 --until $(date +%s.%N)",
        &["image create", "name=b:1", "builder prune"],
    )?;
    cluster.take_down()
}

#[test]
fn a_remote_context_on_a_private_base() -> Result<()> {
    let cluster = host_with_app()?;
    let host = cluster.host("m1");
    let _registry = private_registry(host)?;
    let _web = web_server(host)?;
    sh(host, "tar -cC app src | docker import - $R/base; docker push $R/base; docker rmi $R/base
              printf \"FROM $R/base\\nCOPY password /\" >Dockerfile; tar -czf www/c.tgz Dockerfile password")?;
    let build = format!("{BUILD} http://{WEB}/c.tgz");
    ensure_prints(host, &format!("! DOCKER_CONFIG=nobody {build}"), &["/base"])?;
    ensure_prints(host, &build, &["Pull complete", "Successfully built"])?;
    cluster.take_down()
}

#[test]
fn the_command_line_of_debian_12() -> Result<()> {
    let Some(docker) = docker_20_10() else {
        return Ok(());
    };
    let cluster = host_with_app()?;
    let host = cluster.host("m1");
    check_classic_builds(host, &docker)?;
    // The daemon's ping response is enough to make this client use a session.
    ensure_prints(
        host,
        &format!("{docker} build --progress plain -t new --iidfile id app"),
        &[
            "[3/3] RUN echo",
            " made-none\n",
            "naming to docker.io/library/new",
        ],
    )?;
    assert_eq!(sh(host, "docker run --rm $(cat id)")?, "one\nmade-none");
    let build = format!("DOCKER_BUILDKIT=1 {docker} build --progress plain");
    assert_eq!(
        sh(
            host,
            &format!("tar -cC app --exclude '*.log' . | {build} -q -")
        )?,
        sh(host, "cat id")?
    );
    assert_eq!(
        sh(
            host,
            &format!("{build} --secret id=s,src=password -f app/secret -o out app; cat out/link")
        )?,
        "hello"
    );
    ensure_prints(
        host,
        &format!("! {build} -f app/failing app"),
        &[" 42\n", "exit code: 7"],
    )?;
    interrupt(host, &build, Signal::SIGINT)?;
    cluster.take_down()
}

#[test]
fn docker_py() -> Result<()> {
    let Ok(python) = std::env::var("STARLING_PYTHON") else {
        test_support::not_checked(
            "docker-py",
            "STARLING_PYTHON names no Python with the package docker",
        );
        return Ok(());
    };
    let cluster = host_with_app()?;
    let host = cluster.host("m1");
    write(
        host,
        &[(
            "build.py",
            include_str!("../../../clients/docker_py_build.py"),
        )],
    )?;
    ensure_prints(
        host,
        &format!("timeout 180 '{python}' build.py"),
        &["all is well"],
    )?;
    cluster.take_down()
}
