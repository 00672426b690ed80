//! Whether a node suits a service. The service's requirements are parsed once per pass.

use model::constraint::{self, Constraint};
use model::task::Platform;
use model::{Node, TaskSpec};

/// Constraints and platforms of a template.
pub(crate) struct NodeRequirements<'a> {
    /// Absent if they cannot be parsed; then no node satisfies them.
    constraints: Option<Vec<Constraint>>,
    platforms: &'a [Platform],
}

impl<'a> NodeRequirements<'a> {
    pub(crate) fn of(spec: &'a TaskSpec) -> NodeRequirements<'a> {
        let placement = spec.placement.as_ref();
        NodeRequirements {
            constraints: constraint::parse_all(placement.map_or(&[], |p| &p.constraints)).ok(),
            platforms: spec.platforms(),
        }
    }

    /// Whether the node satisfies the constraints.
    pub(crate) fn allow(&self, node: &Node) -> bool {
        let all = self.constraints.as_ref();
        all.is_some_and(|all| all.iter().all(|c| c.matches(node)))
    }

    /// Whether the constraints are valid and the node violates one.
    pub(crate) fn forbid(&self, node: &Node) -> bool {
        self.constraints.is_some() && !self.allow(node)
    }

    /// Whether the node satisfies the constraints and can run the image.
    pub(crate) fn suit(&self, node: &Node) -> bool {
        let has = node.description.as_ref().map(|d| &d.platform);
        let runs = |platform: &Platform| has.is_some_and(|has| platform.runs_on(has));
        self.allow(node) && (self.platforms.is_empty() || self.platforms.iter().any(runs))
    }
}
