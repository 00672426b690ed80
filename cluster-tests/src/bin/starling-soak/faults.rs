//! The faults. Each counts only if it is seen to have taken effect.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::Host;
use cluster_tests::random::Random;
use hyper::Method;
use nix::sys::signal::Signal;

use crate::run::{Run, logged, shell};
use crate::{clock, disk, keys};

/// Clock steps in seconds. Certificates are backdated by an hour, so that is the most by which clocks may differ.
const STEPS: [i32; 6] = [-3000, -300, -5, 5, 300, 3000];
/// A daemon that runs answers a ping much sooner.
const PING_LIMIT: Duration = Duration::from_millis(500);
/// The nftables table of partitions, in the hosts' own network namespaces.
const TABLE: &str = "ip soak";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Kill,
    Partition,
    Stop,
    SlowDisk,
    FullDisk,
    ClockStep,
}

impl Kind {
    pub(crate) const ALL: [Kind; 6] = [
        Kind::Kill,
        Kind::Partition,
        Kind::Stop,
        Kind::SlowDisk,
        Kind::FullDisk,
        Kind::ClockStep,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Kill => "kill -9",
            Kind::Partition => "one-way partition",
            Kind::Stop => "SIGSTOP",
            Kind::SlowDisk => "slow disk",
            Kind::FullDisk => "full disk",
            Kind::ClockStep => "clock step",
        }
    }
}

/// A fault that is in force.
pub(crate) struct Fault<'a> {
    kind: Kind,
    pub(crate) host: &'a Host,
    pub(crate) description: String,
    took_effect: bool,
    /// The hosts that drop packets.
    receivers: Vec<&'a Host>,
    /// How often the host's daemons had logged a full disk before.
    complaints: usize,
}

impl<'a> Fault<'a> {
    pub(crate) fn begin(
        run: &'a Run,
        kind: Kind,
        host: &'a Host,
        mut random: Random,
    ) -> Result<Fault<'a>> {
        let mut description = kind.name().to_owned();
        let mut receivers = Vec::new();
        let complaints = logged(host, disk::NO_SPACE)?;
        let took_effect = match kind {
            Kind::Kill => {
                signal(host, Signal::SIGKILL)?;
                host.kill_daemon()?;
                true
            }
            Kind::Partition => {
                let mut others: Vec<&Host> = run.cluster.hosts().collect();
                others.retain(|other| other.name() != host.name());
                if random.below(2) == 0 {
                    // Managers come first.
                    others = vec![*random.pick(&others[..2])];
                }
                let names: Vec<&str> = others.iter().map(|other| other.name()).collect();
                let (direction, senders);
                (direction, senders, receivers) = match random.below(2) {
                    0 => ("from", others, vec![host]),
                    _ => ("to", vec![host], others),
                };
                description += &format!(", no packets {direction} {}", names.join(" "));
                receivers
                    .iter()
                    .try_for_each(|receiver| drop_packets(receiver, &senders))?;
                false
            }
            Kind::Stop => {
                signal(host, Signal::SIGSTOP)?;
                host.api()
                    .within(PING_LIMIT)
                    .send(Method::GET, "/_ping", None)
                    .is_err()
            }
            Kind::SlowDisk => disk::slow_down(host)?,
            Kind::FullDisk => disk::fill(host)?,
            Kind::ClockStep => {
                let seconds = *random.pick(&STEPS);
                description += &format!(" of {seconds:+} s");
                clock::set_offset(host, seconds)?;
                clock::has_offset(host, seconds)
            }
        };
        Ok(Fault {
            kind,
            host,
            description,
            took_effect,
            receivers,
            complaints,
        })
    }

    pub(crate) fn end(mut self, run: &Run) -> Result<()> {
        let host = self.host;
        match self.kind {
            Kind::Kill => {
                // After Ctrl-C, `start` would boot the host again.
                ensure!(host.is_up(), "{} is down", host.name());
                keys::provide_key(run, host)?;
                host.start()?;
            }
            Kind::Partition => {
                for receiver in self.receivers {
                    let rules = shell(
                        receiver,
                        &format!("nft list table {TABLE}; nft delete table {TABLE}"),
                    )?;
                    self.took_effect |= !rules.contains("counter packets 0 ");
                }
            }
            Kind::Stop => signal(host, Signal::SIGCONT)?,
            Kind::SlowDisk => disk::speed_up(host)?,
            Kind::FullDisk => {
                disk::free(host)?;
                // The Raft log is allocated ahead, so a daemon may need no space for a while.
                if logged(host, disk::NO_SPACE)? > self.complaints {
                    run.count("full disks on which a write of the daemon failed");
                }
            }
            Kind::ClockStep => clock::set_offset(host, 0)?,
        }
        run.count(if self.took_effect {
            self.kind.name()
        } else {
            "faults without a visible effect"
        });
        Ok(())
    }
}

fn signal(host: &Host, signal: Signal) -> Result<()> {
    let daemon = host.daemon();
    let daemon = daemon.with_context(|| format!("the daemon of {} has exited", host.name()))?;
    daemon.signal(signal)
}

/// Drops at the receiver, because a sender's kernel would report the drop to the sender.
fn drop_packets(receiver: &Host, senders: &[&Host]) -> Result<()> {
    let addresses: Vec<String> = senders.iter().map(|it| it.address().to_string()).collect();
    let rules = format!(
        "add table {TABLE}; add chain {TABLE} arriving {{ type filter hook prerouting priority raw; }}; \
         add rule {TABLE} arriving ip saddr {{ {} }} counter drop",
        addresses.join(", ")
    );
    shell(receiver, &format!("nft '{rules}'")).map(drop)
}
