//! Shell completion. The shell calls this binary, which knows its commands and queries the daemon for names.

use clap::builder::PossibleValuesParser;
use clap::{Arg, Args, Command, ValueHint};
use clap_complete::CompleteEnv;
use clap_complete::engine::{ArgValueCandidates, CompletionCandidate};
use clap_complete::env::Shells;
use client::{Client, Environment, Error, Result};
use console::Console;
use console::FAILURE;
use console::program;
use console::registry;
use serde_json::Value;
use std::ffi::OsString;
use std::time::Duration;

/// The variable that the completion scripts set to the name of the shell.
const VARIABLE: &str = "STARLING_COMPLETE";
/// The longest time that a user should wait for names after pressing Tab.
const PATIENCE: Duration = Duration::from_secs(1);
const SHELLS: [&str; 3] = ["bash", "zsh", "fish"];

/// Flags of `completion`.
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Examples:\n  source <(starling completion bash)\n  starling completion fish > ~/.config/fish/completions/starling.fish"
)]
pub struct CompletionArgs {
    /// Shell to generate the completion script for
    #[arg(value_name = "SHELL", value_parser = PossibleValuesParser::new(SHELLS))]
    pub shell: String,
    /// Accepted for Docker compatibility and ignored
    #[arg(long, hide = true)]
    pub no_descriptions: bool,
}

/// Prints the completion script for the name that the binary was invoked as.
pub fn write(console: &mut Console, args: &CompletionArgs) -> Result<()> {
    console.write(&script(&args.shell, program::name())?)
}

fn script(shell: &str, name: &str) -> Result<Vec<u8>> {
    let shells = Shells::builtins();
    let writer = shells
        .completer(shell)
        .ok_or_else(|| Error::usage(format!("there is no completion for {shell}")))?;
    let mut script = Vec::new();
    writer.write_registration(VARIABLE, name, name, name, &mut script)?;
    if shell == "zsh" {
        // When autoloaded from `fpath`, the file is the function itself and runs for the first completion.
        let run = format!(
            "if [ \"$funcstack[1]\" = \"_{name}\" ]; then _clap_dynamic_completer_{name} \"$@\"; fi\n"
        );
        script.extend_from_slice(run.as_bytes());
    }
    Ok(script)
}

/// Handles a completion request from a shell, if this is one, and returns the exit code.
pub(crate) fn answer(args: &[OsString], all: impl Fn() -> Command) -> Option<i32> {
    std::env::var_os(VARIABLE)?;
    let typed = args.iter().skip_while(|word| *word != "--").skip(1);
    let typed: Vec<String> = typed
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    let host = host_of(&typed);
    let complete = CompleteEnv::with_factory(|| with_names(all(), "", host.as_deref()));
    let here = std::env::current_dir().ok();
    let complete = complete.var(VARIABLE);
    match complete.try_complete(args.to_vec(), here.as_deref()) {
        Ok(true) => Some(0),
        Ok(false) => None,
        // A shell does not display completion errors.
        Err(_) => Some(FAILURE),
    }
}

/// Returns the daemon named on the command line.
fn host_of(typed: &[String]) -> Option<String> {
    let mut words = typed.iter();
    while let Some(word) = words.next() {
        if word == "-H" || word == "--host" {
            return words.next().cloned();
        }
        if let Some(host) = word.strip_prefix("--host=") {
            return Some(host.to_owned());
        }
    }
    None
}

/// A source of names: the API path of a list, and the JSON pointer to the name in each item.
type Names = (&'static str, &'static str);
const SERVICES: Names = ("/services", "/Spec/Name");
const NODES: Names = ("/nodes", "/Description/Hostname");
const SECRETS: Names = ("/secrets", "/Spec/Name");
const CONFIGS: Names = ("/configs", "/Spec/Name");
const NETWORKS: Names = ("/networks", "/Name");
const VOLUMES: Names = ("/volumes", "/Name");
const IMAGES: Names = ("/images/json", "/RepoTags");
const CONTAINERS: Names = ("/containers/json?all=1", "/Names");
const HOSTS: Names = ("/routes", "/Host");
const ROUTES: Names = ("/routes", "/URL");
const ADDRESSES: Names = ("/addresses", "/Spec/Address");
const RECEIVERS: Names = ("/receivers", "/Name");

/// Returns the source of names for an argument, based on its value name in the help.
fn names_of(group: &str, value: &str) -> Option<Names> {
    match (group, value) {
        (_, "SERVICE" | "SERVICE|TASK") => Some(SERVICES),
        (_, "NODE" | "self|NODE") => Some(NODES),
        (_, "SECRET") | ("secret", "NAME") => Some(SECRETS),
        (_, "CONFIG") | ("config", "NAME") => Some(CONFIGS),
        (_, "NETWORK") => Some(NETWORKS),
        (_, "VOLUME") => Some(VOLUMES),
        (_, "IMAGE" | "SOURCE[:TAG]") => Some(IMAGES),
        (_, "CONTAINER") => Some(CONTAINERS),
        ("route", "HOST") => Some(HOSTS),
        ("service", "URL|NAME") => Some(ROUTES),
        ("address", "ADDRESS") => Some(ADDRESSES),
        ("address", "JOB") => Some(SERVICES),
        ("notify", "RECEIVER") => Some(RECEIVERS),
        ("provider" | "address", "PROVIDER") => Some(("/providers", "/Name")),
        _ => None,
    }
}

