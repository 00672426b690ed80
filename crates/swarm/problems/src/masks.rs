//! Hides a service's own values in a text that leaves the swarm. A problem may quote a probe, a job or a restore test.

use crate::Kind;
use model::problem::Problem;
use model::{Service, TaskSpec};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::Store;

const MASK: &str = "***";
/// The fewest bytes of a value that is hidden. Shorter ones are flags and counts, which any text has.
const MIN_BYTES: usize = 4;
/// The largest secret that is searched for. Keys and files of variables are smaller.
const MAX_SECRET_BYTES: usize = 16 << 10;
/// What the name of an option contains if its value is a credential.
const CREDENTIALS: [&str; 6] = ["pass", "pwd", "secret", "token", "key", "auth"];

/// The passwords of the URLs in `text`, and the values of its options for credentials.
fn credentials(text: &str) -> Vec<&str> {
    let words = text.split(|it: char| it.is_whitespace() || "\"',;&?".contains(it));
    let (mut all, mut is_value) = (Vec::new(), false);
    let is_credential = |name: &str| {
        CREDENTIALS
            .iter()
            .any(|it| name.to_lowercase().contains(it))
    };
    for word in words.filter(|it| !matches!(*it, "" | ":" | "=")) {
        all.extend(is_value.then_some(word));
        let login = word.rsplit_once('@').map(|it| it.0);
        let login = login.map(|it| it.split_once("://").map_or(it, |it| it.1));
        all.extend(login.and_then(|it| it.split_once(':')).map(|it| it.1));
        let option = word.split_once('=').filter(|it| is_credential(it.0));
        all.extend(option.map(|it| it.1));
        // As the clients of MySQL and Redis take them.
        all.extend(word.strip_prefix("-p"));
        is_value = matches!(word, "-a" | "-p")
            || (is_credential(word) && option.is_none_or(|it| it.1.is_empty()));
    }
    all
}

/// The variables and secrets of a task, and the credentials in those and in its commands.
fn values(view: &Store, spec: &TaskSpec, all: &mut BTreeSet<String>) {
    let container = &spec.container;
    let variables = container.env.iter().filter_map(|it| it.split_once('='));
    let files = container.secrets.iter().filter(|it| !it.file.is_archive());
    let ids = (files.map(|it| &it.id)).chain(container.secret_env.iter().map(|it| &it.id));
    let secrets = ids.filter_map(|id| {
        let data = &view.secret_or_config(id)?.spec.data.0;
        std::str::from_utf8(data)
            .ok()
            .filter(|it| it.len() <= MAX_SECRET_BYTES)
    });
    for line in variables.map(|it| it.1).chain(secrets).flat_map(str::lines) {
        let assigned = line
            .split_once('=')
            .map(|it| it.1.trim_matches(['"', '\'']));
        let parts = credentials(line)
            .into_iter()
            .chain(assigned)
            .chain([line.trim()]);
        all.extend(parts.map(String::from));
    }
    let probe = container.healthcheck.iter().flat_map(|it| &it.test);
    let mut words = Vec::from_iter(
        container
            .command
            .iter()
            .chain(&container.args)
            .chain(probe)
            .cloned(),
    );
    words.extend(container.mounts.iter().map(|it| it.option("o").to_owned()));
    all.extend(credentials(&words.join(" ")).into_iter().map(String::from));
}

/// The services whose output a problem may quote.
fn quoted<'a>(view: &'a Store, problem: &Problem) -> Vec<&'a Arc<Service>> {
    let mut names = vec![problem.service.as_str()];
    names.extend(view.claim(&problem.volume).map(|it| it.service.as_str()));
    if Kind::of(problem) == Some(Kind::AddressJob) {
        let addresses = view
            .cluster()
            .into_iter()
            .flat_map(|it| &it.routing.addresses);
        names.extend(addresses.map(|it| it.spec.on_move.as_str()));
    }
    let mut all = Vec::from_iter(names.into_iter().filter_map(|it| view.service_by_name(it)));
    if problem.service.is_empty() && !problem.stack.is_empty() {
        all.extend(view.services_in(&problem.stack));
    }
    all
}

