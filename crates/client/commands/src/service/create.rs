//! `service create`.

use super::flags::SharedFlags;
use super::own::{OwnCreateFlags, resolve_secret_env};
use super::progress::{self, Wait};
use super::spec;
use crate::container::flags::SetupFlags;
use crate::parse::{lists, network};
use crate::secret_or_config;
use api_types::container::HealthConfig;
use api_types::network::NetworkAttachmentConfig;
use api_types::service::{
    EndpointSpec, GlobalJob, GlobalService, PortConfig, ReplicatedJob, ReplicatedService,
    ServiceCreateResponse, ServiceMode, ServiceSpec,
};
use api_types::starling::KNOWN_LABELS;
use api_types::task::{
    ContainerSpec, DnsConfig, FileTarget, GenericResource, Limit, Placement, PlacementPreference,
    ResourceRequirements, Resources, TaskSpec,
};
use clap::Args;
use client::{DRY_RUN, Error, Result};
use console::session::Session;
use std::collections::BTreeSet;

/// Flags of `service create`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    override_usage = "starling service create [OPTIONS] IMAGE [COMMAND] [ARG...]",
    after_help = "Examples:\n  starling service create --name web --replicas 3 nginx:1.27\n  starling service create --route https://shop.example.com,port=8000 shop:1\n  starling service create --name worker --limit-memory 256M \\\n    --constraint node.labels.disk==ssd busybox:1 sh -c 'sleep 1d'\n  starling service create --name agent --network host \\\n    --mount type=bind,source=/proc,target=/host/proc,readonly agent:2"
)]
pub struct CreateArgs {
    /// Service name (default: a generated name)
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Service mode: replicated, global, replicated-job or global-job
    #[arg(long, value_name = "MODE", default_value = "replicated")]
    pub mode: String,
    /// Service labels (NAME=VALUE)
    #[arg(short = 'l', long, value_name = "LABEL", value_parser = lists::label)]
    pub label: Vec<(String, String)>,
    /// Container labels
    #[arg(long, value_name = "LABEL", value_parser = lists::label)]
    pub container_label: Vec<(String, String)>,
    #[command(flatten)]
    pub(super) setup: SetupFlags,
    /// Placement constraints, e.g. node.labels.disk==ssd
    #[arg(long, value_name = "CONSTRAINT")]
    pub constraint: Vec<String>,
    /// Add a placement preference, e.g. spread=node.labels.zone
    #[arg(long, value_name = "PREFERENCE", value_parser = lists::placement_preference)]
    pub placement_pref: Vec<PlacementPreference>,
    /// Network attachments; 'host' uses the host's network
    #[arg(long, value_name = "NETWORK", value_parser = network::attachment)]
    pub network: Vec<NetworkAttachmentConfig>,
    /// Publish a port, e.g. 8080:80 or published=8080,target=80,mode=host
    #[arg(short = 'p', long, value_name = "PORT", value_parser = ports)]
    pub publish: Vec<Ports>,
    /// Secrets to expose to the service
    #[arg(long, value_name = "SECRET", value_parser = lists::secret)]
    pub secret: Vec<lists::FileReference>,
    /// Configs to expose to the service
    #[arg(long, value_name = "CONFIG", value_parser = lists::config)]
    pub config: Vec<lists::FileReference>,
    /// Set supplementary user groups for the container
    #[arg(long, value_name = "GROUP")]
    pub group: Vec<String>,
    /// Set custom host-to-IP mappings
    #[arg(long, value_name = "NAME:ADDRESS", value_parser = lists::host)]
    pub host: Vec<String>,
    /// User-defined resources to reserve for each task
    #[arg(long, value_name = "KIND=NUMBER", value_parser = lists::generic_resource)]
    pub generic_resource: Vec<GenericResource>,
    /// The image, then the command to run in it and its arguments
    #[arg(value_name = "IMAGE", required = true, num_args = 1.., trailing_var_arg = true)]
    pub image_and_command: Vec<String>,
    #[command(flatten)]
    pub(super) shared: SharedFlags,
    #[command(flatten)]
    pub(super) own: OwnCreateFlags,
}

