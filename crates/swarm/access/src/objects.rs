//! Networks, secrets and configs.

use crate::{Verdict, names, only_if, own_stack, owned};
use model::actor::Grant;
use model::network::{ENCRYPTED, MTU, OVERLAY};
use model::{Driver, Labels, NetworkSpec, SecretOrConfig, SecretOrConfigSpec};
use store::Store;

pub(crate) fn create_network(view: &Store, grant: &Grant, spec: &NetworkSpec) -> Verdict {
    let NetworkSpec {
        name,
        labels,
        driver: Driver {
            name: driver,
            options,
        },
        ingress,
        subnets,
        ipv6: _,
        internal: _,
        // Only admins run standalone containers.
        attachable: _,
    } = spec;
    identity(view, grant, name, labels)?;
    only_if(
        driver == OVERLAY,
        format_args!("the network driver {driver}"),
    )?;
    only_if(!ingress, "--ingress")?;
    // A chosen subnet could use up the pools, or hide outside addresses from a proxy that joins the network.
    only_if(subnets.is_empty(), "--subnet (ipam)")?;
    options.keys().try_for_each(|option| {
        let is_allowed = [ENCRYPTED, MTU].contains(&option.as_str());
        only_if(is_allowed, format_args!("--opt {option} (driver_opts)"))
    })
}

pub(crate) fn create_secret_or_config(
    view: &Store,
    grant: &Grant,
    spec: &SecretOrConfigSpec,
) -> Verdict {
    let SecretOrConfigSpec {
        name,
        labels,
        driver,
        data: _,
        // A template reads only the secrets and configs that its own task has.
        templating: _,
    } = spec;
    identity(view, grant, name, labels)?;
    only_if(driver.is_none(), "--driver")
}

/// Checks new labels for a secret or config. Those that an admin has set may stay.
pub(crate) fn relabel(grant: &Grant, old: &SecretOrConfig, labels: &Labels) -> Verdict {
    let before = &old.spec.labels;
    owned(grant, old.kind.name(), before)?;
    own_stack(grant, labels)?;
    let stack = own_stack(grant, before)?;
    let mut changed = labels
        .iter()
        .filter(|(key, value)| before.get(*key) != Some(*value));
    changed.try_for_each(|(key, value)| names::label(stack, key, value))
}

fn identity(view: &Store, grant: &Grant, name: &str, labels: &Labels) -> Verdict {
    let stack = own_stack(grant, labels)?;
    names::labels(stack, labels)?;
    names::new(view, grant, stack, name)
}
