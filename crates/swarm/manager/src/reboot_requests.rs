//! Asks the hosts whether they need a reboot, for the problems and for `node reboot --status`.

use crate::clock::wall;
use crate::control::LocalControl;
use futures_util::future::join_all;
use leader::reboots::survey::is_watched;
use model::control::Found;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::sleep;

/// The time between two questions to all hosts. A host does not report by itself that it needs a reboot.
const PERIOD: Duration = Duration::from_secs(60);

async fn ask_all(here: &LocalControl) {
    let (revision, nodes) = {
        let view = here.machine.view();
        let nodes = Vec::from_iter(view.nodes().map(|it| it.id.clone()));
        (view.reboots().revision, nodes)
    };
    let answers = nodes.into_iter().map(|node| async {
        let status = crate::reboots::ask(here, &node, None).await;
        (node, status)
    });
    let answers = join_all(answers).await;
    here.doctor.hear_reboots(revision, answers, wall());
}

/// Asks all hosts again, unless no answer could lead to a problem.
pub(crate) async fn refresh(here: &LocalControl) {
    if is_watched(&here.machine.view()) {
        ask_all(here).await;
    }
}

/// Runs for as long as this manager leads.
pub(crate) async fn watch(here: &LocalControl) {
    loop {
        let mut events = here.machine.events();
        let revision = here.machine.view().reboots().revision;
        refresh(here).await;
        // A change counts only while no host is being rebooted, because asking all hosts after each step of a run would be
        // too often.
        let is_news = || {
            let view = here.machine.view();
            view.reboots().revision != revision && view.reboots().current().is_none()
        };
        let is_closed = async {
            while !is_news() {
                if matches!(events.recv().await, Err(RecvError::Closed)) {
                    return true;
                }
            }
            false
        };
        let is_due = is_watched(&here.machine.view());
        tokio::select! {
            is_closed = is_closed => if is_closed { return },
            () = sleep(PERIOD), if is_due => {}
        }
    }
}

/// Answers [`model::control::Query::RebootRequests`].
pub(crate) async fn list(here: &LocalControl) -> Found {
    ask_all(here).await;
    let survey = here.doctor.reboots();
    Found {
        reboot_requests: survey.requests(&here.machine.view()),
        ..Found::default()
    }
}