/// The ports of one flag, which may be a range.
#[derive(Debug, Clone, PartialEq)]
pub struct Ports(pub Vec<PortConfig>);

pub(super) fn ports(text: &str) -> std::result::Result<Ports, String> {
    network::ports(text).map(Ports)
}

impl CreateArgs {
    /// Builds the spec, with the names of networks, secrets and configs still unresolved. Calls `warn` for lines in env
    /// files that are probably mistakes.
    pub fn spec(&self, warn: impl Fn(&str)) -> Result<ServiceSpec> {
        let (image, args) = self
            .image_and_command
            .split_first()
            .ok_or_else(|| Error::usage("no image given"))?;
        let container = ContainerSpec {
            image: image.clone(),
            args: args.to_vec(),
            labels: lists::map(&self.container_label),
            env: self.setup.env.variables(warn)?,
            groups: self.group.clone(),
            mounts: self.setup.mount.clone(),
            hosts: self.host.clone(),
            dns_config: Some(DnsConfig {
                nameservers: self.setup.dns.clone(),
                search: self.setup.dns_search.clone(),
                options: self.setup.dns_option.clone(),
            }),
            sysctls: lists::map(&self.setup.sysctl),
            ulimits: self.setup.ulimit.clone(),
            // Sent by Docker's client too, so that a daemon's own default is never used for services.
            init: Some(false),
            ..ContainerSpec::default()
        };
        let resources = ResourceRequirements {
            limits: Some(Limit::default()),
            reservations: Some(Resources {
                generic_resources: self.generic_resource.clone(),
                ..Resources::default()
            }),
            ..ResourceRequirements::default()
        };
        let placement = Placement {
            constraints: self.constraint.clone(),
            preferences: self.placement_pref.clone(),
            ..Placement::default()
        };
        let mut spec = ServiceSpec {
            name: self.name.clone().unwrap_or_default(),
            labels: lists::map(&self.label),
            task_template: TaskSpec {
                container_spec: Some(container),
                resources: Some(resources),
                placement: Some(placement),
                ..TaskSpec::default()
            },
            mode: self.mode()?,
            endpoint_spec: Some(EndpointSpec {
                mode: "vip".to_owned(),
                ports: self
                    .publish
                    .iter()
                    .flat_map(|ports| ports.0.clone())
                    .collect(),
            }),
            ..ServiceSpec::default()
        };
        if (spec.mode.replicated_job.is_some() || spec.mode.global_job.is_some())
            && self.shared.update.any()
        {
            return Err(Error::usage(
                "update and rollback configuration is not supported for jobs",
            ));
        }
        self.shared.apply(&mut spec)?;
        let health = &mut spec::container(&mut spec).healthcheck;
        if *health == Some(HealthConfig::default()) && !self.shared.health.has_times() {
            *health = None;
        }
        self.shared.own.schedule.apply(&mut spec)?;
        self.own.apply(&mut spec)?;
        Ok(spec)
    }

    fn mode(&self) -> Result<ServiceMode> {
        let mut mode = ServiceMode::default();
        let shared = &self.shared;
        // As in a stack file, a schedule turns either kind of service into its kind of job.
        let name = match (self.mode.as_str(), shared.own.schedule.is_set()) {
            ("replicated", true) => "replicated-job",
            ("global", true) => "global-job",
            (name, _) => name,
        };
        let global = name.starts_with("global");
        if global && shared.replicas.is_some() {
            return Err(Error::usage(
                "replicas can only be used with replicated or replicated-job mode",
            ));
        }
        if global && shared.replicas_max_per_node.is_some_and(|most| most > 0) {
            return Err(Error::usage(
                "replicas-max-per-node can only be used with replicated or replicated-job mode",
            ));
        }
        if name != "replicated-job" && shared.max_concurrent.is_some() {
            return Err(Error::usage(
                "max-concurrent can only be used with replicated-job mode",
            ));
        }
        match name {
            "replicated" => {
                mode.replicated = Some(ReplicatedService {
                    replicas: shared.replicas,
                })
            }
            "global" => mode.global = Some(GlobalService {}),
            "replicated-job" => {
                mode.replicated_job = Some(ReplicatedJob {
                    max_concurrent: shared.max_concurrent.or(shared.replicas),
                    total_completions: shared.replicas,
                })
            }
            "global-job" => mode.global_job = Some(GlobalJob {}),
            other => {
                return Err(Error::usage(format!(
                    "Unknown mode: {other}, must be replicated, global, replicated-job or global-job"
                )));
            }
        }
        Ok(mode)
    }
}

