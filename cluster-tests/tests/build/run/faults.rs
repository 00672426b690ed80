//! A client, daemon, supervisor or host dies in the middle of a step.

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host};

use super::{DEADLINE, Project};

const EARLIER: &str = "RUN cat /proc/sys/kernel/random/uuid > /earlier";
const MOUNTS: &str = "--mount=type=cache,target=/c,sharing=locked --mount=target=/src,rw";

fn endless(pass: &str) -> String {
    format!(
        "{EARLIER}\nRUN echo {pass} > /draft\nRUN {MOUNTS} touch /half; echo $((6*7))nd; sleep 1000 & sleep 1000"
    )
}

/// Checks that nothing is left behind or locked, and that earlier steps are still cached.
fn ensure_builds_again(app: &Project, pass: &str, earlier: &str) -> Result<()> {
    app.ensure_no_leftovers()?;
    app.build(
        "",
        &format!("{EARLIER}\nRUN echo {pass} > /draft\nRUN {MOUNTS} test ! -e /half"),
    )?;
    assert_eq!(
        app.run("cat /earlier /draft")?,
        format!("{earlier}\n{pass}")
    );
    Ok(())
}

#[test]
fn a_step_is_hidden_and_stops_with_its_client() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let app = Project::new(host, "app")?;
    app.build("", EARLIER)?;
    let build = app.spawn_build(&endless("client"), "42nd")?;
    assert_eq!(host.cli_words("ps -aq", &[])?, "");
    build.stop()?;
    app.ensure_no_leftovers()?;
    let events = app.shell("docker events --since 1 --until $(date +%s.%N)")?;
    ensure!(
        events.contains("image") && !events.contains("container"),
        "{events}"
    );
    ensure_builds_again(&app, "client", &app.run("cat /earlier")?)
}

#[test]
fn a_step_stops_with_its_daemon_its_supervisor_or_its_host() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let app = Project::new(host, "app")?;
    app.build("", EARLIER)?;
    let earlier = app.run("cat /earlier")?;
    type Fault = fn(&Host) -> Result<()>;
    let faults: [(&str, Fault); 3] = [
        ("supervisor", Host::kill_supervisor),
        ("daemon", Host::kill_daemon),
        ("host", Host::crash),
    ];
    for (pass, fault) in faults {
        let mut build = app.spawn_build(&endless(pass), "42nd")?;
        fault(host)?;
        ensure!(!build.ended(DEADLINE)?.success(), "{}", build.output());
        host.start()?;
        ensure_builds_again(&app, pass, &earlier)?;
    }
    Ok(())
}

/// The images are on a separate file system, so a step's directory cannot be moved there by a rename.
#[test]
fn a_layer_that_does_not_fit_leaves_nothing() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().without_image().start()?;
    let host = cluster.host("m1");
    let app = Project::new(host, "app")?;
    host.stop_daemon()?;
    app.shell("mount -t tmpfs -o size=8m none ../data/images")?;
    host.start()?;
    cluster.load_image()?;
    app.build("", EARLIER)?;
    app.expect_failure("", "RUN head -c 9000000 /dev/zero > /big", "No space left")?;
    ensure_builds_again(&app, "full", &app.run("cat /earlier")?)
}
