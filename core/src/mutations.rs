//! Deliberate bugs for mutation testing. The tests, the simulator and the model checker must detect
//! each of them. They are only compiled with the feature `mutations`.

/// A deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "mutations"), allow(dead_code, unreachable_pub))]
pub enum Mutation {
    /// A follower acknowledges its own last entry instead of the request's, so that conflicting
    /// entries count as replicated.
    AckNamesOwnLast,
    /// A follower removes all entries after the request's first one, so that a delayed request
    /// undoes a later one.
    TruncateAlways,
    /// A leader commits entries of earlier terms by counting copies (Raft paper, figure 8).
    CommitEarlierTerms,
    /// Votes and acknowledgements are sent before the state that they depend on is durable.
    AckBeforeDurable,
    /// A leader answers reads without asking a majority whether it is still leader.
    ReadWithoutRound,
    /// A leader answers reads before it has committed an entry of its own term.
    ReadBeforeFirstCommit,
    /// A leader keeps its lease after it has told its successor to start an election.
    KeepLeaseInTransfer,
    /// A repeated command of a session is executed again.
    RepeatCarriedOut,
    /// Sessions expire by the node's own clock.
    ExpireByOwnClock,
    /// In a joint configuration, a majority of the new voters is sufficient.
    NewMajorityAlone,
    /// In a joint configuration, a majority of all voters together is sufficient.
    MajorityOfUnion,
    /// Answers of a peer from before it was removed and added again count.
    AnswersOfEarlierLives,
    /// A leader changes the membership before it has committed an entry of its own term.
    ChangeBeforeOwnCommit,
    /// Votes are counted by the latest committed configuration, instead of the latest one in the
    /// log.
    ElectByCommittedConfiguration,
    /// In a joint configuration, only nodes that are voters in both the old and the new one start
    /// elections.
    CampaignOnlyInBothHalves,
    /// A leader continues after its removal is committed.
    RemovedLeaderStays,
    /// A node never starts an election if the latest configuration does not contain it, committed
    /// or not.
    RemovedNeverStands,
    /// A refusal counts as a vote.
    CountRefusals,
    /// A candidate that has become a follower in the same term votes for another node.
    CandidateVotesAgain,
    /// A node ignores the later term in a refused pre-vote.
    TermNeverLearned,
    /// Nodes grant pre-votes while there is a leader, and a leader does, too.
    PreVoteUnderLeader,
    /// A leader tells its successor to start an election when the log was sent, durable or not.
    HandOverBeforeDurable,
    /// The election timeout is randomized again at each tick.
    TimeoutDrawnAtEachLook,
    /// Elections begin without a pre-vote.
    NoPreVote,
    /// When a node passes on requests, it uses the leader that it knew at the end of the last tick.
    /// So it may append proposals after it has stepped down.
    StaleLeaderCheck,
    /// Only leaders use the configurations in the log.
    MembershipOnLeaderAlone,
    /// Commands that are committed together are applied twice.
    ApplyTogetherTwice,
    /// A leader ignores that its disk is stalled.
    StalledDiskLeads,
    /// A leader appends entries for which there is no space.
    FullDiskTakesEntries,
    /// A voter confirms that it has a key if it has another key with the same version.
    KeyVersionIsEnough,
    /// [`FailoverCoordinator`](crate::FailoverCoordinator) waits for three reports of the leader's
    /// failure, although there is only one.
    WaitForMoreReports,
    /// A leader does not send snapshots to peers that need compacted entries.
    CompactedSendsNothing,
    /// The entry before the log's first one is treated as an entry of term 0.
    ForgetBaseTerm,
    /// A snapshot from a leader does not change the members.
    MembersNotInSnapshot,
    /// A snapshot is received even if the node has committed later entries.
    LateSnapshotCounts,
    /// A leader ignores that a peer has installed a snapshot.
    InstalledMovesNothing,
    /// Votes and acknowledgements of a node that has lost its data count.
    AnyDirectoryCounts,
    /// A node uses the same boot id after each start, so that a key and nonce for encryption are
    /// used twice.
    BootShared,
    /// Encrypted commands are not bound to their entry, so that they can be moved to another one.
    PayloadNotBoundToEntry,
    /// Commands that were encrypted with an earlier version of the key can't be decrypted.
    EarlierKeysForgotten,
    /// A log message contains a key.
    KeyInLogLine,
    /// The MACs that link the entries of an encrypted log are not verified.
    LinksUnchecked,
    /// If two valid logs differ in a committed entry, one of them is overwritten.
    DivergenceOverwritten,
    /// A leader changes the key without asking whether the others have it.
    KeyChangedUnasked,
    /// An earlier key counts as unneeded while entries that it has encrypted are still on disk.
    KeyRetiredEarly,
    /// After a start, an entry counts as committed as soon as it is read, if a snapshot contains
    /// its index.
    SnapshotIndexMeansCommitted,
    /// After a start, a journal can't be read if its first entries were replaced by later ones.
    /// That happens when storage has deleted everything before them.
    ReplacedTailUnrecognized,
    /// The requests in flight to a peer don't depend on its acknowledgements: neither their size
    /// nor their timeout.
    NoFlowControl,
    /// The log is not kept for peers that receive a snapshot, so that they need another one after
    /// it.
    NothingKeptForPeers,
    /// Storage may delete a snapshot that it has just completed.
    FinishedSnapshotNotRetained,
    /// A follower sends new proposals before lost ones, which the leader needs first.
    NewProposalsFirst,
    /// A leader accepts proposals from only a few runs of a node, so that a node that restarts
    /// often can't write until the term ends.
    FewRunsOfNode,
    /// A node with a full disk keeps all of its snapshots.
    FullDiskKeepsSnapshots,
    /// Proposals don't wait for the snapshot that makes room in the log.
    ProposalsNotPaced,
    /// Elections start while the node's term or vote is being written.
    ElectionBeforeVoteIsDurable,
    /// Election timeouts don't grow with the answer time.
    FixedElectionTimeouts,
    /// Time in which the state machine was busy counts as silence of the peers.
    BusyTimeIsSilence,
    /// A node grants pre-votes while its own vote is being written.
    PreVoteBeforeVoteIsDurable,
    /// A candidate loses the votes of its term when it starts another pre-vote.
    VotesLostInPreVote,
    /// A disk that is always slow counts as stalled.
    SlowDiskIsStalled,
    /// A leadership transfer has no additional time on slow disks.
    TransferIgnoresSyncTime,
    /// A leader waits for a dead successor as long as for a slow one.
    DeadSuccessorAwaited,
    /// A leader removes a voter although a majority may need voters that have lost their disks or
    /// have not answered.
    RemovalIgnoresLostDisks,
    /// The timeout for parts of a snapshot never grows, so that longer round trips can't be
    /// measured.
    SnapshotTimeoutNeverGrows,
    /// A follower accepts entries until its full disk has no space for a vote.
    EntriesTakeSpaceOfVotes,
    /// A node continues with a state that differs from the majority's.
    WrongStateStays,
    /// A node whose state is being replaced starts again from a snapshot of the wrong one.
    WrongSnapshotsStay,
    /// A leader sends snapshots before its state was compared with others.
    CopiesWrongState,
    /// A snapshot is kept although its chunks don't match the digest of the state.
    WrongValueStays,
    /// The digest of a copied state counts towards a majority.
    CopiesOutvote,
    /// A node does not store that its state is a copy.
    CopyForgottenAtRestart,
    /// A restored state is not compared with the digest in its snapshot.
    RestoredStateUnchecked,
    /// A node that has bootstrapped a cluster alone continues when another one counts it as a member.
    SecondClusterServes,
    /// A node does not store that it has bootstrapped a second cluster.
    SecondClusterForgottenAtRestart,
    /// Another cluster also stops a single voter whose cluster has changed its members.
    StrangerStopsGrownCluster,
    /// The addresses in the log come before those that a node was started with. The simulated
    /// transport has this bug, and the next two.
    FlagsIgnored,
    /// A node forgets at a restart which addresses its peers have announced.
    AddressesForgotten,
    /// A new connection with a member's identity always replaces the earlier one.
    NewestConnectionWins,
    /// The log's time stands still while a majority of the wall clocks is behind it.
    TimeWaitsForClocks,
    /// Followers don't continue the leader's time, so that the next leader takes it from the wall
    /// clocks.
    TimeForgottenByFollowers,
    /// A node acts alone without a new write if the witness names it as holder.
    HolderIsEnough,
    /// A leader acts alone as soon as it has sent a hold.
    AloneBeforeReadBack,
    /// Any own write of this term that a node reads back counts, not only the newest.
    OlderWriteCounts,
    /// A vote write counts although the node has entered its term since.
    LateVoteWriteCounts,
    /// A vote write does not compare the candidate's log with the witness's last entry.
    VoteWriteIgnoresLast,
    /// A vote write replaces another holder.
    VoteWriteIgnoresHolder,
    /// A vote write compares an entry that is not durable yet.
    VoteWriteComparesMemory,
    /// A hold replaces an object of a later term.
    HoldIgnoresTerm,
    /// A release replaces an object of a later term.
    ReleaseIgnoresTerm,
    /// A leader acts alone until it has read its release back.
    AloneDuringRelease,
    /// A leader releases before it has committed an entry of its own term.
    ReleaseBeforeOwnCommit,
    /// The witness's storage ignores the conditions of writes. The simulated storage has this bug.
    UnconditionalWrites,
    /// A node still acts alone in later terms.
    AloneSurvivesTerm,
    /// A leader still acts alone when the configuration names another object.
    AloneSurvivesId,
    /// A leader that acts alone commits entries before they are on its disk.
    AloneCommitsBeforeDurable,
    /// A node leads by the witness's vote without storing its own.
    AloneWithoutOwnVote,
    /// A node leads by the witness's vote before its own vote and its log are durable.
    AloneLeadsBeforeDurable,
    /// A vote write creates the object if it is missing.
    MissingObjectIsFree,
    /// A leader creates an object before both disks have the configuration that names it.
    ObjectBeforeCommit,
    /// A leader creates a missing object again with the same id.
    ObjectCreatedAgain,
    /// A node uses an object with another id than the configuration names.
    AnyObjectCounts,
    /// A node makes promises for a lease while its vote write is open.
    PromiseDuringVoteWrite,
    /// A node says that the witness is ready although it has never written the object.
    ReadyWithoutWrite,
    /// A node says that the witness is ready although the other one can't write the object.
    ReadyWithoutPartner,
    /// A write that the witness refuses although the object is unchanged counts as no error.
    FalseConflictAccepted,
    /// A follower turns to the witness as soon as its leader does.
    VoteAsSoonAsHold,
    /// A silence that is shorter than the witness's delay makes the wait for a release begin again.
    SilenceDelaysRelease,
    /// A node raises no alarm if a leader lacks an entry that it has committed alone.
    ContradictionIgnored,
    /// A node forgets in a restart what it has committed alone, and its alarm.
    AloneCommitsForgotten,
    /// A node that has lost its disk sends a vote write before a configuration names the new one.
    LostDiskAsksWitness,
}

#[cfg(feature = "mutations")]
std::thread_local! {
    static OF_THIS_THREAD: std::cell::Cell<Option<Mutation>> = const { std::cell::Cell::new(None) };
}

/// Runs a closure, and adds a mutation to everything that this thread creates in it with
/// [`crate::Config::new`] and [`crate::FailoverCoordinator::new`]. So existing tests can be checked
/// for whether they detect a mutation.
#[cfg(feature = "mutations")]
pub fn with_mutation<T>(mutation: Mutation, run: impl FnOnce() -> T) -> T {
    /// Restores the earlier mutation, also after a panic.
    struct RestoreOnDrop(Option<Mutation>);
    impl Drop for RestoreOnDrop {
        fn drop(&mut self) {
            OF_THIS_THREAD.set(self.0);
        }
    }
    let _restore = RestoreOnDrop(OF_THIS_THREAD.replace(Some(mutation)));
    run()
}

/// The mutation that [`with_mutation`] has set for this thread, if any.
#[cfg(feature = "mutations")]
pub(crate) fn of_this_thread() -> Option<Mutation> {
    OF_THIS_THREAD.get()
}