/// Creates a service and waits until it converges, unless `--detach` is set.
pub(super) async fn create(session: &mut Session, args: &CreateArgs) -> Result<()> {
    let mut spec = args.spec(|warning| session.console.line_err(warning))?;
    args.shared.resources.check(&session.client).await?;
    let own = &args.shared.own;
    own.require(session, "--route", &args.own.route).await?;
    spec.task_template.networks = spec::resolve_networks(session, &args.network).await?;
    attach_files(session, &mut spec, &args.secret, &args.config).await?;
    resolve_secret_env(session, &mut spec).await?;
    if args.shared.with_registry_auth {
        session.use_registry_auth(&spec::container(&mut spec).image, true)?;
    }
    if spec::pin_image(session, &mut spec, !args.shared.no_resolve_image).await? {
        session
            .console
            .line_err(spec::needs_login(&spec::container(&mut spec).image));
    }
    let plan = &args.shared.own.plan;
    if plan.dry_run {
        let answer = session
            .client
            .post(
                "/services/create",
                &[DRY_RUN, (KNOWN_LABELS, "1")],
                Some(&spec),
            )
            .await?;
        let of = match spec.name.as_str() {
            "" => "a new service".to_owned(),
            name => format!("the new service {name}"),
        };
        return plan.write(session, &answer, &of, |_| String::new()).await;
    }
    let created: ServiceCreateResponse = session
        .client
        .post_json("/services/create", &[(KNOWN_LABELS, "1")], Some(&spec))
        .await?;
    for warning in created.warnings.unwrap_or_default() {
        session.console.line_err(warning);
    }
    session.console.line(&created.id)?;
    if args.shared.detach == Some(true) {
        return Ok(());
    }
    let wait = Wait::new(&created.id, args.shared.quiet).of_creation();
    progress::wait(session, wait).await
}

/// Resolves the IDs of secrets and configs, as Docker's client does, and adds them to the spec.
pub(super) async fn attach_files(
    session: &Session,
    spec: &mut ServiceSpec,
    secrets: &[lists::FileReference],
    configs: &[lists::FileReference],
) -> Result<()> {
    for secret in secrets {
        let id =
            secret_or_config::id_of(session, secret_or_config::SECRETS, &secret.source).await?;
        spec::container(spec)
            .secrets
            .push(secret.clone().into_secret(id));
    }
    for config in configs {
        let id =
            secret_or_config::id_of(session, secret_or_config::CONFIGS, &config.source).await?;
        spec::container(spec)
            .configs
            .push(config.clone().into_config(id));
    }
    let container = spec::container(spec);
    let secrets = container.secrets.iter();
    let configs = container.configs.iter();
    one_file_each(
        "secret",
        secrets.map(|secret| (&secret.file, secret.secret_name.as_str())),
    )?;
    one_file_each(
        "config",
        configs.map(|config| (&config.file, config.config_name.as_str())),
    )
}

/// Rejects two secrets or two configs with the same target file.
fn one_file_each<'a>(
    kind: &str,
    files: impl Iterator<Item = (&'a Option<FileTarget>, &'a str)>,
) -> Result<()> {
    let mut seen = BTreeSet::new();
    for (file, name) in files {
        if let Some(file) = file
            && !seen.insert(file.name.as_str())
        {
            return Err(Error::usage(format!(
                "duplicate {kind} target for {name} not allowed"
            )));
        }
    }
    Ok(())
}
