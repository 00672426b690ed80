//! The list of problems, which most alerts read.

use metrics::{Labels, Page};
use model::problem::{Problem, Severity};

pub(super) fn write(page: &mut Page, all: Vec<Problem>) {
    let mut counts = page.gauges("starling_problems", "Problems by severity");
    for severity in [Severity::Error, Severity::Warning, Severity::Note] {
        let count = all.iter().filter(|it| it.severity == severity).count();
        counts.add(&Labels::of([("severity", severity.name())]), count);
    }
    let mut each = page.gauges("starling_problem", "1 for each problem, while it lasts");
    for it in problems::limited(all).problems {
        let host = it.hosts.first().filter(|_| !it.node.is_empty());
        let labels = [
            ("kind", it.kind.as_str()),
            ("subject", &it.subject),
            ("severity", it.severity.name()),
            ("node", host.map_or("", String::as_str)),
            ("node_id", &it.node),
            ("service", &it.service),
            ("stack", &it.stack),
            ("volume", &it.volume),
        ];
        each.add(
            &Labels::of(labels.into_iter().filter(|it| !it.1.is_empty())),
            1,
        );
    }
}
