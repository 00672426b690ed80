//! Writes a project back as a single file.

use std::collections::BTreeMap;
use std::convert::Infallible;

use crate::interpolate::{self, Variable};
use crate::schema::{Always, Field, Plain, write_entries, write_key};
use crate::yaml::{self, Node, Value};
use crate::{Error, Project, Service};

/// A Compose file. Loading it yields the project that it was created from.
#[derive(Clone, Debug)]
pub struct Document(pub(crate) Node);

impl Document {
    /// Creates a document from a tree whose dollar signs are all literal.
    pub(crate) fn literal(mut root: Node) -> Self {
        let Ok(()) = root.walk::<Infallible>(&[], &mut |path, node| {
            match (path, &mut node.value) {
                (_, Value::Bare(text) | Value::Text(text)) => *text = text.replace('$', "$$"),
                // As Docker prints it.
                (["services", _, "networks", _], Value::Map(keys)) if keys.is_empty() => {
                    node.value = Value::Null
                }
                _ => {}
            }
            Ok(())
        });
        Self(root)
    }

    /// Creates a document from arbitrary JSON.
    pub fn from_json(data: &serde_json::Value) -> Self {
        Self(data.write().into())
    }

    /// The document as YAML.
    pub fn to_yaml(&self) -> String {
        yaml::print(&self.0.value)
    }

    /// The document as JSON.
    pub fn to_json(&self) -> serde_json::Value {
        self.0.value.to_json()
    }

    /// The variables that the document references.
    pub fn variables(mut self) -> Result<BTreeMap<String, Variable>, Error> {
        let mut all = BTreeMap::<String, Variable>::new();
        self.0.walk(&[], &mut |path, node| {
            let found = interpolate::variables(node.text().unwrap_or(""));
            for found in found.map_err(|why| node.error(&path.join("."), why))? {
                let known = all
                    .entry(found.name.clone())
                    .or_insert_with(|| found.clone());
                known.required |= found.required;
                if known.default_value.is_empty() {
                    known.default_value = found.default_value;
                }
                if known.presence_value.is_empty() {
                    known.presence_value = found.presence_value;
                }
            }
            Ok::<_, Error>(())
        })?;
        Ok(all)
    }
}

impl Project {
    /// The project as a document, without the disabled services.
    pub fn document(&self) -> Document {
        let mut entries = Vec::new();
        write_key(&mut entries, "name", &self.name, Plain);
        write_key(&mut entries, "services", &self.services, Always);
        write_key(&mut entries, "networks", &self.networks, Plain);
        write_key(&mut entries, "volumes", &self.volumes, Plain);
        write_key(&mut entries, "secrets", &self.secrets, Plain);
        write_key(&mut entries, "configs", &self.configs, Plain);
        write_key(&mut entries, "models", &self.models, Plain);
        entries.extend(write_entries(&self.extensions));
        Document::literal(Value::Map(entries).into())
    }
}

impl Service {
    /// The keys that the service sets, in their long forms.
    pub fn to_json(&self) -> serde_json::Value {
        self.write().to_json()
    }
}
