//! The key `deploy` of a service.

use super::*;
use crate::schema::*;

/// The key of `update_config` that corresponds to `service update --update-canary`.
pub(crate) const CANARY: &str = "x-canary";

record! {
    /// How a service runs in a cluster. A setting that also has an older key never differs from it.
    Deploy {
        mode: String = OneOf(&["replicated", "global", "replicated-job", "global-job"]),
        replicas: Option<u64>,
        labels: Texts,
        update_config: Option<UpdateConfig>,
        rollback_config: Option<UpdateConfig>,
        resources: Resources,
        restart_policy: Option<RestartPolicy>,
        placement: Placement,
        endpoint_mode: String = OneOf(&["vip", "dnsrr"]),
    }

    /// How tasks are replaced.
    UpdateConfig + extensions {
        parallelism: Option<u64>,
        delay: i64 = Time,
        failure_action: String = OneOf(&["continue", "pause", "rollback"]),
        monitor: i64 = Time,
        max_failure_ratio: f64,
        order: String = OneOf(&["stop-first", "start-first"]),
    }

    /// The resource limits and reservations of a task.
    Resources { limits: Limits, reservations: Reservations }

    /// The resource limits of a task.
    Limits { cpus: i64 = Cpus, memory: i64 = Size, pids: i64 }

    /// The resources reserved for a task.
    Reservations {
        cpus: i64 = Cpus,
        memory: i64 = Size,
        devices: Vec<DeviceRequest>,
        generic_resources: Vec<GenericResource>,
    }

    /// A user-defined resource that nodes offer.
    GenericResource { discrete_resource_spec: DiscreteResource = Always }

    /// A quantity of one kind of resource.
    DiscreteResource { kind: String = Always, value: i64 }

    /// When a task that has exited is replaced.
    RestartPolicy {
        /// Compose also takes the names of the key `restart`.
        condition: String = OneOf(&["none", "on-failure", "any", "no", "always", "unless-stopped"]),
        delay: Option<i64> = Time,
        max_attempts: Option<u64>,
        window: Option<i64> = Time,
    }

    /// Where tasks may run.
    Placement { constraints: Vec<String>, preferences: Vec<Preference>, max_replicas_per_node: u64 }

    /// A label over whose values tasks are spread.
    Preference { spread: String = Always }
}
