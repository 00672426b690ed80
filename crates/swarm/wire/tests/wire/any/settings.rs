//! Values of the settings in `model::service_settings!`.

use super::duration;
use model::ServiceSpec;
use model::service::HostWait;
use proptest::option::of;
use proptest::prelude::*;
use std::time::Duration;

/// The type of a setting.
trait Setting: Sized {
    fn values() -> BoxedStrategy<Self>;
}

impl Setting for bool {
    fn values() -> BoxedStrategy<Self> {
        any::<bool>().boxed()
    }
}

impl Setting for u64 {
    fn values() -> BoxedStrategy<Self> {
        prop_oneof![Just(0), any::<u64>()].boxed()
    }
}

impl Setting for Option<Duration> {
    fn values() -> BoxedStrategy<Self> {
        of(duration()).boxed()
    }
}

impl Setting for Option<HostWait> {
    fn values() -> BoxedStrategy<Self> {
        let wait = prop_oneof![Just(HostWait::Forever), duration().prop_map(HostWait::For)];
        of(wait).boxed()
    }
}

macro_rules! generator {
    ($($setting:ident = $name:literal, $role:ident;)+) => {
        /// Specs whose other fields have their defaults.
        pub fn only_settings() -> BoxedStrategy<ServiceSpec> {
            let mut specs = Just(ServiceSpec::default()).boxed();
            $(specs = (specs, Setting::values()).prop_map(|(spec, $setting)| ServiceSpec { $setting, ..spec }).boxed();)+
            specs
        }
    };
}
model::service_settings!(generator);
