// Package transaction implements Kafka's transactions as a two-phase commit between Raft groups.
//
// Each transactional ID belongs to one coordinator, which is a Raft group. A participant is a Raft
// group that a transaction writes to: a partition, or the coordinator that stores a consumer
// group's offsets. Both roles have replicated state, and a part that runs only on the Raft leader:
//
//	             all replicas       leader
//	coordinator  CoordinatorState   Coordinator
//	participant  ParticipantState   Participant
//
// # Protocol
//
// A participant accepts transactional writes only between a begin command and an end command in its
// own Raft log. The end command carries the result: commit or abort.
//
//  1. The coordinator adds the participant to the open transaction. In version 1 of Kafka's
//     transaction protocol, the client requests this. In version 2 (KIP-890), the BeginRequest of
//     step 2 requests it.
//  2. The participant queues the producer's writes while it sends a BeginRequest to the
//     coordinator. After the response, it proposes the begin command, followed by the writes.
//  3. When the client ends the transaction, the coordinator commits the result to its own log, and
//     responds to the client.
//  4. The coordinator sends the end command to each participant, and resends it until the
//     participant confirms that the command is committed. A new leader continues from the
//     replicated state.
//
// The coordinator records a participant before the transaction can begin there, and keeps that
// record until the transaction has ended there. The coordinator therefore knows every open
// transaction.
//
// Messages may be lost, delayed or duplicated. This is harmless because the transactions of each
// transactional ID are numbered. A participant records an end command even if the transaction never
// began there, and rejects a begin command unless its number is newer. The coordinator may
// therefore allow a write based on its in-memory state alone. Before it rejects a request
// permanently because of that state, it confirms its leadership through its log or with ReadIndex,
// because a deposed leader's state is out of date.
//
// A transaction's number consists of the coordinator's Raft term and a counter. The producer epoch
// cannot serve as the number, because version 1 reuses it.
//
// A participant receives the end commands of one transactional ID in order. It may not begin the
// next transaction until it has confirmed them. In version 1, the coordinator also waits for that
// confirmation before it adds the participant to the next transaction. Both transactions have the
// same epoch, so the new writes would otherwise join the old transaction. The request waits on the
// node meanwhile, because an error would cost the client a back-off in every transaction.
//
// An operator aborts a whole transaction, at its coordinator. Aborting it in one partition would
// break atomicity.
//
// # After a disaster recovery
//
// A disaster recovery can lose Raft entries of a coordinator or of a participant. A participant can
// then have an orphaned transaction: an open transaction that the coordinator does not know. The
// participant aborts its open transaction when a newer one of the same producer begins or ends. It
// also asks the coordinator about each transaction that began in an earlier term or has exceeded
// its timeout, and aborts the transaction if the coordinator does not know it. Without a recovery,
// transactions are orphaned only in a topic that is being deleted permanently.
//
// # Out of scope
//
// The package has no clock and does no I/O. It knows nothing about nodes, Kafka's wire format or
// what a participant stores in a transaction.
package transaction
