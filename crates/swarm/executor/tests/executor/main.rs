//! Runs tasks as real containers on the engine's test hosts. These tests also need root and busybox.

mod pulls;
mod secrets;
mod stack_volumes;
mod stopping;
#[allow(dead_code, reason = "the engine's own tests use the rest")]
#[path = "../../../../host/engine/tests/engine/support.rs"]
mod support;
mod tasks;

use executor::Tasks;
use std::cell::OnceCell;

const SUPERVISOR: &str = env!("CARGO_BIN_EXE_executor-supervisor");

/// An engine and its tasks.
struct Host {
    tasks: OnceCell<Tasks>,
    engine_host: support::Host,
}

impl Host {
    async fn new() -> Host {
        Host {
            tasks: OnceCell::new(),
            engine_host: support::Host::new().await,
        }
    }

    fn tasks(&self) -> &Tasks {
        self.tasks.get_or_init(|| Tasks::new(self.engine().clone()))
    }

    fn close(&mut self) {
        self.tasks.take();
        self.engine_host.close();
    }

    async fn open(&mut self) {
        self.engine_host.open().await;
    }
}

impl std::ops::Deref for Host {
    type Target = support::Host;

    fn deref(&self) -> &support::Host {
        &self.engine_host
    }
}
