//! Queries.

use super::{read_write, write_write};
use crate::DecodeError;
use crate::convert::Wire;
use crate::error::need;
use crate::pb::control::{self as pb, query_request, task_selector};
use model::control::{Query, Selector, TaskSelector};

/// A write that is only tried.
fn trial(actor: &model::Actor, write: &model::control::Write) -> pb::WriteRequest {
    pb::WriteRequest {
        id: None,
        actor: Some(actor.into()),
        write: Some(write_write(write)),
        retry_after: None,
    }
}

impl From<&Query> for pb::QueryRequest {
    fn from(query: &Query) -> Self {
        use query_request::Query as Kind;
        let kind = match query {
            Query::Cluster => Kind::Cluster(pb::AllCluster {}),
            Query::Nodes(selector) => Kind::Nodes(selector.into()),
            Query::Services(selector) => Kind::Services(selector.into()),
            Query::Stack(name) => Kind::Stack(name.clone()),
            Query::HeldBack => Kind::Services((&Selector::<String>::All).into()),
            Query::Tasks(selector) => Kind::Tasks(selector.into()),
            Query::Replicas(ids) => Kind::Tasks((&TaskSelector::Services(ids.clone())).into()),
            Query::Audit => Kind::Audit(pb::All {}),
            Query::TestProvider(name) => Kind::TestProvider(name.clone()),
            Query::TestReceiver(name) => Kind::TestReceiver(name.clone()),
            Query::RebootRequests => Kind::RebootRequests(pb::All {}),
            Query::Reboots(selection) => Kind::Reboots(selection.to_wire()),
            Query::SecretsAndConfigs(kind, selector) => {
                Kind::SecretsAndConfigs(pb::SecretOrConfigQuery {
                    kind: kind.to_wire(),
                    selector: Some(selector.into()),
                })
            }
            Query::Networks(selector) => Kind::Networks(selector.into()),
            Query::Claims => Kind::Claims(pb::All {}),
            Query::Routes => Kind::Routes(pb::All {}),
            Query::Usage => Kind::Usage(pb::All {}),
            Query::Relocations => Kind::Relocations(pb::All {}),
            Query::Balance(services) => Kind::Balance(services.to_wire()),
            Query::Images(id) => Kind::Images(pb::ImageQuery { id: id.clone() }),
            Query::Problems(None) => Kind::Problems(pb::All {}),
            Query::Problems(Some(stacks)) => Kind::ProblemsOfStacks(pb::Ids {
                ids: stacks.clone(),
            }),
            Query::Diagnosis => Kind::Diagnosis(pb::All {}),
            Query::Plan(actor, write) => Kind::Plan(trial(actor, write)),
            Query::WorseAfter(actor, write) => Kind::WorseAfter(trial(actor, write)),
            Query::WhatIf(node) => Kind::WhatIf(pb::WhatIfQuery {
                node: node.to_wire(),
            }),
        };
        pb::QueryRequest {
            query: Some(kind),
            count_tasks: matches!(query, Query::Replicas(_)),
            held_back: matches!(query, Query::HeldBack),
        }
    }
}

