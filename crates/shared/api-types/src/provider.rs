//! The bodies of `/providers`, which Docker lacks.

use crate::Timestamp;
use crate::macros::go_json;
use crate::notify::Hidden;

go_json! {
    /// The body of `POST /providers/{name}`. An existing provider keeps what is absent.
    pub struct ProviderSpec {
        /// The name of a shipped template, or a template's JSON.
        template: String = "Template" omitempty,
        /// The API's base URL; by default that of the template. A new one needs `Token`, and so does a new template.
        url: String = "URL" omitempty,
        /// No response has it.
        token: Hidden = "Token" omitempty,
        /// Its DNS zones, whose certificates are validated by DNS-01.
        zones: Option<Vec<String>> = "Zones" omitempty,
        /// The names that are to point at a node that serves.
        records: Option<Vec<String>> = "Records" omitempty,
        /// The nanoseconds until all name servers have a new record; by default those of the template.
        dns_wait: Option<i64> = "DNSWait" omitempty,
    }

    /// A provider. `GET /providers` returns a list of them.
    pub struct Provider {
        name: String = "Name",
        /// The name of a shipped template, or `custom`.
        template: String = "Template",
        zones: Vec<String> = "Zones",
        records: Vec<String> = "Records",
        calls: Vec<ProviderCall> = "Calls",
    }

    /// One result of `POST /providers/{name}/test`.
    pub struct ProviderFinding {
        /// What was tested, such as `node m1`.
        subject: String = "Subject",
        /// Whether a failover or a renewal would fail.
        failed: bool = "Failed",
        text: String = "Text",
    }

    /// What the leader last asked of a provider about an address or a name.
    pub struct ProviderCall {
        subject: String = "Subject",
        /// The server, address or text that the subject is to have.
        value: String = "Value" omitempty,
        /// The request in words.
        goal: String = "Goal",
        /// When the provider first showed the result; absent until then.
        confirmed_at: Option<Timestamp> = "ConfirmedAt" omitempty,
        /// Why the last attempt failed.
        error: String = "Error" omitempty,
    }
}
