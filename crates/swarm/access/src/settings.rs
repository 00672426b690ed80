//! The settings of a service, by the roles in `model::service_settings!`.

use crate::{Verdict, only_if};
use model::ServiceSpec;
use model::actor::UserRole;

macro_rules! check_roles {
    ($($setting:ident = $name:literal, $role:ident;)+) => {
        /// Refuses the settings that are for admins. A field with neither a row in the table nor a rule does not compile.
        pub(crate) fn check(spec: &ServiceSpec) -> Verdict {
            let ServiceSpec {
                // `service` checks these.
                name: _, labels: _, task: _, endpoint: _, depends_on: _, registry_auth: _, routes: _, labels_of: _,
                // These decide only how many tasks run, and when.
                mode: _, schedule: _, update: _, rollback: _, stopped: _, stop_delay: _,
                $($setting,)+
            } = spec;
            let unset = ServiceSpec::default();
            $(check_role($name, UserRole::$role, *$setting != unset.$setting)?;)+
            Ok(())
        }
    };
}
model::service_settings!(check_roles);

fn check_role(name: &str, needed: UserRole, is_set: bool) -> Verdict {
    only_if(!is_set || needed == UserRole::Deployer, name)
}

#[cfg(test)]
mod tests {
    use super::{UserRole, check_role};

    #[test]
    fn a_setting_for_admins_is_refused_only_if_it_is_set() {
        assert_eq!(check_role("Starling.A", UserRole::Deployer, true), Ok(()));
        assert_eq!(check_role("Starling.A", UserRole::Admin, false), Ok(()));
        let refusal = check_role("Starling.A", UserRole::Admin, true).unwrap_err();
        assert!(
            refusal.starts_with("Starling.A is not allowed"),
            "{refusal}"
        );
    }
}
