//! The values that accompany a status or an error, so that code never decides by its message. Each has one name, in the
//! API and between nodes. Names are only added, and a reader treats an unknown one as absent.

pub mod released;

/// Declares enums whose variants are `Variant = "name"`.
macro_rules! named {
    ($(
        $(#[$meta:meta])*
        pub enum $enum:ident { $( $(#[$doc:meta])* $variant:ident = $name:literal, )* }
    )*) => {$(
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $enum {
            $( $(#[$doc])* #[doc = concat!("Named `", $name, "`.")] $variant, )*
        }

        impl $enum {
            /// The name in the API and between nodes.
            pub fn name(self) -> &'static str {
                match self {
                    $( Self::$variant => $name, )*
                }
            }

            /// The value with this name, if this version knows it.
            pub fn named(name: &str) -> Option<Self> {
                match name {
                    $( $name => Some(Self::$variant), )*
                    _ => None,
                }
            }
        }
    )*};
}

named! {
    /// Why an update or a task waits.
    pub enum Reason {
        /// A service that the update depends on is not ready, or has failed.
        Dependency = "dependency",
        /// A service that the update depends on, directly or not, has canaries that await promotion.
        DependencyPromotion = "dependency-promotion",
        /// No node suits the task.
        NoSuitableNode = "no-suitable-node",
        /// The task is tied to a volume on a node that cannot run it now.
        Volume = "volume",
        /// The task starts when its restart delay ends.
        RestartDelay = "restart-delay",
        /// Clients could not reach the task in time.
        OutOfReach = "out-of-reach",
    }

    /// What a note says about the image of a service.
    pub enum ImageReason {
        /// The service now runs an image that was built or loaded on the manager.
        Pinned = "pinned",
        /// The manager has another image of the name than the service runs.
        Kept = "kept",
    }

    /// Why a request failed.
    pub enum Code {
        /// The request itself is wrong.
        InvalidArgument = "invalid-argument",
        /// The update changes more of a secret or config than its labels.
        Immutable = "immutable",
        /// The host has no address to advertise, or several.
        NoAdvertiseAddress = "no-advertise-address",
        /// An object of the swarm does not exist.
        NotFound = "not-found",
        /// The image is not on this host.
        NoSuchImage = "no-such-image",
        /// The daemon lacks the route.
        NoSuchRoute = "no-such-route",
        /// The object to create exists.
        AlreadyExists = "already-exists",
        /// The state does not allow the request.
        FailedPrecondition = "failed-precondition",
        /// The caller's rights do not allow the request.
        PermissionDenied = "permission-denied",
        /// The feature is not implemented.
        Unimplemented = "unimplemented",
        /// The object has changed since the caller read it.
        OutOfSequence = "out-of-sequence",
        /// This node is not a manager, or cannot join or leave a swarm.
        NotManager = "not-manager",
        /// The managers did not answer. The request may have been applied.
        Unavailable = "unavailable",
        /// Another manager leads. The request had no effect.
        NotLeader = "not-leader",
        /// The managers have no quorum. The request had no effect.
        NoLeader = "no-leader",
        /// The managers lost their quorum after the request was sent. It may have been applied.
        LeaderLost = "leader-lost",
        /// A retry came too late to tell whether the request was applied. It must not be retried.
        Forgotten = "forgotten",
        /// A bug ended the request.
        Internal = "internal",
    }

    /// The field of a request that an error is about.
    pub enum Field {
        AutoRebalance = "Starling.AutoRebalance",
        CpuPeriod = "CpuPeriod",
        CpuShares = "CpuShares",
        Cron = "Starling.Schedule.Cron",
        DataPathPort = "DataPathPort",
        DependsOn = "Starling.DependsOn",
        Devices = "Starling.Devices",
        EndpointMode = "EndpointSpec.Mode",
        Groups = "TaskTemplate.ContainerSpec.Groups",
        HealthRetries = "Healthcheck.Retries",
        HostIp = "HostIP",
        Image = "TaskTemplate.ContainerSpec.Image",
        Job = "Mode.ReplicatedJob",
        LogDriver = "TaskTemplate.LogDriver",
        LogOptions = "TaskTemplate.LogDriver.Options",
        MaxConcurrent = "Mode.ReplicatedJob.MaxConcurrent",
        MemorySwappiness = "MemorySwappiness",
        MountType = "Mounts.Type",
        Mounts = "TaskTemplate.ContainerSpec.Mounts",
        Ports = "EndpointSpec.Ports",
        ProgressDeadline = "Starling.ProgressDeadline",
        Schedule = "Starling.Schedule",
        ScheduleTimeout = "Starling.Schedule.Timeout",
        ScheduleWindow = "Starling.Schedule.Window",
        SecretEnv = "Starling.SecretEnv",
        StopGracePeriod = "TaskTemplate.ContainerSpec.StopGracePeriod",
        TaskHealthRetries = "TaskTemplate.ContainerSpec.Healthcheck.Retries",
        TimeZone = "Starling.Schedule.TimeZone",
        UpdateCanary = "Starling.UpdateCanary",
    }
}