impl TryFrom<pb::QueryRequest> for Query {
    type Error = DecodeError;
    fn try_from(request: pb::QueryRequest) -> Result<Self, DecodeError> {
        use query_request::Query as Kind;
        Ok(match need("the query (or it is unknown)", request.query)? {
            Kind::Cluster(pb::AllCluster {}) => Query::Cluster,
            Kind::Nodes(selector) => Query::Nodes(selector.try_into()?),
            Kind::Stack(name) => Query::Stack(name),
            Kind::Services(_) if request.held_back => Query::HeldBack,
            Kind::Services(selector) => Query::Services(selector.try_into()?),
            Kind::Tasks(selector) => match TaskSelector::try_from(selector)? {
                TaskSelector::Services(ids) if request.count_tasks => Query::Replicas(ids),
                selector => Query::Tasks(selector),
            },
            Kind::Audit(pb::All {}) => Query::Audit,
            Kind::TestProvider(name) => Query::TestProvider(name),
            Kind::TestReceiver(name) => Query::TestReceiver(name),
            Kind::RebootRequests(pb::All {}) => Query::RebootRequests,
            Kind::Reboots(selection) => Query::Reboots(Wire::from_wire(selection)?),
            Kind::SecretsAndConfigs(query) => Query::SecretsAndConfigs(
                Wire::from_wire(query.kind)?,
                need("the selector of secrets or configs", query.selector)?.try_into()?,
            ),
            Kind::Networks(selector) => Query::Networks(selector.try_into()?),
            Kind::Claims(pb::All {}) => Query::Claims,
            Kind::Routes(pb::All {}) => Query::Routes,
            Kind::Usage(pb::All {}) => Query::Usage,
            Kind::Relocations(pb::All {}) => Query::Relocations,
            Kind::Balance(services) => Query::Balance(Wire::from_wire(services)?),
            Kind::Images(query) => Query::Images(query.id),
            Kind::Problems(pb::All {}) => Query::Problems(None),
            Kind::ProblemsOfStacks(stacks) => Query::Problems(Some(stacks.ids)),
            Kind::Diagnosis(pb::All {}) => Query::Diagnosis,
            Kind::WhatIf(query) => Query::WhatIf(Wire::from_wire(query.node)?),
            Kind::WorseAfter(request) => {
                let actor = model::Actor::from_wire(need("the actor", request.actor)?)?;
                Query::WorseAfter(actor.into(), Box::new(read_write(request.write)?))
            }
            Kind::Plan(request) => {
                let actor = Option::from_wire(request.actor)?.unwrap_or_else(model::Actor::root);
                Query::Plan(actor.into(), Box::new(read_write(request.write)?))
            }
        })
    }
}

impl<Id: ToString> From<&Selector<Id>> for pb::Selector {
    fn from(selector: &Selector<Id>) -> Self {
        use pb::selector::Selector as Kind;
        let kind = match selector {
            Selector::All => Kind::All(pb::All {}),
            Selector::Id(id) => Kind::Id(id.to_string()),
            Selector::Reference(reference) => Kind::Reference(reference.clone()),
        };
        pb::Selector {
            selector: Some(kind),
        }
    }
}

impl<Id: From<String>> TryFrom<pb::Selector> for Selector<Id> {
    type Error = DecodeError;
    fn try_from(selector: pb::Selector) -> Result<Self, DecodeError> {
        use pb::selector::Selector as Kind;
        Ok(
            match need("the selector (or it is unknown)", selector.selector)? {
                Kind::All(pb::All {}) => Selector::All,
                Kind::Id(id) => Selector::Id(id.into()),
                Kind::Reference(reference) => Selector::Reference(reference),
            },
        )
    }
}

impl From<&TaskSelector> for pb::TaskSelector {
    fn from(selector: &TaskSelector) -> Self {
        use task_selector::Selector as Kind;
        let (mut network, mut label) = (None, None);
        let kind = match selector {
            TaskSelector::All => Kind::All(pb::All {}),
            TaskSelector::OnNetwork(id) => {
                network = Some(id.to_string());
                Kind::All(pb::All {})
            }
            TaskSelector::Labelled(name, value) => {
                let (name, value) = (name.clone(), value.clone());
                label = Some(pb::Label { name, value });
                Kind::All(pb::All {})
            }
            TaskSelector::Reference(reference) => Kind::Reference(reference.clone()),
            TaskSelector::Id(id) => Kind::Id(id.to_string()),
            TaskSelector::Services(services) => Kind::Services(services.to_wire()),
            TaskSelector::Nodes(nodes) => Kind::Nodes(nodes.to_wire()),
        };
        pb::TaskSelector {
            selector: Some(kind),
            network,
            label,
        }
    }
}

impl TryFrom<pb::TaskSelector> for TaskSelector {
    type Error = DecodeError;
    fn try_from(selector: pb::TaskSelector) -> Result<Self, DecodeError> {
        use task_selector::Selector as Kind;
        Ok(
            match need("the selector (or it is unknown)", selector.selector)? {
                Kind::All(pb::All {}) => match (selector.network, selector.label) {
                    (Some(id), _) => TaskSelector::OnNetwork(id.into()),
                    (None, Some(label)) => TaskSelector::Labelled(label.name, label.value),
                    (None, None) => TaskSelector::All,
                },
                Kind::Reference(reference) => TaskSelector::Reference(reference),
                Kind::Id(id) => TaskSelector::Id(id.into()),
                Kind::Services(services) => TaskSelector::Services(Wire::from_wire(services)?),
                Kind::Nodes(nodes) => TaskSelector::Nodes(Wire::from_wire(nodes)?),
            },
        )
    }
}
