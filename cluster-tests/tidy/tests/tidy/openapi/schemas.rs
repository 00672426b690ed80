//! JSON schemas of the structs that `api-types` declares with `go_json!`.
//!
//! A module is Starling's own if its comment has one of [`MARKS`], and so is a field of another module, or one with the
//! key `Starling`. A string has fixed values if its comment starts with a list of them, or links to an enum of
//! `notation::reason`.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{between, documented, files, quoted, read};

const MARKS: &[&str] = &["Starling extension", "Starling's addition", "Docker lacks"];

#[derive(Clone)]
struct Field {
    key: String,
    rust_type: String,
    doc: String,
    omits_empty: bool,
}

#[derive(Clone)]
struct Struct {
    module: String,
    doc: String,
    is_own: bool,
    fields: Vec<Field>,
}

/// The declared structs by `module.Name`, and the schemas of those that were referred to.
#[derive(Default)]
pub(super) struct Schemas {
    modules: BTreeMap<String, String>,
    structs: BTreeMap<String, Struct>,
    used: Map<String, Value>,
}

fn is_marked(doc: &str) -> bool {
    MARKS.iter().any(|mark| doc.contains(mark))
}

impl Field {
    /// Reads `name: Type = "Key" omitempty,`.
    fn parse(doc: String, line: &str) -> Option<Field> {
        Some(Field {
            key: quoted(line, '"').next()?.into(),
            rust_type: between(line, ": ", " = ")?.into(),
            doc,
            omits_empty: line.contains("\" omitempty"),
        })
    }
}

impl Schemas {
    pub(super) fn read() -> Schemas {
        let mut schemas = Schemas::default();
        for (path, source) in files("crates/shared/api-types/src") {
            let module = path.trim_end_matches(".rs");
            let is_own = source
                .lines()
                .any(|it| it.starts_with("//!") && is_marked(it));
            for block in source.split("go_json! {\n").skip(1) {
                let block = block.split_once("\n}").map_or(block, |it| it.0);
                let mut lines = documented(block).into_iter();
                while let Some((doc, line)) = lines.next() {
                    let unread = |line| -> ! {
                        panic!("{path}: cannot read `{line}`: write one field on a line")
                    };
                    let name = between(line, "pub struct ", " {").unwrap_or_else(|| unread(line));
                    let mut fields = Vec::new();
                    if !line.ends_with('}') {
                        for (doc, line) in lines.by_ref().take_while(|it| it.1 != "}") {
                            fields.push(Field::parse(doc, line).unwrap_or_else(|| unread(line)));
                        }
                    }
                    let found = Struct {
                        module: module.into(),
                        is_own: is_own || is_marked(&doc),
                        doc,
                        fields,
                    };
                    schemas.structs.insert(format!("{module}.{name}"), found);
                }
            }
            schemas.modules.insert(module.into(), source);
        }
        schemas
    }

    /// The struct that `path` means in `module`.
    fn resolve(&self, module: &str, path: &str) -> Option<String> {
        let path = path.trim_start_matches("crate::").replace("::", ".");
        let imports = self.modules[module]
            .split("use crate::")
            .skip(1)
            .filter_map(|import| {
                let (from, names) = import.split_once(';')?.0.split_once("::")?;
                let mut names = names.split(|it: char| !it.is_alphanumeric());
                names.any(|it| it == path).then_some(from)
            });
        let candidates = [module].into_iter().chain(imports).chain(["lib"]);
        let mut names = candidates
            .map(|it| format!("{it}.{path}"))
            .chain([path.clone()]);
        names.find(|it| self.structs.contains_key(it))
    }

    /// The fields that Starling adds to one of Docker's structs, and those that contain such fields.
    fn additions(&self, of: &Struct) -> Vec<Field> {
        let is_added = |field: &&Field| {
            let inner = field
                .rust_type
                .trim_end_matches('>')
                .rsplit(['<', ' '])
                .next();
            let inner = inner.and_then(|it| self.resolve(&of.module, it));
            field.key == "Starling"
                || is_marked(&field.doc)
                || inner.is_some_and(|it| !self.additions(&self.structs[&it]).is_empty())
        };
        of.fields.iter().filter(is_added).cloned().collect()
    }

