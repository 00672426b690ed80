//! The table of figures.

use std::time::Duration;

/// One line each: what, how much, what is aimed at, and how it is measured.
#[derive(Default)]
pub(crate) struct Figures(Vec<[String; 4]>);

impl Figures {
    /// Adds a row and prints it immediately, because the table is only printed at the end.
    pub(crate) fn add(&mut self, what: &str, figure: String, aim: &str, command: &str) {
        println!("    {what}: {figure}");
        let line = [what, &figure, aim, command];
        self.0.push(line.map(str::to_owned));
    }

    pub(crate) fn print(&self) {
        let width = |column: usize| {
            let cells = self.0.iter().map(|line| line[column].chars().count());
            cells.max().unwrap_or(0)
        };
        let [what, figure, aim] = [0, 1, 2].map(width);
        println!();
        for [a, b, c, command] in &self.0 {
            println!("{a:what$}  {b:figure$}  {c:aim$}  {command}");
        }
    }
}

/// The median and the 99th percentile.
pub(crate) fn median_and_p99(mut times: Vec<Duration>) -> (Duration, Duration) {
    times.sort();
    let part = |percent: usize| times[(times.len() - 1) * percent / 100];
    (part(50), part(99))
}

/// The median.
pub(crate) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
