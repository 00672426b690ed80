//! Reads a template, and finds its mistakes before a failover depends on it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

use crate::variables::Variables;
use crate::{Action, SHIPPED};

/// A template is stored in the Raft log. This is several times the largest shipped one.
const MAX_TEMPLATE_BYTES: usize = 16 * 1024;
/// Each step of an action counts against the provider's rate limit, and delays a failover.
const MAX_STEPS: usize = 8;
/// An order of a certificate stalls for this long.
const MAX_DNS_WAIT_SECONDS: u64 = 600;
/// Enough for most hosted name servers.
const DEFAULT_DNS_WAIT_SECONDS: u64 = 60;
const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

/// How to call one provider's API.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Template {
    url: String,
    pub(crate) headers: BTreeMap<String, String>,
    dns_wait_seconds: Option<u64>,
    move_address: Vec<Step>,
    set_record: Vec<Step>,
    remove_record: Vec<Step>,
    add_record: Vec<Step>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Step {
    pub(crate) r#if: Vec<String>,
    pub(crate) unless: Vec<String>,
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) body: Option<Value>,
    pub(crate) accept: Vec<u16>,
    pub(crate) pick: BTreeMap<String, Pick>,
}

/// How a variable gets its value from an answer.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Pick {
    pub(crate) list: Option<String>,
    pub(crate) r#where: BTreeMap<String, Value>,
    pub(crate) at: Option<String>,
    pub(crate) missing: Option<String>,
}

impl Template {
    /// Reads and checks a shipped template by its name, or another from its JSON.
    pub fn read(name_or_json: &str) -> Result<Template, String> {
        if name_or_json.len() > MAX_TEMPLATE_BYTES {
            return Err(format!(
                "the template is too long; shorten it to {MAX_TEMPLATE_BYTES} bytes"
            ));
        }
        let text = name_or_json.trim_start_matches('\u{feff}').trim_end();
        let shipped = SHIPPED.iter().find(|(name, _)| *name == text);
        let text = shipped.map_or(text, |(_, json)| json);
        if !text.trim_start().starts_with('{') {
            let names = SHIPPED.map(|(name, _)| name).join(", ");
            return Err(format!(
                "unknown template; use a file with a JSON object, or one of {names}"
            ));
        }
        serde_json::from_str::<Template>(text)
            .map_err(|error| error.to_string())
            .and_then(|template| template.check().map(|()| template))
            .map_err(|error| format!("invalid template: {error}"))
    }

    /// Whether the template has steps for this action.
    pub fn has(&self, action: Action) -> bool {
        !self.steps(action).is_empty()
    }

    /// The API's base URL without a final slash. It is empty if the user must give it.
    pub fn url(&self) -> &str {
        self.url.trim_end_matches('/')
    }

    /// How long it takes until all of the provider's name servers have a record.
    pub fn dns_wait(&self) -> Duration {
        Duration::from_secs(self.dns_wait_seconds.unwrap_or(DEFAULT_DNS_WAIT_SECONDS))
    }

    pub(crate) fn steps(&self, action: Action) -> &[Step] {
        match action {
            Action::MoveAddress => &self.move_address,
            Action::SetRecord => &self.set_record,
            Action::AddRecord => &self.add_record,
            Action::RemoveRecord => &self.remove_record,
        }
    }

    fn check(&self) -> Result<(), String> {
        if self.url.contains('{') {
            return Err("url cannot have variables; move them to the paths".into());
        }
        if self.dns_wait().as_secs() > MAX_DNS_WAIT_SECONDS {
            return Err(format!(
                "dns_wait_seconds must be at most {MAX_DNS_WAIT_SECONDS}"
            ));
        }
        let token = declared(&["token"])?;
        for (name, value) in &self.headers {
            if name.is_empty()
                || !name
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
            {
                return Err(format!(
                    "{name:?} is not a valid header name; use letters, digits and hyphens"
                ));
            }
            token.header(name, value)?;
        }
        if !Action::ALL.into_iter().any(|action| self.has(action)) {
            return Err("it has no steps; add move_address, set_record or remove_record".into());
        }
        for action in Action::ALL {
            let (name, steps) = (action.name(), self.steps(action));
            if steps.len() > MAX_STEPS {
                return Err(format!("{name} must have at most {MAX_STEPS} steps"));
            }
            let mut known = declared(action.variables())?;
            known.declare("token")?;
            for (number, step) in (1..).zip(steps) {
                step.check(action, &mut known)
                    .map_err(|error| format!("step {number} of {name}: {error}"))?;
            }
            // Such a run would never be confirmed, and be repeated forever.
            let always_writes = |step: &Step| step.writes() && !step.is_conditional();
            if steps.iter().any(Step::is_conditional) && steps.iter().any(always_writes) {
                return Err(format!(
                    "{name} has conditions but always writes; add `if` or `unless` to each step that is not a GET"
                ));
            }
        }
        Ok(())
    }
}

impl Step {
    pub(crate) fn is_conditional(&self) -> bool {
        !self.r#if.is_empty() || !self.unless.is_empty()
    }

    pub(crate) fn writes(&self) -> bool {
        self.method != "GET"
    }

    fn check(&self, action: Action, known: &mut Variables) -> Result<(), String> {
        if !METHODS.contains(&self.method.as_str()) {
            return Err(format!("method must be one of {}", METHODS.join(", ")));
        }
        if !self.path.starts_with('/')
            || self
                .path
                .contains(|c: char| !c.is_ascii_graphic() || c == '#')
        {
            return Err("path must begin with a slash and be percent-encoded".into());
        }
        known.path(&self.path)?;
        for name in self.r#if.iter().chain(&self.unless) {
            known.get(name)?;
        }
        let compared = self.pick.values().flat_map(|pick| pick.r#where.values());
        for value in compared.chain(&self.body) {
            known.json(value)?;
        }
        for (name, pick) in &self.pick {
            for pointer in pick.r#where.keys().chain(&pick.list).chain(&pick.at) {
                if !(pointer.is_empty() || pointer.starts_with('/')) || pointer.contains('{') {
                    return Err(format!(
                        "{pointer:?} must be a JSON pointer without variables, such as /servers/0/id"
                    ));
                }
            }
            if let Some(message) = &pick.missing {
                declared(action.variables())?.text(message)?;
            }
            known.declare(name)?;
        }
        Ok(())
    }
}

fn declared(names: &[&str]) -> Result<Variables, String> {
    let mut variables = Variables::default();
    names.iter().try_for_each(|name| variables.declare(name))?;
    Ok(variables)
}
