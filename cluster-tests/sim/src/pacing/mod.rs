//! Simulations of the dispatcher's pacing with thousands of agents, which the main one with its six hosts never reaches.
//! `agent::search` and `leader::pacing` are real; the managers, the network and the load are fake.

mod bursts;
mod elections;
