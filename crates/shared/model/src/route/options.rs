//! The options of routes whose values have several parts.

use std::fmt;

/// The units of a rate, with their seconds.
const PERIODS: [(&str, u32); 3] = [("s", 1), ("m", 60), ("h", 3600)];

/// How many requests one client may send to one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Rate {
    /// The requests in a period, on average.
    pub requests: u32,
    /// The period.
    pub seconds: u32,
    /// The requests at once; `requests` when absent.
    pub burst: Option<u32>,
}

impl Rate {
    /// Reads `N/s`, `N/m` or `N/h`.
    pub(super) fn read(&mut self, text: &str) -> Option<()> {
        let (requests, unit) = text.split_once('/')?;
        self.requests = requests.parse().ok()?;
        let (_, seconds) = PERIODS.iter().find(|(name, _)| *name == unit)?;
        self.seconds = *seconds;
        Some(())
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = PERIODS.iter().find(|(_, seconds)| *seconds == self.seconds);
        write!(
            f,
            "{}/{}",
            self.requests,
            unit.map_or("s", |(name, _)| name)
        )
    }
}

/// A server for forward authentication. Routers reach it at the port of one of its own routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ForwardAuth {
    /// Its name within its stack.
    pub service: String,
    /// Its stack; empty for that of the route's service.
    pub stack: String,
    /// The port of its tasks.
    pub port: u16,
    /// What it is asked for, with any query.
    pub path: String,
    /// The headers of the server's answer that are passed to tasks, in lower case. A client's own headers of these
    /// names are removed.
    pub headers: Vec<String>,
}

impl ForwardAuth {
    /// Reads `SERVICE[@STACK]:PORT[/PATH]`.
    pub(super) fn read(&mut self, text: &str) -> Option<()> {
        let (place, path) = text.split_once('/').unwrap_or((text, ""));
        let (name, port) = place.split_once(':')?;
        let (service, stack) = name.split_once('@').unwrap_or((name, ""));
        (self.service, self.stack) = (service.into(), stack.into());
        (self.port, self.path) = (port.parse().ok()?, format!("/{path}"));
        Some(())
    }

    /// What users are told about a route in the stack `own` whose server does not exist.
    pub fn absence(&self, own: &str) -> String {
        let ((_, name), port) = (self.server(own), self.port);
        format!(
            "admits nobody, because forward-auth finds no service {name} with a route to port {port}"
        )
    }

    /// The server's stack and full name, for a route in the stack `own`. Both must match, because the stacks `a` and
    /// `a_b` can both form the name `a_b_c`.
    pub fn server(&self, own: &str) -> (String, String) {
        match if self.stack.is_empty() {
            own
        } else {
            &self.stack
        } {
            "" => (String::new(), self.service.clone()),
            stack => (stack.into(), format!("{stack}_{}", self.service)),
        }
    }
}

impl fmt::Display for ForwardAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = if self.stack.is_empty() { "" } else { "@" };
        write!(
            f,
            "{}{at}{}:{}{}",
            self.service, self.stack, self.port, self.path
        )
    }
}
