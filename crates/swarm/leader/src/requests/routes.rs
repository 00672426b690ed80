//! The routes of a service: their secrets, and their conflicts with other services.

use super::{FOREIGN_SERVICE, Rejected, RequestContext, invalid, networks, precondition};
use model::route::{HTTP_PORT, HTTPS_PORT, Route, RouteSecret, htpasswd};
use model::{Service, ServiceSpec};
use notation::pem::{self, MAX_CHAIN};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A client's spec, with the IDs of its routes' secrets. A route to another port or protocol replaces the tasks, since
/// only a new task shows that it answers there.
pub(super) fn resolve(
    context: &RequestContext<'_>,
    old: Option<&Service>,
    mut spec: Arc<ServiceSpec>,
) -> Arc<ServiceSpec> {
    let routes = access::resolve_routes(context.view, context.grant, old, &spec);
    if routes != spec.routes {
        Arc::make_mut(&mut spec).routes = routes;
    }
    if let Some(old) = old {
        super::volume_backups::restart_for_sync(&old.spec, &mut spec);
    }
    // Tasks that are not on the ingress network are replaced anyway.
    let is_on_ingress = |old: &&Service| {
        let mut tasks = context.view.tasks_of_service(&old.id);
        old.spec.joins_ingress()
            || tasks
                .any(|it| it.may_run() && it.attachments.len() > it.spec.joined_networks().count())
    };
    let force_update = old
        .filter(is_on_ingress)
        .map(|old| old.force_update_for(&spec));
    if let Some(raised) = force_update.filter(|it| *it != spec.task.force_update) {
        Arc::make_mut(&mut Arc::make_mut(&mut spec).task).force_update = raised;
    }
    spec
}

/// Checks the resolved routes of a spec, and that its ports leave room for the routers.
pub(super) fn check(
    context: &RequestContext<'_>,
    old: Option<&Service>,
    spec: &ServiceSpec,
) -> Result<(), Rejected> {
    let view = context.view;
    let name = |other: &Service| match context.may_name(other) {
        true => format!("service {}", other.spec.name),
        false => FOREIGN_SERVICE.into(),
    };
    if let Some(why) = view.route_conflict(old.map(|it| &it.id), spec, &name) {
        return invalid(why);
    }
    if spec.routes.is_empty() {
        return Ok(());
    }
    let mut own = networks::manager_ports(context);
    own.extend(view.cluster().map(|it| it.spec.api_port));
    if let Some(port) = [HTTP_PORT, HTTPS_PORT].iter().find(|it| own.contains(it)) {
        return precondition(format!(
            "routes need port {port} of the hosts, on which the managers listen: move the managers to another port first"
        ));
    }
    super::route_secrets::fit(context, old, spec)?;
    secrets_are_usable(context, spec, |it| &it.auth, &|data| {
        htpasswd::read(data).map(drop)
    })?;
    let usable = |data: &[u8]| certificate(data).and_then(|()| (context.check_key)(data));
    secrets_are_usable(context, spec, |it| &it.cert, &usable)
}

/// Checks the secrets of one option with `content`, whose errors must not quote what they read.
fn secrets_are_usable(
    context: &RequestContext<'_>,
    spec: &ServiceSpec,
    option: fn(&Route) -> &Option<RouteSecret>,
    content: &dyn Fn(&[u8]) -> Result<(), String>,
) -> Result<(), Rejected> {
    let mut seen = BTreeSet::new();
    let secrets = spec.routes.iter().flat_map(option);
    for RouteSecret { name, id } in secrets.filter(|it| seen.insert(&it.id)) {
        let Some(secret) = id.as_ref().and_then(|id| context.view.secret_or_config(id)) else {
            return invalid(format!(
                "secret not found: {name}: create it, and then set the route that names it"
            ));
        };
        if let Err(why) = content(&secret.spec.data.0) {
            return invalid(format!(
                "a route cannot use secret {}: {why}",
                secret.spec.name
            ));
        }
    }
    Ok(())
}

/// Checks the form of a chain and its key.
fn certificate(data: &[u8]) -> Result<(), String> {
    const JOIN: &str = "put the chain and its key into one file";
    let blocks = pem::read(data).map_err(|fault| format!("{fault}: {JOIN} again"))?;
    Err(match (blocks.certificates.len(), blocks.keys.len()) {
        (0, _) => format!("it has no certificate in PEM: {JOIN}"),
        (_, 0) if blocks.has_encrypted_key => {
            "its key is encrypted: remove the passphrase with 'openssl pkey'".to_owned()
        }
        (_, 0) => format!("it has no private key in PEM: {JOIN}"),
        (1..=MAX_CHAIN, 1) => return Ok(()),
        (_, 1) => format!("it has more than {MAX_CHAIN} certificates: keep only the site's chain"),
        _ => "it has several private keys: keep only that of the certificate".to_owned(),
    })
}
