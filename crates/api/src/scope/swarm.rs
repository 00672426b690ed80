//! The swarm, as a deployer sees it. An object of another stack looks like one that does not exist.

use crate::backend::{Error, Init, Join, Local, Restore, SignedUser, Swarm};
use api_types::backup::Restored;
use api_types::starling::AddressRequest;
use api_types::swarm::TlsInfo;
use async_impl::async_impl;
use futures_util::stream::BoxStream;
use model::backup::Schedule;
use model::change::RequestId;
use model::cluster::{Cluster, LabelledToken, RootCa, UnlockKey};
use model::control::{ControlError, Found, Query, Selector, Write, WriteRequest, Written};
use model::logs::{LogMessage, LogOptions, LogSelector};
use model::plan::WritePlan;
use model::stack::{StackAction, StackWrite};
use model::trust::Endorsement;
use model::{Actor, Node, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::DuplexStream;

pub(super) struct Scoped {
    pub(super) all: Arc<dyn Swarm>,
    pub(super) actor: Arc<Actor>,
}

impl Scoped {
    fn refuse<T>(&self) -> Result<T, ControlError> {
        Err(access::denied(
            &self.actor,
            "this concerns the whole swarm: ask an admin",
        ))
    }

    /// Claims and plans name services, but have no labels.
    async fn service_names(&self) -> Result<BTreeSet<String>, ControlError> {
        let found = self.query(Query::Services(Selector::All)).await?;
        Ok(found
            .services
            .iter()
            .map(|it| it.spec.name.clone())
            .collect())
    }
}

#[async_impl]
impl Swarm for Scoped {
    /// The leader checks writes.
    async fn write(&self, actor: Arc<Actor>, write: Write) -> Result<Written, ControlError> {
        self.all.write(actor, write).await
    }

    async fn write_once(&self, request: WriteRequest) -> Result<Written, ControlError> {
        self.all.write_once(request).await
    }

    async fn applied(&self, id: RequestId) -> Result<Option<Written>, ControlError> {
        self.all.applied(id).await
    }

    fn last_request(&self) -> Option<RequestId> {
        self.all.last_request()
    }

    async fn query(&self, mut query: Query) -> Result<Found, ControlError> {
        let mut names = BTreeSet::new();
        match &query {
            Query::Cluster
            | Query::Nodes(_)
            | Query::Services(_)
            | Query::Stack(_)
            | Query::HeldBack
            | Query::Routes
            | Query::Relocations
            | Query::Tasks(_)
            | Query::Replicas(_)
            | Query::SecretsAndConfigs(..)
            | Query::Networks(_) => {}
            Query::Problems(_) => {
                query = Query::Problems(Some(self.actor.grant.stacks.iter().cloned().collect()))
            }
            // The leader confines it, before it applies the limits.
            Query::WorseAfter(..) => {}
            Query::Claims => names = self.service_names().await?,
            Query::Plan(_, write) => {
                names = self.service_names().await?;
                if let Write::Stack(write) = &**write
                    && let Some(stack) = self.query(Query::Stack(write.name.clone())).await?.stack
                {
                    names.extend(stack.specs().map(|it| it.name.clone()));
                }
                match &**write {
                    Write::CreateService(spec) => drop(names.insert(spec.name.clone())),
                    Write::Stack(StackWrite {
                        action: StackAction::Deploy(plan),
                        ..
                    }) => names.extend(plan.services.iter().map(|it| it.spec.name.clone())),
                    _ => {}
                }
            }
            _ => return self.refuse(),
        }
        let grant = &self.actor.grant;
        let mut found = self.all.query(query).await?;
        found.stack.take_if(|it| !grant.has_stack(&it.name));
        found.services.retain(|it| grant.owns(&it.spec.labels));
        if let Some(list) = &mut found.problems {
            problems::confine(&mut list.problems, &grant.stacks);
        }
        found.relocations.retain(|it| grant.has_stack(&it.stack));
        for entry in found
            .relocations
            .iter_mut()
            .filter(|it| !it.error.is_empty())
        {
            // It may name a path of the host.
            Arc::make_mut(entry).error = "an admin can see why".into();
        }
        found.routes.retain(|it| grant.has_stack(&it.stack));
        found.tasks.retain(|it| grant.owns(&it.task.service_labels));
        if !found.tasks.is_empty() || !found.replicas.is_empty() {
            // A task keeps its labels when an admin moves its service to another stack. The tasks of a removed service
            // stay visible, because clients wait for them to end.
            let all = self.all.query(Query::Services(Selector::All)).await?;
            let foreign = all
                .services
                .iter()
                .filter(|it| !grant.owns(&it.spec.labels));
            let foreign = BTreeSet::from_iter(foreign.map(|it| &it.id));
            found.tasks.retain(|it| !foreign.contains(&it.task.service));
            found.replicas.retain(|id, _| !foreign.contains(&id));
        }
        found
            .networks
            .retain(|it| access::sees(grant, &it.spec.labels));
        found
            .secrets_and_configs
            .retain(|it| access::sees(grant, &it.spec.labels));
        found.claims.retain(|it| names.contains(&it.service));
        for backups in found
            .claims
            .iter_mut()
            .filter_map(|it| Arc::make_mut(it).backups.as_deref_mut())
        {
            // A reason may name the bucket or a path of the host, or have the output of someone else's command.
            let hidden = "ask an admin to run 'starling volume backup ls'";
            if let Some(failure) = &mut backups.failure {
                failure.error = failure.error.clone().map_text(|_| hidden.into());
            }
            for reason in backups.damage.iter_mut().chain(&mut backups.checks.error) {
                *reason = hidden.into();
            }
        }
        super::standbys::confine(&mut found);
        let volumes = BTreeSet::from_iter(found.claims.iter().map(|it| &it.volume));
        found.backup_waits.retain(|it| volumes.contains(&it.volume));
        for wait in &mut found.backup_waits {
            wait.behind.retain(|it| volumes.contains(it));
        }
        for found in found
            .nodes
            .iter_mut()
            .filter(|it| !it.node.copies.list.is_empty())
        {
            let copies = &mut Arc::make_mut(&mut found.node).copies;
            let own = copies.list.iter().filter(|it| volumes.contains(&it.volume));
            copies.list = own.cloned().collect();
        }
        if let Some(plan) = &mut found.plan {
            confine_plan(plan, &names);
        }
        Ok(found)
    }

    async fn init(&self, _: Init) -> Result<NodeId, ControlError> {
        self.refuse()
    }

    async fn join(&self, _: Join) -> Result<(), ControlError> {
        self.refuse()
    }

    async fn leave(&self, _: bool) -> Result<(), ControlError> {
        self.refuse()
    }

    fn local(&self) -> Local {
        self.all.local()
    }

    /// The selector has IDs that `query` returned.
    async fn logs(
        &self,
        selector: LogSelector,
        options: LogOptions,
    ) -> Result<BoxStream<'static, Result<LogMessage, String>>, ControlError> {
        self.all.logs(selector, options).await
    }

    /// [`super::exec::admit`] checks each request that is sent through it.
    async fn tunnel(&self, node: &NodeId) -> Result<DuplexStream, ControlError> {
        self.all.tunnel(node).await
    }

    fn join_tokens(&self, _: &Cluster) -> (String, String) {
        Default::default()
    }

    fn labelled_token(&self, _: &Cluster, _: &LabelledToken) -> String {
        String::new()
    }

    fn tls_info(&self, cluster: &Cluster, node: Option<&Node>) -> TlsInfo {
        self.all.tls_info(cluster, node)
    }

    fn next_root(
        &self,
        _: &Cluster,
        _: Option<&RootCa>,
    ) -> Result<(RootCa, Endorsement), ControlError> {
        self.refuse()
    }

    fn certify_user(
        &self,
        _: Option<&RootCa>,
        _: &str,
        _: &str,
        _: Duration,
    ) -> Result<SignedUser, ControlError> {
        self.refuse()
    }

    async fn change_address(&self, _: AddressRequest) -> Result<(), ControlError> {
        self.refuse()
    }

    async fn end_hold(&self) -> Result<(), ControlError> {
        self.refuse()
    }

    async fn unlock(&self, _: &str) -> Result<(), Error> {
        self.refuse().map_err(Error::Control)
    }

    /// The key has no effect until the leader accepts it.
    fn new_unlock_key(&self) -> UnlockKey {
        self.all.new_unlock_key()
    }

    fn reveal_unlock_key(&self, _: &UnlockKey) -> String {
        String::new()
    }

    async fn backup(&self, _: bool) -> Result<Vec<u8>, ControlError> {
        self.refuse()
    }

    async fn check_schedule(&self, _: &Schedule) -> Result<(), ControlError> {
        self.refuse()
    }

    async fn restore(&self, _: Restore) -> Result<Restored, ControlError> {
        self.refuse()
    }
}

/// Leaves only the tasks of the services with these names.
fn confine_plan(plan: &mut WritePlan, names: &BTreeSet<String>) {
    plan.start.retain(|it| names.contains(&it.service_name));
    plan.stop.retain(|it| names.contains(&it.service_name));
    plan.replace
        .retain(|it| names.contains(&it.old.service_name));
    plan.unplaced.retain(|it| names.contains(&it.service_name));
    plan.parts.iter_mut().for_each(|it| confine_plan(it, names));
}
