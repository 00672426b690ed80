//! Placement constraints: `key==value` and `key!=value` over a node's attributes.
//!
//! Grammar and comparison follow swarmkit (`manager/constraint/constraint.go`): label keys are case-sensitive, values
//! are not, and a missing label is the empty string.

use crate::{Node, Role};
use std::fmt;
use std::net::IpAddr;

/// One parsed constraint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Constraint {
    key: String,
    equal: bool,
    value: String,
}

/// Why a constraint is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConstraintError {
    /// No operator.
    #[error("constraint expected one operator from ==, != in '{0}'")]
    NoOperator(String),
    /// The key contains invalid characters.
    #[error("key '{0}' is invalid: use letters, digits, '-', '_' and '.'")]
    Key(String),
    /// The value contains invalid characters.
    #[error("value '{0}' is invalid")]
    Value(String),
    /// The key is not a node attribute. (Docker accepts it and then finds no node.)
    #[error(
        "constraint key '{0}' is unknown: use node.id, node.hostname, node.ip, node.role, node.platform.os, node.platform.arch, node.labels.NAME or engine.labels.NAME"
    )]
    UnknownKey(String),
    /// No node has this role.
    #[error("invalid node role '{0}': use node.role==manager or node.role==worker")]
    Role(String),
    /// The value is not a valid address.
    #[error(
        "invalid node address '{0}': use an IP address or a block, such as node.ip==10.0.0.0/24"
    )]
    Address(String),
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator = if self.equal { "==" } else { "!=" };
        write!(f, "{}{operator}{}", self.key, self.value)
    }
}

impl Constraint {
    /// Parses `expression`.
    pub fn parse(expression: &str) -> Result<Constraint, ConstraintError> {
        let (key, equal, value) = if let Some((key, value)) = expression.split_once("!=") {
            (key, false, value)
        } else if let Some((key, value)) = expression.split_once("==") {
            (key, true, value)
        } else {
            return Err(ConstraintError::NoOperator(expression.into()));
        };
        let (key, value) = (key.trim(), value.trim());
        let mut chars = key.bytes();
        let key_ok = key.len() >= 2
            && chars
                .next()
                .is_some_and(|b| b.is_ascii_alphabetic() || b == b'_')
            && chars.all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
        if !key_ok {
            return Err(ConstraintError::Key(key.into()));
        }
        let value_ok = !value.is_empty()
            && value.bytes().all(|b| {
                b.is_ascii_alphanumeric()
                    || b.is_ascii_whitespace()
                    || b":-_.*()?+[]\\^$|/".contains(&b)
            });
        if !value_ok {
            return Err(ConstraintError::Value(value.into()));
        }
        let known = [
            "node.id",
            "node.hostname",
            "node.ip",
            "node.role",
            "node.platform.os",
            "node.platform.arch",
        ];
        let is_label = |prefix: &str| key.len() > prefix.len() && key.starts_with(prefix);
        if !(known.iter().any(|k| k.eq_ignore_ascii_case(key))
            || is_label("node.labels.")
            || is_label("engine.labels."))
        {
            return Err(ConstraintError::UnknownKey(key.into()));
        }
        Ok(Constraint {
            key: key.into(),
            equal,
            value: value.into(),
        })
    }

    /// The attribute that it tests: `node.id`, `node.labels.disk`, …
    pub fn key(&self) -> &str {
        &self.key
    }
    /// The required value of an `==` constraint; `None` for `!=`.
    pub fn wanted(&self) -> Option<&str> {
        self.equal.then_some(&self.value)
    }

    /// Rejects a constraint that requires a value no node can have: a typo that would leave tasks pending forever. This
    /// is separate from parsing, because stored specs may already contain such a constraint.
    ///
    /// # Errors
    /// Fails with a message that lists the valid values.
    pub fn can_hold(&self) -> Result<(), ConstraintError> {
        let value = &self.value;
        let is = |key: &str| self.equal && self.key.eq_ignore_ascii_case(key);
        let roles = [Role::Manager, Role::Worker];
        if is("node.role") && !roles.iter().any(|r| r.name().eq_ignore_ascii_case(value)) {
            return Err(ConstraintError::Role(value.clone()));
        }
        if is("node.ip") && network(value).is_none() {
            return Err(ConstraintError::Address(value.clone()));
        }
        Ok(())
    }

    /// Whether `node` satisfies it.
    pub fn matches(&self, node: &Node) -> bool {
        let description = node.description.as_ref();
        let same = |actual: &str| actual.eq_ignore_ascii_case(&self.value);
        let is = if let Some(label) = self.key.strip_prefix("node.labels.") {
            same(node.spec.labels.get(label).map_or("", String::as_str))
        } else if let Some(label) = self.key.strip_prefix("engine.labels.") {
            same(
                description
                    .and_then(|d| d.engine_labels.get(label))
                    .map_or("", String::as_str),
            )
        } else {
            match self.key.to_ascii_lowercase().as_str() {
                "node.id" => same(node.id.as_str()),
                "node.hostname" => same(description.map_or("", |d| &d.hostname)),
                "node.ip" => ip_matches(&node.status.addr, &self.value),
                "node.role" => same(node.role.name()),
                "node.platform.os" => same(description.map_or("", |d| &d.platform.os)),
                "node.platform.arch" => same(description.map_or("", |d| &d.platform.architecture)),
                _ => return false,
            }
        };
        is == self.equal
    }
}

