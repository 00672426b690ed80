//! `node reboot`. The leader does the work, so it goes on without this command.

use crate::tasks::node_id;
use api_types::reboot::{RebootPlan, RebootRequest, RebootRun, RebootStatus, RebootWindow};
use clap::{ArgGroup, Args};
use client::{DRY_RUN, Error, Result};
use console::progress_lines::ProgressLines;
use console::session::Session;
use console::wait::poll;
use notation::units::{format_duration, parse_positive_duration};

const PATH: &str = "/swarm/reboots";
const WINDOW_PATH: &str = "/swarm/reboots/window";
const GOES_ON: &str = "The reboots continue in the background.\nUse `starling node reboot --status` to check progress, or `starling node reboot --cancel`.";

/// Flags of `node reboot`.
#[derive(Debug, Clone, Default, Args)]
#[command(group = ArgGroup::new("action").required(true))]
pub struct RebootArgs {
    /// Node names or IDs
    #[arg(value_name = "NODE", group = "action")]
    nodes: Vec<String>,
    /// Reboot all nodes
    #[arg(long, group = "action")]
    all: bool,
    /// Only the hosts that ask for a reboot, with the file /run/reboot-required
    #[arg(long, conflicts_with_all = ["window", "status", "cancel"])]
    if_needed: bool,
    /// Reboot even if a service, an address or the managers are unavailable meanwhile
    #[arg(long, conflicts_with_all = ["status", "cancel"])]
    accept_pause: bool,
    /// Maximum time that one step waits, such as for a host's return (default 15m)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration, conflicts_with_all = ["status", "cancel"])]
    timeout: Option<i64>,
    /// Show what would move or pause, and fail if the reboots would be refused
    #[arg(long, conflicts_with_all = ["window", "status", "cancel"])]
    dry_run: bool,
    /// Exit immediately instead of waiting for the reboots
    #[arg(short, long, conflicts_with_all = ["window", "status", "cancel", "dry_run"])]
    detach: bool,
    /// From now on, reboot the hosts that ask for it at these times, in UTC unless CRON_TZ=ZONE precedes them; 'none' ends that
    #[arg(long, value_name = "CRON", group = "action")]
    window: Option<String>,
    /// How long after each of those times a reboot may begin (default 2h)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration, conflicts_with_all = ["nodes", "all", "status", "cancel"])]
    window_length: Option<i64>,
    /// Show the window, the hosts that ask for a reboot, and the current or last reboots
    #[arg(long, group = "action")]
    status: bool,
    /// Begin no further reboot, or clear a failure
    #[arg(long, group = "action")]
    cancel: bool,
}

pub(super) async fn run(session: &mut Session, args: &RebootArgs) -> Result<()> {
    match args.window.as_deref() {
        Some("none") => drop(session.client.delete(WINDOW_PATH, &[]).await?),
        Some(cron) => set_window(session, args, cron).await?,
        None if args.cancel => drop(session.client.delete(PATH, &[]).await?),
        None if args.status => {}
        None => return reboot(session, args).await,
    }
    let query = Vec::from_iter(args.status.then_some(("hosts", "1")));
    let mut status: RebootStatus = session.client.get(PATH, &query).await?;
    status.run.take_if(|_| args.window.is_some());
    describe(&status)
        .into_iter()
        .try_for_each(|line| session.console.line(line))
}

async fn set_window(session: &mut Session, args: &RebootArgs, cron: &str) -> Result<()> {
    let all = RebootRequest {
        all: true,
        ..RebootRequest::default()
    };
    // This dry run only provides the warnings below. Its error is ignored, because it is refused during a reboot.
    let plan: Result<RebootPlan> = session.client.post_json(PATH, &[DRY_RUN], Some(&all)).await;
    let window = RebootWindow {
        cron: cron.into(),
        length: args.window_length,
        accept_pause: args.accept_pause,
        timeout: args.timeout,
    };
    session.client.post(WINDOW_PATH, &[], Some(&window)).await?;
    for host in plan.unwrap_or_default().hosts {
        if let Some(why) = host
            .obstacles
            .first()
            .or(host.pauses.first().filter(|_| !args.accept_pause))
        {
            session
                .console
                .line_err(format!("WARNING: {} cannot be rebooted: {why}", host.host));
        }
    }
    Ok(())
}

async fn reboot(session: &mut Session, args: &RebootArgs) -> Result<()> {
    let mut nodes = args.nodes.clone();
    for name in nodes.iter_mut().filter(|name| *name == "self") {
        *name = node_id(session, name).await?;
    }
    let request = RebootRequest {
        nodes,
        all: args.all,
        if_needed: args.if_needed,
        accept_pause: args.accept_pause,
        timeout: args.timeout,
    };
    let query = Vec::from_iter(args.dry_run.then_some(DRY_RUN));
    let plan: RebootPlan = session
        .client
        .post_json(PATH, &query, Some(&request))
        .await?;
    if plan.hosts.is_empty() {
        session.console.line("No host needs a reboot.")
    } else if args.dry_run {
        show(session, &plan, args.accept_pause)
    } else if args.detach {
        plan.hosts
            .iter()
            .try_for_each(|host| session.console.line(&host.host))
    } else {
        wait(session, &plan.id).await
    }
}

