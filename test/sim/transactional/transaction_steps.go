package transactional

import (
	"errors"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// This file holds the steps of one transaction: write the outputs, commit the offset, and end.

const (
	// inputsPerTransactionMax limits the records in a transaction. A partition deduplicates only a
	// producer's most recent batches, and all batches of a transaction must be among them.
	inputsPerTransactionMax = 5
	writeAttemptsMax        = 10
)

func (in *appInstance) beginTransaction() {
	if in.exitIfUnneeded() {
		return
	}

	t := in.model.newTransaction(in, 1+in.rnd.Int64N(inputsPerTransactionMax))
	in.setCurrentStepName("begin " + t.name)
	recordsByGroup := map[raftcore.GroupID][]*record{}
	var groups []raftcore.GroupID

	for range t.endInputOffset - t.firstInputOffset {
		p := in.workload.randomPartition()
		if recordsByGroup[p.group] == nil {
			groups = append(groups, p.group)
		}
		recordsByGroup[p.group] = append(recordsByGroup[p.group], in.model.newRecord(t, p, in.workload.randomKey()))
	}

	in.addParticipants(groups, func() { in.writeOutputs(t, groups, recordsByGroup) })
}

// addParticipants registers the given Raft groups with the transaction coordinator, like
// AddPartitionsToTxn, and then calls next. With transaction protocol version 2, it sends no
// request, because the transaction's first write to a Raft group registers that Raft group.
func (in *appInstance) addParticipants(groups []raftcore.GroupID, next func()) {
	if in.usesTransactionsV2 {
		next()
		return
	}

	producer := in.producer
	callWithLimitedRetries(in, in.CoordinatorOf(in.transactionalID), writeAttemptsMax,
		func(conn transaction.Connection, reply func(struct{}, error)) any {
			return &actors.TransactionRequest{
				Request: &transaction.AddRequest{
					ID:           in.transactionalID,
					Producer:     producer,
					Participants: groups,
					Connection:   conn,
					Reply:        errorOnlyReply(reply),
				},
			}
		}, func(err error) {
			if err != nil {
				in.initProducer()
				return
			}
			next()
		})
}

// callWithLimitedRetries is like callWithRetries, but stops after the given number of attempts.
// Without the limit, a request to a deleted topic would repeat forever. The function also checks
// that the producer is rejected only if its ID or epoch has been replaced.
func callWithLimitedRetries(
	in *appInstance, g raftcore.GroupID, attempts int, build messageBuilder[struct{}], done func(error),
) {
	callGroupLeader(in.client, g, build, func(_ struct{}, err error) {
		in.model.checkRejectionJustified(in, err)
		if err == nil || attempts == 1 || isProducerRejected(err) || isMemberRejected(err) {
			done(err)
			return
		}
		in.afterBackoff(func() { callWithLimitedRetries(in, g, attempts-1, build, done) })
	})
}

func (in *appInstance) writerIdentity() transaction.Writer {
	return transaction.Writer{ID: in.transactionalID, Producer: in.producer, AddsParticipant: in.usesTransactionsV2}
}

// writeOutputs writes the records of transaction t to all their partitions concurrently. Sometimes
// it aborts t before the writes are acknowledged.
func (in *appInstance) writeOutputs(
	t *clientTransaction, groups []raftcore.GroupID, recordsByGroup map[raftcore.GroupID][]*record,
) {
	left := len(groups)
	for _, g := range groups {
		var payloads [][]byte
		for records := range slices.Chunk(recordsByGroup[g], 1+in.rnd.IntN(2)) {
			payloads = append(payloads, in.workload.encodeBatch(
				recordbatch.Producer{ID: in.producer.ID, Epoch: in.producer.Epoch, Sequence: in.nextSequence[g]},
				records))
			in.nextSequence[g] += int32(len(records))
		}

		in.writeBatches(t, g, payloads, writeAttemptsMax, func() {
			left--
			if left == 0 {
				t.isWriting = false
				in.runStepWithFaults(func() { in.commitOffset(t) })
			}
		})
	}

	if in.InjectsFaults() && in.randomBoolPerMille(100) {
		in.After(in.randomDuration(50*time.Millisecond), func() { in.abandonWrites(t) })
	}
}

// abandonWrites aborts a transaction that has unacknowledged writes. Those writes may still arrive,
// so the producer gets a new epoch, which fences them.
func (in *appInstance) abandonWrites(t *clientTransaction) {
	if t.isWriting && !in.hasExited {
		t.isWriting = false
		in.abortWithNewEpoch(t)
	}
}

func (in *appInstance) abortWithNewEpoch(t *clientTransaction) {
	if in.usesTransactionsV2 {
		in.endTransaction(t, aborted)
		return
	}
	in.initProducer()
}

// writeBatches sends all batches for one partition without waiting between them, and retries the
// batches that fail.
func (in *appInstance) writeBatches(
	t *clientTransaction, g raftcore.GroupID, payloads [][]byte, attempts int, done func(),
) {
	if !t.isWriting {
		return
	}

	verdicts := make([]raftcore.Verdict, len(payloads))
	errs := make([]error, len(payloads))
	left := len(payloads)
	writer := in.writerIdentity()
	onAllResponses := func() {
		stored := 0
		for stored < len(payloads) && errs[stored] == nil &&
			(verdicts[stored] == raftcore.Accepted || verdicts[stored] == raftcore.Duplicate) {
			stored++
		}

		switch {
		case stored == len(payloads):
			done()
		case errs[stored] == nil:
			in.Failf("a transactional batch is refused although it is in sequence", "%v, %s, group %d: %v",
				in, t.name, g, verdicts[stored])
		case isProducerRejected(errs[stored]) || attempts == 1:
			in.model.checkRejectionJustified(in, errs[stored])
			in.abandonWrites(t)
		default:
			in.afterBackoff(func() { in.writeBatches(t, g, payloads[stored:], attempts-1, done) })
		}
	}

	for i, payload := range payloads {
		callGroupLeader(in.client, g, func(_ transaction.Connection, reply func(raftcore.Verdict, error)) any {
			return &actors.Propose{
				Command:     partition.NewAppend(payload, partition.AppendOptions{}),
				Transaction: new(writer),
				Reply:       proposeReply(reply),
			}
		}, func(v raftcore.Verdict, err error) {
			verdicts[i] = v
			errs[i] = err
			left--
			if left == 0 && t.isWriting {
				onAllResponses()
			}
		})
	}
}

func (in *appInstance) commitOffset(t *clientTransaction) {
	in.setCurrentStepName("commit the offset of " + t.name)
	g := in.CoordinatorOf(in.pipeline.name)
	writer := in.writerIdentity()
	m := in.member
	in.addParticipants([]raftcore.GroupID{g}, func() {
		if in.pipeline.usesConsumerGroupFencing {
			// Sometimes start a replacement instance now, so that its JoinGroup request races with
			// this offset commit.
			in.maybeStartReplacement(150)
		}

		callWithLimitedRetries(in, g, writeAttemptsMax,
			func(conn transaction.Connection, reply func(struct{}, error)) any {
				return &actors.TransactionalOffsetCommit{
					Writer:     writer,
					Connection: conn,
					Request: &coordinator.OffsetCommitRequest{
						Group:      in.pipeline.name,
						Generation: m.generation,
						MemberID:   m.memberID,
						InstanceID: m.instanceID,
						Producer:   &writer.Producer,
						Offsets: []*coordinatorv1.Committed{{
							TopicId:  inputTopicID,
							Offset:   t.endInputOffset,
							Metadata: t.name,
						}},
						Reply: errorOnlyReply(reply),
					},
				}
			}, func(err error) {
				switch {
				case isMemberRejected(err):
					// The consumer group has rejected this member, so exit without aborting. The open
					// transaction is left to time out.
					in.exitAsFenced()
				case err != nil:
					in.abortWithNewEpoch(t)
				case in.InjectsFaults() && in.randomBoolPerMille(250):
					in.runStepWithFaults(func() { in.endTransaction(t, aborted) })
				default:
					in.runStepWithFaults(func() { in.endTransaction(t, committed) })
				}
			})
	})
}

// endTransaction commits or aborts t. It retries the request until it succeeds or fails with an
// error that a retry cannot fix.
func (in *appInstance) endTransaction(t *clientTransaction, wanted transactionResult) {
	in.setCurrentStepName("end " + t.name + " as " + string(wanted))
	t.isCommitRequested = wanted == committed
	r := transaction.EndRequest{
		ID:                in.transactionalID,
		Producer:          in.producer,
		Commit:            wanted == committed,
		RaiseEpoch:        in.usesTransactionsV2,
		AwaitParticipants: in.randomBoolPerMille(200),
	}

	deliveries := 0
	callWithRetries(in.client, in.CoordinatorOf(in.transactionalID),
		func(conn transaction.Connection, reply func(transaction.Producer, error)) any {
			deliveries++
			attempt := r
			attempt.SpareProducerID = in.workload.newProducerID()
			attempt.Connection = conn
			attempt.Reply = reply
			return &actors.TransactionRequest{Request: &attempt}
		}, func(next transaction.Producer, err error) {
			if err != nil {
				// The coordinator rejected the request, which normally means that t is aborted.
				// However, an earlier delivery of this request may have committed t, and the
				// coordinator may have forgotten that commit. It forgets when a producer calls
				// InitProducerId. In transaction protocol version 1, it also forgets when a delayed
				// request opens a new transaction.
				mayBeForgotten := in.model.coordinatorView(in.transactionalID).initProducerCount >
					t.producerInitsBeforeBegin || !in.usesTransactionsV2 && errors.Is(err, transaction.ErrFenced)
				in.model.checkRejectionJustified(in, err)
				if deliveries == 1 || !mayBeForgotten {
					in.model.recordResult(t, aborted, "the response "+err.Error())
				}

				in.initProducer()
				return
			}

			in.model.recordResult(t, wanted, "the response to its producer")
			if in.usesTransactionsV2 {
				in.setProducer(next)
			}

			in.nextInputOffset = t.firstInputOffset
			if wanted == committed {
				in.nextInputOffset = t.endInputOffset
				in.pipeline.isFinished = in.pipeline.isFinished || t.beganAfterFaults
			}
			if in.randomBoolPerMille(700) {
				in.beginTransaction()
				return
			}
			in.After(in.randomDuration(300*time.Millisecond), in.resumeFromCommittedOffset)
		})
}
