//! External clients that continuously send requests to the cluster's web servers, and count the responses.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};

use super::cluster::Cluster;
use super::host::Host;
use super::switch::in_network;

/// Visitors at the same time.
const VISITORS: usize = 2;
/// The pause between a visitor's requests. A few hundred requests a second leave enough CPU for the servers.
const PAUSE: Duration = Duration::from_millis(5);
/// A connection or an answer that takes longer has failed.
const PATIENCE: Duration = Duration::from_secs(2);

/// Requests a web server's page over a new connection.
pub fn ask(address: SocketAddr) -> Result<String> {
    ask_within(address, PATIENCE)
}

fn ask_within(address: SocketAddr, patience: Duration) -> Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, PATIENCE).context("no connection")?;
    stream.set_read_timeout(Some(patience))?;
    let question = b"GET / HTTP/1.0\r\n\r\n";
    stream.write_all(question).context("nobody listens")?;
    let mut answer = String::new();
    let read = stream.read_to_string(&mut answer);
    read.context("the answer breaks off")?;
    let (head, page) = answer.split_once("\r\n\r\n").context("no answer")?;
    ensure!(head.contains(" 200 "), "{head}");
    Ok(page.trim().to_owned())
}

/// A server outside of all hosts, and where they reach it.
pub fn serve(cluster: &Cluster) -> Result<(TcpListener, SocketAddr)> {
    let server = in_network(&cluster.outside()?, || {
        Ok(TcpListener::bind((cluster.outside_address(), 0))?)
    })?;
    let address = server.local_addr()?;
    Ok((server, address))
}

/// The outcomes of requests.
#[derive(Clone, Debug, Default)]
pub struct Visits {
    /// Requests with a right answer.
    pub answered: usize,
    /// Requests without one.
    pub failed: usize,
    /// The count of each failure reason.
    pub reasons: BTreeMap<String, usize>,
    /// When the last failed request was sent.
    pub last_failure: Option<Instant>,
}

/// Visitors of a published port.
pub struct Visitors {
    stop: Arc<AtomicBool>,
    visits: Arc<Mutex<Visits>>,
    /// The number of requests that each visitor has finished.
    over: Arc<[AtomicUsize; VISITORS]>,
    threads: Vec<JoinHandle<Result<()>>>,
}