/// Replaces each of `values` in `text`, and the beginning of one where a quote was cut off.
fn hide<'a>(text: &str, values: impl Iterator<Item = &'a str>) -> String {
    let mut is_hidden = vec![false; text.len()];
    for value in values {
        let Some(head) = value
            .get(..value.ceil_char_boundary(MIN_BYTES))
            .filter(|it| it.len() >= MIN_BYTES)
        else {
            continue;
        };
        for (at, _) in text.match_indices(head) {
            let pairs = text[at..].chars().zip(value.chars());
            let same = pairs.take_while(|(ours, its)| ours == its);
            let end = at + same.map(|it| it.0.len_utf8()).sum::<usize>();
            let rest = &text[end..];
            if end - at == value.len() || rest.is_empty() || rest.starts_with([')', ';', '…']) {
                is_hidden[at..end].fill(true);
            }
        }
    }
    let mut shown = String::new();
    for (at, letter) in text.char_indices() {
        if !is_hidden[at] {
            shown.push(letter);
        } else if at == 0 || !is_hidden[at - 1] {
            shown += MASK;
        }
    }
    shown
}

/// The problem's text without the values that its services have, or had in a revision that is still known.
pub fn masked(view: &Store, problem: &Problem) -> String {
    let services = quoted(view, problem);
    let mut specs = Vec::new();
    for service in &services {
        let earlier = service.history.iter().map(|it| &it.spec);
        specs.extend(service.specs_in_use().chain(earlier).map(|it| &it.task));
        specs.extend(view.tasks_of_service(&service.id).map(|it| &it.spec));
    }
    // A return has removed the services that its revision had added.
    let returned = view.stack(&problem.stack).and_then(|it| it.returned());
    specs.extend(
        returned
            .iter()
            .flat_map(|it| &it.services)
            .map(|it| &it.spec.task),
    );
    let (mut all, mut seen) = (BTreeSet::new(), BTreeSet::new());
    for spec in specs.into_iter().filter(|it| seen.insert(Arc::as_ptr(it))) {
        values(view, spec, &mut all);
    }
    // A database is often named like its stack, and the message must still say what it is about.
    all.retain(|value| {
        let mut names = services
            .iter()
            .map(|it| &it.spec.name)
            .chain([&problem.subject]);
        !names.any(|name| name.contains(value.as_str()))
    });
    hide(&problem.text, all.iter().map(String::as_str))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{apply, swarm};
    use model::Change;
    use model::secret_or_config::{
        SecretEnv, SecretOrConfigData, SecretOrConfigKind, SecretOrConfigSpec,
    };

    #[test]
    fn variables_secrets_and_the_passwords_of_commands_are_hidden_also_when_cut_off() {
        let (mut store, mut spec) = (swarm(), crate::labels::tests::service("shop_db", 1, ""));
        let container = &mut Arc::make_mut(&mut spec.task).container;
        let env = [
            "DB=shop",
            "N=1",
            "KEY=sk_live_ä123",
            "URL=postgres://app:hunter2@db/x",
        ];
        container.env = env.map(String::from).into();
        container.args = vec![
            "--requirepass".into(),
            "swordfish".into(),
            "--verbose".into(),
        ];
        container.secret_env = vec![SecretEnv {
            id: "x".into(),
            name: "token".into(),
            variable: "TOKEN".into(),
        }];
        let secret = SecretOrConfigSpec {
            name: "token".into(),
            labels: Default::default(),
            data: SecretOrConfigData(b"first line\nPW=\"of a file\"\n".to_vec().into()),
            driver: None,
            templating: None,
        };
        let changes = vec![
            Change::CreateSecretOrConfig(Box::new(model::SecretOrConfig {
                id: "x".into(),
                kind: SecretOrConfigKind::Secret,
                meta: Default::default(),
                spec: secret.into(),
            })),
            Change::CreateService {
                id: "s".into(),
                spec: spec.into(),
            },
        ];
        apply(&mut store, changes);
        for (line, expected) in [
            ("1 bad key sk_live_ä123!", "1 bad key ***!"),
            ("bad key sk_live_", "bad key ***"),
            ("no postgres://app:hunter2@db/x", "no ***"),
            ("postgres refuses hunter2", "postgres refuses ***"),
            ("AUTH swordfish --verbose", "AUTH *** --verbose"),
            ("first line, of a file", "***, ***"),
        ] {
            let text = |line: &str| format!("service shop_db has failed ({line})");
            let problem = Problem {
                service: "shop_db".into(),
                ..Kind::ServiceReplicas.warning("shop_db", text(line), "")
            };
            assert_eq!(masked(&store, &problem), text(expected));
        }
    }
}
