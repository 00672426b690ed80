//! The flags of `service create` and `service update` that Docker does not have, and what they do to a spec.

use super::devices;
use super::routes::{self, RouteFlag};
use crate::parse::flag;
use crate::plan::PlanFlags;
use api_types::routing::UNHEALTHY_LABEL;
use api_types::service::ServiceSpec;
use api_types::starling::{
    Change, Device, MONITOR_SOCKET_LABEL, STOP_DELAY_LABEL, SecretEnv, ServiceDependency,
    StarlingServiceSpec,
};
use clap::Args;
use client::{Error, Result};
use console::session::Session;
use notation::units::{format_duration, parse_positive_duration};

/// The flags of both commands.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Beyond Docker")]
pub(super) struct OwnFlags {
    /// Give extended privileges to the containers; each host's daemon must allow it
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub privileged: Option<bool>,
    /// Set the GPUs that each task gets for itself: all, a number, or device=NAME; 0 for none
    #[arg(long, value_name = "GPUS", value_parser = devices::gpus)]
    pub gpus: Vec<devices::Gpus>,
    /// Give the containers an API socket with the monitor's read-only rights at this path; '' for none
    #[arg(long, value_name = "PATH")]
    pub monitor_socket: Option<String>,
    /// Time without progress after which an update fails, 0 for the default (default 10m)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub progress_deadline: Option<i64>,
    /// Number of tasks that an update replaces before it waits for 'service promote', 0 for no wait (default 0)
    #[arg(long, value_name = "N")]
    pub update_canary: Option<u64>,
    /// Time for in-flight requests to finish before a task is stopped; new ones go to other tasks (default 30s, or 2s if none serves)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub drain_period: Option<i64>,
    /// Time that a replaced task stays reachable at its own address, for proxies that poll for tasks (default 0s)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub stop_delay: Option<i64>,
    /// What a failed health check does: 'restart' replaces the task, and 'unready' sends it no requests until it passes (default restart)
    #[arg(long, value_name = "ACTION", value_parser = ["restart", "unready"])]
    pub unhealthy: Option<String>,
    /// Time to wait for a host that is down before replacing its tasks, or 'forever' (default 0s)
    #[arg(long, value_name = "DURATION", value_parser = compose::stack::host_wait)]
    pub host_wait: Option<i64>,
    /// Gradually move tasks to nodes that join later (default false)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub auto_rebalance: Option<bool>,
    /// Set the services that the first start and updates wait for (NAME[:healthy|started|completed]); '' for none
    #[arg(long, value_name = "SERVICE")]
    pub depends_on: Vec<String>,
    #[command(flatten)]
    pub schedule: super::schedule::ScheduleFlags,
    #[command(flatten)]
    pub plan: PlanFlags,
}

/// The flags of `service create` only.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Beyond Docker")]
pub(super) struct OwnCreateFlags {
    /// Send the HTTP requests for a URL to the service, e.g. https://shop.example.com,port=8000; more options: name=,
    /// protocol=h2c, redirect=, strip, sticky, hsts, compress, log, allow=, auth=, cert=, issuer=internal, header=, canary=
    #[arg(long, value_name = "ROUTE", value_parser = routes::parse)]
    pub route: Vec<RouteFlag>,
    /// Reserve a CDI device (VENDOR/CLASS=NAME), or add a host device (HOST[:CONTAINER[:rwm]]), which each host's daemon must allow
    #[arg(long, value_name = "DEVICE", value_parser = device)]
    pub device: Vec<Device>,
    /// Expose a secret as an environment variable
    #[arg(long, value_name = "SECRET=VARIABLE", value_parser = secret_env)]
    pub secret_env: Vec<SecretEnv>,
}

