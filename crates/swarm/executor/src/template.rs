//! The context for Docker's template placeholders in a service's hostname, environment, mounts, secrets and configs.

use crate::NodeContext;
use model::assignment::AssignedTask;
use notation::template::{Budget, Value, service};

/// Expands the placeholders in a string.
///
/// # Errors
/// Fails if a placeholder is unknown or the template is malformed or exceeds the budget.
pub(crate) fn expand(text: &str, context: &Value, budget: &Budget) -> Result<String, String> {
    service::expand_within(text, context, budget)
        .map_err(|why| format!("invalid template in {:?}: {why}", service::quotable(text)))
}

/// The data available to a task's templates.
pub(crate) fn context(task: &AssignedTask, node: &NodeContext) -> Value {
    serde_json::json!({
        "Service": {
            "ID": task.service.as_str(),
            "Name": task.spec.one_off_of().unwrap_or(&task.service_name),
            "Labels": task.service_labels,
        },
        "Node": {
            "ID": node.id.as_str(),
            "Hostname": node.hostname,
            "Platform": {"Architecture": node.platform.architecture, "OS": node.platform.os},
        },
        "Task": {
            "ID": task.id.as_str(),
            "Name": crate::convert::task_name(task, node),
            "Slot": crate::convert::slot(task, node),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::tests::{node, task};

    #[test]
    fn placeholders_are_replaced() {
        let context = context(&task(|_| {}), &node());
        let cases = [
            ("plain", Ok("plain")),
            ("{{.Service.Name}}-{{ .Task.Slot }}", Ok("web-3")),
            ("{{.Node.Hostname}}.{{.Node.ID}}", Ok("box.node1")),
            ("{{.Node.Platform.Architecture}}", Ok("x86_64")),
            ("{{.Task.Name}}", Ok("web.3.task1")),
            ("{{index .Service.Labels \"tier\"}}", Ok("front")),
            ("{{.Service.Labels.tier}}", Ok("front")),
            ("{{.Service.Labels.none}}", Err(())),
            ("{{.Nope}}", Err(())),
            ("{{.Task.ID", Err(())),
        ];
        for (text, expected) in cases {
            let got = expand(text, &context, &Budget::for_fields());
            assert_eq!(got.as_deref().map_err(|_| ()), expected, "{text}: {got:?}");
        }
    }

    #[test]
    fn the_slot_of_a_global_service_is_its_node() {
        let mut task = task(|_| {});
        task.slot = 0;
        let context = context(&task, &node());
        let text = expand(
            "{{.Task.Slot}} {{.Task.Name}}",
            &context,
            &Budget::for_fields(),
        )
        .unwrap();
        assert_eq!(text, "node1 web.node1.task1");
    }

    #[test]
    fn a_stored_costly_template_rejects_its_task() {
        let doubling =
            r#"{{$a := printf "%9999s" ""}}"#.to_owned() + &"{{$a = print $a $a}}".repeat(20);
        let wide = r#"A={{printf "%9999s" ""}}"#.to_owned();
        for task in [
            task(|spec| spec.container.env = vec![format!("A={doubling}")]),
            task(|spec| spec.container.env = vec![wide; 250]),
            task(|spec| spec.container.hostname.clone_from(&doubling)),
        ] {
            let error = crate::container_config(&task, &node(), &Default::default()).unwrap_err();
            assert!(error.is_permanent());
            assert!(
                error.to_string().contains("the templates need more than"),
                "{error}"
            );
        }
    }
}
