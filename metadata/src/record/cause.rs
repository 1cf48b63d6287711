//! Why a broker or a partition changed. Stored with each change, for the cluster's history.

use std::fmt;

macro_rules! causes {
    ($($(#[$doc:meta])* $name:ident = $number:literal, $text:literal;)*) => {
        /// Why a broker or a partition changed. Only handovers and unclean elections depend on it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(i32)]
        pub enum Cause {
            $($(#[$doc])* $name = $number,)*
        }

        impl Cause {
            /// Every cause.
            pub const ALL: &[Cause] = &[$(Cause::$name,)*];

            /// The persisted number; never reused.
            pub const fn number(self) -> i32 {
                self as i32
            }

            /// The cause with this number; [`Cause::Unknown`] for one of a newer build.
            pub const fn from_number(number: i32) -> Cause {
                match number {
                    $($number => Cause::$name,)*
                    _ => Cause::Unknown,
                }
            }

            /// The cause's name for programs. Clients see it, so it never changes.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Cause::$name => stringify!($name),)*
                }
            }

            /// The cause with this name; `None` for one of a newer build.
            pub fn from_name(name: &str) -> Option<Cause> {
                Cause::ALL.iter().copied().find(|cause| cause.name() == name)
            }

            const fn text(self) -> &'static str {
                match self {
                    $(Cause::$name => $text,)*
                }
            }
        }
    };
}

causes! {
    /// Written by a build that knows more causes than this one.
    Unknown = 0, "the reason is unknown to this build";
    SessionTimeout = 1, "the broker sent no heartbeat within its session timeout";
    ConnectionClosed = 2, "the broker process ended";
    ControlledShutdown = 3, "the broker was shutting down";
    Registration = 4, "a new process of the broker registered";
    /// The broker came back with another data directory, so its replicas there are gone.
    DirectoryLost = 5, "the broker's data directory was replaced";
    Unfenced = 6, "the broker is ready to serve";
    IsrShrink = 7, "a follower fell behind";
    IsrExpand = 8, "a follower caught up";
    PreferredLeader = 9, "leadership moved back to the preferred replica";
    UncleanElection = 10, "unclean election: no in-sync replica was available";
    /// A leaderless partition found a leader again.
    LeaderElection = 11, "an eligible replica became available";
    Requested = 12, "requested by an operator";
    Reassignment = 13, "the partition was reassigned";
    /// Stored data was damaged; the broker copies it again from other replicas.
    ReplicaDamaged = 14, "the broker found its replica corrupt and quarantined it";
    /// The broker served under a later epoch than the last one recorded in its directory.
    DirectoryOutdated = 15, "the broker's data directory was replaced by an older copy";
    Degraded = 16, "the broker's disk or link was degraded";
    BestLog = 17, "its log was the best after an unclean stop";
    LeaderLackedRecords = 18, "the leader lacked committed records that this replica had";
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_names_round_trip_and_a_newer_one_is_unknown() {
        for (position, cause) in Cause::ALL.iter().enumerate() {
            assert_eq!(cause.number(), position as i32);
            assert_eq!(Cause::from_number(cause.number()), *cause);
            assert_eq!(Cause::from_name(cause.name()), Some(*cause));
        }
        assert_eq!(Cause::from_number(999), Cause::Unknown);
    }
}
