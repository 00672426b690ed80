//! Users and their rights.

use super::{Invalid, invalid, name, route};
use crate::actor::{Grant, ROOT, UserRole};

/// The maximum number of stacks, of port ranges and of host names in a grant. It bounds the size of the list of users.
const MAX_GRANTED: usize = 64;

/// Validates a user's name and rights.
///
/// # Errors
/// Fails with a message for the user if one of them is invalid.
pub fn user(user: &str, grant: &Grant) -> Result<(), Invalid> {
    name::secret_or_config_name(user).map_err(|e| Invalid(format!("user: {e}"), None))?;
    if user.eq_ignore_ascii_case(ROOT) {
        return invalid(format!(
            "the name {ROOT} is reserved for the clients of a host's own socket: choose another"
        ));
    }
    if grant.role != UserRole::Deployer {
        if grant.builds {
            return invalid(
                "only a deployer can be given the right to build: an admin has it anyway, and other roles never",
            );
        }
        if grant.disposable {
            return invalid(format!(
                "only a deployer's stacks can be disposable: omit that for the role {}",
                grant.role.name()
            ));
        }
        if !grant.hosts.is_empty() {
            return invalid(format!(
                "only a deployer has host names: omit them for the role {}",
                grant.role.name()
            ));
        }
        if grant.stacks.is_empty() && grant.ports.is_empty() {
            return Ok(());
        }
        return invalid(format!(
            "only a deployer has stacks and ports: omit them for the role {}",
            grant.role.name()
        ));
    }
    if grant.stacks.is_empty() {
        return invalid("a deployer needs at least one stack: name the stacks that it manages");
    }
    if grant.stacks.len().max(grant.ports.len()) > MAX_GRANTED {
        return invalid(format!(
            "a deployer can have at most {MAX_GRANTED} stacks and {MAX_GRANTED} port ranges"
        ));
    }
    if grant.hosts.len() > MAX_GRANTED {
        return invalid(format!(
            "a deployer can have at most {MAX_GRANTED} host names: use a wildcard such as *.example.com"
        ));
    }
    for host in &grant.hosts {
        route::host(host).or_else(invalid)?;
    }
    for stack in &grant.stacks {
        let example = match stack.strip_suffix('*') {
            Some("") => return invalid("a pattern of stacks needs a start, as in pr-*"),
            Some(start) => format!("{start}1"),
            None => stack.clone(),
        };
        name::secret_or_config_name(&example)
            .map_err(|e| Invalid(format!("stack {stack:?}: {e}"), None))?;
    }
    match grant.ports.iter().find(|r| r.is_empty() || r.contains(&0)) {
        Some(range) => invalid(format!(
            "invalid port range {}-{}: use ports from 1 to 65535, the lower one first",
            range.start(),
            range.end()
        )),
        None => Ok(()),
    }
}
