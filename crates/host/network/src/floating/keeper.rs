//! The task that keeps all floating addresses of this host. While it has none, it has no socket and no timer.

use super::holding::Holding;
use super::{FloatingError, saved};
use crate::kernel::{AddressChanges, KernelError, Links, Mac, Namespace};
use model::address::HeldAddress;
use std::collections::BTreeMap;
use std::error::Error;
use std::future::{pending, poll_fn};
use std::mem::discriminant;
use std::net::IpAddr;
use std::path::PathBuf;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};

/// The bounds of a lifetime. The kernel counts whole seconds in 32 bits, and may remove an address a little early.
const SHORTEST_LIFETIME: Duration = Duration::from_secs(2);
const LONGEST_LIFETIME: Duration = Duration::from_secs(365 * 24 * 3600);
/// The delay between a change of devices or addresses and the check. Each start of a container causes several changes.
const PAUSE: Duration = Duration::from_millis(200);
/// The delay before a failure is tried again. Not every remedy causes a notification.
const RETRY: Duration = Duration::from_secs(2);

/// The addresses to hold from now on.
pub(super) struct Request {
    pub(super) addresses: Vec<HeldAddress>,
    pub(super) answer: oneshot::Sender<Vec<(IpAddr, FloatingError)>>,
}

pub(super) struct Keeper {
    host: Namespace,
    dir: PathBuf,
    lifetime: Duration,
    silence: Duration,
    holdings: BTreeMap<IpAddr, Holding>,
    /// The contents of the file.
    saved: Vec<HeldAddress>,
    kernel: Option<(Links, AddressChanges)>,
    /// When the kernel's state has to be checked, apart from renewals.
    checks_at: Option<Instant>,
    refused: watch::Sender<Vec<IpAddr>>,
}

impl Keeper {
    pub(super) async fn open(
        host: Namespace,
        dir: PathBuf,
        lifetime: Duration,
        silence: Duration,
        refused: watch::Sender<Vec<IpAddr>>,
    ) -> Result<Keeper, KernelError> {
        let saved = saved::read(&dir);
        let mut holdings = BTreeMap::new();
        if !saved.is_empty() {
            // An address that has expired or was given up probably has another holder.
            for leased in Links::open(&host).await?.host_addresses().await?.leased {
                let address = leased.address.addr();
                let held = saved.iter().find(|held| held.address.addr() == address);
                holdings.extend(held.map(|held| (address, Holding::adopted(held.clone()))));
            }
        }
        Ok(Keeper {
            host,
            dir,
            lifetime: lifetime.clamp(SHORTEST_LIFETIME, LONGEST_LIFETIME),
            silence,
            holdings,
            saved,
            kernel: None,
            checks_at: Some(Instant::now()),
            refused,
        })
    }

    /// Runs until no sender of requests is left.
    pub(super) async fn run(mut self, mut requests: mpsc::Receiver<Request>) {
        loop {
            self.do_what_is_due().await;
            let due = self.next_due();
            tokio::select! {
                request = requests.recv() => match request {
                    Some(request) => self.hold(request).await,
                    None => return,
                },
                () = self.changed() => {
                    self.checks_at = self.checks_at.into_iter().chain([Instant::now() + PAUSE]).min();
                }
                (address, heard) = self.heard() => {
                    if let Some((sender, generation)) = heard {
                        self.hear(address, sender, generation);
                    }
                }
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            }
        }
    }

    async fn hold(&mut self, Request { addresses, answer }: Request) {
        for holding in self.holdings.values_mut() {
            holding.is_wanted = false;
        }
        for held in addresses {
            let holding = self.holdings.entry(held.address.addr());
            let holding = holding.or_insert_with(|| Holding::new(held.clone()));
            holding.claim.confirm(held.generation);
            (holding.held, holding.is_wanted) = (held, true);
        }
        // Save first, so that the next daemon knows every address that this one adds.
        self.save();
        self.check().await;
        // The caller may have been cancelled.
        let _ = answer.send(self.failures().collect());
    }

