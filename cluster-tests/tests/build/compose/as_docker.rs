//! The CLI under the name `docker`, called as Ansible's `community.docker`, python-on-whales, the Dev Containers CLI
//! and installers call it.

use serde_json::{Value, json};

use super::*;

const PROXIES: &str =
    r#"{"proxies": {"default": {"httpProxy": "http://127.0.0.1:3128", "noProxy": "a"}}}"#;

struct Answer {
    code: Option<i32>,
    out: String,
    err: String,
}

impl App<'_> {
    fn link_names(&self) -> Result<()> {
        fs::create_dir_all(self.dir.join("bin"))?;
        for name in ["docker", "docker-compose", "starling"] {
            std::os::unix::fs::symlink(self.host.binary()?, self.dir.join("bin").join(name))?;
        }
        Ok(())
    }

    /// Runs a shell's command line in the project, where our binary has all its names.
    fn try_line(&self, line: &str) -> Result<Answer> {
        let dir = self.dir.display();
        let script =
            format!("cd {dir} && export PATH={dir}/bin:$PATH DOCKER_CONFIG={dir}/client && {line}");
        let output = self.host.exec(&["sh", "-c", &script])?;
        Ok(Answer {
            code: output.status.code(),
            out: String::from_utf8(output.stdout)?.trim().to_owned(),
            err: String::from_utf8(output.stderr)?,
        })
    }

    fn line(&self, line: &str) -> Result<String> {
        let answer = self.try_line(line)?;
        ensure!(answer.code == Some(0), "{line}: {}", answer.err);
        Ok(answer.out)
    }

    fn line_fails(&self, line: &str, why: &str) -> Result<()> {
        let answer = self.try_line(line)?;
        ensure!(answer.code == Some(1), "{line}: {:?}", answer.code);
        ensure_contains(&answer.err, why)
    }

    /// Returns the records of a Compose command. Ansible complains about any other line.
    fn records(&self, args: &str) -> Result<Vec<Value>> {
        let line = format!("docker compose --ansi never --progress json {args} --");
        let err = self.try_line(&line)?.err;
        let one = |line| serde_json::from_str(line).with_context(|| format!("{args}: {err}"));
        err.lines().map(one).collect()
    }

    /// Returns what Ansible counts as changes to containers.
    fn changes(&self, args: &str) -> Result<String> {
        let records = self.records(args)?;
        ensure!(records.iter().all(|it| it["error"] != true), "{records:?}");
        let working = records
            .iter()
            .filter(|it| it["status"] == "Working" && it["id"] == "Container app-web-1");
        Ok(Vec::from_iter(working.filter_map(|it| it["text"].as_str())).join(" "))
    }
}

#[test]
fn other_tools_take_the_cli_for_dockers() -> Result<()> {
    with_app(|_, app| {
        app.link_names()?;
        app.write(
            "src/Dockerfile",
            "FROM IMAGE\nENTRYPOINT [\"false\"]\nCMD [\"echo\", \"hi\"]",
        )?;
        versions(app)?;
        builders(app)?;
        progress(app)?;
        entrypoints_and_proxies(app)
    })
}

#[test]
#[ignore = "needs the tools; scripts/slow tools"]
fn the_real_tools_work() -> Result<()> {
    let tools = std::env::var("STARLING_TOOLS").context("STARLING_TOOLS")?;
    let story = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/lib/tools/story");
    with_app(|_, app| {
        app.link_names()?;
        let answer = app.try_line(&format!("timeout 900 {story} {tools} 2>&1"))?;
        println!("{}", answer.out);
        ensure!(answer.code == Some(0), "the last tool above failed");
        Ok(())
    })
}

fn versions(app: &App<'_>) -> Result<()> {
    let own = env!("CARGO_PKG_VERSION");
    let plugins = "info -f '{{range .ClientInfo.Plugins}}{{.Name}}={{.Version}} {{end}}'";
    for (line, expected) in [
        ("docker compose version --short", "5.5.1"),
        ("docker-compose version --short", "5.5.1"),
        (
            "docker compose version --format json",
            r#"{"version":"v5.5.1"}"#,
        ),
        ("docker compose version", "Docker Compose version v5.5.1"),
        (
            "docker compose -v",
            "Docker Compose version 5.5.1, build starling",
        ),
        (
            "docker-compose -v",
            "docker-compose version 5.5.1, build starling",
        ),
        (
            "docker buildx version",
            "github.com/docker/buildx v0.34.1 starling",
        ),
        (
            &format!("docker {plugins}"),
            "buildx=v0.34.1 compose=v5.5.1",
        ),
        (&format!("starling {plugins}"), ""),
        ("starling compose version --short", own),
        ("starling version -f '{{.Client.Version}}'", own),
        ("starling version -f '{{.Server.Version}}'", own),
    ] {
        assert_eq!(app.line(line)?, expected, "{line}");
    }
    for line in [
        "docker -v | cut -d ' ' -f 3",
        "docker version -f '{{.Client.Version}}'",
        "docker version -f '{{.Server.Version}}'",
    ] {
        let major: u32 = app.line(&format!("{line} | cut -d . -f 1"))?.parse()?;
        ensure!(major >= 28, "{line}: {major}");
    }
    ensure_contains(&app.line("docker info")?, "  compose: Compose (Starling)")
}

