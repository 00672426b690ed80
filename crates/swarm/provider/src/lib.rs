//! Turns a JSON template into the HTTP requests to a hosting provider's API. The caller sends them.
//!
//! `docs/reference/provider-templates.md` describes the format.

#![forbid(unsafe_code)]

mod answer;
mod run;
mod template;
#[cfg(test)]
mod tests;
mod variables;

pub use run::{Request, Run};
pub use template::Template;

/// The name and the text of each template that is built in.
pub const SHIPPED: [(&str, &str); 4] = [
    ("hetzner", include_str!("../templates/hetzner.json")),
    (
        "digitalocean",
        include_str!("../templates/digitalocean.json"),
    ),
    ("cloudflare", include_str!("../templates/cloudflare.json")),
    ("powerdns", include_str!("../templates/powerdns.json")),
];

/// What a provider can be asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Routes an address to a server.
    MoveAddress,
    /// Gives a DNS record a value, and creates the record if needed.
    SetRecord,
    /// Adds a DNS record beside any others of its name.
    AddRecord,
    /// Removes a DNS record if it has a certain value.
    RemoveRecord,
    /// Finds the name of the server that has an address.
    FindServer,
    /// Needs the rights of [`Action::MoveAddress`], but changes nothing.
    TestAddress,
}

impl Action {
    const ALL: [Action; 6] = [
        Self::MoveAddress,
        Self::AddRecord,
        Self::SetRecord,
        Self::RemoveRecord,
        Self::FindServer,
        Self::TestAddress,
    ];

    /// The action's field in a template.
    pub fn name(self) -> &'static str {
        match self {
            Self::MoveAddress => "move_address",
            Self::SetRecord => "set_record",
            Self::AddRecord => "add_record",
            Self::RemoveRecord => "remove_record",
            Self::FindServer => "find_server",
            Self::TestAddress => "test_address",
        }
    }

    /// What the caller gives besides `token`. These values are no secrets.
    fn variables(self) -> &'static [&'static str] {
        match self {
            Self::MoveAddress => &["address", "server"],
            Self::FindServer => &["node_address"],
            Self::TestAddress => &["address"],
            Self::SetRecord | Self::AddRecord | Self::RemoveRecord => {
                &["zone", "name", "relative", "type", "value", "data"]
            }
        }
    }
}
