//! The situations that a run can reach. Schedules and suites name them; `coverage` counts them.

use serde::{Deserialize, Serialize};

macro_rules! coverage_points {
    ($($point:ident $word:literal $sentence:literal,)*) => {
        /// A situation that a run can reach.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum CoveragePoint {
            $(#[doc = $sentence] #[serde(rename = $word)] $point,)*
        }

        impl CoveragePoint {
            /// All coverage points.
            pub const ALL: &'static [Self] = &[$(Self::$point,)*];

            /// Its name in schedules, suites and reports.
            #[must_use]
            pub const fn word(self) -> &'static str {
                match self { $(Self::$point => $word,)* }
            }

            /// Its description.
            #[must_use]
            pub const fn sentence(self) -> &'static str {
                match self { $(Self::$point => $sentence,)* }
            }
        }
    };
}

coverage_points! {
    Founded "founded" "A cluster was bootstrapped.",
    Refounded "refounded" "A cluster was bootstrapped again from its record.",
    Joined "joined" "A server joined other members.",
    Replaced "replaced" "A new incarnation of a server replaced the old member.",
    Reincarnated "reincarnated" "A joiner restarted as a new incarnation.",
    Left "left" "A server left gracefully.",
    LeftOut "left-out" "A server read that it was downed, and exited.",
    SplitDecided "split-decided" "One side of a partition downed other members.",
    WitnessAnnounced "witness-announced" "A side that is not preferred announced a partition.",
    WitnessVoided "witness-voided" "An announcement was overtaken by another side, or became void.",
    WitnessActed "witness-acted" "A side downed the others after its announcement.",
    RosterLost "roster-lost" "A side tried to down the others and was too late.",
    Unreachable "unreachable" "A member was marked unreachable.",
    ReachableAgain "reachable-again" "An unreachable member became reachable again.",
    MovedByProof "moved-by-proof" "The singleton was taken over on proof of the holder's death.",
    MovedByChallenge "moved-by-challenge"
        "The singleton was taken over after an unanswered challenge.",
    MovedByGrant "moved-by-grant" "The singleton was handed over.",
    MovedByVacancy "moved-by-vacancy" "The singleton was taken from a holder without the store.",
    MovedBySplit "moved-by-split" "The singleton was taken over by downing its holder.",
    ChallengeAnswered "challenge-answered" "A holder answered a challenge.",
    SteppedDown "stepped-down" "A holder lost the singleton and stayed a member.",
    ClaimLost "claim-lost" "A claim of the singleton was refused.",
    StaleWriteRefused "stale-write-refused" "A write under a stale fence was refused.",
    VersionRefused "version-refused" "A write was refused because a record had changed.",
    UnknownCommitted "unknown-committed" "A transaction whose response was lost had committed.",
    UnknownRefused "unknown-refused" "A transaction whose response was lost had been refused.",
    CommittedAfterDeath "committed-after-death"
        "A transaction committed after its sender had died.",
    StoreLost "store-lost" "A process lost the store.",
    StoreBack "store-back" "A process reached the store again.",
    SessionLost "session-lost" "A process was notified that it may have missed changes.",
    DialRefused "dial-refused" "A dial was refused by the peer itself.",
    DialSilent "dial-silent" "A dial was not answered.",
    ContextCreated "context-created" "A context was created.",
    ContextStopped "context-stopped" "A context was stopped on request.",
    ContextFailed "context-failed" "A context ended with an error, or was killed.",
    CallRefused "call-refused" "A context operation was refused.",
    CallExpired "call-expired" "A context operation expired before it was decided.",
    CallOutlivedHolder "call-outlived-holder"
        "A context operation was settled in a later epoch than it began in.",
    CallOutlivedTwo "call-outlived-two-holders"
        "A context operation was settled two or more epochs after it began.",
    KeyRepeated "key-repeated" "A second request found its idempotency key in use.",
    NotReady "not-ready" "A server that was not ready refused a request.",
    AnswerUnknown "answer-unknown" "A response said that the outcome is not known.",
    AnswerInProgress "answer-in-progress"
        "A response said that the context operation is in progress.",
    JobFinished "job-finished" "A job finished.",
    JobFailed "job-failed" "A job ended with an error.",
    JobKilled "job-killed" "A job was killed.",
    JobRefused "job-refused" "A job was refused before it ran.",
    JobOutlivedServer "job-outlived-server" "A job ended after the server that took it had gone.",
    JobOutlivedSplit "job-outlived-split" "A job kept running while a member was downed.",
    ReadAtRestarted "read-at-restarted" "A record was read at a restarted server.",
    ReadStale "read-stale" "A read was answered as stale, or not at all.",
    LaunchDoubled "launch-doubled" "Two drivers were started for one intent.",
    LateDriver "late-driver" "A driver came too late for its context, and exited.",
    ZombieStopped "zombie-stopped" "A driver that had owned its context was stopped by its fence.",
    LaunchSuperseded "launch-superseded" "An intent that no driver took was superseded.",
    AttemptProvedDead "attempt-proved-dead" "An attempt was proved dead by checking its processes.",
    OrphanFound "orphan-found" "An engine outlived its driver for a while.",
    Killed "killed" "A process of an attempt was killed for an intent.",
    MovedWhilePaused "moved-while-paused" "The singleton was taken from a paused holder.",
    ContextRestarted "context-restarted" "A context ran again after a restart.",
    RestartsSpent "restarts-spent" "A context failed at the limit of its restart policy.",
    LeaseExpired "lease-expired" "An attempt was ended because its lease had expired.",
    JobRestarted "job-restarted" "A job finished in a later attempt than its first.",
    DeletionForced "deletion-forced" "A context was deleted by force.",
    CallbackAccepted "callback-accepted" "A receiver accepted the request of a callback.",
    CallbackRejected "callback-rejected" "A receiver answered a callback with an error.",
    ApplicationResubmitted "application-resubmitted" "A cluster manager accepted a second submission of one launch.",
    ApplicationReaped "application-reaped" "An abandoned application, or its executors, were killed.",
    ExecutorsUnconfirmed "executors-unconfirmed" "An attempt started with a warning that earlier executors may still run.",
    ObjectDeleted "object-deleted" "An object of the binary store was deleted.",
    BinaryInUse "binary-in-use" "The deletion of a binary was refused because a job uses it.",
    DriverMoved "driver-moved" "A driver moved its store operations to another server.",
    DriverDenied "driver-denied" "A server denied a request that was made with an attempt's credential.",
    QuotaRefused "quota-refused" "A request was refused by a quota.",
    SpareHandedOut "spare-handed-out" "A warm spare became the context of a creation.",
    RightsChanged "rights-changed" "A grant, a revocation or a transfer of ownership succeeded.",
    RowsDeleted "rows-deleted" "Stored rows of a query were deleted.",
    TaskCrashPoint "task-crash-point" "A background task reached a crash point.",
}