fn show(session: &mut Session, plan: &RebootPlan, accepts_pause: bool) -> Result<()> {
    for host in &plan.hosts {
        session.console.line(format!("reboot {}", host.host))?;
        for (prefix, texts) in [
            ("", &host.actions),
            ("pause: ", &host.pauses),
            ("refused: ", &host.obstacles),
        ] {
            texts
                .iter()
                .try_for_each(|text| session.console.line(format!("  {prefix}{text}")))?;
        }
    }
    if plan.hosts.iter().any(|host| !host.obstacles.is_empty()) {
        return Err(Error::Failed("the reboots would be refused".into()));
    }
    match accepts_pause || plan.hosts.iter().all(|host| host.pauses.is_empty()) {
        true => Ok(()),
        false => Err(Error::Failed(
            "the reboots would be refused without --accept-pause".into(),
        )),
    }
}

async fn wait(session: &mut Session, id: &str) -> Result<()> {
    let (mut lines, mut aside) = (ProgressLines::default(), session.console.aside(false));
    let end = poll(session, async |session: &mut Session| {
        let status: RebootStatus = session.client.get(PATH, &[]).await?;
        let Some(run) = status.run.filter(|run| run.id == id) else {
            return Ok(Some(None));
        };
        for (host, text) in progress(&run).take(run.done.len() + usize::from(!has_ended(&run))) {
            lines.set(&mut aside, host, &text)?;
        }
        Ok(has_ended(&run).then_some(Some(run)))
    });
    let run = match end.await {
        Ok(Some(run)) => run.ok_or_else(|| Error::Failed("these reboots have ended, and their result was replaced: see 'starling node reboot --status'".into()))?,
        // This command may have reached the swarm through the host that is rebooting.
        left => {
            session.console.line_err(GOES_ON);
            return Err(left.err().unwrap_or(Error::Detached));
        }
    };
    match run.queue.first() {
        None => {
            session
                .console
                .line(format!("rebooted {}", run.done.join(", ")))?;
            if !run.reason.is_empty() {
                session.console.line_err(&run.reason);
            }
            Ok(())
        }
        Some(host) if run.step == "failed" => Err(Error::Failed(format!(
            "the reboots have stopped at {host}: {}",
            run.reason
        ))),
        Some(host) => Err(Error::Failed(format!(
            "the reboots were canceled at {host}"
        ))),
    }
}

fn has_ended(run: &RebootRun) -> bool {
    matches!(run.step.as_str(), "done" | "canceled" | "failed")
}

/// Each host, with how far it is.
fn progress(run: &RebootRun) -> impl Iterator<Item = (&String, String)> {
    let current = match run.reason.as_str() {
        "" => run.step.clone(),
        reason => format!("{}: {reason}", run.step),
    };
    let later = if has_ended(run) || run.canceled {
        "not rebooted"
    } else {
        "waiting for its turn"
    };
    let texts = std::iter::once(current).chain(std::iter::repeat(later.to_owned()));
    let done = run.done.iter().map(|host| (host, "done".to_owned()));
    done.chain(run.queue.iter().zip(texts))
}

fn describe(status: &RebootStatus) -> Vec<String> {
    let mut lines = vec![match &status.window {
        None => "Window: none".to_owned(),
        Some(window) => {
            let length = format_duration(window.length.unwrap_or_default());
            let pauses = if window.accept_pause {
                ", accepting pauses"
            } else {
                ""
            };
            format!("Window: {}, for {length}{pauses}", window.cron)
        }
    }];
    lines.extend((!status.asking.is_empty()).then(|| "Asking for a reboot:".to_owned()));
    for asking in &status.asking {
        let but = if asking.obstacle.is_empty() {
            ""
        } else {
            ", but "
        };
        let (host, since) = (&asking.host, asking.since.to_string());
        lines.push(format!(
            "  {host}: since {since:.19}Z{but}{}",
            asking.obstacle
        ));
    }
    if let Some(run) = &status.run {
        let cause = if run.scheduled { " by the window" } else { "" };
        let end = if run.canceled { ", and canceled" } else { "" };
        lines.push(format!(
            "Reboots begun{cause} at {:.19}Z{end}:",
            run.began_at.to_string()
        ));
        lines.extend(progress(run).map(|(host, text)| format!("  {host}: {text}")));
    }
    lines
}
