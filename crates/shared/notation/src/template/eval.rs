//! Evaluates a template.

use super::parser::{Base, Node, Operand, Pipeline};
use super::{Budget, Dialect, Found, functions};
use serde_json::Value;
use std::borrow::Cow;

pub(super) fn run(
    nodes: &[Node],
    data: &Value,
    dialect: &dyn Dialect,
    budget: &Budget,
) -> Result<String, String> {
    let mut state = State {
        out: String::new(),
        root: Cow::Borrowed(data),
        variables: Vec::new(),
        dialect,
        budget,
    };
    state.nodes(nodes, data)?;
    Ok(state.out)
}

struct State<'a> {
    out: String,
    /// The value of `$`.
    root: Cow<'a, Value>,
    /// Innermost last.
    variables: Vec<(String, Found)>,
    dialect: &'a dyn Dialect,
    budget: &'a Budget,
}

impl State<'_> {
    fn nodes(&mut self, nodes: &[Node], dot: &Value) -> Result<(), String> {
        self.budget.steps(1 + nodes.len())?;
        let scope = self.variables.len();
        for node in nodes {
            self.node(node, dot)?;
        }
        self.variables.truncate(scope);
        Ok(())
    }

    fn write(&mut self, text: &str) -> Result<(), String> {
        self.budget.output(text)?;
        self.out.push_str(text);
        Ok(())
    }

    /// Pays for comparing a name with those of all variables, or for copying it.
    fn search(&self, name: &str) -> Result<(), String> {
        self.budget
            .bytes((name.len() + 1) * (self.variables.len() + 1))
    }

    fn node(&mut self, node: &Node, dot: &Value) -> Result<(), String> {
        match node {
            Node::Text(text) => self.write(text)?,
            Node::Print(pipeline) => {
                let found = self.pipeline(pipeline, dot)?;
                if pipeline.variables.is_empty() {
                    let text = self.dialect.print(&found, last_field(pipeline))?;
                    self.write(&text)?;
                }
            }
            Node::If(condition, yes, no) => {
                let scope = self.variables.len();
                let found = self.pipeline(condition, dot)?;
                self.nodes(
                    if functions::truth(&found.value) {
                        yes
                    } else {
                        no
                    },
                    dot,
                )?;
                self.variables.truncate(scope);
            }
            Node::With(pipeline, yes, no) => {
                let scope = self.variables.len();
                let found = self.pipeline(pipeline, dot)?;
                if functions::truth(&found.value) {
                    self.nodes(yes, &found.value)?;
                } else {
                    self.nodes(no, dot)?;
                }
                self.variables.truncate(scope);
            }
            Node::Range(pipeline, body, otherwise) => self.range(pipeline, body, otherwise, dot)?,
        }
        Ok(())
    }

    fn call(&self, name: &str, arguments: Vec<Found>) -> Result<Found, String> {
        self.budget.steps(1)?;
        self.budget.admit_call(name, &arguments)?;
        if let ("index", Some(map)) = (name, arguments.first().filter(|it| it.absent.is_some())) {
            // An absent field that the dialect cannot print is a mistake, not an empty map.
            self.dialect.print(map, None)?;
        }
        if functions::NAMES.contains(&name) {
            return self.budget.value(functions::call(name, arguments)?);
        }
        let values: Vec<Value> = arguments.into_iter().map(|found| found.value).collect();
        self.budget.value(self.dialect.call(name, &values)?.into())
    }

    fn range(
        &mut self,
        pipeline: &Pipeline,
        body: &[Node],
        otherwise: &[Node],
        dot: &Value,
    ) -> Result<(), String> {
        let found = self.commands(pipeline, dot)?;
        let items: Vec<(Value, Value)> = match found.value {
            Value::Array(list) => list
                .into_iter()
                .enumerate()
                .map(|(index, value)| (index.into(), value))
                .collect(),
            Value::Object(map) => map
                .into_iter()
                .map(|(key, value)| (key.into(), value))
                .collect(),
            Value::Null => Vec::new(),
            // What `index` returns for an absent key.
            Value::String(text) if text.is_empty() => Vec::new(),
            other => {
                return Err(format!(
                    "range can't iterate over {}",
                    functions::kind(&other)
                ));
            }
        };
        if items.is_empty() {
            return self.nodes(otherwise, dot);
        }
        for (key, value) in items {
            (pipeline.variables.iter()).try_for_each(|name| self.search(name))?;
            let scope = self.variables.len();
            match pipeline.variables.as_slice() {
                [one] => self.variables.push((one.clone(), value.clone().into())),
                [first, second] => {
                    self.variables.push((first.clone(), key.into()));
                    self.variables.push((second.clone(), value.clone().into()));
                }
                _ => {}
            }
            self.nodes(body, &value)?;
            self.variables.truncate(scope);
        }
        Ok(())
    }

    /// Evaluates a pipeline and assigns the result to its variable, if it has one.
    fn pipeline(&mut self, pipeline: &Pipeline, dot: &Value) -> Result<Found, String> {
        let found = self.commands(pipeline, dot)?;
        if let Some(name) = pipeline.variables.first() {
            self.search(name)?;
            if pipeline.declares {
                self.variables.push((name.clone(), found.clone()));
            } else {
                let slot = self
                    .variables
                    .iter_mut()
                    .rev()
                    .find(|(there, _)| there == name);
                match slot {
                    Some(slot) => slot.1 = found.clone(),
                    None if name.is_empty() => self.root = Cow::Owned(found.value.clone()),
                    None => return Err(format!("undefined variable: ${name}")),
                }
            }
        }
        Ok(found)
    }

    fn commands(&mut self, pipeline: &Pipeline, dot: &Value) -> Result<Found, String> {
        let mut last: Option<Found> = None;
        for command in &pipeline.commands {
            last = Some(self.command(command, dot, last)?);
        }
        last.ok_or_else(|| "missing value for command".to_owned())
    }

    fn command(
        &mut self,
        command: &[Operand],
        dot: &Value,
        piped: Option<Found>,
    ) -> Result<Found, String> {
        let (first, rest) = command.split_first().ok_or("missing value for command")?;
        match first {
            Operand::Function(name) => {
                let key = match rest {
                    [_, Operand::Literal(key)] if name == "index" => key.as_str(),
                    _ => None,
                };
                let mut arguments = Vec::new();
                for operand in rest {
                    let found = self.operand(operand, dot, key)?;
                    // As in Go, these two evaluate nothing after the operand that decides.
                    match (name.as_str(), functions::truth(&found.value)) {
                        ("and", false) | ("or", true) => return Ok(found),
                        _ => arguments.push(found),
                    }
                }
                arguments.extend(piped);
                self.call(name, arguments)
            }
            operand => {
                let found = self.operand(operand, dot, None)?;
                let mut arguments = rest
                    .iter()
                    .map(|operand| self.operand(operand, dot, None))
                    .collect::<Result<Vec<_>, _>>()?;
                arguments.extend(piped);
                match (operand, arguments.as_slice()) {
                    (_, []) => Ok(found),
                    (Operand::Fields(_, names), [argument])
                        if names.last().is_some_and(|name| name == "Label") =>
                    {
                        functions::label(&found.value, &argument.value)
                    }
                    _ => Err("can't give argument to non-function".to_owned()),
                }
            }
        }
    }

    /// If the result is a map, the caller reads only its entry `key`, if that is given.
    fn operand(
        &mut self,
        operand: &Operand,
        dot: &Value,
        key: Option<&str>,
    ) -> Result<Found, String> {
        self.budget.steps(1)?;
        match operand {
            Operand::Literal(value) => self.budget.value(value.clone().into()),
            Operand::Dot => self.budget.value(needed(dot, &[], key).into()),
            Operand::Function(name) => self.call(name, Vec::new()),
            Operand::Fields(base, names) => {
                let start = match base.as_ref() {
                    Base::Dot => needed(dot, names, key).into(),
                    Base::Variable(name) => {
                        self.search(name)?;
                        match self.variables.iter().rev().find(|(there, _)| there == name) {
                            Some((_, found)) if found.value.is_object() => {
                                needed(&found.value, names, key).into()
                            }
                            Some((_, found)) => found.clone(),
                            None if name.is_empty() => needed(&self.root, names, key).into(),
                            None => return Err(format!("undefined variable: ${name}")),
                        }
                    }
                    Base::Group(pipeline) => self.commands(pipeline, dot)?,
                };
                let mut holder = None;
                names
                    .iter()
                    .try_fold(self.budget.value(start)?, |found, name| {
                        let special =
                            self.dialect
                                .special(&found, holder.replace(name.as_str()), name);
                        let found = special.unwrap_or_else(|| self.field(found, name))?;
                        // The name of an absent field grows with each step.
                        self.budget
                            .bytes(1 + found.absent.as_ref().map_or(0, String::len))?;
                        Ok(found)
                    })
            }
        }
    }

    fn field(&self, found: Found, name: &str) -> Result<Found, String> {
        match found.value {
            Value::Object(mut map) => match map.remove(name) {
                Some(value) => Ok(value.into()),
                None => self.dialect.missing(&map, name),
            },
            Value::Null => Ok(Found {
                value: Value::Null,
                absent: Some(match found.absent {
                    Some(above) => format!("{above}.{name}"),
                    None => name.to_owned(),
                }),
            }),
            other => Err(format!(
                "can't evaluate field {name} in {}",
                functions::kind(&other)
            )),
        }
    }
}

/// Copies only what the fields `names`, and then the entry `key`, lead to. The rest may be large.
fn needed(value: &Value, names: &[String], key: Option<&str>) -> Value {
    match (value, names, key) {
        (Value::Object(map), [name, rest @ ..], _) if map.contains_key(name) => {
            Value::from_iter([(name.as_str(), needed(&map[name], rest, key))])
        }
        (Value::Object(map), [], Some(key)) => {
            Value::from_iter(map.get(key).map(|entry| (key, entry.clone())))
        }
        _ => value.clone(),
    }
}

/// `B` of `{{.A.B}}`.
fn last_field(pipeline: &Pipeline) -> Option<&str> {
    match pipeline.commands.as_slice() {
        [command] => match command.as_slice() {
            [Operand::Fields(_, names)] => names.last().map(String::as_str),
            _ => None,
        },
        _ => None,
    }
}
