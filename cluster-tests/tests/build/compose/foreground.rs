//! Commands that run in the foreground.

use super::*;
use nix::sys::signal::Signal;

#[test]
fn up_shows_each_line_once_and_ends_with_its_containers() -> Result<()> {
    with_app(|_, app| {
        app.write_compose_file(
            r#"
services:
  once: {image: IMAGE, command: printf done, tty: true}
  test: {image: IMAGE, command: sh -c "echo try; exit 4", restart: "on-failure:1"}
  db: {<<: *idle, profiles: [db]}
"#,
        )?;
        for _ in 0..2 {
            let output = app.compose("up")?;
            for (line, times) in [
                ("once-1  | done\n", 1),
                ("test-1  | try\n", 2),
                ("test-1 exited with code 4", 2),
            ] {
                assert_eq!(output.matches(line).count(), times, "{line} in {output}");
            }
        }
        app.write_compose_file("services: {db: *idle, test: {image: IMAGE, command: sh -c 'exit 5', depends_on: [db]}}")?;
        app.expect_exit(5, "up --exit-code-from test")?;
        assert_eq!(app.compose("ps -q")?, "");
        ensure_contains(
            &app.expect_exit(1, "up --no-attach tset")?,
            "no such service",
        )?;
        let output = app.expect_exit(5, "up --abort-on-container-failure --no-attach test")?;
        ensure_contains(&output, "Attaching to db-1\n")?;
        ensure_contains(&output, "service \"test\", code 5")?;
        app.expect_exit(5, "wait --down-project test")?;
        assert_eq!(app.compose("ps -q -a db test")?, "");
        Ok(())
    })
}

#[test]
fn ctrl_c_stops_and_the_second_kills() -> Result<()> {
    with_app(|_, app| {
        app.write_compose_file(
            r#"
services:
  kind: {image: IMAGE, command: sh -c "trap 'echo bye; exit 7' TERM; echo here; sleep 600 & wait"}
  deaf: {image: IMAGE, command: sh -c "echo here; sleep 600", stop_grace_period: 10m}
"#,
        )?;
        let mut up = app.spawn("up", "up")?;
        wait_for_output(&up, "kind-1  | here")?;
        wait_for_output(&up, "deaf-1  | here")?;
        let mut logs = app.spawn("logs", "logs -f")?;
        wait_for_output(&logs, "kind-1  | here")?;
        let mut attach = app.spawn("attach", "attach --no-stdin kind")?;
        eventually("the client is attached", DEADLINE, || {
            ensure_contains(
                &app.compose("events --since 10m --until 0s")?,
                "container attach",
            )
        })?;
        up.signal(Signal::SIGINT)?;
        wait_for_output(&up, "kind-1  | bye")?;
        up.signal(Signal::SIGINT)?;
        assert_eq!(up.ended(DEADLINE)?.code(), Some(130));
        ensure_contains(&up.output(), "deaf-1 exited with code 137")?;
        assert_eq!(attach.ended(DEADLINE)?.code(), Some(7));
        assert_eq!(attach.output(), "bye\n");
        assert!(logs.ended(DEADLINE)?.success());
        ensure_contains(&logs.output(), "kind-1  | bye")
    })
}

