//! Hosting providers and the calls to them.

use super::rules::Required;
use crate::pb::objects as pb;
use model::provider::{Call, Goal, Provider, ProviderChange, ProviderSpec, Server, Token};

messages! {
    Provider = pb::Provider { spec: Required("the spec of a provider"), calls, servers }
    Server = pb::ProviderServer { node, asked, found, reason }
    ProviderSpec = pb::ProviderSpec {
        name, template, url, token = credential: Required("the token of a provider"), moves_addresses, zones, records, dns_wait,
        has_newer_template,
    }
    Token = pb::ProviderToken { text = token }
    Call = pb::ProviderCall { goal: Required("the goal of a call"), confirmed_at, failure }
    Goal = pb::CallGoal { purpose, subject, value }
}

wrappers! {
    ProviderChange = pb::ProviderChange { change: Required("a change of providers (or it is unknown)") }
}

oneof! {
    ProviderChange = pb::provider_change::Change;
    messages {
        Record = Record(pb::RecordCalls) { name, calls }
        Servers = Servers(pb::RecordServers) { name, servers }
    }
    values { Set.0 = Set, Remove.0 = Remove }
}
