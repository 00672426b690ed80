//! The history of a stack: rows, deploys, moves, failovers, restores and undos, with kills at each step of a restore.
//!
//! For any time, a restore must give the last saved rows of the history that was in force then. The test keeps its own
//! account of that. `STARLING_FIRST_SEED` and `STARLING_SEEDS` choose the seeds.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::eventually;
use cluster_tests::random::Random;
use test_support::DEADLINE;

use super::shop::{Shop, VOLUMES, now, numbers};

const STEPS: u32 = 14;
const VICTIMS: [&str; 4] = ["nobody", "client", "leader", "host"];
const PHASES: [&str; 3] = ["copying", "stopping", "switching"];

#[derive(Clone, Debug, Default)]
struct State {
    /// The rows that a backup certainly has. The schedule may have saved more.
    saved: Vec<u32>,
    live: Vec<u32>,
}

/// Checks which rows a restore to this time would give, and returns them. `None` if a backup came between the two writes of a row.
fn planned(shop: &Shop, (at, state): &(String, State)) -> Result<Option<Vec<u32>>> {
    let plan = shop.sh(&format!("starling stack restore --at {at} --dry-run shop"))?;
    let mut all = Vec::new();
    for volume in VOLUMES {
        let (_, id) = plan
            .split_once(&format!("{volume} gets the files of backup:"))
            .with_context(|| plan.clone())?;
        let rows = numbers(&shop.sh(&format!(
            "starling volume backup cat {volume} rows --id {} 2>/dev/null",
            &id[..8]
        ))?)?;
        ensure!(
            rows.starts_with(&state.saved) && state.live.starts_with(&rows),
            "{volume} would get {rows:?} for {state:?}:\n{plan}"
        );
        all.push(rows);
    }
    let is_together = all[0].len().abs_diff(all[1].len()) <= 1;
    ensure!(
        is_together || plan.contains("not taken together"),
        "{all:?}:\n{plan}"
    );
    Ok(all.pop().filter(|it| *it == all[0]))
}

/// Runs `stack restore`, and kills the client, the leader or the volumes' host in one of its phases. Returns whether it has succeeded.
fn restore(shop: &Shop, (victim, phase): (&str, usize), how: &[&str]) -> Result<bool> {
    let number = shop.restore().ok().and_then(|it| it["Number"].as_u64());
    let (leader, primary) = (shop.client()?, shop.host("current")?);
    let binary = leader.binary()?.display().to_string();
    let client = leader.follow(
        "restore",
        &[&[&*binary, "stack", "restore", "shop"], how].concat(),
    )?;
    let reached = shop.await_restore("the phase is reached", |it| {
        it["Number"].as_u64() > number
            && PHASES[..phase]
                .iter()
                .all(|earlier| it["Phase"] != *earlier)
    });
    let reached = reached.with_context(|| client.output())?;
    println!("{how:?}: {victim} is killed in {}", reached["Phase"]);
    let is_over = |it: &serde_json::Value| it["Phase"] == "succeeded" || it["Phase"] == "failed";
    match victim {
        "client" => drop(client.signal(nix::sys::signal::Signal::SIGKILL)),
        "leader" => leader.kill_daemon().and_then(|()| leader.start())?,
        // An undo needs the host that has the former data.
        "host" if how == ["--undo"] || is_over(&reached) => {
            primary.crash().and_then(|()| primary.start())?
        }
        "host" => primary.crash()?,
        _ => {}
    }
    let end = shop.await_restore("it ends", is_over)?;
    if !primary.is_up() {
        primary.start()?;
    }
    shop.cluster.wait_all_ready()?;
    Ok(end["Phase"] == "succeeded")
}

fn try_seed(seed: u64) -> Result<()> {
    let (shop, mut random) = (Shop::start()?, Random::new(seed));
    let (mut state, mut past, mut replaced) = (State::default(), Vec::new(), None::<State>);
    for step in 0..STEPS {
        let action = match step {
            0 => "save",
            _ => random.pick(&[
                "write", "save", "save", "deploy", "move", "failover", "restore", "restore",
                "undo", "undo",
            ]),
        };
        println!("seed {seed}, step {step}: {action} in {state:?}");
        let fault = (*random.pick(&VICTIMS), random.below(3) as usize);
        match action {
            "write" | "save" => {
                shop.write(step)?;
                state.live.push(step);
                if action == "save" {
                    shop.back_up()?;
                    state.saved.clone_from(&state.live);
                }
            }
            "deploy" => drop(shop.deploy()?),
            "move" => {
                shop.await_protection()?;
                shop.sh(&format!(
                    "starling volume move shop_rows {}",
                    shop.host("standby")?.name()
                ))?;
            }
            "failover" => {
                shop.await_protection()?;
                let primary = shop.host("current")?;
                primary.crash()?;
                shop.rows("shop")?;
                primary.start()?;
                shop.cluster.wait_all_ready()?;
            }
            "restore" => {
                shop.await_protection()?;
                let then = random.pick(&past);
                if let Some(rows) = planned(&shop, then)?
                    && restore(&shop, fault, &["--at", &then.0])?
                {
                    let (saved, live) = (rows.clone(), rows);
                    replaced = Some(std::mem::replace(&mut state, State { saved, live }));
                }
            }
            _ => {
                let is_possible = || shop.sh("starling stack restore --undo --dry-run shop");
                if let Some(former) = replaced
                    .as_mut()
                    .filter(|_| eventually("an undo", DEADLINE / 10, is_possible).is_ok())
                {
                    shop.await_protection()?;
                    ensure!(restore(&shop, fault, &["--undo"])?);
                    std::mem::swap(former, &mut state);
                }
            }
        }
        let rows = shop.rows("shop")?;
        ensure!(rows == state.live, "{rows:?} instead of {state:?}");
        past.push((now()?, state.clone()));
    }
    past.iter()
        .try_for_each(|it| planned(&shop, it).map(drop))?;
    shop.cluster.take_down()
}

#[test]
#[ignore = "scripts/slow stack-history"]
fn any_time_gets_the_history_that_was_in_force() -> Result<()> {
    let [first, count] =
        ["STARLING_FIRST_SEED", "STARLING_SEEDS"].map(|it| std::env::var(it).ok()?.parse().ok());
    let (first, count): (u64, u64) = (first.unwrap_or(0), count.unwrap_or(1));
    (first..first + count)
        .try_for_each(|seed| try_seed(seed).with_context(|| format!("seed {seed}")))
}

#[test]
#[ignore = "scripts/slow stack-history"]
fn a_restore_ends_whole_whoever_is_killed_in_whichever_phase() -> Result<()> {
    let shop = Shop::start()?;
    shop.write(1)?;
    shop.back_up()?;
    let at = now()?;
    for victim in &VICTIMS[1..] {
        for (phase, name) in PHASES.iter().enumerate() {
            shop.write(2)?;
            shop.await_protection()?;
            ensure!(restore(&shop, (victim, phase), &["--at", &at])?);
            ensure!(shop.rows("shop")? == [1], "{victim} in {name}");
        }
    }
    shop.cluster.take_down()
}
