//! Goes through the steps of one action.
//!
//! Errors are stored and shown to users, so they contain neither the token nor more of an answer than IDs and codes.

use serde_json::Value;

use crate::answer::{code, has_anywhere, is_word, parse};
use crate::template::{OPERATION, Operations, Pick, Step};
use crate::variables::Variables;
use crate::{Action, Template};

/// Picked values are IDs and DNS names. The limit keeps an answer from inflating later requests.
const MAX_PICKED_BYTES: usize = 256;
/// The status of a request that meets an earlier one's lock.
const LOCKED: u16 = 423;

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
    /// Why the next request is to be sent only after a pause.
    waits_for: Option<String>,
    is_refuted: bool,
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
            waits_for: None,
            is_refuted: false,
        }
    }

    /// Leaves out the first write, and all that follows it.
    pub fn reading(mut self) -> Run<'a> {
        self.remaining = self.template.reads(self.action);
        self
    }

    /// The beginning of a move, which only finds the server. See [`Template::finds_servers`].
    pub fn lookup(template: &'a Template, values: &[(&str, &str)]) -> Run<'a> {
        Run {
            remaining: template.lookup(),
            ..Run::new(template, Action::MoveAddress, values)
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
        if let Some(operations) = self.awaited() {
            match self.expand(&Step::get(&operations.path)) {
                Ok(request) => return Ok(Some(request)),
                // Its path is for the writes of another action.
                Err(_) => self.stop_waiting(),
            }
        }
        while let [step, rest @ ..] = self.remaining {
            let is_set = |name| self.variables.0.contains_key(name);
            if step.r#if.iter().all(is_set) && !step.unless.iter().any(is_set) {
                self.has_written |= step.writes();
                return self
                    .expand(step)
                    .map(Some)
                    .map_err(|error| self.failed(step, &error));
            }
            self.remaining = rest;
        }
        Ok(None)
    }

    /// Takes the answer to the last request.
    pub fn answer(&mut self, status: u16, body: &[u8]) -> Result<(), String> {
        if let Some(operations) = self.awaited() {
            // An operation that cannot be read may still succeed, which the next run shows.
            let answer = parse(body).unwrap_or_default();
            return self.follow(operations, &Step::get(&operations.path), &answer);
        }
        let (step, rest) = self
            .remaining
            .split_first()
            .ok_or("no request awaits an answer")?;
        let (answer, is_success) = (parse(body), (200..300).contains(&status));
        let answer = match answer {
            Err(error) if is_success && !step.pick.is_empty() => {
                return Err(self.failed(step, error));
            }
            answer => answer.unwrap_or_default(),
        };
        self.waits_for = None;
        if !is_success && !step.accept.contains(&status) {
            let advice = match status {
                401 | 403 => "; check the token and its rights",
                404 => "; check the URL, and that the account has this zone or address",
                429 => "; the provider's rate limit is reached",
                _ => "",
            };
            let code = code(&answer, self.token());
            let error = self.failed(step, &format!("status {status}{code}{advice}"));
            if status == LOCKED {
                self.waits_for = Some(error);
                return Ok(());
            }
            // The path of a list names the server only in its query, and is not found if the URL is wrong.
            let resource = step.path.split('?').next().unwrap_or_default();
            self.is_refuted = status == 404 && resource.contains("{server}");
            return Err(error);
        }
        match self.read(step, is_success, &answer) {
            Ok(true) => self.remaining = rest,
            Ok(false) => self.waits_for = Some(self.failed(step, "it is locked")),
            Err(error) => return Err(self.failed(step, &error)),
        }
        match &self.template.operations {
            Some(operations) if step.writes() => self.follow(operations, step, &answer),
            _ => Ok(()),
        }
    }

    /// What the provider is busy with, if it is. The caller then pauses, and gives up after some time.
    pub fn waits_for(&self) -> Option<&str> {
        self.waits_for.as_deref()
    }

    /// After an error, whether the provider has said that it has no such server, or several.
    pub fn is_refuted(&self) -> bool {
        self.is_refuted
    }

    /// The name that [`Action::FindServer`] has found.
    pub fn server(&self) -> Option<&str> {
        let name = self.variables.0.get("server")?.as_str()?;
        (!name.contains(char::is_control) && !name.contains(self.token())).then_some(name)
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
            && self.waits_for.is_none()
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

    fn token(&self) -> &str {
        let token = self.variables.0.get("token").and_then(Value::as_str);
        token.unwrap_or_default()
    }

    fn awaited(&self) -> Option<&'a Operations> {
        let operations = self.template.operations.as_ref();
        operations.filter(|_| self.variables.0.contains_key(OPERATION))
    }

    fn stop_waiting(&mut self) {
        self.variables.0.remove(OPERATION);
        self.waits_for = None;
    }

    /// Notes the state of the operation in an answer.
    fn follow(
        &mut self,
        operations: &Operations,
        step: &Step,
        answer: &Value,
    ) -> Result<(), String> {
        let (status, id) = (
            answer.pointer(&operations.status),
            answer.pointer(&operations.id),
        );
        if status == Some(&operations.failed) {
            let code = code(answer, self.token());
            return Err(self.failed(step, &format!("the operation has failed{code}")));
        }
        let id = id.filter(|it| it.to_string().len() <= MAX_PICKED_BYTES);
        match id.filter(|_| status == Some(&operations.running)) {
            Some(id) => {
                self.variables.0.insert(OPERATION.into(), id.clone());
                self.waits_for = Some(self.failed(step, "the operation still runs"));
            }
            None => self.stop_waiting(),
        }
        Ok(())
    }

    /// Sets the step's variables. Returns false, and sets none, if it must be repeated.
    fn read(&mut self, step: &Step, is_success: bool, answer: &Value) -> Result<bool, String> {
        let (waits, others): (Vec<_>, Vec<_>) = step.pick.iter().partition(|it| it.1.wait);
        for (name, pick) in waits.into_iter().chain(others) {
            let candidates = match &pick.list {
                None => std::slice::from_ref(answer),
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
            let matches = self.matches(pick, candidates)?;
            if pick.wait && !matches.is_empty() {
                return Ok(false);
            }
            let is_server =
                self.action == Action::FindServer || step.names_server() || pick.needs_server();
            self.is_refuted = is_server && matches.len() > 1;
            if let Some(value) = Self::pick(name, pick, &matches)? {
                self.variables.0.insert(name.clone(), value);
            } else if let Some(message) = &pick.missing {
                self.is_refuted = is_server;
                return Err(self.variables.text(message)?);
            }
        }
        Ok(true)
    }

    fn matches<'v>(&self, pick: &Pick, candidates: &'v [Value]) -> Result<Vec<&'v Value>, String> {
        let (mut matches, mut any) = (Vec::from_iter(candidates), Vec::new());
        for (pointer, wanted) in &pick.r#where {
            let wanted = self.variables.json(wanted)?;
            matches.retain(|item| *item.pointer(pointer).unwrap_or(&Value::Null) == wanted);
        }
        for (pointer, wanted) in &pick.where_any {
            any.push((pointer, self.variables.json(wanted)?));
        }
        matches
            .retain(|item| any.is_empty() || any.iter().any(|it| has_anywhere(item, it.0, &it.1)));
        Ok(matches)
    }

    fn pick(name: &str, pick: &Pick, matches: &[&Value]) -> Result<Option<Value>, String> {
        let value = match (matches, &pick.at) {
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

    /// Names the step's request. A text that another template than a shipped one has picked may be a session's key.
    fn failed(&self, step: &Step, error: &str) -> String {
        let is_id = |value: &Value| match value {
            Value::String(text) => self.template.is_shipped && is_word(text, self.token()),
            Value::Number(number) => number.to_string() != self.token(),
            _ => false,
        };
        let shown = self.variables.0.iter().map(|(name, value)| {
            match self.action.variables().contains(&name.as_str()) || is_id(value) {
                true => (name.clone(), value.clone()),
                false => (name.clone(), format!("{{{name}}}").into()),
            }
        });
        let path = Variables(shown.collect()).text(&step.path);
        format!(
            "{} {}: {error}",
            step.method,
            path.as_ref().unwrap_or(&step.path)
        )
    }
}
