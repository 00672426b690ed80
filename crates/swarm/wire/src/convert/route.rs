//! Routes, their certificates and floating addresses in the replicated state.

use super::network::{ADDRESS, SUBNET};
use super::rules::Required;
use crate::pb::objects as pb;
use model::address::{AddressSpec, FloatingAddress};
use model::route::{ForwardAuth, Rate, Route, RouteSecret};
use model::routing::{RoutingChange, RoutingSettings, RoutingState};
use model::site_certificate::{
    AccountBinding, AcmeAccount, CertificateChange, Issued, Order, OrderFailure, PrivateKey,
    SiteCertificate,
};

pub(crate) const KEY: Required = Required("a private key");

messages! {
    Route = pb::Route {
        name, https, host, path, port, h2c, redirect, strip, sticky, hsts, compress, log, allow: SUBNET, auth, cert,
        internal, headers, canary, ready, ready_seconds, tls, rewrite, exact_redirects, max_body, rate, forward_auth,
    }
    Rate = pb::RouteRate { requests, seconds, burst }
    ForwardAuth = pb::ForwardAuth { service, stack, port, path, headers }
    RouteSecret = pb::RouteSecret { name, id }
    RoutingSettings = pb::RoutingSettings {
        acme_email, acme_directory, acme_ca, trusted_proxies: SUBNET, router_constraints, acme_binding,
    }
    AccountBinding = pb::AccountBinding { id, key }
    RoutingState = pb::RoutingState { account, ca, addresses, suspended, providers }
    AcmeAccount = pb::AcmeAccount { directory, email, url, key: KEY, thumbprint, binding }
    AddressSpec = pb::AddressSpec { address: ADDRESS, interface, constraints, on_move, provider }
    FloatingAddress = pb::FloatingAddress {
        spec: Required("the spec of a floating address"), holder, generation, moved_at, reason, is_unserved, former_holders,
    }
    SiteCertificate = pb::SiteCertificate {
        host, meta: Required("the metadata of a certificate"), issued, order, failure, history, renew,
        history_directories,
    }
    Issued = pb::IssuedCertificate { chain_pem, key: KEY, not_before, not_after, directory }
    Order = pb::CertificateOrder { directory, url, key: KEY, begun_at, token, txt }
    OrderFailure = pb::OrderFailure { count, at, retry_at, directory, reason }
}

wrappers! {
    PrivateKey = pb::PrivateKey { key_pem }
    RoutingChange = pb::RoutingChange { change: Required("a change of addresses or certificates (or it is unknown)") }
    CertificateChange = pb::CertificateChange { change: Required("a change of certificates (or it is unknown)") }
}

oneof! {
    RoutingChange = pb::routing_change::Change;
    messages { PutAddress = PutAddress(pb::PutAddress) { expected, address: Required("a floating address") } }
    values { RemoveAddress.0 = RemoveAddress: ADDRESS, Certificate.0 = Certificate, Provider.0 = Provider }
    units { Resume = Resume(pb::Nothing {}) }
}

oneof! {
    CertificateChange = pb::certificate_change::Change;
    messages {
        Put = Put(pb::PutCertificate) { expected, certificate: Required("a certificate") }
        Remove = Remove(pb::RemoveCertificate) { expected, host }
    }
    values { SetAccount.0 = SetAccount, CreateCa.0 = CreateCa }
}
