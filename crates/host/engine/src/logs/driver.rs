//! Log drivers. The supervisor writes the same file for all but `none`; they differ in what the daemon does with it.

use super::parts::Log;
use super::{Watched, attributes, check_marks, forward};
use crate::config::LogConfig;
use crate::container::Container;
use crate::engine::Engine;
use crate::record::ContainerRecord;
use model::Driver;
use model::validate::{LogSettings, log_settings};
use sandbox::spec::LogFile;
use std::io;
use std::sync::Arc;

impl LogConfig {
    /// The driver's name. The default is Docker's, because some clients can read no other driver's logs.
    pub fn name(&self) -> &str {
        match self.driver.as_str() {
            "" => "json-file",
            name => name,
        }
    }

    /// Applies a container's requested `driver` to this default. The default options apply only to the default driver.
    ///
    /// # Errors
    /// Returns a message if the driver or an option is invalid.
    pub fn with(&self, mut driver: Driver) -> Result<LogConfig, String> {
        if driver.name.is_empty() {
            driver.name = self.name().into();
        }
        let mut rotation = &LogConfig::default();
        if driver.name == self.name() {
            rotation = self;
            let mut options = self.options.clone();
            if driver
                .options
                .get("mode")
                .is_some_and(|mode| mode != "non-blocking")
            {
                options.remove("max-buffer-size");
            }
            options.append(&mut driver.options);
            driver.options = options;
        }
        let settings = log_settings(&driver).map_err(|invalid| invalid.to_string())?;
        if driver.name == "gelf" && settings.receiver.is_none() {
            return Err("gelf-address is a required parameter: set this log opt to udp://HOST:PORT or tcp://HOST:PORT".into());
        }
        check_marks(&driver.options)?;
        Ok(LogConfig {
            max_size: settings.max_size.unwrap_or(rotation.max_size),
            max_files: settings.max_files.unwrap_or(rotation.max_files),
            driver: driver.name,
            options: driver.options,
        })
    }

    /// The driver with its options.
    pub fn asked(&self) -> Driver {
        Driver {
            name: self.driver.clone(),
            options: self.options.clone(),
        }
    }

    /// The parsed options, which were validated when the container was created.
    pub(super) fn settings(&self) -> LogSettings {
        log_settings(&self.asked()).unwrap_or_default()
    }
}

/// The log file that the supervisor writes.
pub(crate) fn file(record: &ContainerRecord) -> Result<LogFile, String> {
    let log = &record.config.log;
    let (path, max_size) = match log.name() {
        "none" => ("/dev/null".into(), u64::MAX),
        _ => (record.log_path.clone(), log.max_size),
    };
    Ok(LogFile::JsonFile {
        path,
        max_size,
        max_files: log.max_files,
        attrs: attributes(record)?,
    })
}

impl Engine {
    /// Forwards and compresses a container's log, as configured, until it is removed. By default there is nothing to
    /// do.
    pub(crate) fn manage_log(&self, container: &Arc<Container>) {
        if let Err(error) = self.try_manage_log(container) {
            tracing::error!(container = container.id, %error, "the container's log will not be forwarded or compressed until the daemon restarts");
        }
    }

    fn try_manage_log(&self, container: &Arc<Container>) -> io::Result<()> {
        let record = container.record();
        let settings = record.config.log.settings();
        let open = || Log::open(&record.log_path, record.config.log.max_files).map(Arc::new);
        if let Some(receiver) = settings.receiver {
            forward::spawn(
                container,
                open()?,
                &self.0.logs.writes,
                receiver,
                settings.buffer,
                settings.timing,
            )?;
        }
        if settings.compress {
            self.keep_compressing(container, open()?)?;
        }
        Ok(())
    }

    fn keep_compressing(&self, container: &Container, log: Arc<Log>) -> io::Result<()> {
        let mut rotations = self.0.logs.rotations.subscribe(&log.directory)?;
        let (mut life, id) = (Watched::life(container), container.id.clone());
        let work = async move {
            loop {
                let log = Arc::clone(&log);
                if let Ok(Err(error)) =
                    isolation::plain::spawn_blocking(move || log.compress()).await
                {
                    tracing::warn!(container = id, %error, "a log file stays uncompressed until the next rotation");
                }
                rotations.next().await;
            }
        };
        isolation::plain::spawn(async move {
            tokio::select! {
                () = life.over() => {}
                () = work => {}
            }
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn driver(name: &str, options: &[(&str, &str)]) -> Driver {
        let options = options.iter().map(|(k, v)| (k.to_string(), v.to_string()));
        Driver {
            name: name.into(),
            options: options.collect(),
        }
    }

    #[test]
    fn default_options_apply_to_the_default_driver() {
        let default = driver("local", &[("max-size", "1k"), ("max-file", "2")]);
        let default = LogConfig::default().with(default).unwrap();
        let same = default.with(driver("", &[("max-file", "7")])).unwrap();
        assert_eq!(
            (same.name(), same.max_size, same.max_files),
            ("local", 1024, 7)
        );
        let other = default.with(driver("json-file", &[])).unwrap();
        assert_eq!(
            (other.options.len(), other.max_size),
            (0, LogConfig::default().max_size)
        );
        assert!(
            default
                .with(driver("", &[("syslog-facility", "mail")]))
                .is_err()
        );
    }
}
