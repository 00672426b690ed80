//! Go's text/template: fields, pipelines, `if`, `range`, `with`, variables, comments and Go's functions. Errors repeat no
//! value, since a template may be filled with secrets.

pub mod docker;
mod eval;
mod functions;
mod lexer;
mod parser;
mod printf;
pub mod service;

pub use functions::print;
pub use serde_json::{Map, Value};

/// A template, ready to be used any number of times.
#[derive(Debug, Clone)]
pub struct Template {
    nodes: Vec<parser::Node>,
}

impl Template {
    /// Reads a template that may use `functions` beside Go's own.
    pub fn parse(text: &str, functions: &[&str]) -> Result<Self, String> {
        let nodes = parser::parse(&lexer::lex(text)?, functions)?;
        Ok(Template { nodes })
    }

    /// Fills it in.
    pub fn render(&self, data: &Value, dialect: &dyn Dialect) -> Result<String, String> {
        eval::run(&self.nodes, data, dialect)
    }
}

/// A value that a template asked for.
#[derive(Debug, Clone, PartialEq)]
pub struct Found {
    /// Null when it is absent.
    pub value: Value,
    /// When it is not there at all, the name that was looked for.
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

/// What differs between the places where templates are used. A function alone, such as [`docker::call`], is one too.
pub trait Dialect {
    /// Calls one of the functions that were named to [`Template::parse`].
    fn call(&self, name: &str, arguments: &[Value]) -> Result<Value, String>;

    /// What stands for a field that the map does not have.
    fn missing(&self, _map: &Map<String, Value>, name: &str) -> Result<Found, String> {
        Err(format!("map has no entry for key {name:?}"))
    }

    /// What an action prints; with the name of the field when it is nothing but one.
    fn print(&self, found: &Found, _field: Option<&str>) -> Result<String, String> {
        Ok(print(&found.value))
    }
}

impl<F: Fn(&str, &[Value]) -> Result<Value, String>> Dialect for F {
    fn call(&self, name: &str, arguments: &[Value]) -> Result<Value, String> {
        self(name, arguments)
    }
}
