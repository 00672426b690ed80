//! What any stack, protected or not, would expose or do otherwise than its files say. A deploy asks about each once.

use api_types::service::ServiceSpec;
use notation::conditions::Condition;

use super::https::plain_ports;
use super::{Facts, Loss, Options, container, key_of, traefik_routes};
use crate::Project;
use crate::model::{CANARY, HOST_WAIT, SCHEDULE};
use crate::stack::Stack;

/// The option of an overlay that encrypts it.
const ENCRYPTED: &str = "encrypted";

/// A condition of one service.
struct Risk {
    condition: Condition,
    /// Whether the running service has it already.
    is_known: bool,
    what: String,
    remedy: String,
}

struct Service<'a> {
    key: &'a str,
    spec: &'a ServiceSpec,
    running: Option<&'a ServiceSpec>,
}

/// Returns the risks that nobody has accepted, and labels the services with the others. The routes must have been added.
pub fn ask(stack: &mut Stack, project: &Project, options: &Options, facts: &Facts) -> Vec<Loss> {
    let (mut losses, open) = (Vec::new(), open_networks(stack, facts));
    for spec in &mut stack.services {
        let key = key_of(project, spec);
        let mut deployed = facts.deployed.iter().map(|it| &it.spec);
        let running = deployed.find(|it| it.name == spec.name);
        let service = Service { key, spec, running };
        losses.extend(service.keys_as_labels(options));
        let risks = [
            service.other_variables(project),
            service.plain_port(),
            service.traefik_route(project),
            service.open_network(&open),
        ];
        let is_accepted = |condition: Condition| {
            options
                .accept
                .contains(&format!("{key}:{}", condition.name()))
                || running.is_some_and(|it| condition.is_in(&it.labels))
        };
        for risk in risks.into_iter().flatten() {
            if risk.is_known || is_accepted(risk.condition) {
                risk.condition.add_to(&mut spec.labels);
            } else {
                let what = format!("service {} {}", spec.name, risk.what);
                let name = format!("{key}:{}", risk.condition.name());
                losses.push(Loss::named(what, vec![risk.remedy], name));
            }
        }
        // No file shows these. `swarm what-if --strict` asks about the first, and scaling about the second.
        let unseen = [Condition::Files, Condition::SeveralWriters].into_iter();
        for condition in unseen.filter(|it| is_accepted(*it)) {
            condition.add_to(&mut spec.labels);
        }
        if options.mode.is_none() {
            keep_braces(spec, running);
        }
    }
    losses
}

/// The networks that exist and lack what their file asks for, each with that.
fn open_networks(stack: &Stack, facts: &Facts) -> Vec<(String, &'static str)> {
    let own = stack.networks.iter().filter(|it| !it.is_external);
    let open = own.filter_map(|wanted| {
        let wanted = &wanted.request;
        let mut all = facts.networks.iter();
        let found = all.find(|it| it.name == wanted.name && it.scope == "swarm")?;
        let is_plain =
            wanted.options.contains_key(ENCRYPTED) && !found.options.contains_key(ENCRYPTED);
        let lacking = (wanted.internal && !found.internal).then_some("internal");
        Some((
            wanted.name.clone(),
            lacking.or(is_plain.then_some(ENCRYPTED))?,
        ))
    });
    open.collect()
}

/// A password such as `a{{1}}b` is a valid template. One that names no field and quotes nothing was not meant as one.
fn keep_braces(spec: &mut ServiceSpec, running: Option<&ServiceSpec>) {
    let old = running.and_then(|it| it.task_template.container_spec.as_ref());
    for variable in &mut container(spec).env {
        let mut actions = (variable.split("{{").skip(1)).map(|it| it.split("}}").next());
        let is_meant = actions.any(|it| it.is_some_and(|it| it.contains(['.', '"', '`'])));
        // A running service's database may have the expanded text as its password.
        if !is_meant && !old.is_some_and(|it| it.env.contains(variable)) {
            *variable = variable.replace("{{", r#"{{"{{"}}"#);
        }
    }
}

impl Service<'_> {
    /// With the label in place of the key, a nightly job would run at once.
    fn keys_as_labels(&self, options: &Options) -> Vec<Loss> {
        let has = |spec: &ServiceSpec, key: &str| {
            let mut containers = spec.task_template.container_spec.iter();
            spec.labels.contains_key(key) || containers.any(|it| it.labels.contains_key(key))
        };
        let is_new =
            |key: &&str| has(self.spec, key) && !self.running.is_some_and(|it| has(it, key));
        let new = [SCHEDULE, HOST_WAIT, CANARY].into_iter().filter(is_new);
        let losses = new.filter_map(|key| {
            let name = format!("{}:{key}", self.key);
            let what = format!(
                "service {} has {key} as a label, which Starling ignores",
                self.spec.name
            );
            let remedy = "move it out of the labels".into();
            (!options.accept.contains(&name)).then(|| Loss::named(what, vec![remedy], name))
        });
        losses.collect()
    }

    fn other_variables(&self, project: &Project) -> Option<Risk> {
        let (file, given) = project.other_env_files.get(self.key)?;
        Some(Risk {
            condition: Condition::OtherVariables,
            is_known: self.running.is_some(),
            what: format!("would get the variables of {file}, not those of {given}"),
            remedy: format!("write `env_file: ${{ENV_FILE:-{file}}}`, and set ENV_FILE in {given}"),
        })
    }

    fn plain_port(&self) -> Option<Risk> {
        let ports = plain_ports(self.spec);
        let known = self.running.map(plain_ports).unwrap_or_default();
        let new = ports.iter().find(|it| !known.contains(it));
        let port = new.or(ports.first())?;
        Some(Risk {
            condition: Condition::PlainPort,
            is_known: new.is_none(),
            what: format!("would also serve port {port} without TLS"),
            remedy: "remove that from its `ports`, or publish it at 127.0.0.1".into(),
        })
    }

    /// Unless Traefik exposes all containers, that label is what turns a service on.
    fn traefik_route(&self, project: &Project) -> Option<Risk> {
        let has_routes = |spec: &ServiceSpec| traefik_routes::added(spec).next().is_some();
        let labels = traefik_routes::labels(&project.services[self.key]);
        let is_decided = labels
            .keys()
            .any(|it| it.eq_ignore_ascii_case("traefik.enable"));
        (has_routes(self.spec) && !is_decided).then(|| Risk {
            condition: Condition::TraefikRoute,
            is_known: self.running.is_some_and(has_routes),
            what: "would get public routes, although Traefik may not have served it".into(),
            remedy: "give it the label `traefik.enable=true` or `traefik.enable=false`".into(),
        })
    }

    fn open_network(&self, open: &[(String, &str)]) -> Option<Risk> {
        let attached = &self.spec.task_template.networks;
        let (name, lacking) =
            (open.iter()).find(|(name, _)| attached.iter().any(|it| it.target == *name))?;
        Some(Risk {
            condition: Condition::OpenNetwork,
            // Nothing shows whether the file has asked for it before.
            is_known: false,
            what: format!("would be on the network {name}, which exists and is not {lacking}"),
            remedy: "give that network a new `name` in the file".into(),
        })
    }
}
