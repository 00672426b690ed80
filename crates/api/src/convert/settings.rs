//! The settings in `model::service_settings!`, to and from the `Starling` object of a spec.

use super::additions::pick;
use super::{duration, nanos};
use crate::ApiError;
use api_types::starling::{Change, StarlingServiceSpec, WAIT_FOREVER};
use model::service::{HostWait, ServiceSpec};
use std::time::Duration;

/// The type of a setting, which is a `J` in JSON.
trait Setting<J>: Sized {
    /// Reads what a client sent. `field` names it in errors.
    fn read(sent: J, field: &str) -> Result<Self, ApiError>;
    /// The value in responses; `None` if it is not set.
    fn shown(&self) -> Option<J>;
}

impl Setting<bool> for bool {
    fn read(sent: bool, _: &str) -> Result<Self, ApiError> {
        Ok(sent)
    }
    fn shown(&self) -> Option<bool> {
        self.then_some(true)
    }
}

impl Setting<u64> for u64 {
    fn read(sent: u64, _: &str) -> Result<Self, ApiError> {
        Ok(sent)
    }
    fn shown(&self) -> Option<u64> {
        (*self > 0).then_some(*self)
    }
}

impl Setting<i64> for Option<Duration> {
    fn read(sent: i64, field: &str) -> Result<Self, ApiError> {
        duration(sent, field).map(Some)
    }
    fn shown(&self) -> Option<i64> {
        self.map(nanos)
    }
}

impl Setting<i64> for Option<HostWait> {
    fn read(sent: i64, field: &str) -> Result<Self, ApiError> {
        match sent {
            0 => Ok(None),
            WAIT_FOREVER => Ok(Some(HostWait::Forever)),
            _ => duration(sent, field).map(|limit| Some(HostWait::For(limit))),
        }
    }
    fn shown(&self) -> Option<i64> {
        self.map(|wait| match wait {
            HostWait::For(limit) => nanos(limit),
            HostWait::Forever => WAIT_FOREVER,
        })
    }
}

macro_rules! conversions {
    ($($setting:ident = $name:literal, $role:ident;)+) => {
        /// Applies the settings of `sent` to `spec`. Omitted ones come from `current`.
        pub(super) fn settle(
            spec: &mut ServiceSpec,
            sent: &StarlingServiceSpec,
            current: &ServiceSpec,
        ) -> Result<(), ApiError> {
            $(spec.$setting = pick(sent.$setting.clone(), &current.$setting, |sent| Setting::read(sent, $name))?;)+
            Ok(())
        }

        /// An object that has only the settings of `spec`.
        pub(super) fn of_spec(spec: &ServiceSpec) -> StarlingServiceSpec {
            StarlingServiceSpec {
                $($setting: Change::shown(spec.$setting.shown()),)+
                ..StarlingServiceSpec::default()
            }
        }
    };
}
model::service_settings!(conversions);
