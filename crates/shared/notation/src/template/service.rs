//! Service templates, used in environment variables, hostnames, mounts, secrets and configs. A missing field is an
//! error, as in Docker (`missingkey=error`).

use super::parser::{Base, Node, Operand, Pipeline};
use super::{Budget, Template, Value};
use std::collections::BTreeSet;

const FUNCTIONS: &[&str] = &["join"];
const SECRET_OR_CONFIG_FUNCTIONS: &[&str] = &["join", "env", "secret", "config"];

/// The part of a string that an error may quote. The value of a variable or mount option can be a password.
pub fn quotable(text: &str) -> String {
    text.split_once('=')
        .map_or_else(|| text.to_owned(), |(name, _)| format!("{name}=…"))
}

/// Expands the template actions in a single name, such as a hostname.
pub fn expand(text: &str, dot: &Value) -> Result<String, String> {
    expand_within(text, dot, &Budget::for_names())
}

/// Expands the template actions in one of the strings that share `budget`.
pub fn expand_within(text: &str, dot: &Value, budget: &Budget) -> Result<String, String> {
    if !text.contains("{{") {
        return Ok(text.to_owned());
    }
    let call = |_: &str, arguments: &[Value]| join(arguments);
    super::expand(text, FUNCTIONS, dot, &call, budget)
}

/// Like [`expand`], for a secret or config. `look_up` receives `env`, `secret` or `config`, and the requested name.
pub fn expand_secret_or_config(
    text: &str,
    dot: &Value,
    budget: &Budget,
    look_up: impl Fn(&str, &str) -> Result<String, String>,
) -> Result<String, String> {
    let call = |function: &str, arguments: &[Value]| match arguments {
        _ if function == "join" => join(arguments),
        [Value::String(name)] => look_up(function, name).map(Value::from),
        _ => Err(format!("{function} requires exactly one name")),
    };
    super::expand(text, SECRET_OR_CONFIG_FUNCTIONS, dot, &call, budget)
}

/// Here the separator comes first, unlike in `--format`.
fn join(arguments: &[Value]) -> Result<Value, String> {
    let texts: Option<Vec<&str>> = arguments.iter().map(Value::as_str).collect();
    match texts.as_deref() {
        Some([separator, words @ ..]) => Ok(words.join(separator).into()),
        _ => Err("wrong number or type of args for join".to_owned()),
    }
}

/// Lists the fields that a template for [`expand`] uses, such as `.Task.Slot`. Fails if it is invalid for any data.
pub fn fields(text: &str) -> Result<Vec<String>, String> {
    fields_within(text, &Budget::for_fields())
}

/// Like [`fields`], for a caller that tells a mistake from an exceeded `budget`.
pub fn fields_within(text: &str, budget: &Budget) -> Result<Vec<String>, String> {
    let template = Template::parse_within(text, FUNCTIONS, budget)?;
    let mut survey = Survey {
        fields: Vec::new(),
        variables: Vec::new(),
        in_scope: BTreeSet::from([""]),
    };
    survey.nodes(&template.nodes, true)?;
    Ok(survey.fields)
}

/// Visits all branches. `top` is whether the dot still refers to the root of the data.
struct Survey<'a> {
    fields: Vec<String>,
    /// In the order of their declarations.
    variables: Vec<&'a str>,
    in_scope: BTreeSet<&'a str>,
}

impl<'a> Survey<'a> {
    fn nodes(&mut self, nodes: &'a [Node], top: bool) -> Result<(), String> {
        let outer = self.variables.len();
        for node in nodes {
            match node {
                Node::Text(_) => {}
                Node::Print(pipeline) => self.pipeline(pipeline, top)?,
                Node::If(head, yes, no)
                | Node::With(head, yes, no)
                | Node::Range(head, yes, no) => {
                    let before = self.variables.len();
                    self.pipeline(head, top)?;
                    self.nodes(yes, top && matches!(node, Node::If(..)))?;
                    self.nodes(no, top)?;
                    self.leave(before);
                }
            }
        }
        self.leave(outer);
        Ok(())
    }

    fn pipeline(&mut self, pipeline: &'a Pipeline, top: bool) -> Result<(), String> {
        for (at, command) in pipeline.commands.iter().enumerate() {
            if (at > 0 || command.len() > 1) && !matches!(command[0], Operand::Function(_)) {
                return Err("can't give argument to non-function".to_owned());
            }
            for operand in command {
                let Operand::Fields(base, names) = operand else {
                    continue;
                };
                let of_data = match base.as_ref() {
                    Base::Dot => top,
                    Base::Variable(name) => self.known(name).map(|()| name.is_empty())?,
                    Base::Group(inner) => self.pipeline(inner, top).map(|()| false)?,
                };
                if of_data {
                    self.fields.push(format!(".{}", names.join(".")));
                }
            }
        }
        for name in &pipeline.variables {
            match pipeline.declares {
                true if self.in_scope.insert(name) => self.variables.push(name),
                true => {}
                false => self.known(name)?,
            }
        }
        Ok(())
    }

