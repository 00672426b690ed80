//! A host's part in moves.

use super::disk::DEAD_DISK;
use super::host::Host;
use super::{Hosts, exchange};
use model::volume::moves::{Fate, News, Order, Pass, Progress, Report};
use model::{MoveId, NodeId};

impl Host {
    /// Whether it has the order to serve this pass.
    pub(super) fn serves(&self, moved: &MoveId, asked: Pass) -> bool {
        let allows = |order: &Order| matches!(order, Order::Send { id, pass, .. } if id == moved && *pass >= asked);
        self.daemon.moves.iter().any(allows)
    }
}

impl Hosts {
    pub(super) fn tell_of_move(&mut self, host: usize, id: &MoveId, volume: &str, news: News) {
        let (id, volume) = (id.clone(), volume.into());
        self.tell(host, exchange::News::Move(Report { id, volume, news }));
    }

    /// Carries out an order that takes no time.
    pub(super) fn obey(&mut self, host: usize, order: &Order) {
        let own = &mut self.all[host];
        let disk = &mut own.disk;
        match order {
            // Unlike a real source, this one does not refuse a volume that a container uses: the leader must see to that.
            Order::Send {
                id, claim, pass, ..
            } => match (disk.check(claim), disk.volumes.get_mut(&claim.volume)) {
                (true, Some(files)) => files.is_leaving |= *pass == Pass::Last,
                _ => {
                    let news = News::Failed("the volume is missing".into());
                    self.tell_of_move(host, id, &claim.volume, news);
                }
            },
            Order::Receive { .. } => {}
            _ if disk.is_dead => {}
            Order::Own {
                volume,
                mark,
                follows,
                adopted,
            } => {
                let own = disk.volumes.get_mut(volume);
                if let Some(files) = own.filter(|it| Some(&it.mark) == adopted.as_ref()) {
                    (files.mark, files.follows) = (mark.clone(), follows.clone());
                }
                disk.install(volume, mark, follows);
                if let Some(files) = disk.volumes.get_mut(volume).filter(|it| it.mark == *mark) {
                    files.is_leaving = false;
                }
            }
            Order::Discard { id, volume } => {
                let copy = disk.sealed.remove(&(volume.clone(), id.to_string()));
                self.check_discard(id, copy);
            }
            Order::Retire {
                id,
                volume,
                mark,
                name,
                fate,
            } => {
                if let Some(files) = disk.sealed.remove(&(volume.clone(), mark.clone())) {
                    disk.volumes.insert(name.clone(), files.marked(""));
                    self.note("retired the copy of a failed move", (host, mark));
                } else if !disk.has_mark(volume, mark) {
                    if *fate == Fate::Expired && disk.volumes.contains_key(name) {
                        let files = disk.volumes.remove(name);
                        self.check_expiry(files);
                    } else if !disk.volumes.contains_key(name) {
                        self.tell_of_move(host, id, volume, News::Gone);
                    }
                } else if !own.users.contains_key(volume) {
                    disk.retire(volume, name.clone());
                    self.note("retired", (host, mark));
                }
            }
        }
    }

    pub(super) fn work_on_move(&mut self, host: usize, order: Order) {
        if let Order::Receive {
            id,
            volume,
            source,
            pass,
            ..
        } = order
            && let Some(news) = self.receive(host, &id, &volume, &source.node, pass)
        {
            self.tell_of_move(host, &id, &volume, news);
        }
    }

    /// The news of a pass that the host has completed, which it repeats until the order is replaced.
    pub(super) fn completed(
        &self,
        host: usize,
        id: &MoveId,
        volume: &str,
        pass: Pass,
    ) -> Option<News> {
        let (own, progress) = (&self[host], Progress::default());
        let is_complete = own.disk.arrived(volume, id.as_str()).is_some()
            || (own.daemon.passes).contains(&(id.clone(), volume.into(), pass));
        is_complete.then_some(News::Copied { pass, progress })
    }

    /// One step of a pass that copies the volume in full.
    pub(super) fn receive(
        &mut self,
        host: usize,
        id: &MoveId,
        volume: &str,
        source: &NodeId,
        pass: Pass,
    ) -> Option<News> {
        if let Some(news) = self.completed(host, id, volume, pass) {
            return Some(news);
        }
        if let Err(why) = self.vacate(host, volume) {
            return Some(News::Failed(why));
        }
        let source = self.host_of(source)?;
        let is_stuck = pass == Pass::Last && self.stuck_moves.contains(id);
        let is_reached = self.is_on(source) && self.network.connects(host, source);
        if is_stuck || !is_reached || !self[source].serves(id, pass) {
            return None;
        }
        if self[source].disk.is_dead {
            return Some(News::Failed(DEAD_DISK.into()));
        }
        if self.goes_wrong(1) {
            return Some(News::Failed("the disk is full".into()));
        }
        if self.goes_wrong(1) {
            self.stuck_moves.insert(id.clone());
            return None;
        }
        if self.rng.chance(50) {
            let progress = Progress {
                checked: self.tick(),
                ..Progress::default()
            };
            return Some(News::Progress { pass, progress });
        }
        let sent = self[source].disk.volumes.get(volume)?;
        if pass == Pass::Last {
            let copy = sent.is_leaving.then(|| sent.clone())?.marked(id.as_str());
            (self[host].disk.sealed).insert((volume.into(), id.to_string()), copy);
        }
        (self[host].daemon.passes).insert((id.clone(), volume.into(), pass));
        self.completed(host, id, volume, pass)
    }
}
