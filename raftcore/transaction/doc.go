// Package transaction implements Kafka's transactions as a two-phase commit between Raft groups.
//
// Each transactional ID belongs to one coordinator group. A participant is a partition, or the
// coordinator of a consumer group whose offsets are committed in the transaction. Both roles have
// replicated state, and a part that runs only on the Raft leader:
//
//	             all replicas       leader
//	coordinator  CoordinatorState   Coordinator
//	participant  ParticipantState   Participant
//
// # Protocol
//
// A participant accepts transactional writes only between a begin command and an end command in its
// own Raft log.
//
//  1. The coordinator adds the participant to the open transaction. In version 1 of Kafka's
//     protocol, the client requests that. In version 2 (KIP-890), step 2 does.
//  2. The participant holds the producer's first write, and all later ones, while it sends a
//     BeginRequest to the coordinator. It then proposes the begin command, followed by the writes.
//  3. The coordinator commits the result to its log, and responds to the client.
//  4. The coordinator sends the end command to each participant, and repeats it until the
//     participant has committed it. A new leader continues from the replicated state.
//
// The coordinator records a participant before the transaction can begin there, and keeps it until
// the transaction has ended there. No transaction can therefore stay open without an owner.
//
// Messages may be lost, delayed or duplicated. A transaction's number makes that harmless: an end
// command is recorded even if the transaction never began, and a begin command is rejected unless
// its number is newer. The coordinator may therefore allow a write from its memory. Every rejection
// passes through its log or a ReadIndex request, because a deposed leader's state is out of date.
//
// A participant receives the end commands of one transactional ID in order, and is not allowed to
// begin the next transaction until it has confirmed them. In version 1, the next transaction has
// the same epoch, so even adding the participant waits. Its writes would otherwise join the old
// transaction.
//
// # After a disaster recovery
//
// A recovery can lose entries on either side. A participant then aborts its open transaction when a
// newer one begins or ends. It also asks the coordinator about a transaction that is from an earlier
// term or open beyond its timeout, and aborts it if the coordinator does not know it. Such a
// transaction is called orphaned, and otherwise occurs only in a topic that is being deleted
// permanently.
//
// # Out of scope
//
// The package has no clock and does no I/O. It knows nothing about nodes, Kafka's wire format or
// what a participant stores in a transaction.
package transaction
