//! Goes through the steps of one action.
//!
//! Errors are stored and shown to users, so they contain neither the token nor anything from an answer's body.

use serde_json::Value;

use crate::template::{Pick, Step};
use crate::variables::Variables;
use crate::{Action, Template};

/// Picked values are IDs and DNS names. The limit keeps an answer from inflating later requests.
const MAX_PICKED_BYTES: usize = 256;

/// One HTTP request. It has no `Debug`, because it contains the token.
pub struct Request {
    /// In upper case.
    pub method: String,
    /// What follows the base URL. It begins with a slash, and includes the query.
    pub path: String,
    /// These include `Content-Type` if there is a body.
    pub headers: Vec<(String, String)>,
    /// JSON.
    pub body: Option<String>,
}

/// One attempt at an action. Call [`Run::request`] and [`Run::answer`] in turn, until the end or an error.
pub struct Run<'a> {
    template: &'a Template,
    action: Action,
    remaining: &'a [Step],
    variables: Variables,
    has_written: bool,
}

impl<'a> Run<'a> {
    /// `values` has `token` and the action's variables.
    pub fn new(template: &'a Template, action: Action, values: &[(&str, &str)]) -> Run<'a> {
        // Any other name is free for the template to pick, and must not have a value before.
        let values = values
            .iter()
            .filter(|(name, _)| *name == "token" || action.variables().contains(name));
        Run {
            template,
            action,
            remaining: template.steps(action),
            variables: Variables(
                values
                    .map(|&(name, value)| (name.into(), value.into()))
                    .collect(),
            ),
            has_written: false,
        }
    }

    /// The next request, or `None` at the end.
    pub fn request(&mut self) -> Result<Option<Request>, String> {
        if !self.template.has(self.action) {
            return Err(format!(
                "the template has no {}; use one that does",
                self.action.name()
            ));
        }
        while let [step, rest @ ..] = self.remaining {
            let is_set = |name| self.variables.0.contains_key(name);
            if step.r#if.iter().all(is_set) && !step.unless.iter().any(is_set) {
                self.has_written |= step.writes();
                return self
                    .expand(step)
                    .map(Some)
                    .map_err(|error| failed(step, &error));
            }
            self.remaining = rest;
        }
        Ok(None)
    }

    /// Takes the answer to the last request.
    pub fn answer(&mut self, status: u16, body: &[u8]) -> Result<(), String> {
        let (step, rest) = self
            .remaining
            .split_first()
            .ok_or("no request awaits an answer")?;
        self.read(step, status, body)
            .map_err(|error| failed(step, &error))?;
        self.remaining = rest;
        Ok(())
    }

    /// Whether the run has ended, and either observed the wanted state or has no means to observe it.
    /// Providers accept a write before they apply it, so another run must confirm it.
    pub fn is_confirmed(&self) -> bool {
        let observes = self
            .template
            .steps(self.action)
            .iter()
            .any(Step::is_conditional);
        self.template.has(self.action)
            && self.remaining.is_empty()
            && !(observes && self.has_written)
    }

    fn expand(&self, step: &Step) -> Result<Request, String> {
        let mut headers = Vec::new();
        for (name, value) in &self.template.headers {
            headers.push((name.clone(), self.variables.header(name, value)?));
        }
        let body = step.body.as_ref().map(|body| self.variables.json(body));
        let has_type = headers
            .iter()
            .any(|(name, _)| name.eq_ignore_ascii_case("content-type"));
        if body.is_some() && !has_type {
            headers.push(("Content-Type".into(), "application/json".into()));
        }
        Ok(Request {
            method: step.method.clone(),
            path: self.variables.path(&step.path)?,
            headers,
            body: body.transpose()?.map(|body| body.to_string()),
        })
    }

    fn read(&mut self, step: &Step, status: u16, body: &[u8]) -> Result<(), String> {
        let is_success = (200..300).contains(&status);
        if !is_success && !step.accept.contains(&status) {
            let advice = match status {
                401 | 403 => "; check the token and its rights",
                404 => "; check the URL, and that the account has this zone or address",
                429 => "; the provider's rate limit is reached",
                _ => "",
            };
            return Err(format!("status {status}{advice}"));
        }
        let answer = match serde_json::from_slice(body) {
            Ok(answer) => answer,
            Err(_) if step.pick.is_empty() || !is_success => Value::Null,
            Err(_) => return Err("the answer is not JSON; check the URL".into()),
        };
        for (name, pick) in &step.pick {
            let candidates = match &pick.list {
                None => std::slice::from_ref(&answer),
                Some(list) => match answer.pointer(list) {
                    Some(Value::Array(items)) => items.as_slice(),
                    _ if !is_success => &[],
                    // An answer of another shape must not count as an absent record.
                    _ => {
                        return Err(format!(
                            "the answer has no list at {list:?}; check the URL and the template"
                        ));
                    }
                },
            };
            if let Some(value) = self.pick(name, pick, candidates)? {
                self.variables.0.insert(name.clone(), value);
            } else if let Some(message) = &pick.missing {
                return Err(self.variables.text(message)?);
            }
        }
        Ok(())
    }

    fn pick(&self, name: &str, pick: &Pick, candidates: &[Value]) -> Result<Option<Value>, String> {
        let mut matches = Vec::from_iter(candidates);
        for (pointer, wanted) in &pick.r#where {
            let wanted = self.variables.json(wanted)?;
            matches.retain(|item| *item.pointer(pointer).unwrap_or(&Value::Null) == wanted);
        }
        let value = match (&matches[..], &pick.at) {
            ([], _) => return Ok(None),
            ([_], None) => return Ok(Some(true.into())),
            ([item], Some(at)) => item.pointer(at).filter(|value| !value.is_null()),
            _ => {
                return Err(format!(
                    "more than one entry matches for {name:?}; rename or remove the others at the provider"
                ));
            }
        };
        match value {
            None if pick.list.is_some() => Err(format!(
                "the matching entry has no value for {name:?}; check `at` in the template"
            )),
            Some(value) if value.to_string().len() > MAX_PICKED_BYTES => Err(format!(
                "{name:?} is longer than {MAX_PICKED_BYTES} bytes; check `at` in the template"
            )),
            _ => Ok(value.cloned()),
        }
    }
}

fn failed(step: &Step, error: &str) -> String {
    format!("{} {}: {error}", step.method, step.path)
}
