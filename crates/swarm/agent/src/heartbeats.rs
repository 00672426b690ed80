//! Sends a session's heartbeats, and notices a leader that hangs.
//!
//! The pings of HTTP/2 would do the latter, but their interval is fixed when the connection opens, whereas the period
//! follows the size of the swarm. A heartbeat that asks for an answer also saves a message.

use crate::session::{Heard, message};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use wire::pb::dispatcher as pb;
use wire::pb::dispatcher::to_manager::Message as ToManager;

/// After this many heartbeats without data from the leader, each one asks for an answer.
const ASK_AFTER: u32 = 2;
/// The leader counts as hung after this many, and this long. That is just before its successor's grace period ends,
/// because all agents would otherwise reconnect to an overloaded leader when it is slowest.
const HUNG_AFTER: u32 = 7;
const LEAST_PATIENCE: Duration = Duration::from_secs(3);

pub(crate) struct Heartbeats {
    pub(crate) outbound: mpsc::Sender<pb::ToManager>,
    pub(crate) period: watch::Receiver<Duration>,
    pub(crate) heard: Heard,
}

impl Heartbeats {
    /// Returns why the session must end.
    pub(crate) async fn run(mut self) -> &'static str {
        let (mut unanswered, mut heard_at) = (0, Instant::now());
        loop {
            let now = Instant::now();
            if self.heard.take() {
                (unanswered, heard_at) = (0, now);
            }
            unanswered += 1;
            if unanswered >= HUNG_AFTER && now >= heard_at + LEAST_PATIENCE {
                return "the leader does not answer";
            }
            let wants_answer = unanswered >= ASK_AFTER;
            let beat = message(ToManager::Heartbeat(pb::Heartbeat {
                wants_answer,
                clock: Some(crate::actions::now().0),
                ..Default::default()
            }));
            if self.outbound.try_send(beat).is_err() {
                return "the leader stopped reading";
            }
            self.pause(now).await;
        }
    }

    /// A shorter period applies at once. A longer one waits for the next heartbeat, whose deadline is set already.
    async fn pause(&mut self, sent: Instant) {
        let mut next = sent + *self.period.borrow_and_update();
        loop {
            tokio::select! {
                () = sleep_until(next) => return,
                Ok(()) = self.period.changed() => next = next.min(sent + *self.period.borrow()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_millis(500);

    struct Leader {
        beats: mpsc::Receiver<pb::ToManager>,
        period: watch::Sender<Duration>,
        heard: Heard,
    }

    impl Leader {
        fn start() -> Leader {
            let (outbound, beats) = mpsc::channel(1);
            let (period, heard) = (watch::Sender::new(PERIOD), Heard::default());
            let heartbeats = Heartbeats {
                outbound,
                period: period.subscribe(),
                heard: heard.clone(),
            };
            tokio::spawn(heartbeats.run());
            Leader {
                beats,
                period,
                heard,
            }
        }

        /// The wait for the next heartbeat, and whether it asks for an answer.
        async fn next(&mut self) -> Option<(Duration, bool)> {
            let began = Instant::now();
            let Some(ToManager::Heartbeat(beat)) = self.beats.recv().await?.message else {
                panic!("not a heartbeat");
            };
            assert!(beat.clock.is_some_and(|at| at <= crate::actions::now().0));
            Some((began.elapsed(), beat.wants_answer))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn every_second_heartbeat_is_answered_and_a_hung_leader_is_left() {
        let mut leader = Leader::start();
        for _ in 0..10 {
            assert!(!leader.next().await.unwrap().1);
            assert_eq!(leader.next().await, Some((PERIOD, true)));
            leader.heard.note();
        }
        let hung_at = Instant::now();
        while leader.next().await.is_some() {}
        assert_eq!(hung_at.elapsed(), Duration::from_millis(3500));
    }

    #[tokio::test(start_paused = true)]
    async fn no_heartbeat_is_later_than_the_old_or_the_new_period_allows() {
        let mut leader = Leader::start();
        leader.next().await;
        leader.period.send_replace(PERIOD * 5);
        assert_eq!(leader.next().await.unwrap().0, PERIOD);
        assert_eq!(leader.next().await.unwrap().0, PERIOD * 5);
        leader.period.send_replace(PERIOD);
        assert_eq!(leader.next().await.unwrap().0, PERIOD);
    }
}
