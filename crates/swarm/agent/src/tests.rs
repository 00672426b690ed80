//! Tests the agent against a fake dispatcher over loopback, with an in-memory executor and journal.

mod dispatcher;
mod examining;
mod fakes;
mod journal;
mod logs;
mod routing;
mod session;
mod tasks;
