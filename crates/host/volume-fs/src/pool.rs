//! A pool of threads for syncs, so that the long sync of a checkpoint does not delay a commit.

use isolation::lock;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;

/// The syncs that run at a time, and those that may wait. A file system merges concurrent ones.
const THREADS: usize = 16;
const QUEUE: usize = 1024;

type Job = Box<dyn FnOnce() + Send>;

pub(crate) struct Pool {
    jobs: mpsc::SyncSender<Job>,
    threads: Vec<JoinHandle<()>>,
}

impl Pool {
    pub(crate) fn new() -> std::io::Result<Pool> {
        let (jobs, queue) = mpsc::sync_channel::<Job>(QUEUE);
        let queues = std::iter::repeat_n(Arc::new(Mutex::new(queue)), THREADS);
        let threads = queues.map(|queue| {
            std::thread::Builder::new().spawn(move || {
                std::iter::from_fn(|| lock(&queue).recv().ok()).for_each(|job| job())
            })
        });
        Ok(Pool {
            jobs,
            threads: threads.collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn run(&self, job: impl FnOnce() + Send + 'static) {
        self.jobs
            .send(Box::new(job))
            .expect("the threads outlast the queue");
    }

    /// Waits for all jobs.
    pub(crate) fn finish(self) {
        drop(self.jobs);
        for thread in self.threads {
            thread.join().expect("a panic aborts");
        }
    }
}
