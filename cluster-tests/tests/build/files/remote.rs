//! Files from web and git servers, which run on the host's loopback.

use std::fs;
use std::net::{TcpListener, TcpStream};

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Background, Host, eventually};

use super::Project;
use test_support::DEADLINE;

const WEB: &str = "http://127.0.0.1:8000";
const REPOSITORY: &str = "git://127.0.0.1:8000/r.git";
const GIT: &str =
    "export HOME=$PWD; git() { command git -c user.name=t -c user.email=t@a.test \"$@\"; }";

/// Starts a server in the context.
fn serve(project: &Project, command: &str) -> Result<Background> {
    let script = format!("cd {}; exec {command}", project.directory().display());
    let server = project.host().run("server", &["sh", "-c", &script])?;
    wait_for_port(project, true)?;
    Ok(server)
}

fn wait_for_port(project: &Project, wanted: bool) -> Result<()> {
    eventually("the server's port opens or closes", DEADLINE, || {
        let open = project
            .host()
            .in_network(|| Ok(TcpStream::connect("127.0.0.1:8000").is_ok()))?;
        ensure!(open == wanted);
        Ok(())
    })
}

/// The Dockerfile gives the same image without the server, on a new daemon, until the cache is pruned.
fn works_offline(project: &Project, server: Background, failure: &str) -> Result<()> {
    let layers = project.layers()?;
    server.stop()?;
    wait_for_port(project, false)?;
    project.host().kill_daemon()?;
    project.host().start()?;
    project.ensure_prints("build .", "so the cached copy from")?;
    ensure!(project.layers()? == layers);
    project
        .ensure_prints(
            "DOCKER_BUILDKIT=0 docker builder prune -af; ! build .",
            failure,
        )
        .map(drop)
}

#[test]
fn urls_as_sources_and_contexts() -> Result<()> {
    let project = Project::new()?;
    project.write_dockerfile("COPY a /a")?.shell(
        "echo one > a; tar -czf c.tgz a Dockerfile; cp a 'b c'; touch -d @1000000000 'b c'",
    )?;
    let server = serve(&project, "busybox httpd -f -p 127.0.0.1:8000")?;
    project.shell(&format!("build {WEB}/c.tgz"))?;
    project.ensure_image_prints("cat /a", "one")?;
    project.write_dockerfile("WORKDIR /alone")?.shell(&format!(
        "DOCKER_BUILDKIT=0 docker build -t app {WEB}/Dockerfile"
    ))?;
    project.ensure_image_prints("pwd", "/alone")?;

    let sum = project.shell("sha256sum c.tgz | cut -c-64")?;
    project
        .write_dockerfile(&format!("ADD --checksum=sha256:{sum} {WEB}/a /"))?
        .ensure_prints("! build .", "digest mismatch")?;
    project
        .write_dockerfile(&format!("ADD {WEB}/none /"))?
        .ensure_prints("! build .", "invalid response status 404")?;
    project
        .write_dockerfile(&format!(
            "ADD {WEB}/b%20c {WEB}/c.tgz /d/\nADD --unpack --checksum=sha256:{sum} {WEB}/c.tgz /e"
        ))?
        .shell("build .")?;
    project.ensure_image_prints(
        "echo /d/* /e/*; stat -c '%a %Y' /d/b*",
        "/d/b c /d/c.tgz /e/Dockerfile /e/a\n600 1000000000",
    )?;
    project.shell("echo two > 'b c'; build .")?;
    project.ensure_image_prints("cat /d/b*", "two")?;
    works_offline(&project, server, "failed to download")
}

#[test]
fn repositories_as_sources_and_contexts() -> Result<()> {
    let project = Project::new()?;
    let server = serve(
        &project,
        "$(git --exec-path)/git-daemon --export-all --base-path=. --listen=127.0.0.1 --port=8000",
    )?;
    let first = project.write_dockerfile("COPY . /r")?.shell(&format!(
        "{GIT}; git init -qb main s.git; (cd s.git; echo sub > s; git add .; git commit -qm s)
        git init -qb main r.git; cd r.git; mkdir d; cp ../Dockerfile d; echo one > d/a; chmod +x d/a
        git submodule -q add git://127.0.0.1:8000/s.git d/sub; git add .; git commit -qm one; git tag -am v1 v1
        git checkout -qb local; git config -f .gitmodules submodule.d/sub.url $HOME/s.git; git commit -qam local
        git checkout -q main; git rev-parse HEAD; echo two > d/a; git commit -qam two"
    ))?;
    project.shell(&format!("build {REPOSITORY}#v1:d"))?;
    project.ensure_image_prints(
        "cd /r; cat a; ls -A sub; stat -c %a a sub sub/s",
        "one\ns\n755\n755\n644",
    )?;
    for (source, expected) in [
        (format!("{REPOSITORY}#none"), "does not contain ref none"),
        (format!("{REPOSITORY}#main:../../work"), "has no directory"),
        (
            format!("{REPOSITORY}#local"),
            "transport 'file' not allowed",
        ),
        (
            format!("--checksum={first} {REPOSITORY}"),
            "expected checksum to match",
        ),
    ] {
        project
            .write_dockerfile(&format!("ADD {source} /r"))?
            .ensure_prints("! build .", expected)?;
    }
    project
        .write_dockerfile(&format!(
            "ADD --keep-git-dir {REPOSITORY}#{first} /old\nADD {REPOSITORY} /new"
        ))?
        .shell("build .")?;
    project.ensure_image_prints(
        "cat /old/d/a /new/d/a /*/.git/HEAD",
        &format!("one\ntwo\n{first}"),
    )?;
    project.shell(&format!(
        "({GIT}; cd r.git; echo three > d/a; git commit -qam three); build ."
    ))?;
    project.ensure_image_prints("cat /new/d/a", "three")?;
    project.shell(&format!(
        "{GIT}; cd r.git; echo version https://git-lfs.test/spec/v1 > d/big; git add d/big; git commit -qm big"
    ))?;
    // The warning appears for a fresh fetch, for the cached copy, and for a Git context.
    for context in [".", ".", &format!("{REPOSITORY}#main:d")] {
        project.ensure_prints(
            &format!("build {context}"),
            "big\": build from a clone after `git lfs pull`",
        )?;
    }
    project.shell("build .")?;
    works_offline(&project, server, "failed to fetch remote")
}

