//! The variables that the swarm keeps for a stack's deploys. They reach a service only through the next deploy.

use crate::secret_or_config::SecretOrConfigData;
use std::collections::BTreeMap;

/// The most variables of a stack. Sentry's files, the largest known, use under 100.
const MAX_VARIABLES: usize = 1000;
/// The most bytes of their names and values.
const MAX_BYTES: usize = 256 << 10;

/// A variable of a stack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackVariable {
    /// Its name.
    pub name: String,
    /// Its value, in UTF-8.
    pub value: SecretOrConfigData,
}

/// A change of some variables. It leaves the others alone, so that two users do not undo each other's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VariableEdit {
    /// Those to add or replace.
    pub set: Vec<StackVariable>,
    /// The names of those to remove.
    pub remove: Vec<String>,
}

impl StackVariable {
    /// The bytes of its name and value.
    pub fn size(&self) -> usize {
        self.name.len() + self.value.0.len()
    }
}

impl VariableEdit {
    /// The variables afterwards, by name.
    pub fn applied_to(&self, before: &[StackVariable]) -> Vec<StackVariable> {
        let mut all = BTreeMap::from_iter(before.iter().chain(&self.set).map(|it| (&it.name, it)));
        for name in &self.remove {
            all.remove(name);
        }
        all.into_values().cloned().collect()
    }

    /// # Errors
    /// If a variable is invalid, one to remove does not exist, or the result exceeds a limit. No error has a value.
    pub fn check(&self, before: &[StackVariable]) -> Result<(), String> {
        let after = self.applied_to(before);
        let bytes = after.iter().map(StackVariable::size).sum::<usize>();
        if after.len().max(self.set.len()).max(self.remove.len()) > MAX_VARIABLES
            || bytes > MAX_BYTES
        {
            return Err(format!(
                "a stack may have {MAX_VARIABLES} variables, with {} KiB in all",
                MAX_BYTES >> 10
            ));
        }
        let removed = self.remove.iter();
        (self.set.iter().map(|it| &it.name).chain(removed))
            .try_for_each(|it| notation::stack_options::check_variable(it))?;
        if let Some(bad) = self.set.iter().find(|it| it.value.0.contains(&0)) {
            return Err(format!("the value of {} has a zero byte", bad.name));
        }
        match (self.remove.iter()).find(|name| before.iter().all(|it| it.name != **name)) {
            Some(name) => Err(format!("there is no variable {name}")),
            None => Ok(()),
        }
    }
}
