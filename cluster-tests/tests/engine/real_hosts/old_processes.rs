//! Supervisors and volumes' servers that are too old for this daemon.

use super::service::{PACKAGE, mock_systemd};
use super::{ensure_output, on_a_host, shell};
use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Daemon, Host};

/// Describes all files of both roots, except the supervisor's log. FUSE mounts are not entered.
const FILES: &str = "find data /run/starling -xdev ! -name supervisor.log ! -name mount -printf '%p %s %m %C@\\n' | sort";

/// Checks that this build, with and without `--validate`, refuses with `text` and changes nothing. No daemon may be running.
fn ensure_refused(host: &Host, text: &str) -> Result<()> {
    let (before, new) = (shell(host, FILES)?, Daemon::starling()?);
    for flag in ["--validate", ""] {
        let (binary, cgroup) = (new.binary()?.display(), host.cgroup());
        let daemon = format!(
            "{binary} daemon {flag} -H $DOCKER_HOST --data-root $PWD/data --cgroup-parent {cgroup}"
        );
        let output = shell(host, &format!("{daemon} || echo exit code $?"))?;
        for part in [text, "run Starling 0.7.0", "exit code 78"] {
            ensure!(output.contains(part), "no {part:?} in: {output}");
        }
    }
    assert_eq!(shell(host, FILES)?, before);
    Ok(())
}

#[test]
fn containers_under_an_old_supervisor_stop_an_upgrade_until_they_are_restarted() -> Result<()> {
    let [Some(binary), Some(previous)] = ["0.3.0", "0.7.0"].map(test_support::released) else {
        return Ok(());
    };
    let args = Vec::new();
    let builder = Cluster::builder().daemon(Daemon::Starling { binary, args });
    let cluster = builder.without_swarm().start()?;
    let (host, new) = (cluster.host("m1"), Daemon::starling()?);
    let pid = || shell(host, "$S inspect -f '{{.State.Pid}}' web");
    shell(host, "$RUN -d --name web $IMAGE sleep 1000")?;
    let before = pid()?;
    host.upgrade(&previous)?;

    // With these mocks, and a root of its own, the package's script does not touch this machine's files.
    let record = "echo \"$*\" >>asked";
    let mocks = [
        "systemctl",
        "deb-systemd-invoke",
        "getent",
        "docker",
        "docker-compose",
    ];
    mock_systemd(host, &mocks.map(|it| (it, record)))?;
    let binary = new.binary()?.display();
    shell(
        host,
        &format!("mkdir -p usr/bin; ln -s {binary} usr/bin/starling"),
    )?;
    let postinst =
        format!("DPKG_ROOT=$PWD PATH=$PWD/bin:$PATH sh {PACKAGE}/postinst configure 0.7.0");
    ensure_output(host, &format!("! {postinst}"), "these containers: web.")?;
    shell(host, "! grep -s restart asked")?;
    shell(host, "rm -r /run/systemd/system")?;

    host.stop_daemon()?;
    ensure_refused(host, "these containers: web.")?;
    host.start()?;
    assert_eq!(pid()?, before);

    shell(host, "$S restart -t 0 web; mkdir /run/systemd/system")?;
    shell(
        host,
        &format!("{postinst}; grep 'restart starling.service' asked"),
    )?;
    shell(host, "rm -r /run/systemd/system")?;
    let before = pid()?;
    host.upgrade(new.binary()?)?;
    assert_eq!(pid()?, before);
    Ok(())
}

#[test]
fn a_server_of_0_5_0_stops_a_daemon_and_one_of_0_6_0_does_not() -> Result<()> {
    let [Some(old), Some(supported)] = ["0.5.0", "0.6.0"].map(test_support::released) else {
        return Ok(());
    };
    on_a_host(|host| {
        host.stop_daemon()?;
        // A server prints an empty line once it serves.
        let serve = |binary: &std::path::Path, name: &str| {
            let script = format!(
                "at=/run/starling/volumes/{name}/1; mkdir -p $at/mount {name}; echo rows >{name}/file
                {} volume-server $at $PWD/{name} >{name}.out 2>&1 </dev/null &
                until test -s {name}.out; do sleep 0.05; done",
                binary.display()
            );
            shell(host, &script)
        };
        serve(&supported, "logs")?;
        ensure_output(host, "$S daemon --validate", "configuration OK")?;
        serve(&old, "db")?;
        ensure_refused(host, "these volumes: db.")?;
        ensure_output(host, "cat /run/starling/volumes/db/1/mount/file", "rows")
    })
}
