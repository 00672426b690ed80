//! The checks that need only the text, and therefore also cover stages that are not built.

use std::collections::BTreeSet;

use crate::Dockerfile;
use crate::checks::{Checks, Rule};
use crate::syntax::{Body, Header, Instruction};

fn is_lower(word: &str) -> bool {
    !word.contains(char::is_uppercase)
}

fn is_upper(word: &str) -> bool {
    !word.contains(char::is_lowercase)
}

pub(super) fn check(file: &Dockerfile, checks: &Checks) {
    let count = |test: fn(&str) -> bool| {
        file.instructions
            .iter()
            .filter(|at| test(at.keyword()))
            .count()
    };
    let (fits, case): (fn(&str) -> bool, _) = if count(is_lower) > count(is_upper) {
        (is_lower, "lowercase")
    } else {
        (is_upper, "uppercase")
    };
    let mut names = BTreeSet::new();
    for at in &file.instructions {
        let keyword = at.keyword();
        if !fits(keyword) {
            checks.warn(
                Rule::ConsistentInstructionCasing,
                at,
                format!(
                    "Command '{keyword}' should match the case of the command majority ({case})"
                ),
            );
        }
        if at.empty_continuation {
            checks.warn(Rule::NoEmptyContinuation, at, "Empty continuation line");
        }
        match &at.body {
            Body::Maintainer(_) => checks.warn(
                Rule::MaintainerDeprecated,
                at,
                "Maintainer instruction is deprecated in favor of using label",
            ),
            Body::Arg(args) => description(
                checks,
                at,
                &args
                    .iter()
                    .map(|(name, _)| name.as_str())
                    .collect::<Vec<_>>(),
            ),
            Body::From(Header {
                alias: Some((word, name)),
                ..
            }) => {
                if (is_lower(keyword) && !is_lower(word)) || (is_upper(keyword) && !is_upper(word))
                {
                    checks.warn(
                        Rule::FromAsCasing,
                        at,
                        format!("'{word}' and '{keyword}' keywords' casing do not match"),
                    );
                }
                if !is_lower(name) {
                    checks.warn(
                        Rule::StageNameCasing,
                        at,
                        format!("Stage name '{name}' should be lowercase"),
                    );
                }
                let name = name.to_lowercase();
                if name == "scratch" || name == "context" {
                    checks.warn(
                        Rule::ReservedStageName,
                        at,
                        format!(
                            "Stage name should not use the same name as reserved stage {name:?}"
                        ),
                    );
                }
                description(checks, at, &[&name]);
                if let Some(name) = names.replace(name) {
                    checks.warn(
                        Rule::DuplicateStageName,
                        at,
                        format!("Duplicate stage name {name:?}, stage names should be unique"),
                    );
                }
            }
            _ => {}
        }
    }
}

fn description(checks: &Checks, at: &Instruction, names: &[&str]) {
    if at
        .comment
        .split_whitespace()
        .next()
        .is_some_and(|word| !names.contains(&word))
    {
        let name = if let [name] = names {
            name
        } else {
            "<arg_key>"
        };
        checks.warn(
            Rule::InvalidDefinitionDescription,
            at,
            format!(
                "Comment for {} should follow the format: `# {name} <description>`",
                at.keyword().to_uppercase()
            ),
        );
    }
}
