//! Consensus has a runtime of its own, at a higher priority. A heartbeat that waits behind the daemon's other work, or behind other
//! processes, causes an election, and an election causes more work.

use std::sync::OnceLock;
use tokio::runtime::{Builder, Handle, Runtime};

/// The nice value of its threads: nine times the weight of others.
const NICE: i32 = -10;

/// The runtime for Raft's tasks and connections. It is made for the first manager, and lasts as long as the process.
pub(crate) fn handle() -> Handle {
    static RUNTIME: OnceLock<Option<Runtime>> = OnceLock::new();
    let runtime = RUNTIME.get_or_init(|| {
        // Applying entries and writing them is done on threads that it starts.
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("raft")
            .on_thread_start(raise_priority)
            .enable_all()
            .build();
        let shared = |error: &_| tracing::warn!(%error, "consensus shares the daemon's threads");
        runtime.inspect_err(shared).ok()
    });
    let own = runtime.as_ref().map(|runtime| runtime.handle().clone());
    own.unwrap_or_else(Handle::current)
}

fn raise_priority() {
    use rustix::process::{getpriority_process, setpriority_process};
    // On Linux these are about the calling thread alone.
    if getpriority_process(None).is_ok_and(|nice| nice > NICE)
        && let Err(error) = setpriority_process(None, NICE)
    {
        tracing::debug!(%error, "consensus runs at the daemon's priority");
    }
}
