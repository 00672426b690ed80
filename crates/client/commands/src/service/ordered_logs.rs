//! The existing lines of several services, in order of time. The daemon orders only those of one service.

use super::logs::{Log, LogFlags, Target, TimedLine, open};
use client::{Error, Result};
use console::session::Session;
use std::collections::{BTreeMap, VecDeque};

/// The lines of one service.
struct Source {
    name: String,
    /// `None` once it has ended.
    log: Option<Log>,
    ahead: VecDeque<TimedLine>,
}

impl Source {
    /// Reads one line ahead or, for a `tail`, all. Returns whether the log was readable.
    async fn fill(&mut self, session: &Session, args: &LogFlags, tail: Option<usize>) -> bool {
        let Some(log) = &mut self.log else {
            return true;
        };
        let end = loop {
            match log.next_line(session, args).await {
                Ok(Some(line)) => self.ahead.push_back(line),
                end => break end,
            }
            if tail.is_none() {
                return true;
            }
        };
        self.log = None;
        if let Some(tail) = tail {
            keep_last(&mut self.ahead, tail);
        }
        end.inspect_err(|err| session.console.line_err(format!("{}: {err}", self.name)))
            .is_ok()
    }
}

/// Keeps `tail` lines of each replica. The daemon sends that many of each task, also of those that ended long ago.
fn keep_last(lines: &mut VecDeque<TimedLine>, tail: usize) {
    let mut left = BTreeMap::<String, usize>::new();
    for line in &*lines {
        *left.entry(line.replica.clone()).or_default() += 1;
    }
    lines.retain(|line| {
        left.get_mut(&line.replica).is_some_and(|left| {
            *left -= 1;
            *left < tail
        })
    });
}

/// Prints the logs of these services, none of which has a terminal. Returns whether all were readable.
pub(super) async fn print(
    session: &mut Session,
    targets: Vec<(String, Target)>,
    args: &LogFlags,
) -> Result<bool> {
    let asked = LogFlags {
        timestamps: true,
        details: true,
        ..args.clone()
    };
    let (tail, mut sources, mut is_whole) = (args.tail.parse().ok(), Vec::new(), true);
    for (name, target) in targets {
        let log = open(session, &target, &asked).await;
        let log = log.inspect_err(|err: &Error| session.console.line_err(format!("{name}: {err}")));
        is_whole &= log.is_ok();
        sources.push(Source {
            name,
            log: log.ok(),
            ahead: VecDeque::new(),
        });
    }
    for source in &mut sources {
        is_whole &= source.fill(session, args, tail).await;
    }
    loop {
        let heads = sources.iter().enumerate();
        let first = heads
            .filter_map(|(at, it)| Some((&it.ahead.front()?.time, at)))
            .min();
        let Some(at) = first.map(|it| it.1) else {
            return Ok(is_whole);
        };
        match sources[at].ahead.pop_front() {
            Some(line) if line.is_error => session.console.write_err(&line.text)?,
            Some(line) => session.console.write(&line.text)?,
            None => {}
        }
        is_whole &= sources[at].fill(session, args, tail).await;
    }
}
