//! What templates may cost. A few hundred bytes can double a value or nest loops until no host has the memory or time.

use super::Found;
use super::printf::MAX_WIDTH;
use serde_json::Value;
use std::cell::Cell;

/// The bytes that a value or a map's key takes beside its text.
const VALUE_BYTES: usize = 48;

/// The limits of a group of templates, which are parsed and rendered one after another.
#[derive(Debug)]
pub struct Budget {
    /// Tokens that are parsed, and actions, operands and passes of loops that are evaluated.
    steps: Counter,
    /// Bytes of the values that are created or copied. They are never given back, so this limits work too.
    values: Counter,
    /// Bytes of the results.
    output: Counter,
    is_exceeded: Cell<bool>,
}

#[derive(Debug)]
struct Counter {
    used: Cell<usize>,
    limit: usize,
    unit: &'static str,
}

impl Budget {
    /// For the mount sources of a task, its hostname or its log tag. It is small, because managers expand the names of
    /// each task that they place. A name takes about 20 steps.
    pub fn for_names() -> Budget {
        Budget::new(20_000, 1 << 20, 256 << 10)
    }

    /// For the mount sources of a stored task, when a manager derives its claims. Applying the log depends on the result,
    /// and 0.3.0 had no limit, so this stops only what would harm the manager. Changing it changes what old entries do.
    pub fn for_claims() -> Budget {
        Budget::new(1_000_000, 64 << 20, 16 << 20)
    }

    /// For the other fields of a task. The kernel accepts about 2 MiB of variables.
    pub fn for_fields() -> Budget {
        Budget::new(200_000, 16 << 20, 2 << 20)
    }

    /// For the secrets and configs of a task. Each has at most 1000 KiB, and may include others.
    pub fn for_files() -> Budget {
        Budget::new(500_000, 64 << 20, 16 << 20)
    }

    /// For one object of `--format`, which costs only the user's own process.
    pub(super) fn for_client() -> Budget {
        Budget::new(usize::MAX, usize::MAX, 16 << 20)
    }

    fn new(steps: usize, values: usize, output: usize) -> Budget {
        let counter = |limit, unit| Counter {
            used: Cell::new(0),
            limit,
            unit,
        };
        Budget {
            steps: counter(steps, "steps"),
            values: counter(values, "bytes for values"),
            output: counter(output, "bytes for results"),
            is_exceeded: Cell::new(false),
        }
    }

    /// Whether a template failed because of a limit, and not because of a mistake.
    pub fn is_exceeded(&self) -> bool {
        self.is_exceeded.get()
    }

    pub(super) fn exceed<T>(&self, why: String) -> Result<T, String> {
        self.is_exceeded.set(true);
        Err(why)
    }

    fn has_room(&self, counter: &Counter, amount: usize) -> Result<(), String> {
        let Counter { used, limit, unit } = counter;
        if amount <= limit - used.get() {
            return Ok(());
        }
        self.exceed(format!(
            "the templates need more than {limit} {unit} in all: use fewer or simpler ones"
        ))
    }

    fn spend(&self, counter: &Counter, amount: usize) -> Result<(), String> {
        self.has_room(counter, amount)?;
        counter.used.set(counter.used.get() + amount);
        Ok(())
    }

    pub(super) fn steps(&self, count: usize) -> Result<(), String> {
        self.spend(&self.steps, count)
    }

    pub(super) fn bytes(&self, count: usize) -> Result<(), String> {
        self.spend(&self.values, count)
    }

    pub(super) fn output(&self, text: &str) -> Result<(), String> {
        self.spend(&self.output, text.len())
    }

    /// Pays for a value that was just created or copied.
    pub(super) fn value(&self, found: Found) -> Result<Found, String> {
        self.bytes(size(&found.value) + found.absent.as_ref().map_or(0, String::len))?;
        Ok(found)
    }

    /// Refuses a call whose result might not fit. Other functions return at most a few times their arguments.
    pub(super) fn admit_call(&self, function: &str, arguments: &[Found]) -> Result<(), String> {
        let values = Vec::from_iter(arguments.iter().map(|found| &found.value));
        let (count, each) = match (function, values.as_slice()) {
            ("printf", [_, rest @ ..]) => (rest.len(), MAX_WIDTH),
            ("join", [Value::Array(list), Value::String(between)]) => (list.len(), between.len()),
            ("join", [Value::String(between), rest @ ..]) => (rest.len(), between.len()),
            ("split", [Value::String(text), _]) => (text.len(), VALUE_BYTES),
            _ => return Ok(()),
        };
        self.has_room(&self.values, count.saturating_mul(each))
    }
}

