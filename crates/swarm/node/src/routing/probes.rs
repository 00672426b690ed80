//! The task that finds out whether another machine has an address that is about to be added.

use super::Shared;
use futures_util::future::join_all;
use model::address::{HeldAddress, ProbedAddress};
use notation::error::with_causes;
use std::sync::Arc;

pub(super) async fn run(shared: Arc<Shared>) {
    loop {
        let asked = shared.addresses(|it| it.only_probes);
        let answer = async {
            let probed = join_all(Vec::from_iter(asked.iter().cloned().map(probe))).await;
            shared.progress.send_modify(|it| it.probed = probed);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = answer => {}
            () = shared.addresses_change(|it| it.only_probes, &asked) => {}
        }
        shared.progress.send_modify(|it| it.probed.clear());
    }
}

async fn probe(held: HeldAddress) -> ProbedAddress {
    let address = held.address.addr();
    // An error counts as no owner. This node could not hold the address either, which is reported once the address is added.
    let owner = network::floating::owner(held).await.unwrap_or_else(|error| {
        tracing::warn!(%address, error = with_causes(&error), "cannot check whether an address is free");
        None
    });
    ProbedAddress {
        address,
        owner: owner.unwrap_or_default(),
    }
}