    /// The schema of a type as it is written in `module`.
    pub(super) fn of(&mut self, module: &str, rust_type: &str) -> Value {
        let generic = rust_type
            .strip_suffix('>')
            .and_then(|it| it.split_once('<'));
        match generic.unwrap_or((rust_type.trim_start_matches("crate::"), "")) {
            ("Option" | "Change", inner) => self.of(module, inner),
            ("Vec", inner) => json!({"type": "array", "items": self.of(module, inner)}),
            ("BTreeMap", inner) => {
                let values = self.of(module, inner.trim_start_matches("String, "));
                json!({"type": "object", "additionalProperties": values})
            }
            ("StringMap", _) => self.of(module, "BTreeMap<String, String>"),
            ("String" | "Hidden", _) => json!({"type": "string"}),
            ("Timestamp", _) => json!({"type": "string", "format": "date-time"}),
            ("bool", _) => json!({"type": "boolean"}),
            ("i32" | "i64", _) => {
                json!({"type": "integer", "format": rust_type.replace('i', "int")})
            }
            ("u8" | "u16" | "u32" | "u64", _) => {
                json!({"type": "integer", "format": rust_type.replace('u', "uint"), "minimum": 0})
            }
            ("f32" | "f64", _) => json!({"type": "number"}),
            ("serde_json::Value", _) => json!({}),
            (path, _) => {
                let name = self.resolve(module, path);
                let name = name.unwrap_or_else(|| {
                    panic!("{module}: the type {rust_type} has no schema: add it to Schemas::of")
                });
                self.refer(&name)
            }
        }
    }

    fn refer(&mut self, name: &str) -> Value {
        let shown = name.trim_start_matches("lib.");
        if !self.used.contains_key(shown) {
            let found = self.structs[name].clone();
            let mut schema = json!({"type": "object", "description": plain(&found.doc)});
            let additions = self.additions(&found);
            // Docker's struct is shown whole only where it is the body of one of Starling's routes.
            let is_whole = found.is_own || additions.is_empty() || shown == "ErrorResponse";
            if !is_whole {
                schema["x-docker"] = true.into();
            }
            for field in if is_whole { found.fields } else { additions } {
                schema["properties"][&field.key] = self.property(&found.module, &field);
            }
            self.used.insert(shown.into(), schema);
        }
        json!({"$ref": format!("#/components/schemas/{shown}")})
    }

    fn property(&mut self, module: &str, field: &Field) -> Value {
        let mut schema = with_values(self.of(module, &field.rust_type), &field.doc);
        let is = |wrapper| field.rust_type.starts_with(wrapper);
        if is("Change<") || (is("Option<") && !field.omits_empty) {
            schema = json!({"anyOf": [schema, {"type": "null"}]});
        }
        if !field.doc.is_empty() {
            schema["description"] = plain(&field.doc).into();
        }
        if field.omits_empty {
            schema["x-omitempty"] = true.into();
        }
        schema
    }

    /// The schemas that the routes use, and those of Docker's structs with additions.
    pub(super) fn finish(mut self) -> Map<String, Value> {
        let structs = self.structs.clone();
        for (name, found) in &structs {
            if !found.is_own && !self.additions(found).is_empty() {
                self.refer(name);
            }
        }
        for (name, found) in &structs {
            let is_used = self.used.contains_key(name);
            assert!(
                is_used || !found.is_own,
                "no route names {name}: add it to its handler's comment"
            );
        }
        self.used
    }
}

/// Adds the values that the comment of a string names.
pub(super) fn with_values(mut schema: Value, doc: &str) -> Value {
    if let Some(name) = between(doc, "[`notation::reason::", "`]") {
        let source = read("crates/shared/notation/src/reason.rs");
        let variants =
            between(&source, &format!("pub enum {name} {{"), "\n    }").expect("a named enum");
        let variants = documented(variants).into_iter().map(|(doc, line)| {
            let name = quoted(line, '"').next().expect("a variant's name");
            match doc.is_empty() {
                true => json!({"const": name}),
                false => json!({"const": name, "description": plain(&doc)}),
            }
        });
        schema["oneOf"] = variants.collect();
    } else if schema["type"] == "string" && doc.starts_with('`') {
        let mut separators = doc.split('`').skip(2).step_by(2).enumerate();
        if let Some((index, " or " | ", or ")) = separators.find(|it| it.1 != ", ") {
            schema["enum"] = quoted(doc, '`').take(index + 2).collect();
        }
    }
    schema
}

/// A doc comment without what only readers of the Rust code need.
fn plain(doc: &str) -> String {
    let doc = doc.split_once(" Read [`").map_or(doc, |it| it.0);
    doc.replace("[`", "`").replace("`]", "`")
}
