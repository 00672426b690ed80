//! `machine ls`: asks all machines at the same time.

use crate::daemon::Daemon;
use crate::driver::State;
use crate::store::{Machine, Store};
use clap::Args;
use client::{Error, Result};
use console::listing::{Format, Layout, Row, row};
use console::session::Session;
use futures_util::{StreamExt, stream};
use regex::Regex;
use std::time::Duration;

/// How many machines are asked at a time. Each takes a process and, behind a jump host, one of its pending logins.
const PARALLEL: usize = 10;

const LAYOUT: Layout = Layout {
    headings: &[
        ("Name", "NAME"),
        ("Active", "ACTIVE"),
        ("DriverName", "DRIVER"),
        ("State", "STATE"),
        ("URL", "URL"),
        ("Swarm", "SWARM"),
        ("DockerVersion", "DOCKER"),
        ("Error", "ERRORS"),
    ],
    table: r"{{.Name}}\t{{.Active}}\t{{.DriverName}}\t{{.State}}\t{{.URL}}\t{{.Swarm}}\t{{.DockerVersion}}\t{{.Error}}",
};

#[derive(Debug, Clone, Args)]
pub(crate) struct ListArgs {
    /// Only display names
    #[arg(short, long)]
    quiet: bool,
    /// Filter by driver=, state=, swarm=, label= or name=REGEX
    #[arg(long, value_name = "NAME=VALUE")]
    filter: Vec<String>,
    /// Seconds to wait for each machine
    #[arg(short, long, value_name = "SECONDS", default_value_t = 10)]
    timeout: u64,
    /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.Name}}: {{.URL}}'
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<String>,
}

/// The values of `--filter`. A machine must match one value of each kind that has any.
#[derive(Default)]
struct Filter {
    names: Vec<Regex>,
    drivers: Vec<String>,
    states: Vec<String>,
    swarms: Vec<String>,
    labels: Vec<String>,
}

impl Filter {
    fn parse(pairs: &[String]) -> Result<Filter> {
        let mut filter = Filter::default();
        for pair in pairs {
            let wrong = |why: &str| Error::usage(format!("--filter {pair}: {why}"));
            match pair.split_once('=') {
                Some(("name", value)) => filter
                    .names
                    .push(Regex::new(value).map_err(|err| wrong(&err.to_string()))?),
                Some(("driver", value)) => filter.drivers.push(value.into()),
                Some(("state", value)) => filter.states.push(value.into()),
                Some(("swarm", value)) => filter.swarms.push(value.into()),
                Some(("label", value)) => filter.labels.push(value.into()),
                _ => return Err(wrong("write driver=, state=, swarm=, label= or name=")),
            }
        }
        Ok(filter)
    }

    /// Checks all but the state, which needs the host.
    fn admits(&self, machine: &Machine) -> bool {
        let has_label = |wanted: &String| {
            let mut labels = machine.engine.labels.iter();
            labels.any(|label| label == wanted || label.split('=').next() == Some(wanted))
        };
        any(&self.names, |name| name.is_match(&machine.name))
            && any(&self.drivers, |driver| driver == machine.driver.name())
            && any(&self.swarms, |swarm| *swarm == machine.swarm)
            && any(&self.labels, has_label)
    }
}

fn any<T>(values: &[T], matches: impl Fn(&T) -> bool) -> bool {
    values.is_empty() || values.iter().any(matches)
}

pub(crate) async fn run(session: &mut Session, store: &Store, args: &ListArgs) -> Result<()> {
    let filter = Filter::parse(&args.filter)?;
    let mut machines = Vec::new();
    for name in store.names()? {
        match store.read(&name) {
            Ok(machine) => machines.extend(Some(machine).filter(|machine| filter.admits(machine))),
            Err(err) => session.console.line_err(err.to_string()),
        }
    }
    if args.quiet && filter.states.is_empty() {
        return machines
            .iter()
            .try_for_each(|machine| session.console.line(&machine.name));
    }
    let (active, limit) = (
        session.client.host().to_string(),
        Duration::from_secs(args.timeout),
    );
    let rows = stream::iter(&machines).map(|machine| describe(machine, &active, limit));
    let mut rows: Vec<Row> = rows.buffered(PARALLEL).collect().await;
    rows.retain(|row| {
        any(&filter.states, |state| {
            row["State"]
                .as_str()
                .is_some_and(|it| it.eq_ignore_ascii_case(state))
        })
    });
    let format = if args.quiet {
        Some("{{.Name}}".to_owned())
    } else {
        args.format.clone()
    };
    Format {
        format,
        quiet: false,
    }
    .write(session, &LAYOUT, rows)
}

async fn describe(machine: &Machine, active: &str, limit: Duration) -> Row {
    let ask = async {
        match Daemon::connect(machine).await {
            Ok(daemon) => (State::Running, Ok(daemon)),
            Err(err) => (machine.state().await.0, Err(err.to_string())),
        }
    };
    let late = |_| {
        (
            State::Timeout,
            Err(format!("no response for {} seconds", limit.as_secs())),
        )
    };
    let (state, daemon) = tokio::time::timeout(limit, ask).await.unwrap_or_else(late);
    let swarm = match &daemon {
        Ok(daemon) if daemon.is_manager() => format!("{} (manager)", machine.swarm),
        Ok(daemon) if daemon.info.swarm.local_node_state == "active" => {
            format!("{} (worker)", machine.swarm)
        }
        Ok(daemon) if !daemon.is_member() => String::new(),
        _ => machine.swarm.clone(),
    };
    let version = daemon.as_ref().map_or("Unknown".into(), |daemon| {
        format!("v{}", daemon.info.server_version)
    });
    let error = match daemon {
        _ if !machine.is_complete => "'machine create' has not finished".to_owned(),
        Ok(daemon) => daemon
            .check_state(&machine.name)
            .err()
            .map(|err| err.to_string())
            .unwrap_or_default(),
        Err(_) if state == State::Stopped && machine.driver.vm().is_some() => String::new(),
        Err(why) => why,
    };
    let url = machine.driver.url();
    row([
        ("Name", machine.name.as_str().into()),
        ("Active", if url == active { "*" } else { "-" }.into()),
        ("DriverName", machine.driver.name().into()),
        ("State", state.to_string().into()),
        ("URL", url.into()),
        ("Swarm", swarm.trim().into()),
        ("DockerVersion", version.into()),
        ("Error", error.into()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::Driver;

    #[test]
    fn filters_are_alternatives_within_a_kind() {
        let store = Store::new(Some("/nowhere".into())).unwrap();
        let mut machine = store
            .draft("web1", Driver::None { url: String::new() })
            .unwrap();
        machine.engine.labels = vec!["rack=7".into()];
        let parse =
            |line: &str| Filter::parse(&line.split(' ').map(String::from).collect::<Vec<_>>());
        for (line, admits) in [
            ("name=^web[0-9]$", true),
            ("name=db name=web driver=none", true),
            ("name=web driver=generic", false),
            ("label=rack", true),
            ("label=rack=7", true),
            ("label=rack=8", false),
            ("swarm=m1", false),
        ] {
            assert_eq!(parse(line).unwrap().admits(&machine), admits, "{line}");
        }
        assert!(parse("colour=red").is_err() && parse("name=(").is_err());
    }
}