/// The flags of `service update` only.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Beyond Docker")]
pub(super) struct OwnUpdateFlags {
    /// Update only if the service is still at this version, as shown by a dry run or 'service inspect'
    #[arg(long, value_name = "N")]
    pub if_version: Option<u64>,
    /// Add a route as with --route of 'service create', or replace the one with its URL or name
    #[arg(long, value_name = "ROUTE", value_parser = routes::parse)]
    pub route_add: Vec<RouteFlag>,
    /// Remove a route by its URL or name
    #[arg(long, value_name = "URL|NAME")]
    pub route_rm: Vec<String>,
    /// Add a CDI device (VENDOR/CLASS=NAME), or add or update a host device (HOST[:CONTAINER[:rwm]])
    #[arg(long, value_name = "DEVICE", value_parser = device)]
    pub device_add: Vec<Device>,
    /// Remove a device by its CDI name or its path in the container
    #[arg(long, value_name = "PATH")]
    pub device_rm: Vec<String>,
    /// Add or update a secret that is exposed as an environment variable
    #[arg(long, value_name = "SECRET=VARIABLE", value_parser = secret_env)]
    pub secret_env_add: Vec<SecretEnv>,
    /// Remove a secret by its environment variable
    #[arg(long, value_name = "VARIABLE")]
    pub secret_env_rm: Vec<String>,
}

/// `/dev/a`, `/dev/a:/dev/b`, `/dev/a:rw` or `/dev/a:/dev/b:rw`; or a CDI name.
fn device(text: &str) -> std::result::Result<Device, String> {
    if notation::cdi::split(text).is_some() {
        return Ok(Device {
            host_path: text.to_owned(),
            ..Device::default()
        });
    }
    let wrong = |why: &str| {
        format!("invalid device {text:?}: {why} (write for example /dev/fuse:/dev/fuse:rw)")
    };
    let is_mode = |text: &str| {
        !text.is_empty() && text.chars().all(|c| "rwm".contains(c)) && text.len() <= "rwm".len()
    };
    let parts: Vec<&str> = text.split(':').collect();
    let (host, container, mode) = match parts.as_slice() {
        [host] => (*host, *host, "rwm"),
        [host, mode] if is_mode(mode) => (*host, *host, *mode),
        [host, container] => (*host, *container, "rwm"),
        [host, container, mode] if is_mode(mode) => (*host, *container, *mode),
        [_, _, _] => return Err(wrong("the permissions must be a combination of r, w and m")),
        _ => return Err(wrong("expected HOST[:CONTAINER[:PERMISSIONS]]")),
    };
    if !host.starts_with('/') || !container.starts_with('/') {
        return Err(wrong("paths must be absolute"));
    }
    Ok(Device {
        host_path: host.to_owned(),
        container_path: container.to_owned(),
        permissions: mode.to_owned(),
    })
}

/// Parses `SECRET=VARIABLE`. The secret's ID is resolved later.
fn secret_env(text: &str) -> std::result::Result<SecretEnv, String> {
    let (secret, variable) = text.split_once('=').ok_or_else(|| {
        format!("invalid value {text:?}: write SECRET=VARIABLE, for example db-password=PGPASSWORD")
    })?;
    if secret.is_empty() || variable.is_empty() {
        return Err(format!("invalid value {text:?}: neither side may be empty"));
    }
    if variable.contains(['=', '\0']) || variable.contains(char::is_whitespace) {
        return Err(format!("invalid environment variable: {variable}"));
    }
    Ok(SecretEnv {
        secret_id: String::new(),
        secret_name: secret.to_owned(),
        variable: variable.to_owned(),
    })
}

fn ours(spec: &mut ServiceSpec) -> &mut StarlingServiceSpec {
    spec.starling.get_or_insert_default()
}

fn dependency(text: &str) -> ServiceDependency {
    let (service, condition) = text.split_once(':').unwrap_or((text, "healthy"));
    ServiceDependency {
        service: service.into(),
        condition: condition.into(),
    }
}