    fn hear(&mut self, address: IpAddr, sender: Mac, generation: u64) {
        let Some(Holding { claim, .. }) = self.holdings.get_mut(&address) else {
            return;
        };
        let (now, held) = (Instant::now(), claim.holds());
        claim.hear(generation, now + self.silence);
        if held && !claim.holds() {
            tracing::warn!(%address, %sender, generation, "another machine announces a floating address with a higher generation: giving it up");
            self.checks_at = Some(now);
        }
    }

    async fn do_what_is_due(&mut self) {
        let now = Instant::now();
        let mut is_due = self.checks_at.is_some_and(|at| at <= now);
        for holding in self.holdings.values_mut() {
            is_due |= holding.claim.take_back(now) || holding.renews_at.is_some_and(|at| at <= now);
        }
        if is_due {
            self.check().await;
        }
        for holding in self.holdings.values_mut() {
            holding.announce(Instant::now());
        }
    }

    fn next_due(&self) -> Option<Instant> {
        let now = Instant::now();
        let holdings = self.holdings.values();
        let times =
            holdings.flat_map(|it| [it.renews_at, it.announces_at(now), it.claim.returns_at()]);
        times.chain([self.checks_at]).flatten().min()
    }

    /// Reconciles the kernel with all holdings. One failure does not block the others.
    async fn check(&mut self) {
        if !self.holdings.is_empty()
            && let Err(error) = self.follow().await
        {
            let error = FloatingError::from(error);
            for holding in self.holdings.values_mut() {
                holding.renews_at = None;
                note(holding, Some(error.clone()));
            }
        }
        let has_failed = |holding: &Holding| holding.failure.is_some();
        self.holdings
            .retain(|_, holding| holding.is_wanted || has_failed(holding));
        self.kernel.take_if(|_| self.holdings.is_empty());
        let is_only_watched = |it: &Holding| !it.is_wanted && it.is_unplugged();
        let must_retry = (self.holdings.values()).any(|it| has_failed(it) && !is_only_watched(it));
        self.checks_at = must_retry.then(|| Instant::now() + RETRY);
        let refused = Vec::from_iter(self.failures().map(|(address, _)| address));
        if *self.refused.borrow() != refused {
            self.refused.send_replace(refused);
        }
    }

    async fn follow(&mut self) -> Result<(), KernelError> {
        let host = &self.host;
        let (links, _) = match &mut self.kernel {
            Some(kernel) => kernel,
            none => none.insert((Links::open(host).await?, AddressChanges::of(host).await?)),
        };
        let all = links.host_addresses().await?;
        for holding in self.holdings.values_mut() {
            let followed = holding.follow(host, links, &all, self.lifetime).await;
            note(holding, followed.err());
        }
        Ok(())
    }

    fn wanted(&self) -> impl Iterator<Item = &Holding> {
        self.holdings.values().filter(|holding| holding.is_wanted)
    }

    fn failures(&self) -> impl Iterator<Item = (IpAddr, FloatingError)> {
        let all = self.holdings.values();
        all.filter(|holding| holding.is_wanted || holding.is_unplugged())
            .filter_map(|holding| Some((holding.held.address.addr(), holding.failure.clone()?)))
    }

    fn save(&mut self) {
        let held = Vec::from_iter(self.wanted().map(|holding| holding.held.clone()));
        if held != self.saved && saved::write(&self.dir, &held) {
            self.saved = held;
        }
    }

    /// Returns when devices or addresses may have changed.
    async fn changed(&self) {
        let Some((_, changes)) = &self.kernel else {
            return pending().await;
        };
        if let Err(error) = changes.next().await {
            tracing::warn!(%error, "cannot watch this host's addresses for changes");
            sleep(RETRY).await;
        }
    }

    async fn heard(&self) -> (IpAddr, Option<(Mac, u64)>) {
        poll_fn(|context| {
            for (address, holding) in &self.holdings {
                if let Poll::Ready(heard) = holding.poll_heard(context) {
                    return Poll::Ready((*address, heard));
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Records the outcome for an address, and logs a failure unless it repeats the last one.
fn note(holding: &mut Holding, failure: Option<FloatingError>) {
    if let Some(error) = &failure
        && holding.failure.as_ref().map(discriminant) != Some(discriminant(error))
    {
        let (address, error) = (holding.held.address.addr(), error as &dyn Error);
        tracing::warn!(%address, error, "cannot add or remove a floating address");
    }
    holding.failure = failure;
}