    /// Ends the scope of all but the first `outer` variables.
    fn leave(&mut self, outer: usize) {
        for name in self.variables.drain(outer..) {
            self.in_scope.remove(name);
        }
    }

    fn known(&self, name: &str) -> Result<(), String> {
        match self.in_scope.contains(name) {
            true => Ok(()),
            false => Err(format!("undefined variable: ${name}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(text: &str) -> Result<String, String> {
        let labels = serde_json::json!({"tier": "front", "zone": "a"});
        let dot =
            serde_json::json!({"Service": {"Name": "web", "Labels": labels}, "Task": {"Slot": 3}});
        expand_secret_or_config(
            text,
            &dot,
            &Budget::for_files(),
            |function, name| match function {
                "env" => Ok(format!("<{name}>")),
                _ => Err(format!("secret target {name} not found")),
            },
        )
    }

    #[test]
    fn managers_nodes_and_clients_validate_consistently() {
        for (text, good) in [
            ("{{if nil}}a{{end}}", false),
            ("{{nil}}", false),
            ("{{'a'}}", false),
            ("{{$x}}", false),
            ("{{$x = 1}}", false),
            ("{{if 1}}{{$x := 1}}{{end}}{{$x}}", false),
            ("{{1 2}}", false),
            ("{{1 | 2}}", false),
            ("{{(1}}", false),
            ("{{if}}{{end}}", false),
            ("{{if not nil}}a{{end}}", true),
            ("{{if $x := 1.5}}{{$x}}{{end}}", true),
        ] {
            let format = Template::parse(text, super::super::docker::FUNCTIONS)
                .and_then(|template| template.render(&Value::Null, &super::super::docker::call));
            let judged = [
                fields(text).is_ok(),
                expand(text, &Value::Null).is_ok(),
                format.is_ok(),
            ];
            assert_eq!(judged, [good; 3], "{text}");
        }
    }

    #[test]
    fn templates_are_expanded_as_go_does() {
        for (text, expected) in [
            ("plain } }} {", "plain } }} {"),
            ("{{.Service.Name}}-{{ .Task.Slot }}", "web-3"),
            (r#"{{index .Service.Labels "tier"}}"#, "front"),
            (r#"{{index .Service.Labels "none"}}|"#, "|"),
            (r#"a {{- /* note */ -}}  b"#, "ab"),
            (r#"{{env "A"}}{{"B" | env}}{{env `C`}}"#, "<A><B><C>"),
            (
                r#"{{if eq .Service.Name "web"}}yes{{else}}no{{end}}"#,
                "yes",
            ),
            (
                r#"{{if not true}}1{{else if gt .Task.Slot 2}}2{{else}}3{{end}}"#,
                "2",
            ),
            (r#"{{with .Service}}{{.Name}}{{end}}"#, "web"),
            (r#"{{with ""}}x{{else}}none{{end}}"#, "none"),
            (
                "{{range $k, $v := .Service.Labels}}{{$k}}={{$v}};{{end}}",
                "tier=front;zone=a;",
            ),
            ("{{range .Service.Labels}}{{.}},{{end}}", "front,a,"),
            (r#"{{$n := .Service.Name}}{{$n}}{{$.Task.Slot}}"#, "web3"),
            (
                r#"{{printf "%s-%03d-%q-%v%%" "a" 7 "b" true}}"#,
                "a-007-\"b\"-true%",
            ),
            (r#"{{join "-" "a" "b"}}{{len "four"}}"#, "a-b4"),
            (
                r#"{{(index .Service.Labels "tier") | printf "%s!"}}"#,
                "front!",
            ),
            ("{{if 1}}{{$ = 2}}{{end}}{{$}}", "2"),
            (r#"{{or "" .Service.Name}}{{and "a" "b"}}"#, "webb"),
            ("{{\"a\\n\\\"\"}}", "a\n\""),
        ] {
            assert_eq!(expanded(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn errors_describe_the_problem() {
        for (text, why) in [
            ("{{.Nope}}", "Nope"),
            ("{{.Service.Labels.none}}", "no entry for key \"none\""),
            ("{{.Task.ID", "unclosed action"),
            ("{{if true}}", "without {{end}}"),
            ("{{end}}", "unexpected {{end}}"),
            ("{{nope 1}}", "function \"nope\" not defined"),
            ("{{$x}}", "undefined variable: $x"),
            (r#"{{secret "x"}}"#, "secret target x not found"),
            ("{{\"a}}", "unterminated"),
            ("{{index \"a\" 1}}", "index"),
        ] {
            let error = expanded(text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }

    #[test]
    fn values_are_not_repeated_in_errors() {
        let error = expanded(r#"{{range env "hunter2"}}{{end}}"#).unwrap_err();
        assert!(error.contains("range"), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}