impl Visitors {
    /// They come from outside of all hosts, and go to each of these hosts in turn.
    pub fn start<'a>(
        cluster: &Cluster,
        hosts: impl Iterator<Item = &'a Host>,
        port: u16,
    ) -> Result<Visitors> {
        Visitors::start_within(cluster, hosts, port, PATIENCE)
    }

    /// As [`Visitors::start`], with this limit for an answer. A connection must still be accepted as quickly, because
    /// that needs only the kernel, while a server may wait for a busy disk.
    pub fn start_within<'a>(
        cluster: &Cluster,
        hosts: impl Iterator<Item = &'a Host>,
        port: u16,
        patience: Duration,
    ) -> Result<Visitors> {
        let addresses = hosts.map(|host| SocketAddr::new(host.address().into(), port));
        let addresses: Arc<[SocketAddr]> = addresses.collect();
        ensure!(!addresses.is_empty(), "no host to visit");
        let outside = Arc::new(cluster.outside()?);
        let (stop, visits, over) = (Arc::default(), Arc::default(), Arc::default());
        let threads = (0..VISITORS).map(|visitor| {
            let visitor = Visitor {
                outside: Arc::clone(&outside),
                addresses: Arc::clone(&addresses),
                number: visitor,
                patience,
                stop: Arc::clone(&stop),
                visits: Arc::clone(&visits),
                over: Arc::clone(&over),
            };
            std::thread::spawn(move || visitor.run())
        });
        Ok(Visitors {
            threads: threads.collect(),
            stop,
            visits,
            over,
        })
    }

    /// Returns the outcomes of the requests sent since the last call. Waits for those in flight, because a request to a
    /// host that was just lost only fails when it times out.
    pub fn take(&self) -> Visits {
        let over = || {
            self.over
                .each_ref()
                .map(|over| over.load(Ordering::Relaxed))
        };
        let before = over();
        let end = Instant::now() + 2 * PATIENCE;
        while over()
            .iter()
            .zip(before)
            .any(|(now, before)| *now == before)
            && Instant::now() < end
        {
            std::thread::sleep(PAUSE);
        }
        std::mem::take(&mut *self.visits.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Ends the visits.
    pub fn stop(self) -> Result<Visits> {
        self.stop.store(true, Ordering::Relaxed);
        let visits = Arc::clone(&self.visits);
        for thread in self.threads {
            let ended = thread.join();
            ended.map_err(|_| anyhow!("a visitor panicked"))??;
        }
        let visits = visits.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(visits.clone())
    }
}

/// A long-lived external connection to an echo server. It reconnects when it breaks.
pub struct Kept {
    stop: Arc<AtomicBool>,
    /// Words that came back, and connections that broke.
    counts: Arc<[AtomicUsize; 2]>,
    thread: JoinHandle<Result<()>>,
}

impl Kept {
    /// Connects to this port of a host.
    pub fn start(cluster: &Cluster, host: &Host, port: u16) -> Result<Kept> {
        let outside = cluster.outside()?;
        let address = SocketAddr::new(host.address().into(), port);
        let (stop, counts) = (
            Arc::<AtomicBool>::default(),
            Arc::<[AtomicUsize; 2]>::default(),
        );
        let (stopped, counted) = (Arc::clone(&stop), Arc::clone(&counts));
        let talk = move || -> Result<()> {
            while !stopped.load(Ordering::Relaxed) {
                let mut stream = TcpStream::connect_timeout(&address, PATIENCE)?;
                stream.set_read_timeout(Some(PATIENCE))?;
                let mut heard = [0; 5];
                while !stopped.load(Ordering::Relaxed)
                    && stream.write_all(b"hello").is_ok()
                    && stream.read_exact(&mut heard).is_ok()
                {
                    counted[0].fetch_add(1, Ordering::Relaxed);
                    std::thread::sleep(10 * PAUSE);
                }
                let broke = !stopped.load(Ordering::Relaxed);
                counted[1].fetch_add(broke.into(), Ordering::Relaxed);
            }
            Ok(())
        };
        let thread = std::thread::spawn(move || in_network(&outside, talk));
        Ok(Kept {
            stop,
            counts,
            thread,
        })
    }

    /// How many words came back, and how many connections broke, until now.
    pub fn counts(&self) -> (usize, usize) {
        let [words, broken] = self.counts.each_ref().map(|n| n.load(Ordering::Relaxed));
        (words, broken)
    }

    /// Ends it. It is an error if no new connection could be made.
    pub fn stop(self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        let ended = self.thread.join();
        ended.map_err(|_| anyhow!("the thread of the kept connection panicked"))?
    }
}

struct Visitor {
    outside: Arc<File>,
    addresses: Arc<[SocketAddr]>,
    /// Also the address that it begins with.
    number: usize,
    patience: Duration,
    stop: Arc<AtomicBool>,
    visits: Arc<Mutex<Visits>>,
    over: Arc<[AtomicUsize; VISITORS]>,
}

impl Visitor {
    fn run(&self) -> Result<()> {
        in_network(&self.outside, || {
            for address in self.addresses.iter().cycle().skip(self.number) {
                if self.stop.load(Ordering::Relaxed) {
                    break;
                }
                let begin = Instant::now();
                let answer = ask_within(*address, self.patience);
                note(&self.visits, *address, begin, answer);
                self.over[self.number].fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(PAUSE);
            }
            Ok(())
        })
    }
}

fn note(visits: &Mutex<Visits>, address: SocketAddr, begin: Instant, answer: Result<String>) {
    let mut visits = visits.lock().unwrap_or_else(PoisonError::into_inner);
    match answer {
        Ok(_) => visits.answered += 1,
        Err(error) => {
            visits.failed += 1;
            let tenths = begin.elapsed().as_millis() / 100;
            let reason = format!(
                "{address}: {error:#}, after {}.{} s",
                tenths / 10,
                tenths % 10
            );
            *visits.reasons.entry(reason).or_default() += 1;
            visits.last_failure = visits.last_failure.max(Some(begin));
        }
    }
}

/// Sends requests to the hosts in turn for `time`, at a fixed rate regardless of earlier requests. [`Visitors`], in
/// contrast, send nothing while they wait for a lost host.
pub fn ask_steadily<'a>(
    cluster: &Cluster,
    hosts: impl Iterator<Item = &'a Host>,
    port: u16,
    time: Duration,
) -> Result<Visits> {
    let addresses = hosts.map(|host| SocketAddr::new(host.address().into(), port));
    let addresses: Vec<SocketAddr> = addresses.collect();
    let visits = Mutex::default();
    in_network(&cluster.outside()?, || {
        let end = Instant::now() + time;
        std::thread::scope(|scope| {
            let mut turns = addresses.iter().cycle();
            while let Some(address) = turns.next().filter(|_| Instant::now() < end) {
                scope.spawn(|| {
                    let begin = Instant::now();
                    note(&visits, *address, begin, ask(*address));
                });
                std::thread::sleep(2 * PAUSE);
            }
        });
        Ok(())
    })?;
    Ok(visits.into_inner().unwrap_or_else(PoisonError::into_inner))
}

impl Visits {
    /// Fails unless there were requests and all were answered.
    pub fn all_answered(&self) -> Result<()> {
        let Visits {
            answered, failed, ..
        } = self;
        ensure!(*answered > 0, "nothing was asked");
        ensure!(
            *failed == 0,
            "{failed} of {} requests failed: {:#?}",
            answered + failed,
            self.reasons
        );
        Ok(())
    }
}
