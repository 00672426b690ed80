//! A process of simulated hosts. It reads its [`Order`], then answers each [`Question`] with a [`Tally`], one line of
//! JSON each. It exits at the end of its input, which also comes when the benchmark is killed.

use crate::host::Host;
use agent::{AgentHandle, AgentStatus};
use anyhow::{Context, Result};
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::net::TcpSocket;
use tokio::sync::watch;

/// The joins that one process has under way, like the parallelism of a provisioning tool.
const JOINS_AT_ONCE: usize = 16;
/// One presence port stands for those of all hosts of the process, and each of them may be probed at the same time.
const PRESENCE_BACKLOG: u32 = 4096;

/// The hosts to simulate.
#[derive(Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) numbers: Range<usize>,
    pub(crate) managers: Vec<String>,
    pub(crate) token: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Question {
    Look,
    /// The managers at these addresses have lost power, so their sessions no longer count.
    Lost(Vec<String>),
}

/// Sums over hosts.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    pub(crate) joined: usize,
    pub(crate) connected: usize,
    pub(crate) informed: usize,
    pub(crate) prepared: usize,
    pub(crate) started: usize,
    pub(crate) stopped: usize,
    /// Why some join failed, or else why some host has no session.
    pub(crate) error: Option<String>,
}

struct Member {
    host: Arc<Host>,
    status: watch::Receiver<AgentStatus>,
    /// The number of its last session that does not count.
    lost: usize,
    _agent: AgentHandle,
}

#[derive(Default)]
struct Members {
    joined: Vec<Member>,
    failure: Option<String>,
}

fn lock(members: &Mutex<Members>) -> MutexGuard<'_, Members> {
    members.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn serve() -> Result<()> {
    let mut lines = std::io::stdin().lines();
    let order: Order = serde_json::from_str(&lines.next().context("no order")??)?;
    // One thread leaves the managers their share of the cores.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .max_blocking_threads(1)
        .enable_all()
        .build()?;
    let presence_port = runtime.block_on(open_presence_port())?;
    let members = Arc::new(Mutex::new(Members::default()));
    runtime.spawn(join_all(order, presence_port, Arc::clone(&members)));
    for line in lines {
        let tally = lock(&members).answer(serde_json::from_str(&line?)?);
        println!("{}", serde_json::to_string(&tally)?);
    }
    // Freeing all tasks one by one would take seconds.
    std::process::exit(0)
}

async fn open_presence_port() -> Result<u16> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((Ipv4Addr::UNSPECIFIED, 0).into())?;
    let listener = socket.listen(PRESENCE_BACKLOG)?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        loop {
            drop(listener.accept().await);
        }
    });
    Ok(port)
}

async fn join_all(order: Order, presence_port: u16, members: Arc<Mutex<Members>>) {
    let (order, members) = (&order, &members);
    let join = |number: usize| async move {
        let manager = &order.managers[number % order.managers.len()];
        match Host::join(number, presence_port, manager, &order.token).await {
            Ok((host, agent)) => lock(members).joined.push(Member {
                host,
                status: agent.status(),
                lost: 0,
                _agent: agent,
            }),
            Err(error) => lock(members).failure = Some(format!("a join failed: {error:#}")),
        }
    };
    let numbers = stream::iter(order.numbers.clone());
    numbers.for_each_concurrent(JOINS_AT_ONCE, join).await;
}

impl Members {
    fn answer(&mut self, question: Question) -> Tally {
        let mut tally = Tally {
            joined: self.joined.len(),
            error: self.failure.clone(),
            ..Tally::default()
        };
        for member in &mut self.joined {
            let status = member.status.borrow();
            let sessions = member.host.sessions.load(Relaxed);
            match &status.leader {
                Some(leader) => {
                    if matches!(&question, Question::Lost(all) if all.contains(leader)) {
                        member.lost = sessions;
                    }
                    tally.connected += usize::from(sessions > member.lost);
                }
                None => _ = tally.error.get_or_insert_with(|| status.error.clone()),
            }
            tally.informed += member.host.informed.load(Relaxed);
            tally.prepared += member.host.prepared.load(Relaxed);
            tally.started += member.host.started.load(Relaxed);
            tally.stopped += member.host.stopped.load(Relaxed);
        }
        tally
    }
}
