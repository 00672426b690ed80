//! Freezes the containers that write to a volume whose lease has expired. They are then called fenced.
//!
//! The deadlines are in each container's spec, so they do not depend on a client. A cgroup is frozen while it is fenced,
//! paused or in a timed freeze. A fenced container gets no execs, and is killed instead of being stopped.

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::time::Duration;

use super::container::Container;
use super::poller::{Poller, Token};
use super::server::{Answer, Server};
use crate::cgroup::Group;
use crate::lease::{Fencing, VolumeLease, boot_time};
use crate::protocol::{Refusal, RefusalKind, Reply, ServerFrame};
use crate::spec::ContainerSpec;
use crate::state::Status;
use crate::sys;

/// Wakes the event loop at the next deadline. The timeout of epoll would not count a suspension of the host.
pub(super) struct LeaseTimer {
    fd: OwnedFd,
    due: Option<Duration>,
}

impl LeaseTimer {
    pub(super) fn new(poller: &Poller) -> io::Result<LeaseTimer> {
        // SAFETY: takes no pointers, and nothing else owns the new descriptor.
        let fd = unsafe {
            let fd = libc::timerfd_create(libc::CLOCK_BOOTTIME, libc::TFD_CLOEXEC);
            OwnedFd::from_raw_fd(sys::check(fd)? as i32)
        };
        poller.add(&fd, Token::LeaseTimer)?;
        Ok(LeaseTimer { fd, due: None })
    }

    /// Also ends the descriptor's readiness.
    fn set(&mut self, due: Option<Duration>) {
        self.due = due;
        let timespec = |time: Duration| libc::timespec {
            tv_sec: time.as_secs().try_into().unwrap_or(i64::MAX),
            tv_nsec: time.subsec_nanos().into(),
        };
        let time = libc::itimerspec {
            it_interval: timespec(Duration::ZERO),
            it_value: timespec(due.unwrap_or_default()),
        };
        let (fd, old) = (self.fd.as_raw_fd(), std::ptr::null_mut());
        // SAFETY: the first pointer is valid for the call, and the second may be null.
        let result =
            unsafe { libc::timerfd_settime(fd, libc::TFD_TIMER_ABSTIME, &raw const time, old) };
        assert_eq!(result, 0, "the timer and the time are valid");
    }
}

/// The earliest deadline of a container's volumes.
pub(super) fn deadline(spec: &ContainerSpec) -> Option<Duration> {
    spec.leases.iter().filter_map(|it| it.until).min()
}

pub(super) fn refused_start() -> Refusal {
    let text = "the lease of one of its volumes expired during the start";
    Refusal::new(RefusalKind::NoLease, text)
}

impl Container {
    pub(super) fn is_fenced(&self) -> bool {
        self.live
            .as_ref()
            .is_some_and(|it| it.fencing.since.is_some())
    }

    /// Refuses an exec.
    pub(super) fn check_not_fenced(&self) -> Result<(), Refusal> {
        if !self.is_fenced() {
            return Ok(());
        }
        let text = format!(
            "container {} is paused, because the lease of one of its volumes has expired: restore this host's connection to the swarm",
            self.state.id
        );
        Err(Refusal::new(RefusalKind::NotRunning, text))
    }

    /// What clients are told, if it is or was fenced.
    pub(super) fn fencing_report(&self) -> Option<ServerFrame> {
        let fencing = self.live.as_ref()?.fencing;
        (fencing != Fencing::default()).then(|| ServerFrame::Fencing {
            id: self.state.id.clone(),
            run: self.state.run,
            fencing,
        })
    }
}

impl Server {
    /// The leases of all containers that are queued, starting or running.
    fn leases(&mut self) -> impl Iterator<Item = &mut VolumeLease> {
        let live = self
            .containers
            .values_mut()
            .filter_map(|it| it.live.as_mut());
        let queued = self.queue.iter_mut().flat_map(|it| &mut it.spec.leases);
        live.flat_map(|it| &mut it.plan.spec.leases).chain(queued)
    }

    pub(super) fn set_lease(&mut self, new: &VolumeLease) -> Answer {
        for lease in self.leases() {
            if lease.name == new.name && lease.directory == new.directory {
                lease.until = new.until.and(new.until.max(lease.until));
            }
        }
        self.enforce_leases();
        Ok(Reply::Done)
    }

    pub(super) fn revoke_lease(&mut self, name: &str) -> Answer {
        for lease in self.leases().filter(|it| it.name == name) {
            lease.until = Some(Duration::ZERO);
        }
        // All are frozen first, so that none reacts to the end of another.
        self.enforce_leases();
        let writers = self.containers.values().filter(|container| {
            let mut leases = container.live.iter().flat_map(|it| &it.plan.spec.leases);
            leases.any(|it| it.name == name)
        });
        for id in Vec::from_iter(writers.map(|it| it.state.id.clone())) {
            self.kill_all(&id)?;
        }
        Ok(Reply::Done)
    }

    /// Acts on a deadline that has passed. It is cheap, and precedes everything that may thaw or start a process.
    pub(super) fn check_leases(&mut self) {
        if self.lease_timer.due.is_some_and(|due| due <= boot_time()) {
            self.enforce_leases();
        }
    }

    /// Freezes and thaws containers according to their deadlines, and sets the timer.
    pub(super) fn enforce_leases(&mut self) {
        let (now, mut next, mut changed) = (boot_time(), None, Vec::new());
        for (number, container) in &mut self.containers {
            let Some(live) = &mut container.live else {
                continue;
            };
            let until = deadline(&live.plan.spec);
            next = until.filter(|it| *it > now).into_iter().chain(next).min();
            match (live.fencing.since, until.is_some_and(|it| it <= now)) {
                (None, true) => live.fencing.since = Some(now),
                (Some(since), false) => {
                    live.fencing.since = None;
                    live.fencing.earlier += now - since;
                }
                _ => continue,
            }
            changed.push(*number);
        }
        self.lease_timer.set(next);
        for number in changed {
            match self.containers[&number].is_fenced() {
                true => self.fence(number),
                false => self.thaw_if_free(number),
            }
            if let Some(report) = self.containers[&number].fencing_report() {
                self.broadcast(&report);
            }
        }
    }

    /// Setups are killed: a child frozen before its exec would keep copies of our descriptors.
    fn fence(&mut self, number: u64) {
        self.kill_starting_execs(number);
        let state = &self.containers[&number].state;
        let id = state.id.clone();
        if state.status == Status::Running {
            match Group::from_name(&state.cgroup).freeze(&self.launcher.host.layout) {
                Ok(_) => return,
                Err(error) => eprintln!("container {id} has no lease, and is killed: {error}"),
            }
        }
        if let Err(refusal) = self.kill_all(&id) {
            eprintln!("{}", refusal.message);
        }
    }
}