#[test]
fn a_custom_ca_is_trusted_once_it_is_configured() -> Result<()> {
    let project = Project::new()?;
    let (host, directory) = (project.host(), project.directory());
    let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    fs::write(directory.join("cert.pem"), pair.cert.pem())?;
    fs::write(directory.join("key.pem"), pair.signing_key.serialize_pem())?;
    fs::write(directory.join("https.py"), include_str!("https.py"))?;
    project.shell(&format!(
        r#"printf '#!/bin/sh\nSSL_CERT_FILE=%s exec %s "$@"\n' $PWD/cert.pem {} >told; chmod +x told
        {GIT}; echo file >a; git init -qb main r.git; cd r.git; echo git >a; git add .; git commit -qm a"#,
        host.binary()?.display()
    ))?;
    let _server = serve(&project, "python3 https.py")?;
    let steps = ["a /f/", "r.git /g"].map(|rest| format!("ADD https://127.0.0.1:8000/{rest}"));
    for step in &steps {
        project
            .write_dockerfile(step)?
            .ensure_prints("! build .", "certificate")?;
    }
    host.upgrade(&directory.join("told"))?;
    project
        .write_dockerfile(&steps.join("\n"))?
        .shell("build .")?;
    project.ensure_image_prints("cat /f/a /g/a", "file\ngit")?;

    project
        .write_dockerfile("ADD https://127.0.0.1:8000/private.git /private")?
        .ensure_prints("! build .", "403")?;
    let header = "Basic $(printf x-access-token:sesame | base64)";
    for (id, value) in [("GIT_AUTH_TOKEN", "sesame"), ("GIT_AUTH_HEADER", header)] {
        project.shell(&format!(
            "DOCKER_BUILDKIT=0 docker builder prune -af; echo {value} >secret; build --secret id={id},src=secret ."
        ))?;
        project.ensure_image_prints("cat /private/a", "git")?;
    }
    Ok(())
}

#[test]
fn git_ends_with_its_build_and_shows_no_password() -> Result<()> {
    check_git_exits(|_, client| {
        drop(client);
        Ok(())
    })
}

#[test]
fn git_ends_with_a_killed_daemon() -> Result<()> {
    check_git_exits(|host, _client| host.kill_daemon())
}

fn check_git_exits(end: fn(&Host, Background) -> Result<()>) -> Result<()> {
    let project = Project::new()?;
    let host = project.host();
    let _silent = host.in_network(|| Ok(TcpListener::bind("127.0.0.1:8000")?))?;
    let binary = host.binary()?.to_string_lossy();
    let client = host.follow(
        "build",
        &[&*binary, "build", "http://me:sesame@127.0.0.1:8000/r.git"],
    )?;
    let runs = |expected| {
        host.processes()
            .iter()
            .any(|process| process.args.contains(expected))
    };
    eventually("git sends its request", DEADLINE, || {
        ensure!(runs("git-remote-http"), "{}", client.output());
        Ok(())
    })?;
    ensure!(!runs("sesame") && !client.output().contains("sesame"));
    end(host, client)?;
    // The deadline is shorter than git's own timeout.
    eventually("git has ended", DEADLINE / 2, || {
        ensure!(!runs("r.git"));
        Ok(())
    })
}

#[test]
fn no_api_shows_the_password_of_a_url() -> Result<()> {
    let project = Project::new()?;
    let url = |credentials| format!("http://{credentials}@127.0.0.1:8000/f");
    let (given, shown) = (url("me:open,sesame"), url("xxxxx"));
    let ensure_password_hidden = |script, expected: &str| {
        let output = project.ensure_prints(script, expected)?;
        ensure!(!output.contains("sesame"), "{output}");
        Ok(())
    };
    let classic = "! DOCKER_BUILDKIT=0 docker build .";
    for step in ["ADD", "RUN false"] {
        project.write_dockerfile(&format!("{step} {given} /"))?;
        for (build, mark) in [("! build .", ">>>"), (classic, "Step 2/2 :")] {
            ensure_password_hidden(build, &format!("{mark} {step} {shown} /"))?;
        }
    }
    project.write_dockerfile(&format!(
        "ARG INDEX={given}\nRUN <<END\necho {given} $INDEX >f\nEND"
    ))?;
    ensure_password_hidden("build .", &shown)?;
    ensure_password_hidden("docker history --no-trunc app", &shown)?;
    project.ensure_image_prints("cat f", &format!("{given} {given}"))
}
