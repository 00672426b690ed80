//! Evaluates a template.

use super::parser::{Base, Node, Operand, Pipeline};
use super::{Dialect, Found, functions};
use serde_json::Value;

/// The output limit in bytes. Secrets and configs are at most 1000 KiB, and the values they include are smaller.
const MAX_OUTPUT: usize = 16 << 20;

pub(super) fn run(nodes: &[Node], data: &Value, dialect: &dyn Dialect) -> Result<String, String> {
    let mut state = State {
        out: String::new(),
        variables: vec![(String::new(), data.clone().into())],
        dialect,
    };
    state.nodes(nodes, data)?;
    Ok(state.out)
}

struct State<'a> {
    out: String,
    /// Innermost last; the first is `$`.
    variables: Vec<(String, Found)>,
    dialect: &'a dyn Dialect,
}

impl State<'_> {
    fn nodes(&mut self, nodes: &[Node], dot: &Value) -> Result<(), String> {
        let scope = self.variables.len();
        for node in nodes {
            self.node(node, dot)?;
            if self.out.len() > MAX_OUTPUT {
                return Err(format!("the result is larger than {MAX_OUTPUT} bytes"));
            }
        }
        self.variables.truncate(scope);
        Ok(())
    }

    fn node(&mut self, node: &Node, dot: &Value) -> Result<(), String> {
        match node {
            Node::Text(text) => self.out.push_str(text),
            Node::Print(pipeline) => {
                let found = self.pipeline(pipeline, dot)?;
                if pipeline.variables.is_empty() {
                    let text = self.dialect.print(&found, last_field(pipeline))?;
                    self.out.push_str(&text);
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
        if let ("index", Some(map)) = (name, arguments.first().filter(|it| it.absent.is_some())) {
            // An absent field that the dialect cannot print is a mistake, not an empty map.
            self.dialect.print(map, None)?;
        }
        if functions::NAMES.contains(&name) {
            return functions::call(name, arguments);
        }
        let values: Vec<Value> = arguments.into_iter().map(|found| found.value).collect();
        self.dialect.call(name, &values).map(Found::from)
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
            if pipeline.declares {
                self.variables.push((name.clone(), found.clone()));
            } else {
                let slot = self
                    .variables
                    .iter_mut()
                    .rev()
                    .find(|(there, _)| there == name);
                slot.ok_or_else(|| format!("undefined variable: ${name}"))?
                    .1 = found.clone();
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
                let mut arguments = Vec::new();
                for operand in rest {
                    let found = self.operand(operand, dot)?;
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
                let found = self.operand(operand, dot)?;
                let mut arguments = rest
                    .iter()
                    .map(|operand| self.operand(operand, dot))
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

    fn operand(&mut self, operand: &Operand, dot: &Value) -> Result<Found, String> {
        match operand {
            Operand::Literal(value) => Ok(value.clone().into()),
            Operand::Dot => Ok(dot.clone().into()),
            Operand::Function(name) => self.call(name, Vec::new()),
            Operand::Fields(base, names) => {
                let start = match base.as_ref() {
                    Base::Dot => dot.clone().into(),
                    Base::Variable(name) => {
                        let found = self.variables.iter().rev().find(|(there, _)| there == name);
                        found
                            .ok_or_else(|| format!("undefined variable: ${name}"))?
                            .1
                            .clone()
                    }
                    Base::Group(pipeline) => self.commands(pipeline, dot)?,
                };
                let mut holder = None;
                names.iter().try_fold(start, |found, name| {
                    let special = self
                        .dialect
                        .special(&found, holder.replace(name.as_str()), name);
                    special.unwrap_or_else(|| self.field(found, name))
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
