//! Asks once about each lasting condition under which a service can lose something.

use api_types::service::ServiceSpec;
use notation::conditions::Condition;

use super::{Loss, PROTECTED, Work, key_of};
use crate::stack::Stack;

impl<'a> Work<'a> {
    /// The service as it runs, if it is protected. The conditions that it has then count as accepted.
    pub(super) fn protected(&self, spec: &ServiceSpec) -> Option<&'a ServiceSpec> {
        self.deployed(spec)
            .filter(|it| it.labels.contains_key(PROTECTED))
    }

    /// Refuses the deploy, unless the condition is accepted now or was before, or the running service `has_it` already.
    /// A disposable stack has nothing to lose.
    pub(super) fn ask(
        &mut self,
        spec: &ServiceSpec,
        condition: Condition,
        has_it: bool,
        (what, remedy): (String, String),
    ) {
        let name = format!("{}:{}", key_of(self.project, spec), condition.name());
        let is_accepted = has_it
            || self.facts.is_disposable
            || self.options.accept.contains(&name)
            || (self.deployed(spec)).is_some_and(|it| condition.is_in(&it.labels));
        match is_accepted {
            true => self.conditions.push((spec.name.clone(), condition)),
            false => {
                let what = format!("service {} {what}", spec.name);
                self.losses.push(Loss::named(what, vec![remedy], name));
            }
        }
    }
}

/// Labels the services with the conditions that they have now, so that one that has ended is asked about if it returns.
pub(super) fn remember(work: &Work<'_>, stack: &mut Stack) {
    for (name, condition) in &work.conditions {
        for spec in stack.services.iter_mut().filter(|it| it.name == *name) {
            condition.add_to(&mut spec.labels);
        }
    }
}