#[test]
fn watch_syncs_restarts_executes_and_rebuilds() -> Result<()> {
    with_app(|_, app| {
        app.write("Dockerfile", "FROM IMAGE\nCOPY version /version")?;
        for name in ["version", "src/first", "settings", "hook/file", "restart"] {
            app.write(name, "1")?;
        }
        app.write_compose_file(
            r#"
services:
  web:
    build: .
    init: true
    command: sh -c "printf x >> /starts; exec sleep 600"
    develop:
      watch:
        - {path: src, action: sync, target: /src, ignore: ["*.tmp"], initial_sync: true}
        - {path: settings, action: sync+restart, target: /etc/settings}
        - {path: hook, action: sync+exec, target: /hook, exec: {command: cp /hook/file /hooked}}
        - {path: restart, action: restart}
        - {path: version, action: rebuild}
"#,
        )?;
        let watch = app.spawn("watch", "up --watch")?;
        let wait_for_script_output = |script: &str, wanted: &str| {
            let check = || {
                ensure_contains(
                    &format!("<{}>", app.shell("web", script)?),
                    &format!("<{wanted}>"),
                )
            };
            eventually(script, DEADLINE, check).with_context(|| watch.output())
        };
        wait_for_output(&watch, "Watch enabled")?;
        wait_for_script_output("cat /src/first", "1")?;
        app.write("src/left.tmp", "")?;
        app.write("src/new/deep/file", "2")?;
        fs::remove_file(app.dir.join("src/first"))?;
        wait_for_script_output("find /src -type f", "/src/new/deep/file")?;
        app.write("hook/file", "3")?;
        wait_for_script_output("cat /hooked", "3")?;
        // Save by renaming, as editors do. This causes a single event.
        for (name, starts) in [("settings", "4xx"), ("restart", "4xxx")] {
            app.write("saved", "4")?;
            fs::rename(app.dir.join("saved"), app.dir.join(name))?;
            wait_for_script_output("cat /etc/settings /starts", starts)?;
        }
        app.write("version", "5")?;
        wait_for_script_output("cat /version /src/new/deep/file", "52")?;
        assert_eq!(
            app.host.cli_words("images -qf dangling=true", &[])?.trim(),
            ""
        );
        watch.stop()
    })
}

#[test]
fn watch_alone_starts_the_project_and_empties_no_volume() -> Result<()> {
    with_app(|_, app| {
        app.write("src/var/data/uploads/.gitkeep", "")?;
        app.write_compose_file(
            r#"
services:
  web:
    <<: *idle
    volumes: [/app/var/data]
    develop: {watch: [{path: src, action: sync, target: /app, initial_sync: true}, {path: scr, action: restart}]}
"#,
        )?;
        let watch = app.spawn("watch", "watch")?;
        wait_for_output(&watch, "scr, which does not exist")?;
        wait_for_output(&watch, "Watch enabled")?;
        app.shell("web", "echo kept > /app/var/data/uploads/photo")?;
        fs::remove_dir_all(app.dir.join("src/var"))?;
        wait_for_output(&watch, "/app/var/data of app-web-1 is a mount")?;
        app.write("src/later", "")?;
        eventually("the next change is synced", DEADLINE, || {
            app.shell("web", "ls /app/later")
        })?;
        assert_eq!(app.shell("web", "cat /app/var/data/uploads/photo")?, "kept");
        watch.stop()
    })
}

#[test]
fn the_exit_code_is_not_that_of_the_container_that_was_replaced() -> Result<()> {
    with_app(|_, app| {
        app.write_compose_file("services: {test: *idle}")?;
        app.compose("up -d")?;
        // The hook keeps the old container around until the other service exits and aborts the run.
        app.write_compose_file(
            r#"
services:
  test:
    <<: *idle
    command: sh -c "trap 'exit 5' TERM; touch /gate/open; sleep 600 & wait"
    post_start: [{command: sleep 600}]
    volumes: [./gate:/gate]
  other: {image: IMAGE, command: sh -c "until test -e /gate/open; do sleep 0.05; done", volumes: [./gate:/gate]}
"#,
        )?;
        app.expect_exit(5, "up --exit-code-from test").map(drop)
    })
}

#[test]
fn exit_code_from_uses_the_exited_replica_and_ignores_dependencies() -> Result<()> {
    with_app(|_, app| {
        app.write_compose_file(r#"
services:
  init: {image: IMAGE, command: "true"}
  test: {<<: *idle, scale: 2, depends_on: [init], command: sh -c "test -e /fail || exec sleep 600; sleep 0.5; exit 7"}
"#)?;
        app.compose("create")?;
        app.compose(&format!(
            "cp --index 2 {}/compose.yaml test:/fail",
            app.dir.display()
        ))?;
        app.expect_exit(7, "up --exit-code-from test test")
            .map(drop)
    })
}
