//! Gathers the facts for [`leader::what_if`].

use super::{Allowance, DRY_RUNS, LocalControl, Places};
use crate::clock::wall;
use leader::starts::Scope;
use leader::what_if::{self, Facts};
use model::control::{ControlError, Found, Write};
use model::what_if::WhatIf;
use model::{Actor, NodeId};
use store::Store;

/// One simulation runs at a time. The query names no user, so the API lets each ask once at a time.
static WHAT_IFS: Places = Places::new(1);

type Prediction = Box<dyn FnOnce(&Store, &Facts) -> Result<WhatIf, ControlError> + Send>;

impl LocalControl {
    pub(super) async fn what_if(&self, node: Option<NodeId>) -> Result<Found, ControlError> {
        self.ask_hosts(node.clone().map_or(Scope::All, Scope::Host))
            .await;
        self.predict(
            (&WHAT_IFS, ""),
            Box::new(move |view, facts| what_if::answer(view, facts, node.as_ref())),
        )
        .await
    }

    pub(super) async fn worse_after(
        &self,
        actor: &Actor,
        write: &Write,
    ) -> Result<Found, ControlError> {
        let (grant, write) = (
            actor.grant.clone(),
            access::admit(&self.machine.view(), actor, write.clone())?,
        );
        self.predict(
            (&DRY_RUNS, &actor.name),
            Box::new(move |view, facts| {
                what_if::worse_after(view, facts, (&grant, crate::certificates::check_key), write)
            }),
        )
        .await
    }

    async fn predict(
        &self,
        (places, user): (&'static Places, &str),
        prediction: Prediction,
    ) -> Result<Found, ControlError> {
        let facts = Facts {
            now: wall(),
            limits: self.driver.limits(),
            voters: self.voters(),
            standbys: self.standby_reports(),
        };
        let predict = move |view| prediction(&view, &facts);
        let answer = places
            .on_copy(&self.machine, user, Allowance::PREDICTION, predict)
            .await?;
        Ok(Found {
            what_if: Some(answer),
            ..Found::default()
        })
    }
}
