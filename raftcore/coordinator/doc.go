// Package coordinator implements a consumer group coordinator: its replicated state machine and the
// in-memory state of its Raft leader.
//
//	client --> Request --> Coordinator --> ProposeFunc --> Raft --> StateMachine
//	                       (leader only)                        (all replicas)
//	                            ^                                  |
//	                            +------------ callback ------------+
//
// The StateMachine holds the durable state: committed offsets, the latest complete generation of
// each classic group, and each member's assignment in server-assigned groups. The Coordinator holds
// the rest, such as pending requests and timers. It lasts for one term, and the next leader
// rebuilds it from the StateMachine without disturbing stable groups. A command can be applied only
// in the term in which it was validated (see ProposeFunc).
//
// # Classic protocol
//
// In Kafka's classic protocol, one member, the group leader, computes the assignment, which is
// opaque to the coordinator. A group moves between these states:
//
//	Empty               --> Preparing   the first member joins
//	Preparing           --> Completing  all members have joined, or the rebalance times out
//	Preparing           --> Empty       no member is left
//	Completing          --> Stable      the leader's assignment (SyncGroup) is stored
//	Completing, Stable  --> Preparing   a member joins or leaves, or its session expires
//
// A static member (one with a group.instance.id) keeps its place until its session expires. A
// member that joins with the same instance ID takes over that place.
//
// # Offsets
//
// Offsets are keyed by topic ID, so a topic that is recreated under the same name has none. They
// are stored before the commit is acknowledged. The offsets of an empty group expire after
// the time that the caller passes to ExpireOffsets. A full coordinator refuses new groups, and keeps
// serving the others (see admission.go).
//
// Only the coordinator's uptime counts towards that time (see uptime.go). A partition that is added to a
// topic which the group already reads starts at offset 0 (see added_partitions.go).
//
// Offsets that are committed in a transaction stay pending until it ends. The StateMachine also
// holds the transactional IDs that its Raft group coordinates (see package transaction).
//
// A reset replaces offsets and removes all members with one command, so that running consumers
// continue from the new offsets (see reset.go). It leaves a fence against their old positions (see
// reset_fence.go).
//
// The leader can track which offsets and groups change, for the topic __consumer_offsets (see
// changes.go).
//
// # Server-side assignment
//
// In the consumer protocol (KIP-848), members send their subscription and their owned partitions in
// heartbeats, and the response carries their assignment. Each member converges to its target
// independently while the others keep consuming. A member has three sets of partitions:
//
//   - The target is the assignor's result for the member.
//   - The assigned partitions are those of its target that no other member holds.
//   - The revoked partitions must be released. The member holds them until a heartbeat no longer
//     lists them as owned.
//
// No partition has two holders, and an assignment is stored before it is sent. Requests that arrive
// while a group's write is in flight are therefore queued and served together. Each command names
// the group revision that it is based on and has no effect at any other revision.
//
// Some rules differ from Kafka's:
//
//   - A member's epoch increases only when its own assignment changes or it rejoins, so the other
//     members' records need not be rewritten.
//   - A heartbeat with an old epoch, or a rejoin, releases no partitions and gets the full
//     assignment again. Lost responses and delayed requests are therefore harmless.
//   - A member may commit with an old epoch, but only for partitions that it has held since that
//     epoch, so a delayed commit never overwrites a newer one. No member can commit for a partition
//     that another member holds.
//
// A subscription pattern matches only the topics that pass the member's TopicFilter, through which
// the caller applies ACLs.
//
// A group can have members of both protocols while it migrates from one to the other (see
// migration.go). The coordinator assigns as long as at least one member uses KIP-848.
//
// # Out of scope
//
// The package has no clock; the replica reports elapsed time through AdvanceClock. It knows nothing
// about nodes or Kafka's wire format. The caller supplies new member IDs and the list of topics.
package coordinator
