//! `<data root>/standby-orders`: the last orders, so that rounds and leases go on after a restart without a leader.
//!
//! The file has the newest orders that the node has acted on, or is absent. So after a restart, a standby that had stopped
//! granting leases does not grant again, and a primary does not overlook a standby whose grant it needs.

use model::NodeId;
use model::volume::standby::Orders;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

pub(super) const NAME: &str = "standby-orders";

/// The first line, which ties the orders to their format and their node.
fn header(node: &NodeId, body: &[u8]) -> String {
    format!(
        "starling-standby-orders 1 {node} {:08x}\n",
        crc32c::crc32c(body)
    )
}

/// Returns the part of the orders that is stored. The images are left out because they have registry credentials, and the
/// grants and the other lists because they are valid only when they arrive.
pub(super) fn lasting(orders: &Orders) -> Orders {
    let (mut primaries, mut standbys) = (orders.primaries.clone(), orders.standbys.clone());
    primaries.iter_mut().for_each(|it| it.is_granted = false);
    standbys.iter_mut().for_each(|it| it.images.clear());
    Orders {
        primaries,
        standbys,
        ..Orders::default()
    }
}

/// Returns `None` if the file is missing, damaged or another node's. That is safe, because a node without orders grants no
/// lease, and gets its own leases only from the leader.
pub(super) fn read(path: &Path, node: &NodeId) -> Option<Orders> {
    let content = std::fs::read(path).ok()?;
    let (first, body) = content.split_at_checked(header(node, &[]).len())?;
    wire::standbys::decode_orders(body).filter(|_| first == header(node, body).as_bytes())
}

/// Stores the orders, and returns true. If that fails, as on a full disk, removes the file instead and returns false.
pub(super) fn write(path: &Path, node: &NodeId, orders: &Orders) -> io::Result<bool> {
    let body = wire::standbys::encode_orders(orders);
    let written =
        disk::replace(path, disk::PRIVATE).write([header(node, &body).as_bytes(), &body].concat());
    // Each answer of the leader tries again, so only the first failure in a row is logged.
    static IS_FAILING: AtomicBool = AtomicBool::new(false);
    let was_failing = IS_FAILING.swap(written.is_err(), Ordering::Relaxed);
    let Err(error) = written else {
        return Ok(true);
    };
    if !was_failing {
        tracing::warn!(%error, "cannot store the orders for standbys: after a restart, this node needs a leader to go on");
    }
    remove(path).map(|()| false)
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| disk::sync_parent(path)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::service::RegistryAuth;
    use model::volume::moves::Image;
    use model::volume::standby::{Job, Peer, Standby};

    #[test]
    fn stored_orders_have_no_credentials_and_count_only_whole_and_for_their_node() {
        let directory = tempfile::tempdir().unwrap();
        let (path, node) = (directory.path().join(NAME), NodeId::from("n1"));
        let standby = Standby {
            is_sync: false,
            primary: Peer {
                copy: "c1".into(),
                node: "n2".into(),
                addr: "192.0.2.1:2378".parse().ok(),
            },
            term: "t1".into(),
            volumes: vec!["data".into()],
            every: std::time::Duration::from_secs(60),
            job: Job::Reserve("f1".into()),
            images: vec![Image {
                reference: "db".into(),
                id: None,
                registry_auth: Some(RegistryAuth("password".into())),
            }],
        };
        let orders = lasting(&Orders {
            standbys: vec![standby],
            ..Orders::default()
        });
        assert!(write(&path, &node, &orders).unwrap());
        assert_eq!(read(&path, &node), Some(orders));
        assert_eq!(read(&path, &"n3".into()), None);
        let mut content = std::fs::read(&path).unwrap();
        assert!(!String::from_utf8_lossy(&content).contains("password"));
        *content.last_mut().unwrap() ^= 1;
        std::fs::write(&path, content).unwrap();
        assert_eq!(read(&path, &node), None);
    }
}
