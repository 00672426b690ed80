//! Services.

use super::Wire;
use super::rules::{Named, OmitDefault, Required, Rule};
use crate::DecodeError;
use crate::error::need;
use crate::pb::objects as pb;
use model::canary::Canary;
use model::dependency::{Dependency, DependencyWait};
use model::service::{
    EndpointSpec, HostWait, JobStatus, Mode, RegistryAuth, Revision, RevisionCause,
};
use model::{Service, ServiceSpec, Timestamp, UpdateStatus};
use std::sync::Arc;

macro_rules! service_spec {
    ($($setting:ident = $name:literal, $role:ident;)+) => {
        messages! {
            ServiceSpec = pb::ServiceSpec {
                name, labels,
                task: Required("the task template of a service"),
                mode: Required("the mode of a service (or it is unknown)"),
                schedule, update, rollback, endpoint, registry_auth, stopped, depends_on, stop_delay, routes, labels_of,
                $($setting),+
            }
        }
    };
}
model::service_settings!(service_spec);

messages! {
    EndpointSpec = pb::EndpointSpec { mode, ports }
    UpdateStatus = pb::UpdateStatus {
        state, started_at, completed_at, message, total_slots, failures, replaced_at, progressed_at,
        reason: Named,
    }
    JobStatus = pb::JobStatus { iteration, last_execution, is_skipped }
    Dependency = pb::Dependency { service, condition }
    Canary = pb::Canary { stable: Required("the stable spec of a service"), stable_version, since }
}

wrappers! {
    RegistryAuth = pb::RegistryAuth { value }
    RevisionCause = pb::RevisionCause { cause: Required("the cause of a revision (or it is unknown)") }
}

oneof! {
    Mode = pb::service_spec::Mode;
    messages {
        Replicated = Replicated(pb::Replicated) { replicas }
        ReplicatedJob = ReplicatedJob(pb::ReplicatedJob) { max_concurrent, total_completions }
    }
    units { Global = Global(pb::Nothing {}), GlobalJob = GlobalJob(pb::Nothing {}) }
}

oneof! {
    RevisionCause = pb::revision_cause::Cause;
    values { Rollback.0 = Rollback }
    units { Create = Create(pb::Nothing {}), Update = Update(pb::Nothing {}), FailedUpdate = FailedUpdate(pb::Nothing {}) }
}

/// Its revisions refer to its specs.
impl Wire<pb::Service> for Service {
    fn to_wire(&self) -> pb::Service {
        let history = self.history.iter().map(|it| write_revision(it, self));
        pb::Service {
            id: self.id.to_wire(),
            meta: Some(self.meta.to_wire()),
            spec: Some(self.spec.to_wire()),
            previous_spec: self.previous_spec.to_wire(),
            spec_version: self.spec_version,
            update_status: self.update_status.to_wire(),
            history: history.collect(),
            job: self.job.to_wire(),
            schedule_status: OmitDefault.write(&self.schedule_status),
            endpoint: OmitDefault.write(&self.endpoint),
            hold: self.dependency_wait.to_wire(),
            canary: self.canary.to_wire(),
            handover: OmitDefault.write(&self.handover),
        }
    }
    fn from_wire(service: pb::Service) -> Result<Self, DecodeError> {
        let spec: Arc<ServiceSpec> = Required("the spec of a service").read(service.spec)?;
        let previous_spec: Option<Arc<ServiceSpec>> = Wire::from_wire(service.previous_spec)?;
        let history = service.history.into_iter();
        let history = history.map(|r| read_revision(r, &spec, previous_spec.as_ref()));
        Ok(Service {
            id: service.id.into(),
            meta: Required("the metadata of a service").read(service.meta)?,
            history: history.collect::<Result<_, _>>()?,
            spec,
            previous_spec,
            spec_version: service.spec_version,
            update_status: Wire::from_wire(service.update_status)?,
            job: Wire::from_wire(service.job)?,
            schedule_status: OmitDefault.read(service.schedule_status)?,
            endpoint: OmitDefault.read(service.endpoint)?,
            dependency_wait: Wire::from_wire(service.hold)?,
            canary: Wire::from_wire(service.canary)?,
            handover: OmitDefault.read(service.handover)?,
        })
    }
}

exported!(Service = pb::Service);

/// Encodes a revision. If its spec is the service's current or previous one, it only refers to that.
fn write_revision(revision: &Revision, service: &Service) -> pb::Revision {
    use pb::revision::Spec;
    let same =
        |spec: &Arc<ServiceSpec>| Arc::ptr_eq(spec, &revision.spec) || *spec == revision.spec;
    let spec = if same(&service.spec) {
        Spec::Current(pb::Nothing {})
    } else if service.previous_spec.as_ref().is_some_and(same) {
        Spec::Previous(pb::Nothing {})
    } else {
        Spec::Own(revision.spec.as_ref().into())
    };
    pb::Revision {
        number: revision.number,
        spec: Some(spec),
        created_at: revision.created_at.0,
        cause: Some(revision.cause.to_wire()),
        user: revision.user.clone(),
        unpromoted: revision.is_unpromoted,
    }
}

fn read_revision(
    revision: pb::Revision,
    current: &Arc<ServiceSpec>,
    previous: Option<&Arc<ServiceSpec>>,
) -> Result<Revision, DecodeError> {
    use pb::revision::Spec;
    let spec = match need("the spec of a revision (or it is unknown)", revision.spec)? {
        Spec::Own(spec) => Arc::new(spec.try_into()?),
        Spec::Current(pb::Nothing {}) => Arc::clone(current),
        Spec::Previous(pb::Nothing {}) => {
            Arc::clone(need("the previous spec of a revision", previous)?)
        }
    };
    Ok(Revision {
        number: revision.number,
        spec,
        created_at: Timestamp(revision.created_at),
        cause: Required("the cause of a revision").read(revision.cause)?,
        user: revision.user,
        is_unpromoted: revision.unpromoted,
    })
}

impl Wire<pb::HostWait> for HostWait {
    fn to_wire(&self) -> pb::HostWait {
        let limit = match self {
            HostWait::For(limit) => Some(limit.to_wire()),
            HostWait::Forever => None,
        };
        pb::HostWait { limit }
    }
    fn from_wire(wait: pb::HostWait) -> Result<Self, DecodeError> {
        Ok(Option::from_wire(wait.limit)?.map_or(HostWait::Forever, HostWait::For))
    }
}

impl Wire<pb::Hold> for DependencyWait {
    fn to_wire(&self) -> pb::Hold {
        let meanwhile = self.meanwhile.as_ref();
        pb::Hold {
            meanwhile: meanwhile.map(|(spec, _)| spec.to_wire()),
            spec_version: meanwhile.map_or(0, |(_, version)| *version),
        }
    }
    fn from_wire(hold: pb::Hold) -> Result<Self, DecodeError> {
        let meanwhile = Option::from_wire(hold.meanwhile)?.map(|spec| (spec, hold.spec_version));
        Ok(DependencyWait { meanwhile })
    }
}
