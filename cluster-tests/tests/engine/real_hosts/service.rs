//! Restarts of the daemon, signals of the service manager, and the removal of the package.

use super::{ensure_output, on_a_host, shell, wait_for_success};
use anyhow::{Result, ensure};
use cluster_tests::hosts::Host;

/// The package's files.
pub(super) const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/lib/package");
/// Starts a container that creates `out/term` on SIGTERM, and waits until its signal handler is installed.
const RUN_SERVER: &str = "mkdir out
    $RUN -d --name server -v $PWD/out:/out $IMAGE sh -c 'trap \"touch /out/term; exit\" TERM; touch /out/up; sleep 1000 & wait'
    until test -e out/up; do sleep 0.05; done";

/// Makes the host appear to run systemd, with the given scripts in `bin` as its commands.
pub(super) fn mock_systemd(host: &Host, programs: &[(&str, &str)]) -> Result<()> {
    shell(host, "mkdir -p bin /run/systemd/system")?;
    for (name, script) in programs {
        // Not written by this process: a child of another test could still have it open when it is executed.
        shell(
            host,
            &format!("cat >bin/{name} <<'END'\n#!/bin/sh\n{script}\nEND\nchmod +x bin/{name}"),
        )?;
    }
    Ok(())
}

#[test]
fn a_container_keeps_the_api_socket_over_restarts_of_the_daemon() -> Result<()> {
    on_a_host(|host| {
        shell(
            host,
            "$RUN -d --name proxy -v $PWD/starling.sock:/api.sock -v $S:/starling:ro $IMAGE sleep 1000",
        )?;
        for end in [Host::stop_daemon, Host::kill_daemon] {
            end(host)?;
            // Clients fail instead of hanging.
            shell(host, "! $S ps")?;
            host.start()?;
            ensure_output(
                host,
                "$S exec proxy /starling -H unix:///api.sock ps",
                "proxy",
            )?;
        }
        let second = "! $S daemon -H unix://$PWD/starling.sock --data-root $PWD/other --pidfile $PWD/other.pid";
        ensure_output(host, second, "another process listens there")?;
        shell(host, "$S rm -f proxy")?;
        host.stop_daemon()?;
        ensure!(!host.dir().join("starling.sock").exists());
        Ok(())
    })
}

#[test]
fn the_socket_units_do_not_restart_with_the_service() -> Result<()> {
    for unit in ["starling.socket", "starling-docker.socket"] {
        let text = std::fs::read_to_string(format!("{PACKAGE}/{unit}"))?;
        for dependency in ["PartOf=", "BindsTo=", "Requires="] {
            ensure!(!text.contains(dependency), "{unit} has {dependency}");
        }
    }
    Ok(())
}

#[test]
fn sigterm_of_systemd_stops_containers_only_at_a_shutdown() -> Result<()> {
    on_a_host(|host| {
        // The scope is refused, so the supervisor stays where `systemctl kill` reaches it.
        let scope = "echo \"$*\" >>asked; exit 1";
        let state = format!("cat {}/state", host.dir().display());
        mock_systemd(host, &[("systemd-run", scope), ("systemctl", &state)])?;
        host.stop_daemon()?;
        // This script runs as PID 1 of a new PID namespace, with the daemon as its service.
        let init = format!(
            "PATH=$PWD/bin:$PATH; echo running >state
            INVOCATION_ID=1 $S daemon -H $DOCKER_HOST --data-root $PWD/data --exec-root /run/inner --pidfile /run/inner.pid \
                --cgroup-parent {} >inner.log 2>&1 &
            until $S ps; do sleep 0.05; done
            {RUN_SERVER}
            supervisor=$(grep -l starling-superv /proc/[0-9]*/comm | cut -d/ -f3)
            kill $supervisor
            until grep 'SIGTERM is ignored' /run/inner/supervisor.log; do sleep 0.05; done
            $S exec server test ! -e /out/term
            echo stopping >state; kill $supervisor
            $S wait server; test -e out/term",
            host.cgroup()
        );
        std::fs::write(host.dir().join("init.sh"), init)?;
        shell(
            host,
            "unshare --pid --kill-child --mount-proc sh -e init.sh",
        )?;
        ensure_output(
            host,
            "cat asked",
            "--scope --quiet --collect --unit=starling-supervisor-",
        )?;
        ensure_output(host, "cat inner.log", "it stays in the daemon's unit")
    })
}

#[test]
fn removing_the_package_stops_containers() -> Result<()> {
    on_a_host(|host| {
        let systemctl = "[ $1 = stop ] || exit 0; kill $(cat /run/starling.pid); while test -e /run/starling.pid; do sleep 0.05; done";
        // With `readlink` and `sed` mocked, and a root of its own, the script does not touch this machine's files.
        mock_systemd(
            host,
            &[("systemctl", systemctl), ("readlink", ""), ("sed", "")],
        )?;
        shell(host, RUN_SERVER)?;
        shell(
            host,
            "mkdir -p usr/lib/starling; ln -s /bin/echo usr/lib/starling/docker-names",
        )?;
        let output = shell(
            host,
            &format!("DPKG_ROOT=$PWD PATH=$PWD/bin:$PATH sh {PACKAGE}/prerm remove"),
        )?;
        assert_eq!(output, "stopping containers\nremove");
        ensure!(host.container_processes().is_empty());
        wait_for_success(
            host,
            "test -e out/term -a ! -e /run/starling/host-shuts-down",
        )
    })
}