/// Parses an address or a CIDR block into an address and a prefix length.
fn network(pattern: &str) -> Option<(IpAddr, u32)> {
    let (address, bits) = pattern.split_once('/').unwrap_or((pattern, ""));
    let address: IpAddr = address.parse().ok()?;
    let all = if address.is_ipv4() { 32 } else { 128 };
    let bits = match pattern.contains('/') {
        true => bits.parse().ok().filter(|bits| *bits <= all)?,
        false => all,
    };
    Some((address, bits))
}

/// `pattern` is an address or a CIDR block.
fn ip_matches(addr: &str, pattern: &str) -> bool {
    let (Ok(addr), Some((network, bits))) = (addr.parse(), network(pattern)) else {
        return false;
    };
    match (addr, network) {
        (IpAddr::V4(a), IpAddr::V4(n)) => {
            let mask = u32::MAX.checked_shl(32 - bits).unwrap_or(0);
            u32::from(a) & mask == u32::from(n) & mask
        }
        (IpAddr::V6(a), IpAddr::V6(n)) => {
            let mask = u128::MAX.checked_shl(128 - bits).unwrap_or(0);
            u128::from(a) & mask == u128::from(n) & mask
        }
        _ => false,
    }
}

/// Parses all of `expressions`.
pub fn parse_all(expressions: &[String]) -> Result<Vec<Constraint>, ConstraintError> {
    expressions.iter().map(|e| Constraint::parse(e)).collect()
}

/// Whether `node` satisfies all of `expressions`. No node satisfies one that cannot be parsed.
pub fn all_match(expressions: &[String], node: &Node) -> bool {
    parse_all(expressions).is_ok_and(|all| all.iter().all(|it| it.matches(node)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::{NodeDescription, NodeSpec, NodeStatus, Role};
    use crate::{Labels, Meta, NodeId};

    fn node() -> Node {
        Node {
            certificate: None,
            copies: Default::default(),
            id: NodeId::from("n1"),
            meta: Meta::default(),
            spec: NodeSpec {
                labels: Labels::from([("disk".into(), "SSD".into())]),
                ..Default::default()
            },
            role: Role::Manager,
            description: Some(NodeDescription {
                hostname: "Alpha".into(),
                ..Default::default()
            }),
            status: NodeStatus {
                addr: "10.1.2.3".into(),
                ..Default::default()
            },
            manager: None,
        }
    }

    #[track_caller]
    fn check(expression: &str, expected: Result<bool, &str>) {
        let actual = Constraint::parse(expression).map(|c| c.matches(&node()));
        match (actual, expected) {
            (Ok(actual), Ok(expected)) => assert_eq!(actual, expected, "{expression}"),
            (Err(actual), Err(expected)) => assert!(
                actual.to_string().contains(expected),
                "{expression}: {actual}"
            ),
            (actual, expected) => panic!("{expression}: {actual:?} instead of {expected:?}"),
        }
    }

    #[test]
    fn constraints_match_as_swarmkit_does() {
        check("node.labels.disk==ssd", Ok(true));
        check("node.labels.disk != ssd", Ok(false));
        check("node.labels.Disk==ssd", Ok(false));
        check("node.labels.none!=x", Ok(true));
        check("node.hostname == alpha", Ok(true));
        check("NODE.HOSTNAME==alpha", Ok(true));
        check("node.role==manager", Ok(true));
        check("node.ip==10.1.0.0/16", Ok(true));
        check("node.ip==10.2.0.0/16", Ok(false));
        check("node.ip!=10.1.2.3", Ok(false));
        check("node.id==n1", Ok(true));
        check("engine.labels.x==", Err("value"));
        check("node.labels.disk=ssd", Err("operator"));
        check("1a==b", Err("key"));
        check("node.colour==red", Err("unknown"));
        check("node.labels.==red", Err("unknown"));
    }

    #[test]
    fn impossible_values_are_rejected_by_name() {
        let check = |expression: &str, expected: &str| {
            let constraint = Constraint::parse(expression).expect(expression);
            assert_eq!(constraint.to_string(), expression);
            let said = constraint.can_hold().err().map(|e| e.to_string());
            let said = said.unwrap_or_default();
            assert_eq!(said.is_empty(), expected.is_empty(), "{expression}: {said}");
            assert!(said.contains(expected), "{expression}: {said}");
        };
        check(
            "node.role==master",
            "node.role==manager or node.role==worker",
        );
        check("node.role==Worker", "");
        // This excludes no node, and real specs use it.
        check("node.role!=master", "");
        check("node.ip==web-1", "IP address");
        check("node.ip==10.0.0.0/33", "10.0.0.0/33");
        check("node.ip==10.0.0.0/24", "");
        check("node.ip==fd00::1", "");
        check("node.labels.disk==anything", "");
    }
}
