//! The notation in which the settings of a scope are declared, and how their values are read.

use std::str::FromStr;
use std::time::Duration;

/// Generates a struct with the values in effect, the list of its settings, and `read`, which fills
/// the one from the other. Each field names the function that reads its checked value.
macro_rules! registry {
    (
        $(#[$doc:meta])*
        $config:ident in $scope:path {
            $($(#[$field_doc:meta])* $field:ident: $type:ty = $read:expr, $key:expr;)*
        }
        without effect {
            $($knob:expr;)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $config {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        pub(super) const KEYS: &[$crate::config::ConfigKey] =
            &[$($key,)* $($knob.without_effect(),)*];

        impl $config {
            fn read(
                own: &$crate::config::Overrides<'_>,
                cluster: &$crate::config::Overrides<'_>,
            ) -> $config {
                $config {
                    $($field: $read(&$scope.in_effect(&const { $key }, own, cluster).0),)*
                }
            }
        }

        impl Default for $config {
            fn default() -> $config {
                $config::read(&Default::default(), &Default::default())
            }
        }
    };
}
pub(super) use registry;

pub(super) fn flag(value: &str) -> bool {
    value == "true"
}

pub(super) fn number<T: FromStr + Default>(value: &str) -> T {
    value.parse().unwrap_or_default()
}

/// `None` for an empty or a negative value.
pub(super) fn optional<T: FromStr>(value: &str) -> Option<T> {
    let is_negative = number::<i64>(value) < 0;
    value.parse().ok().filter(|_| !is_negative)
}

pub(super) fn millis(value: &str) -> Duration {
    Duration::from_millis(number(value))
}
