//! Changes to floating addresses, providers and certificates. None changes the cluster's version, so they never make a client's
//! `swarm update` fail. An address keeps a removed node as its holder until the leader moves it and runs its job.

use super::Run;
use crate::guard::{ensure, exists, not_found, version};
use model::address::{FloatingAddress, MAX_ADDRESSES};
use model::provider::{MAX_PROVIDERS, Provider, ProviderChange};
use model::routing::{RoutingChange, RoutingState};
use model::site_certificate::{CertificateChange, SiteCertificate};
use model::{Cluster, Refusal};
use std::sync::Arc;

const ADDRESS: &str = "floating address";

fn change_provider(state: &mut RoutingState, change: &ProviderChange) -> Result<(), Refusal> {
    let all = &mut state.providers;
    let find = |name: &str| {
        all.iter()
            .position(|it| it.spec.name == name)
            .ok_or_else(|| not_found("provider", name))
    };
    match change {
        ProviderChange::Set(spec) => match find(&spec.name) {
            Ok(at) => {
                let provider = Arc::make_mut(&mut all[at]);
                if provider.spec.template != spec.template {
                    provider.servers.clear();
                }
                provider.spec = spec.clone();
                // No call has been tried with the new settings, so the outcomes of all calls are reset.
                provider
                    .calls
                    .iter_mut()
                    .for_each(|it| (it.confirmed_at, it.failure) = (None, None));
            }
            Err(_) => {
                ensure(
                    all.len() < MAX_PROVIDERS,
                    "there are too many providers: remove one first",
                )?;
                all.push(Arc::new(Provider {
                    spec: spec.clone(),
                    ..Provider::default()
                }));
            }
        },
        ProviderChange::Remove(name) => {
            let at = find(name)?;
            all.remove(at);
        }
        ProviderChange::Record { name, calls } => {
            let at = find(name)?;
            Arc::make_mut(&mut all[at]).calls.clone_from(calls);
        }
        ProviderChange::Servers { name, servers } => {
            let at = find(name)?;
            Arc::make_mut(&mut all[at]).servers.clone_from(servers);
        }
    }
    Ok(())
}

impl Run<'_> {
    pub(super) fn change_routing(&mut self, change: &RoutingChange) -> Result<(), Refusal> {
        match change {
            RoutingChange::PutAddress { expected, address } => self.put_address(*expected, address),
            RoutingChange::RemoveAddress(address) => self.write_routing(|state| {
                let known = state.address(*address);
                known.ok_or_else(|| not_found(ADDRESS, &address.to_string()))?;
                (state.addresses).retain(|it| it.spec.address.addr() != *address);
                Ok(())
            }),
            RoutingChange::Resume => self.write_routing(|state| {
                state.suspended = false;
                Ok(())
            }),
            RoutingChange::Certificate(change) => self.change_certificate(change),
            RoutingChange::Provider(change) => {
                self.write_routing(|state| change_provider(state, change))
            }
        }
    }

    fn put_address(&mut self, expected: Option<u64>, new: &FloatingAddress) -> Result<(), Refusal> {
        let address = new.spec.address.addr();
        let cluster = self.tables.known_cluster()?;
        let holder = cluster.routing.address(address).map(|it| &it.holder);
        let next = new.holder.as_ref().filter(|_| holder != Some(&new.holder));
        if let Some(node) = next {
            self.tables.known_node(node)?;
        }
        self.write_routing(|state| {
            let mut all = state.addresses.iter_mut();
            match (all.find(|it| it.spec.address.addr() == address), expected) {
                (Some(_), None) => return Err(exists(ADDRESS, &address.to_string())),
                (None, Some(_)) => return Err(not_found(ADDRESS, &address.to_string())),
                (None, None) => {
                    ensure(
                        state.addresses.len() < MAX_ADDRESSES,
                        "there are too many floating addresses: remove those that are not used any more",
                    )?;
                    state.addresses.push(new.clone());
                }
                (Some(old), Some(expected)) => {
                    version(old.generation, expected)?;
                    ensure(
                        old.spec == new.spec,
                        "the floating address was removed and added again",
                    )?;
                    let least = expected.saturating_add(u64::from(old.holder != new.holder));
                    ensure(
                        new.generation >= least,
                        "the generation of a floating address must rise with its holder",
                    )?;
                    old.clone_from(new);
                }
            }
            Ok(())
        })?;
        if next.is_some() {
            self.run_job_of(new);
        }
        Ok(())
    }

    fn change_certificate(&mut self, change: &CertificateChange) -> Result<(), Refusal> {
        match change {
            CertificateChange::SetAccount(account) => self.write_routing(|state| {
                state.account = Some(account.clone());
                Ok(())
            }),
            CertificateChange::CreateCa(ca) => self.write_routing(|state| {
                let old = state.ca.replace(ca.clone());
                ensure(old.is_none(), "there is already a CA for routes")
            }),
            CertificateChange::Put {
                expected,
                certificate,
            } => {
                let old = self.tables.site_certificates.get(&certificate.host);
                let meta = old.map(|it| it.meta);
                version(meta.map_or(0, |it| it.changed), *expected)?;
                self.put(SiteCertificate {
                    meta: meta.unwrap_or(self.new_meta()),
                    ..SiteCertificate::clone(certificate)
                });
                Ok(())
            }
            CertificateChange::Remove { expected, host } => {
                let old = self.tables.site_certificates.get(host);
                let old = old.ok_or_else(|| not_found("certificate", host))?;
                version(old.meta.changed, *expected)?;
                self.remove::<SiteCertificate>(host);
                Ok(())
            }
        }
    }

    fn write_routing(
        &mut self,
        write: impl FnOnce(&mut RoutingState) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let mut cluster = Cluster::clone(&*self.tables.known_cluster()?);
        write(&mut cluster.routing)?;
        self.put(cluster);
        Ok(())
    }
}