fn builders(app: &App<'_>) -> Result<()> {
    let current = || app.line("docker buildx inspect --bootstrap | head -n 1 | cut -d : -f 2");
    ensure_contains(&app.line("docker buildx --help")?, "docker buildx")?;
    assert_eq!(current()?, "default");
    let listed: Value =
        serde_json::from_str(&app.line("docker buildx ls --format '{{json . }}'")?)?;
    assert_eq!(
        json!([
            listed["Name"],
            listed["Driver"],
            listed["Nodes"][0]["Status"]
        ]),
        json!(["default", "docker", "running"])
    );
    ensure_contains(&listed["Nodes"][0]["Platforms"].to_string(), "linux/")?;

    let create = "docker buildx create --name ci --driver docker-container --use";
    let created = app.try_line(create)?;
    assert_eq!(created.out, "ci");
    ensure_contains(&created.err, "another name for the daemon's builder")?;
    assert_eq!(current()?, "ci");
    ensure_contains(&app.line("docker buildx ls")?, "ci*")?;
    app.line(
        "docker buildx build --builder ci --progress plain --load --iidfile id --tag hi -- src",
    )?;
    assert_eq!(
        app.line("docker image inspect -f '{{.Id}}' hi")?,
        app.line("cat id")?
    );
    app.line_fails(create, "already exists")?;
    app.line("docker buildx use default && docker buildx use ci && docker buildx stop ci")?;
    app.line("docker buildx rm ci")?;
    assert_eq!(current()?, "default");
    for (line, why) in [
        ("docker buildx inspect ci", "no builder \"ci\" found"),
        (
            "docker buildx --builder ci build src",
            "no builder \"ci\" found",
        ),
        ("docker build --builder ci src", "no builder \"ci\" found"),
        ("docker buildx rm default", "cannot be removed"),
        ("docker buildx create --name a/b", "invalid name"),
        (
            "docker buildx create --driver remote",
            "--driver remote is not",
        ),
        ("docker buildx bake", "'docker buildx bake' is not"),
        (
            "docker buildx imagetools",
            "'docker buildx imagetools' is not",
        ),
    ] {
        app.line_fails(line, why)?;
    }
    Ok(())
}

fn progress(app: &App<'_>) -> Result<()> {
    let write = |round| {
        app.write_compose_file(&format!(
            "version: '3'\nservices: {{web: {{<<: *idle, network_mode: none, environment: [ROUND={round}]}}}}"
        ))
    };
    let up = "up --detach --no-color --quiet-pull";
    write(1)?;
    assert_eq!(app.changes(&format!("{up} --dry-run"))?, "Creating");
    assert_eq!(app.changes(up)?, "Creating Starting");
    assert_eq!(app.changes(up)?, "");
    assert_eq!(app.changes(&format!("{up} --dry-run"))?, "");
    assert_eq!(app.changes("stop --dry-run")?, "Stopping");
    assert_eq!(app.changes("restart --dry-run")?, "Restarting");
    assert_eq!(app.changes("down --dry-run")?, "Removing");
    let pulls = app.records("pull --dry-run --ignore-pull-failures")?;
    ensure!(pulls.iter().any(|it| it["text"] == "Pulling"), "{pulls:?}");
    ensure!(pulls.iter().any(|it| it["level"] == "warning"), "{pulls:?}");
    assert_eq!(app.states()?, "app-web-1=running");
    write(2)?;
    ensure_contains(&app.changes(up)?, "Recreate")?;
    let failed = app.records("up --detach nobody")?;
    ensure!(failed.iter().any(|it| it["error"] == true), "{failed:?}");
    app.line("docker compose down").map(drop)
}

fn entrypoints_and_proxies(app: &App<'_>) -> Result<()> {
    app.write("client/config.json", PROXIES)?;
    app.write_compose_file(
        "services:
  cleared: {image: hi, network_mode: none, entrypoint: []}
  plain: {image: hi, network_mode: none}
  direct: {image: hi, network_mode: none, entrypoint: env, environment: [http_proxy=]}",
    )?;
    let cleared = app.try_line("starling compose run --rm cleared")?;
    assert_eq!(cleared.out, "hi");
    ensure_contains(&cleared.err, "direct.environment: http_proxy is set")?;
    assert_eq!(
        app.line("starling compose run --rm --entrypoint '' plain")?,
        "hi"
    );
    let proxies = |line| {
        app.line(&format!(
            "starling {line} | grep -i _proxy= | LC_ALL=C sort | xargs"
        ))
    };
    assert_eq!(
        proxies("compose run --rm cleared env")?,
        "HTTP_PROXY=http://127.0.0.1:3128 NO_PROXY=a http_proxy=http://127.0.0.1:3128 no_proxy=a"
    );
    assert_eq!(
        proxies("compose run --rm direct")?,
        "NO_PROXY=a http_proxy= no_proxy=a"
    );
    assert_eq!(
        proxies("run --rm --network none -e no_proxy=b --entrypoint env hi")?,
        "HTTP_PROXY=http://127.0.0.1:3128 NO_PROXY=a http_proxy=http://127.0.0.1:3128 no_proxy=b"
    );
    Ok(())
}
