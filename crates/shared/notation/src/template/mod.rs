//! Go's text/template: fields, pipelines, `if`, `range`, `with`, variables, comments and Go's functions. Errors never
//! include values, because the data may contain secrets.

mod budget;
pub mod docker;
mod eval;
mod functions;
mod lexer;
mod parser;
mod printf;
pub mod service;

pub use budget::Budget;
pub use functions::print;
pub use serde_json::{Map, Value};

/// A parsed template that can be rendered any number of times.
#[derive(Debug, Clone)]
pub struct Template {
    nodes: Vec<parser::Node>,
}

impl Template {
    /// Parses a template that may use `functions` in addition to Go's built-ins. This and [`Template::render`] are for
    /// clients. A daemon uses [`service`] or [`docker::expand`], which have a [`Budget`].
    pub fn parse(text: &str, functions: &[&str]) -> Result<Self, String> {
        Template::parse_within(text, functions, &Budget::for_client())
    }

    fn parse_within(text: &str, functions: &[&str], budget: &Budget) -> Result<Self, String> {
        let nodes = parser::parse(&lexer::lex(text, budget)?, functions, budget)?;
        Ok(Template { nodes })
    }

    /// Renders the template.
    pub fn render(&self, data: &Value, dialect: &dyn Dialect) -> Result<String, String> {
        eval::run(&self.nodes, data, dialect, &Budget::for_client())
    }
}

/// Parses and renders a template within a budget.
fn expand(
    text: &str,
    functions: &[&str],
    data: &Value,
    dialect: &dyn Dialect,
    budget: &Budget,
) -> Result<String, String> {
    let template = Template::parse_within(text, functions, budget)?;
    eval::run(&template.nodes, data, dialect, budget)
}

/// The result of a lookup in a template's data.
#[derive(Debug, Clone, PartialEq)]
pub struct Found {
    /// Null when it is absent.
    pub value: Value,
    /// The name that was looked up, if the value is absent.
    pub absent: Option<String>,
}

impl From<Value> for Found {
    fn from(value: Value) -> Self {
        Found {
            value,
            absent: None,
        }
    }
}

/// The behaviour that differs between uses of templates. A plain function such as [`docker::call`] implements it.
pub trait Dialect {
    /// Calls one of the functions that were passed to [`Template::parse`].
    fn call(&self, name: &str, arguments: &[Value]) -> Result<Value, String>;

    /// Returns the value to use for a field that the map does not have.
    fn missing(&self, _map: &Map<String, Value>, name: &str) -> Result<Found, String> {
        Err(format!("map has no entry for key {name:?}"))
    }

    /// Replaces the lookup of `name` in `found`, which is the value of the field `holder` if the template names one.
    fn special(
        &self,
        _found: &Found,
        _holder: Option<&str>,
        _name: &str,
    ) -> Option<Result<Found, String>> {
        None
    }

    /// Formats the output of an action. The field name is passed if the action is a single field.
    fn print(&self, found: &Found, _field: Option<&str>) -> Result<String, String> {
        Ok(print(&found.value))
    }
}

impl<F: Fn(&str, &[Value]) -> Result<Value, String>> Dialect for F {
    fn call(&self, name: &str, arguments: &[Value]) -> Result<Value, String> {
        self(name, arguments)
    }
}
