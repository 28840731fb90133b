//! Released paths of items that have moved. They are hidden from the documentation.

/// Former modules of the crate's root.
pub(crate) mod modules {
    pub use crate::cluster::downing;
    pub use crate::jobs::driver;

    #[doc(hidden)]
    pub mod membership {
        pub use crate::cluster::membership::{Blocker, Membership, Received};
        pub use crate::gossip::{Member, Status};
    }

    #[doc(hidden)]
    pub mod reachability {
        pub use crate::cluster::reachability::{detector, ring};

        pub mod table {
            pub use crate::gossip::{ReachabilityTable, Row};
        }
    }

    #[doc(hidden)]
    pub mod server {
        pub use crate::cluster::Founding;
        pub use crate::jobs::server::ServerProcess;
    }
}

/// Former items of `records`.
pub(crate) mod records {
    pub use crate::store::{RecordError, Versioned, content, decode, encode, model, transaction};

    #[doc(hidden)]
    pub mod key {
        pub use crate::records::layout::{Layout, cluster_key as cluster};
        pub use crate::store::key::{Key, escape, unescape};
    }
}

/// Former names of the failure detector's methods.
mod detector {
    use crate::cluster::reachability::detector::Detector;
    use crate::identity::Identity;
    use crate::time::Time;
    use crate::wire::Beat;
    use std::collections::BTreeSet;
    use std::time::Duration;

    #[doc(hidden)]
    impl Detector {
        pub fn expect_anew(&mut self, now: Time, identity: &Identity) {
            self.restart(now, identity);
        }

        pub fn keep(&mut self, keeps: impl Fn(&Identity) -> bool) {
            self.retain(keeps);
        }

        pub fn bury(&mut self, now: Time, identity: &Identity) {
            self.mark_dead(now, identity);
        }

        pub fn look(&mut self, now: Time, timeout: Duration) {
            self.check(now, timeout);
        }

        pub const fn picture(&self) -> u64 {
            self.version()
        }

        pub fn heard(&self, identity: &Identity) -> Option<(Time, &Beat)> {
            self.last_heartbeat(identity)
        }

        pub fn hears(&self, now: Time, timeout: Duration) -> BTreeSet<Identity> {
            self.reachable(now, timeout)
        }

        pub fn hears_one(&self, now: Time, timeout: Duration, identity: &Identity) -> bool {
            self.is_reachable(now, timeout, identity)
        }
    }
}
