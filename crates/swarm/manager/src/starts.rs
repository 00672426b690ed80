//! Asks hosts whether tasks could start there, and keeps their answers in the store. [`leader::starts`] chooses the questions.

use crate::control::LocalControl;
use crate::mailboxes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use leader::starts::{self, Inquiry, Scope};
use model::actor::Grant;
use model::control::Write;
use model::plan::WritePlan;
use model::start::{Answer, Answers, Question};
use model::{NodeId, NodeState, ServiceId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::{Event, Store, Survey};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a host has for its answers. A prediction must end before a follower repeats its query.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// The time between two passes over all services. A file that appears or vanishes causes no event.
const ROUTINE_PERIOD: Duration = Duration::from_secs(30);
/// The same for those that a host has refused, whose failover may be waiting for a change there.
const UNSETTLED_PERIOD: Duration = Duration::from_secs(5);
/// The same for those that lack an answer, in a new leader's first seconds. Its sessions open without an event, and it
/// needs the answers before it replaces the tasks of the last leader's host.
const EARLY_PERIOD: Duration = Duration::from_millis(500);
const EARLY: Duration = Duration::from_secs(10);
/// The least pause after a pass, during which changes are merged.
const PASS_PAUSE: Duration = Duration::from_millis(250);
/// The characters of each text in an answer, which may get into the log.
const MAX_TEXT: usize = 300;

/// The passes at a time for reads, and for steps that change something, which must not wait behind reads.
static READ_TURNS: Semaphore = Semaphore::const_new(4);
static STEP_TURNS: Semaphore = Semaphore::const_new(4);

/// What the hosts have said in one pass.
struct Heard {
    surveys: Vec<((ServiceId, u64), Survey)>,
    own_backups: Vec<(NodeId, bool)>,
}

/// Runs until the manager stops.
pub(crate) async fn run(here: LocalControl) {
    here.while_leading(|| lead(&here).boxed()).await;
}

async fn lead(here: &LocalControl) {
    here.machine.note_answers(Store::forget_surveys);
    let (took_office, mut events) = (Instant::now(), here.machine.events());
    let (mut routine, mut unsettled) = (took_office, took_office);
    let concerns = |event: &Event| matches!(event, Event::Service(_) | Event::Node(_));
    loop {
        events = events.resubscribe();
        let now = Instant::now();
        let scope = if now >= routine {
            (routine, unsettled) = (now + ROUTINE_PERIOD, now + UNSETTLED_PERIOD);
            Scope::Routine
        } else if now >= unsettled {
            unsettled = now + UNSETTLED_PERIOD;
            Scope::Unsettled
        } else {
            Scope::Unanswered
        };
        let began = std::time::Instant::now();
        let inquiries = starts::inquiries(&here.machine.view(), &here.node, &scope);
        tokio::join!(mailboxes::rest(began, PASS_PAUSE), here.record(inquiries));
        let next = match now < took_office + EARLY {
            true => now + EARLY_PERIOD,
            false => routine.min(unsettled),
        };
        // After a lag, anything may have changed.
        let changed = async {
            while events
                .recv()
                .await
                .is_ok_and(|it| !it.events.iter().any(concerns))
            {}
        };
        let _ = timeout_at(next, changed).await;
    }
}

/// Limits what the leader keeps of a host's answer to what the question allows.
fn bounded(mut answer: Answer, question: &Question) -> Answer {
    for text in [
        &mut answer.obstacle,
        &mut answer.doubt,
        &mut answer.registry_error,
    ] {
        *text = text
            .chars()
            .filter(|c| !c.is_control())
            .take(MAX_TEXT)
            .collect();
    }
    let targets = BTreeSet::from_iter(question.spec.container.mounts.iter().map(|it| &it.target));
    for list in [&mut answer.empty, &mut answer.special] {
        list.retain(|target| targets.contains(target));
        list.truncate(targets.len());
    }
    answer.busy_ports.truncate(question.ports.len());
    answer
}

impl LocalControl {
    /// Gets fresh answers into the store. The caller must not hold a view of the state.
    pub(crate) fn ask_hosts(&self, scope: Scope) -> BoxFuture<'_, ()> {
        self.ask_in_turn(&READ_TURNS, scope)
    }

    /// The same before a step that changes something.
    pub(crate) fn ask_hosts_for_step(&self, scope: Scope) -> BoxFuture<'_, ()> {
        self.ask_in_turn(&STEP_TURNS, scope)
    }

    fn ask_in_turn(&self, turns: &'static Semaphore, scope: Scope) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _turn = turns.acquire().await;
            let inquiries = starts::inquiries(&self.machine.view(), &self.node, &scope);
            self.record(inquiries).await;
            // The hosts have sent their usage before their answers.
            self.record_weights().await;
        })
    }

    /// Gets the answers by which a write is decided.
    pub(crate) async fn ask_hosts_about(&self, write: &Write) {
        if let Write::MoveVolume { volume, .. } | Write::FailOver { volume, .. } = write {
            self.ask_hosts_for_step(Scope::Volume(volume.clone())).await;
        }
    }

    /// Adds to a dry run what the hosts of its new tasks say. Blocks, so it needs a blocking thread of the runtime.
    pub(crate) fn check_plan(
        &self,
        before: &Store,
        after: &mut Store,
        (grant, write): (&Grant, &Write),
        plan: &mut WritePlan,
    ) {
        let inquiries = starts::inquiries_of_plan(after, &self.node, write, plan);
        let heard = tokio::runtime::Handle::current().block_on(self.ask(inquiries));
        after.record_surveys(heard.surveys);
        starts::check_plan(before, after, (grant, write), plan);
    }

    async fn record(&self, inquiries: Vec<Inquiry>) {
        if inquiries.is_empty() {
            return;
        }
        let heard = self.ask(inquiries).await;
        self.machine.note_answers(|store| {
            store.record_surveys(heard.surveys);
            for (node, are_own) in heard.own_backups {
                store.record_own_backups(&node, are_own);
            }
        });
    }

    async fn ask(&self, inquiries: Vec<Inquiry>) -> Heard {
        let mut by_node = BTreeMap::<&NodeId, Vec<Question>>::new();
        for (node, question) in inquiries.iter().flat_map(Inquiry::questions) {
            by_node.entry(node).or_default().push(question);
        }
        let sessions = &self.sessions.by_node();
        let replies = by_node.into_iter().map(|(node, questions)| async move {
            self.machine
                .view()
                .node(node)
                .filter(|it| it.status.state != NodeState::Down)?;
            let sent = questions.iter().map(Into::into).collect();
            let reply = self.sessions.ask_about_starts(*sessions.get(node)?, sent)?;
            let mut reply =
                Answers::try_from(timeout(ANSWER_LIMIT, reply).await.ok()?.ok()??).ok()?;
            let answers = reply
                .all
                .drain(..)
                .zip(&questions)
                .map(|(it, question)| bounded(it, question));
            Some((
                node.clone(),
                Vec::from_iter(answers),
                reply.keeps_own_backups,
            ))
        });
        let (mut answers, mut own_backups) = (BTreeMap::new(), Vec::new());
        for (node, all, are_own) in join_all(replies).await.into_iter().flatten() {
            own_backups.push((node.clone(), are_own));
            answers.insert(node, all.into_iter());
        }
        let view = self.machine.view();
        let surveys = inquiries
            .into_iter()
            .map(|it| it.conclude(&view, |node| answers.get_mut(node)?.next()));
        Heard {
            surveys: surveys.collect(),
            own_backups,
        }
    }
}
