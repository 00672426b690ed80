//! Query results, including plans.

use crate::DecodeError;
use crate::convert::audit::{read_audit, write_audit};
use crate::convert::claim::{read_claims, write_claims};
use crate::convert::{each, maybe};
use crate::error::need;
use crate::pb::control as pb;
use crate::template::{Reader, Writer};
use model::ServiceId;
use model::control::{ControlError, Found, FoundNode, FoundTask};
use model::image::HeldImage;
use model::plan::{PlannedReplacement, PlannedTask, Unplaced, WritePlan};
use model::replicas::Replicas;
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
            task: Some(templates.task(&found.task)),
            up_to_date: found.up_to_date,
        });
        let tasks = tasks.collect();
        let node = |found: &FoundNode| pb::FoundNode {
            node: Some(found.node.as_ref().into()),
            leader: found.leader,
            reachable: found.reachable,
        };
        pb::Found {
            cluster: found.cluster.as_deref().map(Into::into),
            nodes: found.nodes.iter().map(node).collect(),
            services: found.services.iter().map(|s| s.as_ref().into()).collect(),
            secrets_and_configs: found
                .secrets_and_configs
                .iter()
                .map(|p| p.as_ref().into())
                .collect(),
            networks: found.networks.iter().map(|n| n.as_ref().into()).collect(),
            claims: write_claims(&found.claims),
            images: found.images.iter().map(Into::into).collect(),
            plan: found.plan.as_ref().map(Into::into),
            audit: write_audit(&found.audit),
            diagnosis: found.diagnosis.as_ref().map(Into::into),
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
        let node = |found: pb::FoundNode| {
            Ok::<_, DecodeError>(FoundNode {
                node: Arc::new(need("a node", found.node)?.try_into()?),
                leader: found.leader,
                reachable: found.reachable,
            })
        };
        let task = |found: pb::FoundTask| {
            Ok::<_, DecodeError>(FoundTask {
                task: Arc::new(templates.task(need("a task", found.task)?)?),
                up_to_date: found.up_to_date,
            })
        };
        let services = found.services.into_iter();
        let services = services.map(|s| s.try_into().map(Arc::new));
        let secrets_and_configs = found.secrets_and_configs.into_iter();
        let secrets_and_configs = secrets_and_configs.map(|p| p.try_into().map(Arc::new));
        let networks = found.networks.into_iter();
        let networks = networks.map(|n| n.try_into().map(Arc::new));
        Ok(Found {
            cluster: maybe(found.cluster)?.map(Arc::new),
            nodes: found
                .nodes
                .into_iter()
                .map(node)
                .collect::<Result<_, _>>()?,
            services: services.collect::<Result<_, DecodeError>>()?,
            secrets_and_configs: secrets_and_configs.collect::<Result<_, DecodeError>>()?,
            networks: networks.collect::<Result<_, DecodeError>>()?,
            claims: read_claims(found.claims)?,
            images: found.images.into_iter().map(Into::into).collect(),
            plan: maybe(found.plan)?,
            audit: read_audit(found.audit),
            diagnosis: found.diagnosis.map(Into::into),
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

impl From<&HeldImage> for pb::HeldImage {
    fn from(image: &HeldImage) -> Self {
        pb::HeldImage {
            name: image.name.clone(),
            id: image.id.clone(),
            is_pinned: image.is_pinned,
            is_current: image.is_current,
            services: image.services.clone(),
            nodes: image.nodes.iter().map(ToString::to_string).collect(),
        }
    }
}

impl From<pb::HeldImage> for HeldImage {
    fn from(image: pb::HeldImage) -> Self {
        HeldImage {
            name: image.name,
            id: image.id,
            is_pinned: image.is_pinned,
            is_current: image.is_current,
            services: image.services,
            nodes: image.nodes.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<&WritePlan> for pb::Plan {
    fn from(plan: &WritePlan) -> Self {
        pb::Plan {
            version: plan.version,
            start: plan.start.iter().map(Into::into).collect(),
            stop: plan.stop.iter().map(Into::into).collect(),
            replace: plan.replace.iter().map(Into::into).collect(),
            unplaced: plan.unplaced.iter().map(Into::into).collect(),
            unchanged: plan.unchanged,
            notes: plan.notes.clone(),
            fails: plan.fails,
        }
    }
}

impl TryFrom<pb::Plan> for WritePlan {
    type Error = DecodeError;
    fn try_from(plan: pb::Plan) -> Result<Self, DecodeError> {
        Ok(WritePlan {
            version: plan.version,
            start: each(plan.start)?,
            stop: each(plan.stop)?,
            replace: each(plan.replace)?,
            unplaced: each(plan.unplaced)?,
            unchanged: plan.unchanged,
            notes: plan.notes,
            fails: plan.fails,
        })
    }
}

impl From<&PlannedTask> for pb::PlannedTask {
    fn from(task: &PlannedTask) -> Self {
        pb::PlannedTask {
            service: task.service.as_str().into(),
            service_name: task.service_name.clone(),
            slot: Some((&task.slot).into()),
            task: task.task.as_ref().map(|id| id.as_str().into()),
            node: task.node.as_ref().map(|id| id.as_str().into()),
        }
    }
}

impl TryFrom<pb::PlannedTask> for PlannedTask {
    type Error = DecodeError;
    fn try_from(task: pb::PlannedTask) -> Result<Self, DecodeError> {
        Ok(PlannedTask {
            service: task.service.into(),
            service_name: task.service_name,
            slot: need("the slot of a planned task", task.slot)?.try_into()?,
            task: task.task.map(Into::into),
            node: task.node.map(Into::into),
        })
    }
}

impl From<&PlannedReplacement> for pb::PlannedReplacement {
    fn from(replacement: &PlannedReplacement) -> Self {
        pb::PlannedReplacement {
            old: Some((&replacement.old).into()),
            new_node: replacement.new_node.as_ref().map(|id| id.as_str().into()),
        }
    }
}

impl TryFrom<pb::PlannedReplacement> for PlannedReplacement {
    type Error = DecodeError;
    fn try_from(replacement: pb::PlannedReplacement) -> Result<Self, DecodeError> {
        Ok(PlannedReplacement {
            old: need("the old task of a replacement", replacement.old)?.try_into()?,
            new_node: replacement.new_node.map(Into::into),
        })
    }
}

impl From<&Unplaced> for pb::Unplaced {
    fn from(unplaced: &Unplaced) -> Self {
        pb::Unplaced {
            service_name: unplaced.service_name.clone(),
            slot: Some((&unplaced.slot).into()),
            reason: unplaced.reason.clone(),
        }
    }
}

impl TryFrom<pb::Unplaced> for Unplaced {
    type Error = DecodeError;
    fn try_from(unplaced: pb::Unplaced) -> Result<Self, DecodeError> {
        Ok(Unplaced {
            service_name: unplaced.service_name,
            slot: need("the slot of a task without a node", unplaced.slot)?.try_into()?,
            reason: unplaced.reason,
        })
    }
}
