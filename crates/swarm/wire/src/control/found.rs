//! Query results, including plans.

use crate::DecodeError;
use crate::convert::Wire;
use crate::convert::rules::Required;
use crate::error::need;
use crate::pb::control as pb;
use crate::template::{Reader, Writer};
use model::ServiceId;
use model::control::{ControlError, Found, FoundNode, FoundTask};
use model::image::HeldImage;
use model::plan::{PlannedReplacement, PlannedTask, Unplaced, WritePlan};
use model::reason::Reason;
use model::replicas::Replicas;
use model::volume::backup::Wait;
use std::sync::Arc;

impl From<&Result<Found, ControlError>> for pb::QueryReply {
    fn from(result: &Result<Found, ControlError>) -> Self {
        use pb::query_reply::Reply;
        let reply = match result {
            Ok(found) => Reply::Found(found.into()),
            Err(error) => Reply::Error(error.into()),
        };
        pb::QueryReply { reply: Some(reply) }
    }
}

impl TryFrom<pb::QueryReply> for Result<Found, ControlError> {
    type Error = DecodeError;
    fn try_from(reply: pb::QueryReply) -> Result<Self, DecodeError> {
        use pb::query_reply::Reply;
        Ok(match need("the answer (or it is unknown)", reply.reply)? {
            Reply::Found(found) => Ok(found.try_into()?),
            Reply::Error(error) => Err(error.try_into()?),
        })
    }
}

impl From<&Found> for pb::Found {
    fn from(found: &Found) -> Self {
        let mut templates = Writer::default();
        let tasks = found.tasks.iter().map(|found| pb::FoundTask {
            reason: found.reason.map_or("", Reason::name).into(),
            task: Some(templates.task(&found.task)),
            up_to_date: found.up_to_date,
            is_on_trial: found.is_on_trial,
        });
        let tasks = tasks.collect();
        pb::Found {
            cluster: found.cluster.to_wire(),
            nodes: found.nodes.to_wire(),
            services: found.services.to_wire(),
            stack: found.stack.to_wire(),
            reboot_requests: found.reboot_requests.to_wire(),
            reboots: found.reboots.to_wire(),
            what_if: found.what_if.to_wire(),
            secrets_and_configs: found.secrets_and_configs.to_wire(),
            networks: found.networks.to_wire(),
            claims: found.claims.to_wire(),
            standbys: found.standbys.to_wire(),
            backup_waits: found.backup_waits.to_wire(),
            routes: found.routes.to_wire(),
            usage: found.usage.to_wire(),
            relocations: found.relocations.to_wire(),
            suggested_moves: found.suggested_moves.to_wire(),
            tested: found.tested.to_wire(),
            images: found.images.to_wire(),
            plan: found.plan.to_wire(),
            audit: found.audit.to_wire(),
            problems: found.problems.to_wire(),
            diagnosis: found.diagnosis.to_wire(),
            replicas: found.replicas.iter().map(write_replicas).collect(),
            templates: templates.finish(),
            tasks,
        }
    }
}

impl TryFrom<pb::Found> for Found {
    type Error = DecodeError;
    fn try_from(found: pb::Found) -> Result<Self, DecodeError> {
        let templates = Reader::new(found.templates)?;
        let task = |found: pb::FoundTask| {
            Ok::<_, DecodeError>(FoundTask {
                reason: Reason::named(&found.reason),
                task: Arc::new(templates.task(need("a task", found.task)?)?),
                up_to_date: found.up_to_date,
                is_on_trial: found.is_on_trial,
            })
        };
        Ok(Found {
            cluster: Wire::from_wire(found.cluster)?,
            nodes: Wire::from_wire(found.nodes)?,
            services: Wire::from_wire(found.services)?,
            stack: Wire::from_wire(found.stack)?,
            reboot_requests: Wire::from_wire(found.reboot_requests)?,
            reboots: Wire::from_wire(found.reboots)?,
            what_if: Wire::from_wire(found.what_if)?,
            secrets_and_configs: Wire::from_wire(found.secrets_and_configs)?,
            networks: Wire::from_wire(found.networks)?,
            claims: Wire::from_wire(found.claims)?,
            standbys: Wire::from_wire(found.standbys)?,
            backup_waits: Wire::from_wire(found.backup_waits)?,
            routes: Wire::from_wire(found.routes)?,
            usage: Wire::from_wire(found.usage)?,
            relocations: Wire::from_wire(found.relocations)?,
            suggested_moves: Wire::from_wire(found.suggested_moves)?,
            tested: Wire::from_wire(found.tested)?,
            images: Wire::from_wire(found.images)?,
            plan: Wire::from_wire(found.plan)?,
            audit: Wire::from_wire(found.audit)?,
            problems: Wire::from_wire(found.problems)?,
            diagnosis: Wire::from_wire(found.diagnosis)?,
            replicas: found.replicas.into_iter().map(read_replicas).collect(),
            tasks: found
                .tasks
                .into_iter()
                .map(task)
                .collect::<Result<_, _>>()?,
        })
    }
}

fn write_replicas((service, count): (&ServiceId, &Replicas)) -> pb::Replicas {
    pb::Replicas {
        service: service.to_string(),
        desired: count.desired,
        running: count.running,
        healthy: count.healthy,
        completed: count.completed,
    }
}

fn read_replicas(count: pb::Replicas) -> (ServiceId, Replicas) {
    let replicas = Replicas {
        desired: count.desired,
        running: count.running,
        healthy: count.healthy,
        completed: count.completed,
    };
    (count.service.into(), replicas)
}

messages! {
    Wait = pb::BackupWait { volume, reason, behind }
    FoundNode = pb::FoundNode { node: Required("a node"), leader, reachable }
    HeldImage = pb::HeldImage { name, id, is_pinned, is_current, services, nodes }
    WritePlan = pb::Plan { version, start, stop, replace, unplaced, unchanged, notes, fails, parts, service, open_exit, unrecorded }
    PlannedTask = pb::PlannedTask { service, service_name, slot: Required("the slot of a planned task"), task, node }
    PlannedReplacement = pb::PlannedReplacement { old: Required("the old task of a replacement"), new_node }
    Unplaced = pb::Unplaced { service_name, slot: Required("the slot of a task without a node"), reason }
}
