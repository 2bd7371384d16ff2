// Package partition implements the state machine of a partition. It assigns offsets to the record
// batches in committed Raft entries, deduplicates retries from idempotent producers, and looks up
// records by offset and timestamp.
//
// A StateMachine belongs to its replica's actor. Read, ReadBounds and OffsetAtAppendTime do not use
// the StateMachine: they take all their data from one store.View, so they see a consistent state.
// Recent serves the same reads of the last entries from memory.
//
// The package does not verify checksums or records, which is the job of the node that admits a
// batch. It proposes nothing and does no network I/O. Apply never fails; a payload that it cannot
// decode gets the verdict Invalid.
//
// # Storage layout
//
// StateMachine.Apply returns one Outcome per payload of an entry, and writes these keys:
//
//	prefix|0               Partition state: high watermark, log start, log time, byte counts and
//	                       last discarded entry. From raftcore.Version3 also the version and the
//	                       producer expiry offsets.
//	prefix|1|first offset  Offset index row, one per entry: Raft index, log time, record count,
//	                       bytes before the row, and payloads to skip. From raftcore.Version4 also
//	                       the maximum record timestamp.
//	prefix|2|producer ID   Producer session: epoch and the last five batches.
//	prefix|3|end offset    Time index block: the maximum record timestamp of 1,024 rows.
//	prefix|4|end offset    Pack: the Raft index, size, times and terms of compacted records.
//	prefix|5               History of compaction passes, from which tombstones expire.
//	prefix|6|producer ID   The producer's latest transaction (package transaction).
//	prefix|7|end|producer  Aborted transaction: its first offset, and the last stable offset after it.
//	prefix|8|...           Delivery state of share groups (package share).
//	prefix|9|end offset    Remote object: its name, leader epochs, and each section's offsets, size,
//	                       checksum and times.
//	prefix|10|...          Spilled ranges of share groups (package share).
//
// The records themselves stay in the Raft log. Read fetches the entry that a row points to, skips
// the batches that were not accepted, and sets the base offset and leader epoch in the rest. There
// is one row per entry, not per batch, because writing a key costs about as much as the rest of an
// apply.
//
// The log time is the largest leader timestamp of any entry so far, so it never decreases.
// Retention and OffsetAtAppendTime use it.
//
// A partition that starts at a non-zero offset gets an initial state (PutInitialState) in which all
// earlier offsets appear truncated, so no other code needs a special case.
//
// # Commands
//
// Each payload of an entry is a Command: either the append of a record batch, with its
// AppendOptions, or a control command. From raftcore.Version9 a command is stored in an envelope,
// which puts the Kind and the options before the body. A client supplies only the body of an
// append, so its batch can never be mistaken for a control command. Earlier versions use the legacy
// form (legacy_form.go), and one log can hold both. All readers of payloads must call
// DecodeCommand.
//
// The body is the same in both forms:
//
//	KindAppend             a record batch
//	KindTruncation         byte 1, uvarints To, Bytes, Discard; or
//	                       byte 2, uvarints To, Bytes, Discard, Into (from raftcore.Version4); or
//	                       the same after byte 3, if a client has requested it (from raftcore.Version12)
//	KindProducerExpiry     uvarints ExpireSessionsBefore, TrimDedupWindowsBefore (from raftcore.Version3)
//	KindTimeIndexBackfill  uvarint EndOffset, varint MaxTimestamp (from raftcore.Version4)
//	KindReplacement        byte 1, the fields of Replacement, then a pack if any (from raftcore.Version8)
//	KindTransaction        a ParticipantCommand in protobuf (from raftcore.Version8)
//	KindSkip               uvarints From, To (from raftcore.Version9, so only in an envelope)
//	KindShare              a command of package share (from raftcore.Version9)
//	KindOffload            uvarint Discard, then a RemoteObject (from raftcore.Version10)
//	KindSweepMark          uvarints LogStart, RemoteEnd, Millis (from raftcore.Version10)
//
// # Retention and truncation
//
// Retention computes the Truncation that the leader should propose from a store view, a policy and
// the current time according to a majority of the voters' clocks. Replicas only apply committed
// truncations, so all of them delete the same records.
//
// Retention deletes whole entries. By age, it deletes the entries whose log time is too old. By
// size, it deletes the oldest entries for as long as the rest is at least the configured size, as
// Kafka does, so size alone never deletes the newest record. Rejected batches also take up log
// space, and are deleted along with the records before them. If no records precede them,
// StateMachine.RaftLogOnlyTruncation returns the truncation that deletes them.
//
// Applying a truncation advances the log start and deletes the rows before it. The Raft entries are
// deleted later, when the replica can advance its State.LastTruncated up to StateMachine.Discarded.
//
// From raftcore.Version4 a client can delete the records before any offset (DeleteRecords). The log
// start may then lie inside a row. That row and its entry are kept until their last record is
// deleted.
//
// # Compaction
//
// The leader compacts a partition (package compaction) and replicates the result, so all replicas
// hold the same records. Each Replacement carries the surviving batches of an offset range. Its
// Raft entry is called a pack, and stays in the store after the Raft log is truncated past it. So
// do the entries with uncompacted records, which lets a replica truncate past a replaced pack at
// once.
//
// Offsets in [log start, PackedEnd) are read from packs, and later offsets through the offset
// index. Compaction never moves the log start, so an offset in a gap is not out of range. It also
// never removes the last record, unless that is a marker or belongs to an aborted transaction.
//
// Truncating past a replaced pack matters because a backlog or a minimum lag would otherwise keep
// every generation of packs. Emptying the pack's entry instead would make the replicas' logs
// differ.
//
// A batch with AppendOptions.KeepOffsets can also leave gaps in the offset index. A batch's offsets
// are therefore always counted by its last offset delta, and not by its record count.
//
// # Copied batches
//
// A restore and a mirror append batches at their own offsets instead of importing packs, because
// the normal append path already validates batches and recognizes retries. A mirror fills a
// trailing gap with a KindSkip command, which a read turns into a marker, because consumers commit
// the offset after the source's last marker.
//
// A copied batch's original append time goes into the offset index, but not into the log time.
// Everything that depends on the age of records then works unchanged, while producer state and
// tombstones expire by the real time. A row has one time, so batches with different original times
// go into different Raft entries.
//
// # Tiered storage
//
// The leader copies old batches to an object in a bucket (package tiering), and then proposes an
// Offload. Applying it lists the object, and deletes the rows and Raft entries as a truncation does,
// but leaves the log start. Offsets in [log start, RemoteState.End) are read from objects. A partition
// never has both packs and objects.
//
// Retention and the search by leader epoch use only the list. Reads and searches by time need a
// SectionSource, and return a *RemoteError if it is nil. That error never matches ErrCorrupt,
// because a bad object is no reason to replace a replica.
//
// # Transactions
//
// A transactional batch is accepted only between the commands that begin and end its transaction
// (see package transaction). If the transaction has records, its end command takes one offset. Read
// returns that command as a Kafka control batch, the marker, or omits it.
//
// The last stable offset is the first offset of the oldest open transaction. Committed reads,
// retention and compaction stop there. Read omits aborted batches itself, using an index of aborted
// transactions, whereas Kafka leaves that to the client. Packs hold neither aborted batches nor
// markers, so that index covers only the part of the log that is not compacted yet.
//
// A read scans the index from its own offset until it has every transaction that overlaps its
// records. Omitted batches count against its byte limit, which bounds the work. If a Kafka fetch
// omits batches and has none to return, it gets a commit marker at the last omitted offset, so that
// the client's position advances.
//
// # Searching by record timestamp
//
// Clients choose record timestamps, so they are unordered and arbitrary: after a restore all are
// old, and one may be in the year 2099. An index of the running maximum would stay at 2099 even
// after that record is deleted. Each row therefore stores the maximum timestamp of its own records,
// and each block the maximum of its rows. FindByTimestamp and FindMaxTimestamp scan the blocks,
// then the rows of one block, then the batches of one entry. For appends this costs a few bytes in
// existing values, and one small key per 1,024 entries.
//
// Rows written before raftcore.Version4 have no timestamp, so their batch headers must be read
// once. This happens on the first search, because most partitions are never searched by time and
// retention removes the old rows. NextTimeIndexBackfill reads one block of rows, and the leader's
// node proposes the result as a TimeIndexBackfill, which all replicas store. Until then, a search
// that depends on those rows returns ErrTimeIndexIncomplete.
//
// LeaderEpochEndOffset searches by leader term. Terms never decrease, so it does a binary search
// over the entries and needs no index.
//
// # Producer expiry
//
// A producer session is the state that the partition keeps to detect one producer's retries. A
// first batch (sequence 0) from a producer without a session is accepted as new. Expiring a session
// too early can therefore store a record twice. On the other hand, programs that append only once
// can leave millions of sessions. Sessions are ordered by the stored offset of their last batch, so
// a restarted replica expires the same sessions as the other replicas.
//
// From raftcore.Version3 the leader decides what expires and proposes a ProducerExpiry. A session
// expires when it is 7 days old by log time, or when it is the least recently used and there are
// more than Limits.Sessions. A session used in the last 15 minutes never expires. That interval is
// measured in the leader's ticks, because log time can stall or jump. At Limits.SessionsMost, new
// producers are rejected until sessions have expired.
//
// A producer that retries a first batch can report how long ago it first sent it. The leader
// converts that to the high watermark at that time and sets AppendOptions.EarliestOffset. If
// expiry has not passed that offset, the first attempt cannot have left a session that has since
// expired, so the batch is new. Otherwise there is no way to know, and the verdict is
// UnknownProducer. A generic unknown outcome would make clients retry forever, whereas this verdict
// makes them give up; the Go client reports it as OUTCOME_UNKNOWN. Producer IDs are of no help
// here, because each node allocates from its own range. A copy of a first batch that the network or
// a suspended process delays for more than 15 minutes carries no such mark, and may be stored
// twice.
//
// Without a session, a batch with a non-zero sequence number gets the verdict UnknownProducer,
// because it may have overtaken an earlier batch. From raftcore.Version8, the node that admits the
// batch can rule that out (AppendOptions.OldestUnacked), and the batch then starts a session.
//
// Before raftcore.Version3, each replica removed a session after sessionIdleMillisMax of log time
// without a batch, or when there were more than legacySessionsMax. Entries of that version are
// still applied that way.
package partition
