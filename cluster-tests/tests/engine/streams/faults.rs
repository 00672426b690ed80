//! Daemons that die, and clients that stall or vanish.

use super::talk::Talk;
use super::{ALL, DEADLINE, exec, on_a_host, script, shows};
use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Host, eventually};
use serde_json::json;

#[test]
fn sessions_outlive_the_daemon() -> Result<()> {
    on_a_host(|host| {
        let remembers = "read a; echo \"<$a>\"; read b; echo \"<$a$b>\"; exit 4";
        script(host, "run -dit --name tty", remembers)?;
        script(host, "create -i --name pipe", remembers)?;
        host.docker(&["start", "pipe"])?;
        let execs = [exec(host, true, remembers)?, exec(host, false, remembers)?];
        let attach = || -> Result<[Talk; 4]> {
            Ok([
                Talk::attach(host, "tty", ALL)?,
                Talk::attach(host, "pipe", ALL)?,
                Talk::start(host, &execs[0], true)?,
                Talk::start(host, &execs[1], false)?,
            ])
        };
        let mut talks = attach()?;
        for talk in &mut talks {
            talk.say("1\n")?;
            talk.until("<1>")?;
        }
        let ends = exec(host, false, "sleep 777777; exit 6")?;
        let writes = exec(host, false, "sleep 777777; echo meanwhile; cat")?;
        let _clients = [
            Talk::start(host, &ends, false)?,
            Talk::start(host, &writes, false)?,
        ];
        let sleepers = eventually("both sleep", DEADLINE, || {
            let mut all = host.container_processes();
            all.retain(|process| process.args == "sleep 777777");
            ensure!(all.len() == 2, "{all:?}");
            Ok(all)
        })?;

        host.kill_daemon()?;
        for talk in talks {
            talk.rest()?;
        }
        for sleeper in sleepers {
            sleeper.id.kill()?;
        }
        host.start()?;

        shows(host, &ends, "/ExitCode", json!(6))?;
        for mut talk in attach()? {
            talk.say("2\n")?;
            talk.until("<12>")?;
            talk.rest()?;
        }
        for exec in &execs {
            shows(host, exec, "/ExitCode", json!(4))?;
        }
        let mut talk = Talk::start(host, &writes, false)?;
        talk.until("meanwhile")?;
        host.kill_supervisor()?;
        talk.rest()?;
        shows(host, &writes, "/ExitCode", json!(255))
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
            Talk::start(host, &slow, false)?,
            Talk::start(host, &left, false)?,
        );
        script(host, "create -t --name flood", "yes $(seq 200)")?;
        let mut stalled = Talk::attach(host, "flood", ALL)?;
        host.docker(&["start", "flood"])?;
        stalled.until("200")?;
        assert_eq!(script(host, "run --rm", "echo others")?.trim(), "others");
        drop(leaver);
        shows(host, &left, "/ExitCode", json!(0))?;
        host.docker(&["rm", "-f", "flood"])?;
        shows(host, &slow, "/Running", json!(true))?;
        let [output, _] = reader.outputs()?;
        ensure!(output == all, "{} bytes of {}", output.len(), all.len());
        Ok(())
    })
}

/// Of daemon and supervisor: sockets, pipes and terminals.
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
            Talk::start(host, &exec(host, tty, "echo done")?, tty)?.rest()?;
            drop(Talk::start(host, &exec(host, false, "cat")?, false)?);
            drop(Talk::attach(host, "box", ALL)?);
            drop(Talk::attach(host, "never", ALL)?);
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
