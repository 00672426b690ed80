//! Scenarios on a small cluster whose agents obey immediately and whose clock the test advances.

mod budget;
mod calendar;
mod canary;
mod claims;
mod dependencies;
mod drain;
mod enforcer;
mod global;
mod hosts;
mod invariants;
mod jobs;
mod nodes;
mod order;
mod overlaps;
mod paused;
mod planned;
mod random;
mod reaper;
mod reason;
mod reboots;
mod replicated;
mod restart;
mod rollback;
mod schedule;
mod specs;
mod stop_delay;
mod successors;
mod trial;
mod update;
mod wake;
mod world;

use crate::tests::world::{Behaviour, SECOND, World, config, force, restart};
