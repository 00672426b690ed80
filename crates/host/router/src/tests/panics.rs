//! What a bug in the handling of one request costs.

use super::support::*;
use std::process::Command;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

/// Set in the process that has the hook which aborts.
const IS_CHILD: &str = "STARLING_PANIC_CASE";
const BUG: &str = "a bug in the router";

/// Panics inside a request, when its failed connection to a task is logged.
struct Bug;

impl Subscriber for Bug {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "router::upstream::dial"
    }

    fn event(&self, _: &Event<'_>) {
        panic!("{BUG}");
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[tokio::test]
async fn a_panic_ends_only_its_connection() {
    if std::env::var_os(IS_CHILD).is_none() {
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["a_panic_ends_only_its_connection", "--nocapture"]);
        child.env(IS_CHILD, "1").env("RUST_BACKTRACE", "0");
        let output = child.output().unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && log.contains(BUG), "{log}");
        return;
    }
    isolation::abort_by_default();
    tracing::subscriber::set_global_default(Bug).unwrap();
    let (router, [task]) = (Router::with(|it| it.connections = 2), closed_tasks());
    router.serve(&["http://a.test"], &[&task]);
    let mut other = router.connect().await;
    assert!(router.send(POST).await.is_closed().await);

    task.listening().echo();
    assert_eq!(other.ask(POST).await.status(), 200);
    let next = router.ask(POST).await;
    assert_eq!(next.status(), 200, "its connection no longer counts");
}
