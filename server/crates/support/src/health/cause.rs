//! The closed list of causes. Tests check the shipped alerts and the manual against it.

/// The most severe first. No severity makes `/readyz` answer 503: a proxy gains nothing by dropping
/// servers that all have the problem, or that still serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Nothing can be written.
    Outage,
    /// Some work fails or was lost.
    Critical,
    /// Work is delayed, or goes elsewhere.
    Warning,
    /// An operator asked for it.
    Info,
}

impl Severity {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Outage => "outage",
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Info => "info",
        }
    }
}

macro_rules! causes {
    ($($cause:ident: $name:literal, $severity:ident, $title:literal, $remedy:literal;)*) => {
        /// The most severe first, and a cause before its symptoms.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Cause {
            $($cause,)*
        }

        impl Cause {
            pub const ALL: &[Self] = &[$(Self::$cause,)*];

            /// The word in `/readyz`, and the label of `doyen_problem`.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$cause => $name,)* }
            }

            pub const fn severity(self) -> Severity {
                match self { $(Self::$cause => Severity::$severity,)* }
            }

            pub const fn title(self) -> &'static str {
                match self { $(Self::$cause => $title,)* }
            }

            pub const fn remedy(self) -> &'static str {
                match self { $(Self::$cause => $remedy,)* }
            }
        }
    };
}

causes! {
    StoreDamaged: "store-damaged", Outage,
        "The store went back or lost a record",
        "Check that the servers use the right store, then run `doyen repair`.";
    StandbyMissing: "standby-missing", Outage,
        "Commits wait for a synchronous standby",
        "Start the standby, or name another in `synchronous_standby_names`.";
    CommitsBlocked: "commits-blocked", Outage,
        "A client of the store blocks commits",
        "End the session that holds the lock.";
    CommitsFailing: "commits-failing", Outage,
        "The store answers reads but not commits",
        "Check the store's log, disk, locks and replicas. Running jobs continue.";
    StoreUnavailable: "store-unavailable", Outage,
        "The store cannot be read",
        "Check the store and the network to it. Running jobs continue.";
    CommitsLost: "commits-lost", Critical,
        "The store has lost commits",
        "Check the latest jobs, contexts and binaries, and use synchronous replication.";
    LoginRefused: "login-refused", Critical,
        "The store refuses the login",
        "Correct the password file or the role. Do not restart servers before that: their open \
         connections still work.";
    NoConnectionLeft: "no-connection-left", Critical,
        "The store has no connection left",
        "Raise its limit, or set `doyen.driver-access = servers`.";
    ConnectFailing: "connect-failing", Critical,
        "New connections to the store fail",
        "Check the step that failed. Do not restart servers before that: their open connections \
         still work.";
    BinaryStoreUnavailable: "binary-store-unavailable", Critical,
        "The binary store is unavailable",
        "Check the binary store. Uploads and new jobs may fail until it is back.";
    NoUsableServer: "no-usable-server", Critical,
        "No context can start",
        "Run `doyen drain SERVER --undo`, fix a broken host, or start another server.";
    CommitsInDoubt: "commits-in-doubt", Warning,
        "The store may have lost commits",
        "Check the latest jobs, contexts and binaries. If you have put back an earlier copy of the \
         store, run `doyen repair --force`.";
    BucketUnsafe: "bucket-unsafe", Warning,
        "The bucket does not check conditional writes",
        "Upgrade the S3 service and restart the servers, or use another binary store. The cleanup \
         can delete an object that is being uploaded again.";
    TokenFilesDiffer: "token-files-differ", Warning,
        "The servers' token files differ",
        "Copy the current file to every host, and set `doyen.access.stored-tokens` alike. A revoked \
         token may still work at a server with an old file.";
    SlowLookup: "slow-lookup", Warning,
        "Name look-ups are slow or fail",
        "Check the name, and each name server in this host's /etc/resolv.conf.";
    HostBroken: "host-broken", Warning,
        "A host cannot run new contexts",
        "Run `doyen doctor` on that host. If its disk is full, check what jobs have left in \
         `drivers/*/work` of its data directory. It gets contexts again once it is well.";
    DriverSilent: "driver-silent", Warning,
        "A driver is silent",
        "Find its context in the list of contexts, and check the driver's host.";
    PoolFailing: "pool-failing", Warning,
        "A pool lacks warm spares",
        "GET /spares shows why. Correct that and reload or restart the servers, or remove the \
         pool. Work starts cold meanwhile.";
    HostDrained: "host-drained", Info,
        "A server is drained",
        "Run `doyen drain SERVER --undo` when the maintenance is over.";
}
