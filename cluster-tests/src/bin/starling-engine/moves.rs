//! All cases of a volume's move under load, and the pause of a large one.

use anyhow::Result;
use clap::Args;
use cluster_tests::hosts::Story;
use cluster_tests::moves::{Database, Step, Victim};

const STEPS: [Step; 5] = [
    Step::Copying,
    Step::Stopping,
    Step::Finishing,
    Step::Switching,
    Step::Starting,
];
const VICTIMS: [Victim; 5] = [
    Victim::Source,
    Victim::Receiver,
    Victim::AllOfSource,
    Victim::AllOfReceiver,
    Victim::Leader,
];
/// Transactions per second of the matrix, which leave the CPU to the daemons.
const RATE: u32 = 100;

#[derive(Args)]
pub(crate) struct Matrix {
    /// Run only the kills whose names contain this, such as "Switching" or "Leader at"
    #[arg(long)]
    only: Option<String>,
}

#[derive(Args)]
pub(crate) struct Measure {
    /// pgbench's scale; each unit takes 15 MB
    #[arg(long, default_value_t = 60)]
    scale: u32,
    /// Transactions per second
    #[arg(long, default_value_t = 500)]
    rate: u32,
    /// How many moves to time
    #[arg(long, default_value_t = 4)]
    moves: u32,
}

pub(crate) fn matrix(options: &Matrix) -> Result<()> {
    let story = Story::begin("PostgreSQL moves");
    let database = story.step("a database on w1", || Database::start(1))?;
    let commits = database.under_load(RATE, |load| {
        if options.only.is_none() {
            story.step("a full disk at the first copy", || {
                load.full_disk_at_first_copy()
            })?;
            story.step("a full disk at the last copy", || {
                load.full_disk_at_last_copy()
            })?;
        }
        for (step, victim) in STEPS
            .into_iter()
            .flat_map(|step| VICTIMS.map(|victim| (step, victim)))
        {
            let name = format!("kill -9 of {victim:?} at {step:?}");
            if options.only.as_ref().is_none_or(|only| name.contains(only)) {
                let outcome = story.step(&name, || load.kill_at(step, victim))?;
                println!("            {outcome}");
            }
        }
        story.step("a move without a fault", || load.plain_move())?;
        load.verify()
    })?;
    database.cluster.take_down()?;
    story.end(&format!("all {commits} acknowledged commits are there"));
    Ok(())
}

pub(crate) fn measure(options: &Measure) -> Result<()> {
    let story = Story::begin("the pause of a move");
    let database = story.step("a database on w1", || Database::start(options.scale))?;
    let commits = database.under_load(options.rate, |load| {
        for _ in 0..options.moves {
            let name = format!("a move of {} MB", database.megabytes()?);
            let (said, pause) = story.step(&name, || load.plain_move())?;
            println!("            {said}\n            the clients saw no commit for {pause:.2?}");
        }
        load.verify()
    })?;
    database.cluster.take_down()?;
    story.end(&format!("all {commits} acknowledged commits are there"));
    Ok(())
}
