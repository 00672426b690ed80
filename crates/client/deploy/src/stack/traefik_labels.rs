//! The part of `stack deploy --dry-run` that shows Traefik's labels as routes.

use api_types::service::{Service, ServiceSpec};
use compose::stack::Stack;
use console::session::Session;

/// Prints to stderr, because scripts read the plan.
pub(super) async fn show(session: &Session, stack: &Stack) {
    let mut services = Vec::from_iter(stack.services.iter().map(labelled));
    if !services.iter().any(|it| it.needs_translation()) {
        return;
    }
    // Other stacks may define middlewares. If they cannot be read, the routes that use those are marked as incomplete.
    let listed: client::Result<Vec<Service>> = session.client.get("/services", &[]).await;
    let mut others = listed.unwrap_or_default();
    others.retain(|other| stack.services.iter().all(|it| it.name != other.spec.name));
    services.extend(others.iter().map(|it| labelled(&it.spec)));
    let translations = traefik::translate(&services);
    for spec in &stack.services {
        if let Some(found) = translations.get(spec.name.as_str()) {
            let text = format!("service {}: {}", spec.name, found.text("  "));
            session.console.line_err(text);
        }
    }
}

fn labelled(spec: &ServiceSpec) -> traefik::Service<'_> {
    let networks = spec.task_template.networks.iter();
    traefik::Service {
        name: &spec.name,
        labels: &spec.labels,
        aliases: networks.flat_map(|it| &it.aliases).collect(),
    }
}