/// Adds name completion to each argument that names an object. `group` is the command's parent.
fn with_names(command: Command, group: &str, host: Option<&str>) -> Command {
    let name = command.get_name().to_owned();
    command
        .mut_args(|arg| with_candidates(arg, group, &name, host))
        .mut_subcommands(|one| with_names(one, &name, host))
}

fn with_candidates(arg: Arg, group: &str, command: &str, host: Option<&str>) -> Arg {
    let value = match arg.get_value_names() {
        Some([value]) => value.to_string(),
        _ => return arg,
    };
    // An object that is being created has no name to complete.
    let is_new = command == "create" && arg.is_positional() && value != "IMAGE";
    if let Some(names) = names_of(group, &value)
        && !is_new
    {
        let host = host.map(str::to_owned);
        return arg.add(ArgValueCandidates::new(move || {
            candidates(ask(names, host.as_deref()))
        }));
    }
    if value == "SERVER" {
        return arg.add(ArgValueCandidates::new(|| {
            let directory = Environment::from_process().config;
            candidates(directory.map(|it| registry::known(&it)))
        }));
    }
    let mut words = value.split(|c: char| !c.is_ascii_alphabetic());
    if arg.get_action().takes_values() && words.any(|word| word.eq_ignore_ascii_case("file")) {
        return arg.value_hint(ValueHint::AnyPath);
    }
    arg
}

fn candidates(names: Option<Vec<String>>) -> Vec<CompletionCandidate> {
    let names = names.unwrap_or_default().into_iter();
    names.map(CompletionCandidate::new).collect()
}

/// Fetches the names in a list, or returns `None` if the daemon does not respond quickly.
fn ask((path, name): Names, host: Option<&str>) -> Option<Vec<String>> {
    let environment = Environment::from_process();
    let choice = commands::context::Choice {
        flags: &Default::default(),
        host,
        environment: &environment,
        config: environment.config.as_deref(),
    };
    let host = choice.host().ok()?;
    let client = Client::new(host, environment.api_version);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .ok()?;
    let (path, query) = match path.split_once("?all=1") {
        Some((path, _)) => (path, &[("all", "1")][..]),
        None => (path, &[][..]),
    };
    let list: Value = runtime
        .block_on(async { tokio::time::timeout(PATIENCE, client.get(path, query)).await })
        .ok()?
        .ok()?;
    Some(names_in(&list, name))
}

fn names_in(list: &Value, name: &str) -> Vec<String> {
    let items = list.get("Volumes").unwrap_or(list).as_array();
    let found = items
        .into_iter()
        .flatten()
        .filter_map(|it| it.pointer(name));
    let mut names: Vec<String> = found
        .flat_map(|found| match found {
            Value::Array(several) => several.clone(),
            one => vec![one.clone()],
        })
        .filter_map(|name| Some(name.as_str()?.trim_start_matches('/').to_owned()))
        .collect();
    names.sort();
    names.dedup();
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn scripts_ask_the_program_by_its_name() {
        for shell in SHELLS {
            let script = String::from_utf8(script(shell, "docker").unwrap()).unwrap();
            assert!(script.contains("STARLING_COMPLETE"), "{script}");
            assert!(
                script.contains("docker --") || script.contains("docker\" --"),
                "{script}"
            );
            assert!(!script.contains("starling "), "{script}");
        }
    }

    #[test]
    fn names_are_found_in_each_list() {
        let service = json!([{"Spec": {"Name": "web"}}, {"Spec": {"Name": "db"}}]);
        assert_eq!(names_in(&service, SERVICES.1), ["db", "web"]);
        let volumes = json!({"Volumes": [{"Name": "data"}]});
        assert_eq!(names_in(&volumes, VOLUMES.1), ["data"]);
        let containers = json!([{"Names": ["/web.1.x"]}]);
        assert_eq!(names_in(&containers, CONTAINERS.1), ["web.1.x"]);
        assert!(names_in(&json!({"message": "no"}), NODES.1).is_empty());
    }

    #[test]
    fn a_shell_gets_commands_and_flags() {
        let complete = |words: &[&str]| {
            let mut all = with_names(crate::command(), "", Some("/nowhere"));
            let words: Vec<OsString> = words.iter().map(Into::into).collect();
            let last = words.len() - 1;
            let found = clap_complete::engine::complete(&mut all, words, last, None).unwrap();
            let values = found.iter().map(|one| one.get_value().to_string_lossy());
            values.map(String::from).collect::<Vec<String>>()
        };
        assert_eq!(complete(&["starling", "serv"]), ["service"]);
        assert!(complete(&["starling", "service", "update", "--ima"]).contains(&"--image".into()));
        let modes = complete(&["starling", "node", "update", "--role", ""]);
        assert_eq!(modes, ["worker", "manager"]);
        assert_eq!(
            host_of(&["x".into(), "-H".into(), "/s".into()]).unwrap(),
            "/s"
        );
    }
}
