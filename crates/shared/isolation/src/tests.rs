//! Each case runs in a process of its own, which has the hook.

use super::*;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Output};
use tokio::sync::Semaphore;
use tokio::task::yield_now;

/// The variable that names the case of a child process.
const CASE: &str = "STARLING_PANIC_CASE";
const SIGABRT: i32 = 6;
static ONE_THREAD: Semaphore = Semaphore::const_new(1);

fn fail() {
    panic!("a bug with hunter2");
}

async fn fail_later() {
    yield_now().await;
    fail();
}

async fn is_caught(work: impl Future) {
    assert!(catch_async(work).await.is_err());
}

async fn run(case: &str) {
    match case {
        "function" => assert_eq!(catch(fail), Err(Panicked)),
        "future" => is_caught(fail_later()).await,
        "nested" => is_caught(async { catch(fail).map_err(|_| fail()) }).await,
        "task" => is_caught(run_to_completion(fail_later())).await,
        "blocking" => {
            is_caught(run_limited(&ONE_THREAD, fail)).await;
            assert_eq!(run_limited(&ONE_THREAD, || "result").await, "result");
            assert_eq!(ONE_THREAD.available_permits(), 1);
        }
        "joined" => {
            let error = catch(|| spawn_blocking(fail)).unwrap().await.unwrap_err();
            assert!(error.is_panic() && !error.to_string().contains("hunter2"));
        }
        "reader" => {
            let lock = std::sync::RwLock::new(());
            assert!(catch(|| lock.read().map(|_held| fail()).is_ok()).is_err());
            drop(write_lock(&lock));
        }
        "unlocked" => {
            let lock = Mutex::new(());
            is_caught(async {
                drop(lock.lock().await);
                fail();
            })
            .await;
        }
        "plain task" => drop(plain::spawn(fail_later()).await),
        "nothing to inherit" => drop(spawn(fail_later()).await),
        "not inherited" => drop(catch(|| plain::spawn(fail_later())).unwrap().await),
        "thread not inherited" => drop(catch(|| plain::spawn_blocking(fail)).unwrap().await),
        "afterwards" => {
            is_caught(fail_later()).await;
            fail();
        }
        "beside" => {
            let waiting = catch_async(std::future::pending::<()>());
            let _ = tokio::join!(waiting, fail_later());
        }
        "poisoned" => {
            let lock = std::sync::Mutex::new(());
            assert!(catch(|| lock.lock().map(|_held| fail()).is_ok()).is_err());
            let _ = catch(|| drop(crate::lock(&lock)));
        }
        "locked" => {
            let lock = Mutex::new(());
            is_caught(async {
                let _held = lock.lock().await;
                run_to_completion(fail_later()).await;
            })
            .await;
        }
        _ => std::process::exit(2),
    }
}

/// Runs `test` again for each case. Returns nothing in those processes.
async fn children<'a>(test: &str, cases: &[&'a str]) -> Vec<(&'a str, Output)> {
    if let Ok(case) = std::env::var(CASE) {
        abort_by_default();
        run(&case).await;
        return Vec::new();
    }
    let child = |case: &&'a str| {
        let mut command = Command::new("sh");
        command.args(["-c", r#"ulimit -c 0; exec "$@""#, "sh"]);
        command.arg(std::env::current_exe().unwrap());
        command.args([test, "--nocapture"]).env(CASE, case);
        let output = command.env("RUST_BACKTRACE", "0").output().unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(log.contains("a bug with hunter2"), "{case}: {log}");
        (*case, output)
    };
    cases.iter().map(child).collect()
}

#[tokio::test]
async fn an_isolated_panic_ends_only_its_work() {
    let cases = [
        "function", "future", "nested", "task", "blocking", "joined", "reader", "unlocked",
    ];
    for (case, output) in children("an_isolated_panic_ends_only_its_work", &cases).await {
        assert!(output.status.success(), "{case}: {output:?}");
    }
}

#[tokio::test]
async fn every_other_panic_aborts() {
    let cases = [
        "plain task",
        "nothing to inherit",
        "not inherited",
        "thread not inherited",
        "afterwards",
        "beside",
        "poisoned",
        "locked",
    ];
    for (case, output) in children("every_other_panic_aborts", &cases).await {
        assert_eq!(output.status.signal(), Some(SIGABRT), "{case}: {output:?}");
    }
}