impl OwnFlags {
    /// Fails for Docker's daemon, which would ignore `--unhealthy`, or the `routes` that are given with `flag`.
    pub(super) async fn require(
        &self,
        session: &Session,
        flag: &str,
        routes: &[RouteFlag],
    ) -> Result<()> {
        match (routes, &self.unhealthy) {
            ([], None) => Ok(()),
            ([], Some(_)) => session.client.require_starling("--unhealthy").await,
            _ => session.client.require_starling(flag).await,
        }
    }

    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        devices::set_gpus(spec, &self.gpus);
        if let Some(privileged) = self.privileged {
            ours(spec).privileged = Change::Set(privileged);
        }
        if let Some(path) = &self.monitor_socket {
            let labels = &mut super::spec::container(spec).labels;
            match path.as_str() {
                "" => labels.remove(MONITOR_SOCKET_LABEL),
                path => labels.insert(MONITOR_SOCKET_LABEL.into(), path.into()),
            };
        }
        if let Some(deadline) = self.progress_deadline {
            ours(spec).progress_deadline = match deadline {
                0 => Change::Clear,
                nanos => Change::Set(nanos),
            };
        }
        if let Some(count) = self.update_canary {
            ours(spec).update_canary = Change::Set(count);
        }
        if let Some(drain) = self.drain_period {
            ours(spec).drain_period = Change::Set(drain);
        }
        if let Some(delay) = self.stop_delay {
            let labels = &mut spec.labels;
            match delay {
                0 => labels.remove(STOP_DELAY_LABEL),
                nanos => labels.insert(STOP_DELAY_LABEL.into(), format_duration(nanos)),
            };
        }
        if let Some(action) = &self.unhealthy {
            // Running tasks keep the service's labels. A change of the containers' labels replaces them.
            spec.labels.remove(UNHEALTHY_LABEL);
            let labels = &mut super::spec::container(spec).labels;
            match action.as_str() {
                "restart" => labels.remove(UNHEALTHY_LABEL),
                action => labels.insert(UNHEALTHY_LABEL.into(), action.into()),
            };
        }
        if let Some(wait) = self.host_wait {
            ours(spec).host_wait = Change::Set(wait);
        }
        if let Some(auto) = self.auto_rebalance {
            ours(spec).auto_rebalance = Change::Set(auto);
        }
        if !self.depends_on.is_empty() {
            let named = self.depends_on.iter().filter(|text| !text.is_empty());
            ours(spec).depends_on = Change::Set(named.map(|text| dependency(text)).collect());
        }
    }
}

impl OwnCreateFlags {
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<()> {
        let paths = devices::add_named(spec, &self.device);
        if !paths.is_empty() {
            ours(spec).devices = Change::Set(paths);
        }
        if !self.secret_env.is_empty() {
            ours(spec).secret_env = Change::Set(self.secret_env.clone());
        }
        routes::add(&mut spec.labels, &self.route, "--route")
    }
}

/// Removes entries, then adds or replaces entries by key.
fn changed<T: Clone>(
    old: &Change<Vec<T>>,
    add: &[T],
    remove: &[String],
    key: impl Fn(&T) -> &str,
) -> Result<Change<Vec<T>>> {
    let mut list = old.value().cloned().unwrap_or_default();
    for gone in remove {
        let before = list.len();
        list.retain(|item| key(item) != gone);
        if list.len() == before {
            return Err(Error::usage(format!(
                "could not find {gone} to remove it: the service does not have it"
            )));
        }
    }
    for item in add {
        match list.iter_mut().find(|there| key(there) == key(item)) {
            Some(there) => *there = item.clone(),
            None => list.push(item.clone()),
        }
    }
    Ok(Change::Set(list))
}

