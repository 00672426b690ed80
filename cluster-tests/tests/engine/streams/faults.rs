//! Daemons that die, and clients that stall or vanish.

use super::talk::Session;
use super::{ALL, DEADLINE, exec, on_a_host, script, wait_for_field};
use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Host, eventually};
use serde_json::json;

#[test]
fn sessions_outlive_the_daemon() -> Result<()> {
    on_a_host(|host| {
        let echo_script = "read a; echo \"<$a>\"; read b; echo \"<$a$b>\"; exit 4";
        script(host, "run -dit --name tty", echo_script)?;
        script(host, "create -i --name pipe", echo_script)?;
        host.docker(&["start", "pipe"])?;
        let execs = [
            exec(host, true, echo_script)?,
            exec(host, false, echo_script)?,
        ];
        let attach = || -> Result<[Session; 4]> {
            Ok([
                Session::attach(host, "tty", ALL)?,
                Session::attach(host, "pipe", ALL)?,
                Session::start(host, &execs[0], true)?,
                Session::start(host, &execs[1], false)?,
            ])
        };
        let mut sessions = attach()?;
        for talk in &mut sessions {
            talk.write("1\n")?;
            talk.read_until("<1>")?;
        }
        let ends = exec(host, false, "sleep 777777; exit 6")?;
        let writes = exec(host, false, "sleep 777777; echo meanwhile; cat")?;
        let _clients = [
            Session::start(host, &ends, false)?,
            Session::start(host, &writes, false)?,
        ];
        let sleepers = eventually("both sleep", DEADLINE, || {
            let mut all = host.container_processes();
            all.retain(|process| process.args == "sleep 777777");
            ensure!(all.len() == 2, "{all:?}");
            Ok(all)
        })?;

        host.kill_daemon()?;
        for talk in sessions {
            talk.read_rest()?;
        }
        for sleeper in sleepers {
            sleeper.id.kill()?;
        }
        host.start()?;

        wait_for_field(host, &ends, "/ExitCode", json!(6))?;
        for mut talk in attach()? {
            talk.write("2\n")?;
            talk.read_until("<12>")?;
            talk.read_rest()?;
        }
        for exec in &execs {
            wait_for_field(host, exec, "/ExitCode", json!(4))?;
        }
        let mut talk = Session::start(host, &writes, false)?;
        talk.read_until("meanwhile")?;
        host.kill_supervisor()?;
        talk.read_rest()?;
        wait_for_field(host, &writes, "/ExitCode", json!(255))
    })
}

#[test]
fn a_client_that_does_not_read_holds_up_only_its_own_process() -> Result<()> {
    on_a_host(|host| {
        let all: String = (1..=1_000_000).map(|n| format!("{n}\n")).collect();
        let (slow, left) = (
            exec(host, false, "seq 1000000")?,
            exec(host, false, "seq 1000000")?,
        );
        let (reader, leaver) = (
            Session::start(host, &slow, false)?,
            Session::start(host, &left, false)?,
        );
        script(host, "create -t --name flood", "yes $(seq 200)")?;
        let mut stalled = Session::attach(host, "flood", ALL)?;
        host.docker(&["start", "flood"])?;
        stalled.read_until("200")?;
        assert_eq!(script(host, "run --rm", "echo others")?.trim(), "others");
        drop(leaver);
        wait_for_field(host, &left, "/ExitCode", json!(0))?;
        host.docker(&["rm", "-f", "flood"])?;
        wait_for_field(host, &slow, "/Running", json!(true))?;
        let [output, _] = reader.outputs()?;
        ensure!(output == all, "{} bytes of {}", output.len(), all.len());
        Ok(())
    })
}

/// Lists the sockets, pipes and terminals that the daemon and the supervisor have open.
fn descriptors(host: &Host) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for process in [host.daemon().context("no daemon")?, host.supervisor()?.id] {
        let entries = std::fs::read_dir(format!("/proc/{}/fd", process.pid))?.flatten();
        let links = entries.filter_map(|entry| std::fs::read_link(entry.path()).ok());
        all.extend(links.map(|link| link.display().to_string()));
    }
    all.retain(|link| {
        ["socket:", "pipe:", "ptmx"]
            .iter()
            .any(|kind| link.contains(kind))
    });
    Ok(all)
}

#[test]
fn clients_leave_no_descriptor_behind() -> Result<()> {
    on_a_host(|host| {
        script(host, "create -i --name never", "true")?;
        let before = descriptors(host)?;
        for tty in [true, false].repeat(3) {
            Session::start(host, &exec(host, tty, "echo done")?, tty)?.read_rest()?;
            drop(Session::start(host, &exec(host, false, "cat")?, false)?);
            drop(Session::attach(host, "box", ALL)?);
            drop(Session::attach(host, "never", ALL)?);
        }
        script(host, "run --rm -t", "true")?;
        host.docker_refuses("exec -t box nothing", &[])?;
        eventually("all are closed", DEADLINE, || {
            let now = descriptors(host)?;
            ensure!(now.len() <= before.len(), "{before:?}, and now {now:?}");
            Ok(())
        })
    })
}
