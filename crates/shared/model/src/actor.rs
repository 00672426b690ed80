//! The caller of a request, and its rights.

use crate::Labels;
use notation::conditions::Risk;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// The label that names the stack of a service, secret, config, network or volume.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";

/// The name of a client of a host's own sockets.
pub const ROOT: &str = "root";

/// The fixed roles of users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserRole {
    /// Reads what reverse proxies and monitoring need, without variables.
    Monitor,
    /// Also inspects objects and reads logs.
    Viewer,
    /// Manages the stacks of its grant.
    Deployer,
    /// May do everything, which equals root on all hosts.
    Admin,
}

impl UserRole {
    /// All roles.
    pub const ALL: [UserRole; 4] = [Self::Monitor, Self::Viewer, Self::Deployer, Self::Admin];

    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Monitor => "monitor",
            Self::Viewer => "viewer",
            Self::Deployer => "deployer",
            Self::Admin => "admin",
        }
    }
}

/// The rights of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The role.
    pub role: UserRole,
    /// The stacks of a deployer, as names or [patterns](crate::stack::is_among). Empty for other roles.
    pub stacks: BTreeSet<String>,
    /// The ports that a deployer may publish. Empty for other roles.
    pub ports: Vec<RangeInclusive<u16>>,
    /// The host names that a deployer may route. `*.example.com` covers every name below it. Empty for other roles.
    pub hosts: BTreeSet<String>,
    /// Whether a deployer may build images for its stacks. False for other roles.
    pub builds: bool,
    /// Whether the stacks that a deployer creates are [disposable](crate::stack::disposable). False for other roles.
    pub disposable: bool,
}

impl Grant {
    /// A role without stacks and ports.
    pub fn of(role: UserRole) -> Grant {
        Grant {
            role,
            stacks: BTreeSet::new(),
            ports: Vec::new(),
            hosts: BTreeSet::new(),
            builds: false,
            disposable: false,
        }
    }

    /// Whether [`Grant::hosts`] covers this host name, which may be a wildcard.
    pub fn has_host(&self, host: &str) -> bool {
        self.hosts.iter().any(|own| match own.strip_prefix('*') {
            Some(below) => below.starts_with('.') && host.ends_with(below),
            None => own == host,
        })
    }

    /// Whether [`Grant::stacks`] covers this stack.
    pub fn has_stack(&self, stack: &str) -> bool {
        crate::stack::is_among(&self.stacks, stack)
    }

    /// Whether it covers this stack, and has the mark for disposable stacks.
    pub fn disposes_of(&self, stack: &str) -> bool {
        self.disposable && self.has_stack(stack)
    }

    /// Whether an object with these labels belongs to one of the stacks.
    pub fn owns(&self, labels: &Labels) -> bool {
        let stack = labels.get(STACK_LABEL);
        stack.is_some_and(|stack| self.has_stack(stack))
    }
}

/// The caller of a request, as the daemon that admitted the request identified it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Actor {
    /// The user's name, or [`ROOT`].
    pub name: String,
    /// Its rights when the request was admitted.
    pub grant: Grant,
    /// The names of the [risks](Risk) that it accepts for this request. They grant no right.
    pub accepted: Vec<String>,
}

impl Actor {
    /// A caller that accepts no risk.
    pub fn new(name: impl Into<String>, grant: Grant) -> Actor {
        Actor {
            name: name.into(),
            grant,
            accepted: Vec::new(),
        }
    }

    /// A client of a host's own sockets.
    pub fn root() -> Actor {
        Actor::new(ROOT, Grant::of(UserRole::Admin))
    }

    /// The risks that it accepts.
    pub fn risks(&self) -> Vec<Risk> {
        let is_accepted = |risk: &Risk| self.accepted.iter().any(|it| it == risk.name());
        Risk::ALL.into_iter().filter(is_accepted).collect()
    }
}