impl OwnUpdateFlags {
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<()> {
        routes::remove(&mut spec.labels, &self.route_rm)?;
        routes::add(&mut spec.labels, &self.route_add, "--route-add")?;
        let removed = devices::remove_named(spec, &self.device_rm)?;
        let added = devices::add_named(spec, &self.device_add);
        if !added.is_empty() || !removed.is_empty() {
            let ours = ours(spec);
            ours.devices = changed(&ours.devices, &added, &removed, |device| {
                &device.container_path
            })?;
        }
        if !self.secret_env_add.is_empty() || !self.secret_env_rm.is_empty() {
            let ours = ours(spec);
            ours.secret_env = changed(
                &ours.secret_env,
                &self.secret_env_add,
                &self.secret_env_rm,
                |secret| &secret.variable,
            )?;
        }
        Ok(())
    }
}

/// Resolves the missing IDs of secrets that are exposed as environment variables.
pub(super) async fn resolve_secret_env(session: &Session, spec: &mut ServiceSpec) -> Result<()> {
    let Some(Change::Set(list)) = spec.starling.as_mut().map(|ours| &mut ours.secret_env) else {
        return Ok(());
    };
    for secret in list.iter_mut().filter(|secret| secret.secret_id.is_empty()) {
        secret.secret_id = crate::secret_or_config::id_of(
            session,
            crate::secret_or_config::SECRETS,
            &secret.secret_name,
        )
        .await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn devices() {
        let parts = |text: &str| {
            let device = device(text).unwrap();
            format!(
                "{} {} {}",
                device.host_path, device.container_path, device.permissions
            )
        };
        assert_eq!(parts("/dev/a"), "/dev/a /dev/a rwm");
        assert_eq!(parts("/dev/a:/dev/b"), "/dev/a /dev/b rwm");
        assert_eq!(parts("/dev/a:r"), "/dev/a /dev/a r");
        assert_eq!(parts("/dev/a:/dev/b:rw"), "/dev/a /dev/b rw");
        for text in ["", "a", "/a:b", "/a:/b:x", "/a:/b:rw:c", "/a:/b:"] {
            assert!(device(text).is_err(), "{text}");
        }
    }

    #[test]
    fn secrets_in_variables() {
        let secret = secret_env("db=PGPASSWORD").unwrap();
        assert_eq!(
            (secret.secret_name.as_str(), secret.variable.as_str()),
            ("db", "PGPASSWORD")
        );
        for text in ["db", "=X", "db=", "db=A B", "db=A=B"] {
            assert!(secret_env(text).is_err(), "{text}");
        }
    }

    #[test]
    fn lists_change_by_key() {
        let flags = OwnUpdateFlags {
            device_add: vec![device("/dev/x:/dev/a:r").unwrap()],
            device_rm: vec!["/dev/b".into()],
            ..OwnUpdateFlags::default()
        };
        let mut spec = ServiceSpec::default();
        ours(&mut spec).devices =
            Change::Set(vec![device("/dev/a").unwrap(), device("/dev/b").unwrap()]);
        flags.apply(&mut spec).unwrap();
        assert_eq!(
            spec.starling.clone().unwrap().devices.value().unwrap(),
            &flags.device_add
        );
        let why = flags.apply(&mut spec).unwrap_err().to_string();
        assert!(why.contains("could not find /dev/b"), "{why}");
    }

    #[test]
    fn the_stop_delay_is_a_label() {
        let mut spec = ServiceSpec::default();
        for (nanos, label) in [(90_000_000_000, Some("1m30s")), (0, None)] {
            let flags = OwnFlags {
                stop_delay: Some(nanos),
                ..OwnFlags::default()
            };
            flags.apply(&mut spec);
            assert_eq!(spec.labels.get(STOP_DELAY_LABEL).map(String::as_str), label);
        }
    }

    #[test]
    fn a_deadline_of_zero_is_none() {
        let flags = OwnFlags {
            progress_deadline: Some(0),
            drain_period: Some(5_000_000_000),
            ..OwnFlags::default()
        };
        let mut spec = ServiceSpec::default();
        flags.apply(&mut spec);
        assert_eq!(
            serde_json::to_string(&spec.starling).unwrap(),
            r#"{"ProgressDeadline":null,"DrainPeriod":5000000000}"#
        );
    }
}
