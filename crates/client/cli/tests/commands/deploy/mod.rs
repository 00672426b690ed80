//! `compose` and `stack` against a fake daemon that keeps what they create.

mod compose;
mod fake;
mod stack;

use std::fs;
use std::sync::{Arc, Mutex, MutexGuard};

use tempfile::TempDir;

use super::daemon::{Daemon, start};
use fake::Fake;

const NOTHING: [&str; 0] = [];

/// The files of the project `shop`, and its daemon.
struct Shop {
    directory: TempDir,
    daemon: Daemon,
    fake: Arc<Mutex<Fake>>,
}

impl Shop {
    fn new(file: &str) -> Shop {
        let directory = TempDir::new().unwrap();
        let fake = Arc::new(Mutex::new(Fake::default()));
        let shared = fake.clone();
        let name = directory.path().file_name().unwrap().to_str().unwrap();
        let daemon = start(name, move |request| shared.lock().unwrap().answer(request));
        let shop = Shop {
            directory,
            daemon,
            fake,
        };
        shop.define(file);
        shop
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn define(&self, file: &str) {
        self.write("shop/compose.yaml", file);
    }

    fn fake(&self) -> MutexGuard<'_, Fake> {
        self.fake.lock().unwrap()
    }

    /// Runs a command line in which `@` stands for the directory, checks its exit code and that its output contains
    /// `text`, and returns the changes that it made.
    #[track_caller]
    fn run(&self, line: &str, code: i32, text: &str) -> Vec<String> {
        let directory = self.directory.path().to_str().unwrap();
        let words = Vec::from_iter(line.split(' ').map(|it| it.replace('@', directory)));
        let words = Vec::from_iter(words.iter().map(String::as_str));
        let cmd = super::run(&self.daemon, &words);
        let output = format!("{}{}", cmd.out, cmd.err);
        assert_eq!(cmd.code, code, "{line}: {output}");
        assert!(output.contains(text), "{line}: {output}");
        std::mem::take(&mut self.fake().changes)
    }

    /// Sends one request at a time, so that independent containers are handled in a fixed order.
    #[track_caller]
    fn compose(&self, args: &str, code: i32, text: &str) -> Vec<String> {
        let line = format!("compose --parallel 1 -f @/shop/compose.yaml {args}");
        self.run(&line, code, text)
    }

    #[track_caller]
    fn deploy(&self, args: &str, code: i32, text: &str) -> Vec<String> {
        let line = format!("stack deploy --resolve-image never -c @/shop/compose.yaml {args}");
        self.run(&line, code, text)
    }
}
