//! Changes of services: versions, revisions and runs of jobs.

use super::Run;
use crate::AddressOwner;
use crate::guard::{ensure, exists, version};
use crate::since;
use model::canary::Canary;
use model::change::{Change, Refusal};
use model::dependency::DependencyWait;
use model::handover::Handover;
use model::network::Endpoint;
use model::schedule::ScheduleStatus;
use model::service::{
    JobStatus, MAX_REVISIONS, Revision, RevisionCause, ServiceSpec, UpdateState, UpdateStatus,
};
use model::{Service, ServiceId};
use std::sync::Arc;

impl Run<'_> {
    pub(super) fn change_service(&mut self, change: &Change) -> Result<(), Refusal> {
        match change {
            Change::CreateService { id, spec } => self.create_service(id, spec),
            Change::UpdateService {
                id,
                if_version,
                spec,
                cause,
                status,
            } => {
                let old = self.tables.known_service(id)?;
                version(old.meta.version, *if_version)?;
                self.update_service(&old, spec, *cause, status.as_ref())
            }
            Change::SetUpdateStatus {
                id,
                if_spec_version,
                status,
            } => {
                let mut new = Service::clone(&*self.tables.known_service(id)?);
                ensure(
                    new.spec_version == *if_spec_version,
                    "the progress belongs to an update that has been superseded",
                )?;
                let state = status.as_ref().map(|status| status.state);
                ensure(
                    new.canary.is_some() || state != Some(UpdateState::AwaitingPromotion),
                    "the progress belongs to canaries that have been promoted",
                )?;
                new.update_status = status.clone();
                self.put(new);
                Ok(())
            }
            Change::ReleaseService {
                id,
                if_spec_version,
            } => {
                let mut new = Service::clone(&*self.tables.known_service(id)?);
                ensure(
                    new.spec_version == *if_spec_version && new.dependency_wait.is_some(),
                    "the dependencies were met for a specification that no longer waits",
                )?;
                new.dependency_wait = None;
                new.update_status = None;
                self.put(new);
                Ok(())
            }
            Change::PromoteService { id, if_version } => self.promote_service(id, *if_version),
            Change::SetScheduleStatus {
                id,
                if_spec_version,
                status,
                starts_run,
            } => {
                let old = self.tables.known_service(id)?;
                ensure(
                    old.spec_version == *if_spec_version && old.spec.schedule.is_some(),
                    "the progress belongs to a schedule that the service no longer has",
                )?;
                self.advance_schedule(&old, *status, *starts_run)
            }
            Change::SetEndpoint {
                id,
                if_spec_version,
                endpoint,
            } => {
                let mut new = Service::clone(&*self.tables.known_service(id)?);
                ensure(
                    new.spec_version == *if_spec_version,
                    "the addresses are for a specification that the service no longer has",
                )?;
                let owner = AddressOwner::Service(id.clone());
                self.tables
                    .addresses_are_free(&endpoint.addresses, &owner)?;
                self.tables.ports_are_free(id, &endpoint.ports)?;
                new.endpoint = endpoint.clone();
                self.put(new);
                Ok(())
            }
            Change::RemoveService { id } => {
                let old = self.tables.known_service(id)?;
                self.remove::<Service>(id);
                self.give_up_routes(&old, false);
                Ok(())
            }
            _ => unreachable!("Run::one sends only changes of services"),
        }
    }

    fn create_service(&mut self, id: &ServiceId, spec: &Arc<ServiceSpec>) -> Result<(), Refusal> {
        if self.tables.services.contains_key(id) {
            return Err(exists("service", id.as_str()));
        }
        self.tables.name_is_free(spec)?;
        self.tables.secrets_and_configs_exist(spec)?;
        self.tables.routes_are_free(id, spec)?;
        let new = Service {
            id: id.clone(),
            meta: self.new_meta(),
            spec: spec.clone(),
            previous_spec: None,
            spec_version: self.index,
            update_status: None,
            history: vec![self.revision(1, spec, RevisionCause::Create)],
            job: self.run_of(spec),
            schedule_status: ScheduleStatus::default(),
            endpoint: Endpoint::default(),
            dependency_wait: DependencyWait::at_first(spec).filter(|_| spec.schedule.is_none()),
            canary: None,
            handover: Handover::default(),
        };
        self.put(new);
        self.settle_handovers();
        Ok(())
    }

    fn promote_service(&mut self, id: &ServiceId, if_version: u64) -> Result<(), Refusal> {
        let mut new = Service::clone(&*self.tables.known_service(id)?);
        version(new.meta.version, if_version)?;
        if let Some(why) = new.why_not_promotable() {
            return Err(Refusal::NotNow(why));
        }
        new.canary = None;
        note_promotion(&mut new);
        // The orchestrator counts the remaining slots, as it does for a rollback.
        new.update_status = Some(UpdateStatus {
            state: UpdateState::Updating,
            started_at: new.update_status.as_ref().and_then(|it| it.started_at),
            completed_at: None,
            message: "update in progress".into(),
            reason: None,
            total_slots: 0,
            failures: 0,
            replaced_at: None,
            progressed_at: None,
        });
        self.put(new);
        Ok(())
    }

    fn update_service(
        &mut self,
        old: &Service,
        spec: &Arc<ServiceSpec>,
        cause: RevisionCause,
        status: Option<&UpdateStatus>,
    ) -> Result<(), Refusal> {
        ensure(
            old.spec.name == spec.name,
            "renaming services is not supported",
        )?;
        ensure(
            old.spec.mode.is_same_kind(&spec.mode),
            "service mode change is not allowed",
        )?;
        // An automatic rollback has no client to refuse. Tasks of the old spec wait for any missing secret or config.
        let spec = &if cause == RevisionCause::FailedUpdate {
            self.tables.possible_rollback(old, spec)
        } else {
            self.tables.secrets_and_configs_exist(spec)?;
            self.tables.routes_are_free(&old.id, spec)?;
            Arc::clone(spec)
        };
        let spec = &self.without_former_holder(spec);
        let mut new = Service::clone(old);
        let serving = old.serving_spec();
        let skips_canary = old.canary.is_some();
        // A spec that waited and never ran is not a rollback target, and neither is one that only canaries ran.
        let counts_from = skips_canary
            .then_some(spec)
            .or(old.dependency_wait.as_ref().map(|_| &old.spec));
        new.previous_spec = Some(match counts_from {
            Some(current) => {
                let mut previous = current.back_to(serving);
                // Routes that never were in force may name ports on which the serving tasks do not listen.
                if previous.routes != serving.routes {
                    previous = match self.format >= since::READINESS {
                        // A restriction that was added meanwhile outlasts the rollback.
                        true => previous.with_routes_or_those_of(
                            model::route::while_waiting(&current.routes, &serving.routes),
                            serving,
                        ),
                        false => previous.with_routes_of(serving),
                    };
                }
                // The held credentials may be for another registry.
                if self.format >= since::OWN_CREDENTIALS {
                    previous.registry_auth.clone_from(&serving.registry_auth);
                }
                if skips_canary && cause != RevisionCause::Update {
                    // A rollback inherits the deadline of the update that it undoes from the previous spec.
                    let deadline = &mut previous.progress_deadline;
                    *deadline = deadline.or(old.spec.progress_deadline);
                }
                Arc::new(previous)
            }
            None => old.spec.clone(),
        });
        new.spec = spec.clone();
        new.spec_version = self.index;
        new.update_status = status.cloned();
        let (schedule_status, is_forced) = ScheduleStatus::after(old, spec, cause);
        new.schedule_status = schedule_status;
        if spec.schedule.is_none() || is_forced {
            new.job = self.run_of(spec);
            new.dependency_wait = DependencyWait::after(old, spec, cause);
        } else if !schedule_status.is_running() {
            new.dependency_wait = None;
        }
        new.canary = Canary::after(old, spec, self.index, cause);
        if let Some(canary) = new.canary.as_mut().filter(|_| self.is_frozen(&old.id)) {
            // Tasks that are newer than a restored backup must not be taken for canaries and be downgraded.
            canary.since = self.index;
        }
        self.write_history(&mut new.history, &old.spec, spec, cause);
        note_promotion(&mut new);
        if old.dependency_wait.is_some()
            && spec.begins_revision(&old.spec)
            && old.spec.begins_revision(serving)
        {
            let waited = old.history.last().map(|revision| revision.number);
            new.history
                .retain(|revision| Some(revision.number) != waited);
        }
        let surplus = new.history.len().saturating_sub(MAX_REVISIONS);
        new.history.drain(..surplus);
        self.write_spec(&mut new.meta);
        new.handover = super::handover::after_update(old, spec);
        self.put(new);
        self.give_up_routes(old, cause == RevisionCause::FailedUpdate);
        Ok(())
    }

    /// Each run of a scheduled job waits for the job's dependencies, but no longer than it lasts.
    fn advance_schedule(
        &mut self,
        old: &Service,
        status: ScheduleStatus,
        starts_run: bool,
    ) -> Result<(), Refusal> {
        let next = old.schedule_status.next;
        ensure(
            status.next.is_none() || status.next >= next,
            "a schedule cannot go back",
        )?;
        let mut new = Service::clone(old);
        new.schedule_status = status;
        if starts_run {
            let due = status.last_run.and_then(|run| run.due);
            ensure(
                next.is_some() && due >= next && status.next != next,
                "this time of the schedule has already been run or skipped",
            )?;
            new.job = self.run_of(&old.spec);
            new.dependency_wait = DependencyWait::at_first(&old.spec);
        } else if !status.is_running() {
            new.dependency_wait = None;
        }
        if old.dependency_wait.is_some() && new.dependency_wait.is_none() {
            new.update_status = None;
        }
        self.put(new);
        Ok(())
    }

    fn write_history(
        &self,
        history: &mut Vec<Revision>,
        old: &ServiceSpec,
        spec: &Arc<ServiceSpec>,
        cause: RevisionCause,
    ) {
        match history.last_mut() {
            Some(current) if !spec.begins_revision(old) => current.spec = spec.clone(),
            last => {
                let number = last.map_or(1, |r| r.number + 1);
                history.push(self.revision(number, spec, cause));
            }
        }
    }

    fn revision(&self, number: u64, spec: &Arc<ServiceSpec>, cause: RevisionCause) -> Revision {
        Revision {
            number,
            spec: spec.clone(),
            created_at: self.at,
            cause,
            user: self.user.into(),
            is_unpromoted: false,
        }
    }

    pub(super) fn run_of(&self, spec: &ServiceSpec) -> Option<JobStatus> {
        spec.mode.is_job().then_some(JobStatus {
            iteration: self.index,
            last_execution: self.at,
            is_skipped: false,
        })
    }
}

/// Records in the current revision whether it awaits promotion. The mark stays if another revision follows.
fn note_promotion(service: &mut Service) {
    if let Some(current) = service.history.last_mut() {
        current.is_unpromoted = service.canary.is_some();
    }
}
