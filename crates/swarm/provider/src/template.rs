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
/// The variable with the ID of a write that still runs.
pub(crate) const OPERATION: &str = "operation";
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
    find_server: Vec<Step>,
    test_address: Vec<Step>,
    pub(crate) operations: Option<Operations>,
    #[serde(skip)]
    pub(crate) is_shipped: bool,
}

/// How to follow a write that the provider completes after its answer.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Operations {
    pub(crate) id: String,
    pub(crate) path: String,
    pub(crate) status: String,
    pub(crate) running: Value,
    pub(crate) failed: Value,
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
    pub(crate) where_any: BTreeMap<String, Value>,
    pub(crate) at: Option<String>,
    pub(crate) missing: Option<String>,
    pub(crate) wait: bool,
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
            .map(|template| Template {
                is_shipped: shipped.is_some(),
                ..template
            })
            .map_err(|error| format!("invalid template: {error}"))
    }

    /// Whether the template has steps for this action.
    pub fn has(&self, action: Action) -> bool {
        !self.steps(action).is_empty()
    }

    /// Whether it can tell if a server has a certain name, without a write.
    pub fn finds_servers(&self) -> bool {
        !self.lookup().is_empty()
    }

    /// Whether managers of 0.5.0 would refuse it. They have their own shipped ones.
    pub fn is_newer(&self) -> bool {
        let steps = Action::ALL.into_iter().flat_map(|it| self.steps(it));
        let mut picks = steps.flat_map(|it| it.pick.values());
        !self.is_shipped
            && (self.has(Action::FindServer)
                || self.has(Action::TestAddress)
                || self.operations.is_some()
                || picks.any(|it| it.wait || !it.where_any.is_empty()))
    }

    /// The steps of an action before its first write.
    pub(crate) fn reads(&self, action: Action) -> &[Step] {
        let steps = self.steps(action);
        &steps[..steps.iter().take_while(|it| !it.writes()).count()]
    }

    /// The steps of a move up to the one that finds the server.
    pub(crate) fn lookup(&self) -> &[Step] {
        let reads = self.reads(Action::MoveAddress);
        let last = reads.iter().position(Step::finds_server);
        &reads[..last.map_or(0, |it| it + 1)]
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
            Action::FindServer => &self.find_server,
            Action::TestAddress => &self.test_address,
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
        let finds = |it: &Step| it.pick.contains_key("server");
        if self.has(Action::FindServer)
            && (self.find_server.iter().any(Step::writes) || !self.find_server.iter().any(finds))
        {
            return Err("find_server must only send GETs, and pick the variable server".into());
        }
        if let Some(Operations {
            id, path, status, ..
        }) = &self.operations
        {
            let mut known = declared(&["token", "address", "zone", OPERATION])?;
            check_pointer(id)
                .and_then(|()| check_pointer(status))
                .and_then(|()| Step::get(path).check(Action::MoveAddress, &mut known))
                .map_err(|error| format!("operations: {error}"))?;
        }
        for action in Action::ALL {
            let (name, steps) = (action.name(), self.steps(action));
            if steps.len() > MAX_STEPS {
                return Err(format!("{name} must have at most {MAX_STEPS} steps"));
            }
            let mut known = declared(action.variables())?;
            known.declare("token")?;
            if self.operations.is_some() {
                known.declare(OPERATION)?;
            }
            for (number, step) in (1..).zip(steps) {
                step.check(action, &mut known)
                    .map_err(|error| format!("step {number} of {name}: {error}"))?;
            }
            // Such a run would never be confirmed, and be repeated forever.
            let always_writes = |step: &Step| step.writes() && !step.is_conditional();
            if action != Action::TestAddress
                && steps.iter().any(Step::is_conditional)
                && steps.iter().any(always_writes)
            {
                return Err(format!(
                    "{name} has conditions but always writes; add `if` or `unless` to each step that is not a GET"
                ));
            }
        }
        Ok(())
    }
}

impl Step {
    pub(crate) fn get(path: &str) -> Step {
        Step {
            method: "GET".into(),
            path: path.into(),
            ..Step::default()
        }
    }

    /// Whether it asks for the server by its name.
    pub(crate) fn finds_server(&self) -> bool {
        self.names_server() || self.pick.values().any(Pick::needs_server)
    }

    pub(crate) fn names_server(&self) -> bool {
        self.path.contains("{server}")
    }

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
        let compared = self
            .pick
            .values()
            .flat_map(|pick| pick.compared().map(|it| it.1));
        for value in compared.chain(&self.body) {
            known.json(value)?;
        }
        for (name, pick) in &self.pick {
            for pointer in pick
                .compared()
                .map(|it| it.0)
                .chain(&pick.list)
                .chain(&pick.at)
            {
                check_pointer(pointer)?;
            }
            if pick.wait && self.writes() {
                return Err("only a GET can have `wait`".into());
            }
            if let Some(message) = &pick.missing {
                declared(action.variables())?.text(message)?;
            }
            known.declare(name)?;
        }
        Ok(())
    }
}

impl Pick {
    fn compared(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.r#where.iter().chain(&self.where_any)
    }

    /// Whether it fails unless an entry has the server's name.
    pub(crate) fn needs_server(&self) -> bool {
        let mut texts = self.compared().filter_map(|it| it.1.as_str());
        self.missing.is_some() && texts.any(|it| it.contains("{server}"))
    }
}

fn check_pointer(pointer: &str) -> Result<(), String> {
    if !(pointer.is_empty() || pointer.starts_with('/')) || pointer.contains('{') {
        return Err(format!(
            "{pointer:?} must be a JSON pointer without variables, such as /servers/0/id"
        ));
    }
    Ok(())
}

fn declared(names: &[&str]) -> Result<Variables, String> {
    let mut variables = Variables::default();
    names.iter().try_for_each(|name| variables.declare(name))?;
    Ok(variables)
}
