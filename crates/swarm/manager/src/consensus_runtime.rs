//! A dedicated, higher-priority runtime for Raft. A heartbeat that is delayed by the daemon's other work, or by other
//! processes, causes an election, and an election causes more work.

use std::sync::OnceLock;
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};

/// The nice value of the runtime's threads, which gives them nine times the default weight.
const NICE: i32 = -10;

/// The runtime for Raft's tasks and connections. It is created for the first manager and lives as long as the process.
pub(crate) fn handle() -> Handle {
    static RUNTIME: OnceLock<Option<Runtime>> = OnceLock::new();
    let runtime = RUNTIME.get_or_init(|| {
        // Entries are applied and written on threads that this runtime spawns.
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

/// Runs long work on this thread, while another thread takes over the runtime's tasks.
pub(crate) fn aside<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// Runs seconds of work on one of the runtime's blocking threads without their priority, with which it would keep the
/// daemon from answering its agents.
pub(crate) fn without_priority<T>(work: impl FnOnce() -> T) -> T {
    use rustix::process::{getpriority_process, setpriority_process};
    let is_lowered = getpriority_process(None) == Ok(NICE) && setpriority_process(None, 0).is_ok();
    let result = work();
    if is_lowered {
        raise_priority();
    }
    result
}

fn raise_priority() {
    use rustix::process::{getpriority_process, setpriority_process};
    // On Linux these calls affect only the calling thread.
    if getpriority_process(None).is_ok_and(|nice| nice > NICE)
        && let Err(error) = setpriority_process(None, NICE)
    {
        tracing::debug!(%error, "consensus runs at the daemon's priority");
    }
}
