//! The swarm's settings for routes, and floating addresses.

use super::{Invalid, invalid, name};
use crate::address::AddressSpec;
use crate::constraint::{self, Constraint};
use crate::routing::RoutingSettings;
use ipnet::IpNet;
use std::net::IpAddr;

/// The maximum bytes of an email address, a URL or a constraint. Real ones have a few dozen.
const MAX_TEXT_BYTES: usize = 512;
/// The maximum bytes of the roots for an ACME server: about 30 certificates. Every change of the cluster copies them.
const MAX_ROOTS_BYTES: usize = 64 << 10;
/// The maximum bytes of the key of an account binding. Real ones have 32 or 64.
const MAX_BINDING_KEY_BYTES: usize = 512;
/// The maximum trusted proxies. The large CDNs publish fewer ranges.
const MAX_PROXIES: usize = 256;
/// The maximum constraints of routers or of an address. They are evaluated whenever a node changes.
const MAX_CONSTRAINTS: usize = 16;
/// The maximum zones of a provider, and records. A failover changes all records, within the provider's rate limit.
const MAX_PROVIDER_NAMES: usize = 64;
/// The maximum bytes of a device's name in Linux.
const MAX_DEVICE_BYTES: usize = 15;

pub(super) fn settings(settings: &RoutingSettings) -> Result<(), Invalid> {
    let is_plain =
        |text: &str| text.len() <= MAX_TEXT_BYTES && text.bytes().all(|b| b.is_ascii_graphic());
    let email = &settings.acme_email;
    let is_email = email.split_once('@').is_some_and(|(user, domain)| {
        !user.is_empty() && !domain.is_empty() && !domain.contains('@')
    });
    if !email.is_empty() && (!is_email || !is_plain(email) || email.contains([',', '?', ':'])) {
        return invalid("the ACME email must be one address, such as admin@example.com");
    }
    let directory = &settings.acme_directory;
    let rest = directory.strip_prefix("https://");
    let is_url = rest.is_some_and(|it| !it.is_empty() && !it.starts_with(['/', ':']));
    if !directory.is_empty() && (!is_url || !is_plain(directory)) {
        return invalid(format!(
            "the ACME directory must be a URL that begins with https://, of at most {MAX_TEXT_BYTES} bytes"
        ));
    }
    let roots = &settings.acme_ca;
    let blocks = notation::pem::read(roots.as_bytes())
        .map_err(|fault| Invalid(format!("invalid CA of the ACME server: {fault}"), None))?;
    let is_pem = !blocks.certificates.is_empty() && !roots.contains("PRIVATE KEY");
    if !roots.is_empty() && (!is_pem || roots.len() > MAX_ROOTS_BYTES) {
        return invalid(format!(
            "the ACME server's CA must be certificates in PEM, without a key, of at most {MAX_ROOTS_BYTES} bytes"
        ));
    }
    if let Some(binding) = &settings.acme_binding
        && (binding.id.is_empty()
            || !is_plain(&binding.id)
            || !(1..=MAX_BINDING_KEY_BYTES).contains(&binding.key.len()))
    {
        return invalid(format!(
            "an account binding needs an ID of 1 to {MAX_TEXT_BYTES} ASCII characters without spaces, and a key of 1 to {MAX_BINDING_KEY_BYTES} bytes"
        ));
    }
    if settings.trusted_proxies.len() > MAX_PROXIES {
        return invalid(format!(
            "there can be at most {MAX_PROXIES} trusted proxies: use larger subnets"
        ));
    }
    constraints("routers", &settings.router_constraints)
}

fn constraints(of: &str, texts: &[String]) -> Result<(), Invalid> {
    if texts.len() > MAX_CONSTRAINTS || texts.iter().any(|it| it.len() > MAX_TEXT_BYTES) {
        return invalid(format!(
            "{of} can have at most {MAX_CONSTRAINTS} constraints, of {MAX_TEXT_BYTES} bytes each"
        ));
    }
    constraint::parse_all(texts)
        .and_then(|all| all.iter().try_for_each(Constraint::can_hold))
        .map_err(|e| Invalid(format!("invalid constraint of {of}: {e}"), None))
}

impl crate::provider::ProviderSpec {
    /// Validates its names.
    ///
    /// # Errors
    /// Fails with a message for the user.
    pub fn validate(&self) -> Result<(), Invalid> {
        if name::service_name(&self.name).is_err() {
            return invalid("a provider's name has up to 63 letters, digits, '-' and '_'");
        }
        if self.zones.len().max(self.records.len()) > MAX_PROVIDER_NAMES {
            return invalid(format!(
                "a provider can have at most {MAX_PROVIDER_NAMES} zones and as many records: point other names to one of them with a CNAME"
            ));
        }
        for name in self.zones.iter().chain(&self.records) {
            super::route::host(name).or_else(invalid)?;
        }
        if let Some(zone) = self.zones.iter().find(|it| it.starts_with('*')) {
            return invalid(format!(
                "a zone includes the names below it: write {zone} without *."
            ));
        }
        match self.records.iter().find(|it| self.zone_of(it).is_none()) {
            Some(name) => invalid(format!(
                "the record {name} is outside of the provider's zones: add --zone"
            )),
            None => Ok(()),
        }
    }
}

impl AddressSpec {
    /// Validates it.
    ///
    /// # Errors
    /// Fails with a message for the user if no host could hold the address, or another field is invalid.
    pub fn validate(&self) -> Result<(), Invalid> {
        if let Some(what) = unusable(self.address) {
            return invalid(format!(
                "{} is {what}: use a free address of the hosts' subnet with its prefix length, such as 192.0.2.10/24",
                self.address
            ));
        }
        let device = self.interface.as_str();
        let is_plain = |b: u8| b.is_ascii_graphic() && b != b'/' && b != b':';
        if device.len() > MAX_DEVICE_BYTES
            || !device.bytes().all(is_plain)
            || matches!(device, "." | ".." | "lo")
        {
            return invalid("the interface must be the name of a network device, such as eth0");
        }
        if !self.on_move.is_empty() && name::service_name(&self.on_move).is_err() {
            return invalid("the job that runs on a move must be given by its name");
        }
        if !self.on_move.is_empty() && !self.provider.is_empty() {
            return invalid("a job and a provider would both assign the address: name one");
        }
        constraints("a floating address", &self.constraints)
    }
}

/// What the address is, if no host can announce it as its own.
fn unusable(net: IpNet) -> Option<&'static str> {
    let address = net.addr();
    // Subnets of one or two addresses reserve none (RFC 3021, RFC 6164).
    let has_reserved = net.prefix_len() + 1 < net.max_prefix_len();
    Some(match address {
        _ if address.is_loopback() => "a loopback address",
        _ if address.is_multicast() => "a multicast address",
        _ if address.is_unspecified() => "the unspecified address",
        _ if net.prefix_len() == 0 => "in a subnet of all addresses",
        IpAddr::V4(v4) if v4.is_link_local() => "a link-local address",
        IpAddr::V6(v6) if v6.is_unicast_link_local() => "a link-local address",
        IpAddr::V6(v6) if v6.to_ipv4_mapped().is_some() => "an IPv4 address written as IPv6",
        IpAddr::V4(v4) if v4.is_broadcast() || (has_reserved && address == net.broadcast()) => {
            "a broadcast address"
        }
        IpAddr::V4(v4) if matches!(v4.octets()[0], 0 | 240..) => "a reserved address",
        _ if has_reserved && address == net.network() => "the address of its network",
        _ => return None,
    })
}
