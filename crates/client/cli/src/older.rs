//! The commands that another one has replaced. They keep working, but the help does not list them.

/// A command that another one has replaced.
pub struct OlderCommand {
    /// Its words after `starling`.
    pub name: &'static str,
    /// What to type instead.
    pub instead: &'static str,
    /// What only the older one does, if anything.
    pub difference: &'static str,
}

const fn older(
    name: &'static str,
    instead: &'static str,
    difference: &'static str,
) -> OlderCommand {
    OlderCommand {
        name,
        instead,
        difference,
    }
}

/// All of them. The manual lists them from here.
pub const OLDER_COMMANDS: [OlderCommand; 12] = [
    older(
        "swarm backup",
        "backup create",
        "It writes a file that is encrypted with age; with `--stale`, also without a quorum.",
    ),
    older("swarm backup inspect", "backup verify", ""),
    older(
        "swarm backup schedule set",
        "backup set",
        "It saves only the state, by interval, for keys of age.",
    ),
    older("swarm backup schedule show", "backup show", ""),
    older("swarm backup schedule run", "backup create", ""),
    older(
        "swarm backup schedule rm",
        "backup rm",
        "Volumes are still saved.",
    ),
    older(
        "volume backup target set",
        "backup set",
        "It does not begin to save the state.",
    ),
    older("volume backup target show", "backup show", ""),
    older("volume backup target rm", "backup rm", ""),
    older(
        "volume backup check",
        "volume backup verify --read-data",
        "Without `--read-data`, it checks only the structure.",
    ),
    older("volume backup repair", "volume backup verify --repair", ""),
    older(
        "volume failover",
        "volume use VOLUME HOST:standby",
        "It can choose the standby itself. With `--force`, it also replaces a primary that is up, as when its disk hangs.",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Command;

    /// The commands below `command` that do something themselves, and whether the help lists each.
    fn commands(command: &Command, name: &str, is_listed: bool) -> Vec<(String, bool)> {
        let mut found = Vec::new();
        if !command.is_subcommand_required_set() {
            found.push((name.to_owned(), is_listed));
        }
        for inner in command.get_subcommands() {
            let name = format!("{name} {}", inner.get_name());
            found.extend(commands(inner, &name, is_listed && !inner.is_hide_set()));
        }
        found
    }

    #[test]
    fn exactly_these_commands_are_hidden_and_their_successors_are_not() {
        let root = crate::command();
        let group = |name| commands(root.find_subcommand(name).unwrap(), name, true);
        let all = ["swarm", "volume", "backup"].map(group).concat();
        let hidden = all.iter().filter(|(_, is_listed)| !is_listed);
        let mut hidden = Vec::from_iter(hidden.map(|(name, _)| name.as_str()));
        let mut older = Vec::from_iter(OLDER_COMMANDS.iter().map(|it| it.name));
        hidden.sort_unstable();
        older.sort_unstable();
        assert_eq!(hidden, older);
        for OlderCommand { instead, .. } in OLDER_COMMANDS {
            let is_it =
                |(name, is_listed): &(String, bool)| *is_listed && instead.starts_with(name);
            assert!(all.iter().any(is_it), "{instead}");
        }
    }
}
