//! The threads that work inside other network namespaces, so that runtime threads never change theirs.
//!
//! Attaching a container takes half a dozen such jobs, and starting a thread costs more than most of them. So each
//! calling thread keeps one for its next job. That one has the caller's mount namespace, and ends when the caller does.

use nix::sched::{CloneFlags, setns};
use std::cell::Cell;
use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::{io, thread};
use tokio::sync::oneshot;

/// The namespace of the calling thread, which may differ from that of the process.
pub(super) const OF_THIS_THREAD: &str = "/proc/thread-self/ns/net";

/// The name of these threads. The kernel includes it in notifications of their changes.
pub(super) const THREAD: &str = "starling-net";

/// Does its work, calls its argument, and then delivers its result.
type Job = Box<dyn FnOnce(&dyn Fn()) + Send>;

struct KeptThread {
    jobs: Sender<Job>,
    is_free: Arc<AtomicBool>,
}

thread_local! {
    static KEPT: Cell<Option<KeptThread>> = const { Cell::new(None) };
}

impl KeptThread {
    fn start() -> io::Result<KeptThread> {
        let (jobs, incoming) = channel::<Job>();
        let is_free = Arc::new(AtomicBool::new(false));
        let shared = Arc::clone(&is_free);
        let serve = move || {
            let own = File::open(OF_THIS_THREAD).ok();
            let is_back = Cell::new(true);
            // A thread that stayed in a container's namespace would keep it alive. One that cannot return ends.
            let go_back = || {
                let enter = |own: &File| setns(own, CloneFlags::CLONE_NEWNET).is_ok();
                is_back.set(own.as_ref().is_some_and(enter));
                shared.store(is_back.get(), Ordering::Release);
            };
            while is_back.get()
                && let Ok(job) = incoming.recv()
            {
                job(&go_back);
            }
        };
        thread::Builder::new().name(THREAD.into()).spawn(serve)?;
        Ok(KeptThread { jobs, is_free })
    }
}

/// Runs `work` on a thread that does nothing else meanwhile, and may change its network namespace.
pub(super) async fn on_own_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (done, result) = oneshot::channel();
    begin(Box::new(move |go_back: &dyn Fn()| {
        let made = work();
        go_back();
        // The caller may have been cancelled.
        let _ = done.send(made);
    }))?;
    let ended = |_| io::Error::other("the thread in the namespace ended without a result");
    result.await.map_err(ended)
}

/// No job waits for another: a busy thread is replaced, and ends after its job.
fn begin(job: Job) -> io::Result<()> {
    let claim = |kept: &KeptThread| kept.is_free.swap(false, Ordering::AcqRel);
    let kept = match KEPT.take().filter(claim) {
        Some(kept) => kept,
        None => KeptThread::start()?,
    };
    // A job that is not delivered is dropped, which its caller notices.
    let _ = kept.jobs.send(job);
    KEPT.set(Some(kept));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sched::unshare;

    #[tokio::test]
    async fn a_thread_is_used_again_once_it_has_left_the_namespace() {
        let place = || {
            (
                thread::current().id(),
                std::fs::read_link(OF_THIS_THREAD).unwrap(),
            )
        };
        let first = on_own_thread(move || {
            unshare(CloneFlags::CLONE_NEWNET).expect("this needs root");
            place()
        });
        let first = first.await.unwrap();
        let second = on_own_thread(place).await.unwrap();
        assert_ne!(first.1, place().1);
        assert_eq!(second, (first.0, place().1));
    }

    #[tokio::test]
    async fn a_job_does_not_wait_for_a_blocked_one() {
        let (release, released) = channel();
        let (first, second) = tokio::join!(
            on_own_thread(move || released.recv_timeout(test_support::DEADLINE)),
            on_own_thread(move || release.send(())),
        );
        assert!(first.unwrap().is_ok() && second.unwrap().is_ok());
    }
}