fn size(value: &Value) -> usize {
    let entry = |(key, value): (&String, &Value)| VALUE_BYTES + key.len() + size(value);
    VALUE_BYTES
        + match value {
            Value::String(text) => text.len(),
            Value::Array(list) => list.iter().map(size).sum(),
            Value::Object(map) => map.iter().map(entry).sum(),
            _ => 0,
        }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::template::{Template, docker, service};
    use serde_json::json;

    fn data() -> Value {
        let labels = (0..20).map(|n| (format!("k{n}"), "v"));
        json!({"Labels": Value::from_iter(labels), "Empty": {"a": 1}, "Nil": null})
    }

    #[test]
    fn costly_templates_end_at_a_limit() {
        let wide = r#"{{$a := printf "%9999s" ""}}"#;
        let loops = |body: &str| "{{range $.Labels}}".repeat(8) + body + &"{{end}}".repeat(8);
        let many = |word: &str| format!(" {word}").repeat(2000);
        let name = "n".repeat(10_000);
        for (text, why) in [
            (
                wide.to_owned() + &"{{$a = print $a $a}}".repeat(20),
                "values",
            ),
            (wide.to_owned() + &"{{$b := $a}}".repeat(200), "values"),
            (format!("{wide}{{{{len{}}}}}", many("$a")), "values"),
            (format!("{{{{printf \"%9999s\"{}}}}}", many("1")), "values"),
            (format!("{wide}{{{{join (split $a \"\") $a}}}}"), "values"),
            (format!("{{{{``{}}}}}", " | json".repeat(40)), "values"),
            (
                format!("{{{{${name} := 1}}}}") + &loops(&format!("{{{{${name} = 1}}}}")),
                "values",
            ),
            (
                format!(
                    "{{{{$n := .Nil}}}}{}",
                    loops(&format!("{{{{$n = $n.{name}}}}}"))
                ),
                "values",
            ),
            (loops(""), "in all"),
            ("{{1}}".repeat(10_000), "steps"),
            (loops(&name), "results"),
            (format!("{{{{{}1", "(".repeat(5000)) + "}}", "deep"),
            ("{{if 1}}".repeat(1000), "deep"),
        ] {
            let budget = Budget::for_names();
            let error = docker::expand(&text, &data(), &budget).unwrap_err();
            assert!(error.contains(why), "{text:.80}: {error}");
            assert!(budget.is_exceeded(), "{text:.80}");
        }
    }

    #[test]
    fn a_result_that_cannot_fit_is_not_computed() {
        let text = |bytes| Found::from(Value::from(" ".repeat(bytes)));
        let list = Found::from(Value::from(vec![0; 2000]));
        for (function, arguments) in [
            ("printf", vec![text(1); 2000]),
            ("join", vec![text(1000); 2000]),
            ("join", vec![list, text(1000)]),
            ("split", vec![text(100_000), text(0)]),
        ] {
            let admitted = Budget::for_names().admit_call(function, &arguments);
            assert!(admitted.is_err(), "{function}");
        }
    }

    #[test]
    fn templates_share_their_budget_and_a_mistake_does_not_exceed_it() {
        let (budget, data) = (Budget::for_names(), data());
        assert!(service::expand_within("{{.Nope}}", &data, &budget).is_err());
        assert!(!budget.is_exceeded());
        let fits =
            |_: &u32| service::expand_within(r#"{{printf "%9999s" ""}}"#, &data, &budget).is_ok();
        assert_eq!((0..100).take_while(fits).count(), 26);
    }

    #[test]
    fn reading_one_field_does_not_pay_for_the_others() {
        let data = json!({"S": {"Name": "web", "Labels": {"big": "x".repeat(2 << 20), "a": "b"}}});
        let text = r#"{{.S.Name}}{{$.S.Labels.a}}{{index .S.Labels "a"}}{{index .S.Labels "no"}}"#;
        let expanded = service::expand(&text.repeat(100), &data);
        assert_eq!(expanded, Ok("webbb".repeat(100)));
    }

    #[test]
    fn the_deepest_template_fits_on_the_stack() {
        let text = "{{if 1}}".repeat(97) + "x" + &"{{end}}".repeat(97);
        assert_eq!(service::expand(&text, &Value::Null), Ok("x".into()));
    }

    #[test]
    fn a_client_formats_a_long_list() {
        let list = Value::from_iter((0..150_000).map(|n| json!({"N": n % 10})));
        let template = Template::parse("{{range .}}{{.N}}{{end}}", docker::FUNCTIONS).unwrap();
        assert_eq!(
            template.render(&list, &docker::call).unwrap().len(),
            150_000
        );
    }
}
