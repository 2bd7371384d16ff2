// Package raftcore implements one replica of a Raft group as a pure state machine. It wraps
// etcd/raft's RawNode, adds the checks that keep it safe, and converts between its messages and the
// peer protocol.
//
// The package uses no clock, goroutine, lock, socket, file, logger, context or actor. It never
// blocks and draws no random numbers (etcd/raft itself draws election timeouts from crypto/rand),
// so the same calls produce the same effects. Its only telemetry is a set of counters that the
// caller passes in.
//
// # Usage
//
// In each iteration of its loop, the caller makes any number of input calls and then calls
// Core.Effects once. Effects returns the work that those calls have caused.
//
//	Step (peer messages, validated)           +--> Messages       send to peers immediately
//	StepLocal (storage responses)   --> Core -+--> StorageAppend  write, then deliver its Responses
//	Tick, Propose, ReadIndex, ...             +--> StorageApply   apply to the state machine
//	                                          +--> ReadStates     serve these reads
//
// A Core must be used by a single goroutine. A message must not be modified once it has been passed
// to Step or returned by Effects, because etcd/raft, the storage cache and outgoing network
// messages share its entry data without copying. The caller owns Storage, which must reflect each
// StorageAppend before the next call on the Core.
//
// # States
//
//	             election timeout, Campaign            majority of pre-votes
//	+----------+ ------------------------> +---------------+ ----------> +-----------+
//	| follower |                           | pre-candidate |             | candidate |
//	+----------+ <------------------------ +---------------+             +-----------+
//	  ^      ^    a leader, a higher term,                                  |     |
//	  |      |    rejection by a majority                                   |     | majority
//	  |      +--------------------------------------------------------------+     v of votes
//	  |            a higher term, an election timeout without a majority    +--------+
//	  +-------------------------------------------------------------------- | leader |
//	                                                                        +--------+
//
// TimeoutNow from the leader makes a follower a candidate without a pre-vote. In any state, a
// heartbeat whose commit index is beyond the end of the log shows that the log has lost entries.
// The replica is then quarantined: no further call has any effect.
//
// # Message validation
//
// etcd/raft trusts its input, so validate.go checks every message from the network (invariants 16
// to 18 in docs/internals/invariants.md): its sender, its fields, its entries, and its consistency
// with the local log. A rejected message changes nothing, not even the term, and is counted by
// Reason.
//
// Validation goes beyond those invariants where etcd/raft would panic, follow the wrong leader or
// search the whole log. It also rejects a second leader in one term, TimeoutNow from a non-leader,
// acknowledgements of entries that were never sent, responses to ReadIndex rounds that were never
// started, and appends that contradict applied entries. It cannot protect against a malicious
// majority.
//
// etcd/raft does not expose its last index, so the Core tracks a lower bound on it in
// coreState.lastIndexLowerBound.
//
// # When appends are synced
//
// etcd/raft expects every append (a MsgStorageAppend) that has responses to be synced. When a
// follower learns that an entry is committed, its append has a response but holds only the new
// commit index. That index does not have to survive a crash (invariant 3). Such an append causes
// no write (store.Log.DeferIfCommitOnly), and an fsync only if an earlier term or vote is still
// unsynced (Core.mustSync). The first append with responses after a restart is always synced.
//
// # Elections during membership changes
//
// etcd/raft counts votes by the membership that a replica has applied, whereas the Raft paper uses
// the latest one in its log. A replica that has a membership change in its log, but does not know
// that it is committed, therefore campaigns under the old membership. Two kinds of replica then
// cannot be elected: a replica that knows of the commit and is no longer a voter, and a new voter
// that does not know of the commit. If such a replica has the longer log, it also withholds its
// vote, and the Raft group can stay leaderless although a majority is up.
//
// To prevent this, vote requests and vote rejections carry the sender's committed position
// (votes.go), as in TiKV's raft-rs. The receiver commits up to that position and applies the
// change, and can then campaign again or be elected.
//
// Safety: a committed entry stays committed, and by log matching a replica that has an entry with
// that index and term also has all earlier entries. Any later leader would therefore send the same
// commit index. Committing changes neither term, vote nor log, and only makes the replica count
// votes by a more recent committed membership. The replica passes etcd/raft an empty MsgApp from
// itself, so that etcd/raft compares the entry against its current log (advanceCommitFromPeer).
// There is no other way to raise the commit index of an existing RawNode: a heartbeat does not
// compare entries, and creating a new RawNode would have to wait for all pending writes.
//
// Liveness: assume that a majority is up in every membership that a live replica knows of. Let k be
// the last entry that any live replica knows to be committed. Let M be the live voter with the most
// up-to-date log in the membership after k. Every majority of that membership includes a replica
// that has k, so M has k. A leader proposes a change only after applying the previous one, and
// sends that commit index with it, so M is unaware of at most the last change.
//
//   - If M is a voter without that change, M campaigns. Only a departing voter can have a longer
//     log and reject M. That voter either knows of the change and informs M, or does not know and
//     is itself a candidate that no voter rejects.
//   - If M is not a voter without that change, the old voters elect one of themselves without
//     asking M. If one of them knows of the change, it requests M's vote and thereby informs M.
//
// A removed replica may be the only one besides the leader that knows its removal is committed, and
// it can pass that on only until it is deleted. A TargetMembership therefore counts as complete
// only when the leader has committed an entry proposed after the change. Every replica that stores
// that entry knows of the change, and these replicas form a majority
// (Core.MajorityKnowsConfChangeCommitted).
//
// A malicious peer can use this mechanism to make a replica commit uncommitted entries of its own
// log and abandon a campaign, once per membership change in the log's tail. It could already do
// both by claiming to lead a later term, so this adds no new risk. False positions that are not in
// the log are ignored, and positions that contradict committed entries are rejected.
//
// # Files
//
//   - core.go, status.go: the Core and its status.
//   - validate.go, refusal.go: message validation and its counters.
//   - votes.go: commit positions in vote messages.
//   - membership.go: applying membership changes.
//   - target.go, steer.go: choosing and proposing the next change towards a target membership.
//   - envelope.go, paper_rpc.go: the two forms of the peer protocol.
//   - entry.go: the encoding of normal entries, and the hash chain.
//
// The scripts in testdata/scenarios show the Core at work. Regenerate their expected output with
// `go test -run TestScenarios -rewrite`.
package raftcore
