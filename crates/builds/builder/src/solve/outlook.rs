//! Predicts cache hits before anything is built. A stage whose readers are all cached need not exist.

use dockerfile::{Input, Op, Step};

use crate::cache::Made;

/// A step as a node in the graph.
#[derive(Default)]
pub(super) struct Node {
    pub(super) parent: Option<usize>,
    /// The other steps that it reads.
    pub(super) sources: Vec<usize>,
    /// See [`Made::recipe`]. For an image, its state.
    pub(super) recipe: String,
    pub(super) is_image: bool,
    /// Whether the step bypasses all caches.
    pub(super) forced: bool,
}

pub(super) fn step_of(input: &Input) -> Option<usize> {
    match input {
        Input::Step(index) => Some(*index),
        _ => None,
    }
}

impl Node {
    /// Creates a node that has no recipe yet.
    pub(super) fn of(step: &Step) -> Self {
        Self {
            parent: step_of(&step.parent),
            sources: step.sources().into_iter().filter_map(step_of).collect(),
            forced: step.no_cache,
            is_image: matches!(step.op, Op::Image(_)),
            recipe: String::new(),
        }
    }
}

/// The prediction for a step.
pub(super) enum Prediction<T> {
    /// The step's state and its cache hit; no hit for an image.
    Known(String, Option<T>),
    /// No cache has the step. Results that were derived from it earlier are still valid.
    Absent,
    /// The step or one of its inputs is or was rebuilt. Results derived from it earlier must be validated by content.
    Renewed,
}

impl<T> Prediction<T> {
    pub(super) fn state(&self) -> Option<&str> {
        match self {
            Self::Known(state, _) => Some(state),
            _ => None,
        }
    }
}

/// `candidates` returns the steps for a recipe, best first.
pub(super) fn predict<T: AsRef<Made>>(
    nodes: &[Node],
    candidates: impl Fn(&str) -> Vec<T>,
) -> Vec<Prediction<T>> {
    let mut all: Vec<Prediction<T>> = Vec::with_capacity(nodes.len());
    for node in nodes {
        let mut inputs = node.parent.iter().chain(&node.sources);
        let outlook = if node.is_image {
            Prediction::Known(node.recipe.clone(), None)
        } else if node.forced || inputs.any(|input| matches!(all[*input], Prediction::Renewed)) {
            Prediction::Renewed
        } else if let Some(parent) = node.parent.map_or(Some(""), |parent| all[parent].state()) {
            let fits = |made: &Made| {
                let mut sources = node.sources.iter().zip(&made.sources);
                made.parent == parent
                    && sources
                        .all(|(source, then)| all[*source].state().is_none_or(|now| now == then))
            };
            let candidates = candidates(&node.recipe);
            let otherwise = if candidates.is_empty() {
                Prediction::Absent
            } else {
                Prediction::Renewed
            };
            let found = candidates
                .into_iter()
                .find(|candidate| fits(candidate.as_ref()));
            found.map_or(otherwise, |found| {
                Prediction::Known(found.as_ref().state(), Some(found))
            })
        } else {
            Prediction::Absent
        };
        all.push(outlook);
    }
    all
}

/// Returns for each step whether its files are needed to produce `target`.
pub(super) fn needed<T>(
    nodes: &[Node],
    predictions: &[Prediction<T>],
    target: Option<usize>,
) -> Vec<bool> {
    let mut needed: Vec<bool> = (0..nodes.len())
        .map(|index| Some(index) == target)
        .collect();
    for (index, node) in nodes.iter().enumerate().rev() {
        if needed[index] {
            let sources = if predictions[index].state().is_some() {
                &[][..]
            } else {
                &node.sources
            };
            for input in node.parent.iter().chain(sources) {
                needed[*input] = true;
            }
        }
    }
    needed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(recipe: &str, parent: &str, sources: &[String], created: i64) -> Made {
        Made {
            key: recipe.into(),
            recipe: recipe.into(),
            parent: parent.into(),
            sources: sources.into(),
            layer: images::Digest::of(b""),
            created,
        }
    }

    /// Returns which steps run, out of `fetch`, `compile` on top of it, and a `copy` from there into another stage.
    fn done(cache: &[&Made], forced: bool) -> Vec<String> {
        let node = |recipe: &str| Node {
            recipe: recipe.into(),
            ..Node::default()
        };
        let nodes = [
            Node {
                forced,
                ..node("fetch")
            },
            Node {
                parent: Some(0),
                ..node("compile")
            },
            Node {
                sources: vec![1],
                ..node("copy")
            },
        ];
        let predictions = predict(&nodes, |recipe| {
            cache
                .iter()
                .filter(|made| made.recipe == recipe)
                .map(|made| Box::new((*made).clone()))
                .collect()
        });
        let needed = needed(&nodes, &predictions, Some(2));
        (0..3)
            .filter(|at| needed[*at] && predictions[*at].state().is_none())
            .map(|at| nodes[at].recipe.clone())
            .collect()
    }

    #[test]
    fn a_stage_may_be_absent_but_not_newer_than_its_reader() {
        let fetch = made("fetch", "", &[], 1);
        let compile = made("compile", &fetch.state(), &[], 2);
        let copy = made("copy", "", &[compile.state()], 3);
        assert!(done(&[&fetch, &compile, &copy], false).is_empty());
        assert!(done(&[&copy], false).is_empty());
        assert_eq!(done(&[&fetch], false), ["compile", "copy"]);
        assert_eq!(
            done(&[&fetch, &compile, &copy], true),
            ["fetch", "compile", "copy"]
        );
        assert_eq!(
            done(&[&made("fetch", "", &[], 4), &compile, &copy], false),
            ["compile", "copy"]
        );
        assert_eq!(
            done(
                &[&fetch, &made("compile", &fetch.state(), &[], 4), &copy],
                false
            ),
            ["copy"]
        );
    }
}
