//! The rows of the table, and the parts that measure them.

use anyhow::Result;

use super::lab::Lab;
use super::{containers, networks, swarm};

pub(super) struct Row {
    pub(super) label: &'static str,
    pub(super) in_readme: bool,
    pub(super) more_is_better: bool,
}

const fn row(label: &'static str) -> Row {
    Row {
        label,
        in_readme: false,
        more_is_better: false,
    }
}

impl Row {
    const fn in_readme(self) -> Row {
        Row {
            in_readme: true,
            ..self
        }
    }

    const fn more_is_better(self) -> Row {
        Row {
            more_is_better: true,
            ..self
        }
    }
}

pub(super) struct Part {
    pub(super) name: &'static str,
    /// Pushes one value for each row.
    pub(super) measure: fn(&Lab, &mut Vec<f64>) -> Result<()>,
    pub(super) rows: &'static [Row],
}

/// The parts of a run share a lab. `idle` needs a new one, and the last two leave it without some hosts.
pub(super) const PARTS: [Part; 10] = [
    Part {
        name: "idle",
        measure: swarm::idle,
        rows: &[
            row("Idle CPU, % of a core").in_readme(),
            row("Idle memory, MiB").in_readme(),
        ],
    },
    Part {
        name: "replicas",
        measure: swarm::replicas,
        rows: &[
            row("Start 100 replicas, s").in_readme(),
            row("Memory with them, MiB"),
        ],
    },
    Part {
        name: "run",
        measure: containers::runs,
        rows: &[
            row("`run --rm --network none`, ms").in_readme(),
            row("`run --rm`, ms"),
        ],
    },
    Part {
        name: "update",
        measure: networks::update,
        rows: &[
            row("Update with default settings, s").in_readme(),
            row("Failed requests, default settings").in_readme(),
            row("Update `stop-first`, s"),
            row("Failed requests, `stop-first`"),
            row("Update `start-first`, s"),
            row("Failed requests, `start-first`"),
        ],
    },
    Part {
        name: "overlay",
        measure: networks::overlay,
        rows: &[row("Overlay, Gbit/s").in_readme().more_is_better()],
    },
    Part {
        name: "encrypted",
        measure: networks::encrypted,
        rows: &[row("Encrypted overlay, Gbit/s").more_is_better()],
    },
    Part {
        name: "writes",
        measure: swarm::writes,
        rows: &[row("Service creations/s, 8 clients").more_is_better()],
    },
    Part {
        name: "builds",
        measure: containers::builds,
        rows: &[
            row("Build ten `RUN` steps, ms").in_readme(),
            row("Build them cached, ms"),
            row("`COPY` 5,000 files, one changed, ms"),
        ],
    },
    Part {
        name: "worker",
        measure: swarm::lose_worker,
        rows: &[row("Worker lost: task replaced, s").in_readme()],
    },
    Part {
        name: "leader",
        measure: swarm::lose_leader,
        rows: &[row("Leader lost: next write, s").in_readme()],
    },
];

pub(super) fn rows() -> Vec<&'static Row> {
    PARTS.iter().flat_map(|part| part.rows).collect()
}
