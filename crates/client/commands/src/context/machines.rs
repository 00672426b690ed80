//! The contexts that `machine create` makes.

use super::store::{Context, ContextOwner};
use super::{Choice, Contexts, Store, check_name};
use api_types::managers::ManagerEndpoint;
use client::{Error, Host, Result};

/// The description that marks a context as a machine's.
const DESCRIPTION: &str = "Created by 'machine create'";

impl Choice<'_> {
    /// Returns whether the context belongs to a machine, or `None` if it does not exist.
    fn is_of_machine(&self, name: &str) -> Result<Option<bool>> {
        let store = Store::new(self.config)?;
        let context = store.has(name).then(|| store.read(name)).transpose()?;
        Ok(context.map(|context| context.description() == DESCRIPTION))
    }
}

impl console::machines::Contexts for Choice<'_> {
    fn check(&self, name: &str) -> Result<()> {
        check_name(name)?;
        if self.is_of_machine(name)? == Some(false) {
            return Err(Error::Failed(format!(
                "context {name:?} already exists: choose another name for the machine, or run 'context rm {name}'"
            )));
        }
        Ok(())
    }

    fn save(&self, name: &str, host: &Host) -> Result<()> {
        let mut context = Context::named(name);
        context.describe(DESCRIPTION);
        context.set_endpoint(host);
        Store::new(self.config)?.write(&context)
    }

    fn link(&self, name: &str, mut machines: Vec<ManagerEndpoint>) -> Result<()> {
        if self.is_of_machine(name)? != Some(true) {
            return Ok(());
        }
        let store = Store::new(self.config)?;
        let mut context = store.read(name)?;
        let mut managers = context.managers().unwrap_or_default();
        // The known managers stay first.
        machines.sort_by_key(|it| {
            managers
                .endpoints
                .iter()
                .position(|known| known == it)
                .unwrap_or(usize::MAX)
        });
        if managers.endpoints == machines {
            return Ok(());
        }
        managers.endpoints = machines;
        context.set_managers(&managers);
        store.write_meta(&context)
    }

    fn remove(&self, name: &str) -> Result<bool> {
        if self.is_of_machine(name)? != Some(true) {
            return Ok(false);
        }
        let store = Store::new(self.config)?;
        let owners = [ContextOwner::Starling, ContextOwner::Docker];
        let was_current = (owners.iter()).any(|by| store.chosen(*by).as_deref() == Some(name));
        Contexts {
            choice: self,
            store,
        }
        .remove(name, true)?;
        Ok(was_current)
    }

    fn choose(&self, name: &str) -> Result<bool> {
        let store = Store::new(self.config)?;
        Contexts {
            choice: self,
            store,
        }
        .switch_to(name)?;
        Ok(self.context() == name)
    }
}
