package queued

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

const (
	transactionalID          = "producer"
	transactionTimeoutMillis = 2000
	keyCount                 = 12
)

var errDiskFull = errors.New("the disks are nearly full")

// record is a record that a producer has sent. Producers never retry, so it has at most one offset.
type record struct {
	sentMillis int64
	// isUncommitted is true for a transactional record until its producer requests the commit.
	isUncommitted bool
	// isPoison means that no worker ever acknowledges the record, so only expired locks end it.
	isPoison bool
}

// storedRecord is a record that was read from a partition.
type storedRecord struct {
	*record
	offset raftcore.Offset
}

func (w *Workload) newBatch(p recordbatch.Producer) ([]byte, []*record) {
	first := len(w.records)
	var encoded []recordbatch.Record
	for range 1 + w.rnd.IntN(5) {
		encoded = append(encoded, recordbatch.Record{
			Key:   []byte{byte(w.rnd.IntN(keyCount))},
			Value: binary.BigEndian.AppendUint64(nil, uint64(len(w.records))),
		})
		w.records = append(w.records, &record{w.NowMillis(), p != recordbatch.None, w.rnd.IntN(60) == 0})
	}

	batch, err := recordbatch.Encode(nil, p, encoded)
	if err == nil && w.rnd.IntN(3) == 0 {
		batch, err = recordbatch.Compress(batch, recordbatch.Snappy)
	}
	if err != nil {
		panic("mrsim: encode a batch: " + err.Error())
	}

	recordbatch.SetTransactional(batch, p != recordbatch.None)
	return batch, w.records[first:]
}

func decodeBatch(batch []byte) ([]recordbatch.Record, error) {
	inflated, err := recordbatch.Inflate(batch)
	if err != nil {
		return nil, err
	}
	return recordbatch.Decode(inflated)
}

func (w *Workload) decodeBatches(batches [][]byte) (all []storedRecord) {
	for _, b := range batches {
		records, err := decodeBatch(b)
		if err != nil {
			w.Failf("a batch cannot be decoded", "%v", err)
		}

		for _, r := range records {
			if len(r.Value) != 8 {
				w.Failf("a read returns a record that no producer wrote", "%+v", r)
				return nil
			}
			all = append(all, storedRecord{w.records[binary.BigEndian.Uint64(r.Value)], raftcore.Offset(r.Offset)})
		}
	}
	return all
}

func (w *Workload) appendBatch(g raftcore.GroupID, batch []byte, writer *transaction.Writer, done func(error)) {
	w.call(g, func(n Node, reply func(error)) {
		if n.RejectsAppend(g) {
			reply(errDiskFull)
			return
		}

		command := partition.NewAppend(batch, partition.AppendOptions{})
		n.Dispatch(g, &actors.Propose{Command: command, Transaction: writer, Reply: proposeReply(reply)})
	}, done)
}

func (w *Workload) produceLoop() {
	if w.isDraining {
		return
	}

	batch, _ := w.newBatch(recordbatch.None)
	w.appendBatch(w.randomTarget().group, batch, nil, func(error) {}) // the checks read what was stored
	w.afterUpTo(300*time.Millisecond, w.produceLoop)
}

// callCoordinator sends a request that returns a new producer epoch, and then runs a transaction.
func (w *Workload) callCoordinator(build func(spareID *int64, reply func(transaction.Producer, error)) any) {
	var next transaction.Producer
	w.call(w.Coordinator, func(n Node, reply func(error)) {
		n.Dispatch(w.Coordinator, build(new(int64(w.newID())), func(p transaction.Producer, err error) {
			next = p
			reply(err)
		}))
	}, func(err error) {
		if err != nil {
			w.afterUpTo(200*time.Millisecond, w.initTransactions)
		} else if !w.isDraining {
			w.runTransaction(next)
		}
	})
}

func (w *Workload) initTransactions() {
	w.callCoordinator(func(spareID *int64, reply func(transaction.Producer, error)) any {
		return &actors.TransactionRequest{Request: &transaction.InitRequest{
			ID:              transactionalID,
			TimeoutMillis:   transactionTimeoutMillis,
			Producer:        transaction.NoProducer,
			SpareProducerID: spareID,
			Reply:           reply,
		}}
	})
}

// runTransaction writes one batch, and commits or aborts it a while later.
func (w *Workload) runTransaction(p transaction.Producer) {
	batch, records := w.newBatch(recordbatch.Producer{ID: p.ID, Epoch: p.Epoch})
	writer := &transaction.Writer{ID: transactionalID, Producer: p, AddsParticipant: true}

	w.appendBatch(w.randomTarget().group, batch, writer, func(err error) {
		w.afterUpTo(600*time.Millisecond, func() { w.endTransaction(p, records, err == nil && w.rnd.IntN(2) == 0) })
	})
}

func (w *Workload) endTransaction(p transaction.Producer, records []*record, isCommit bool) {
	for _, r := range records {
		r.isUncommitted = !isCommit
	}

	w.callCoordinator(func(spareID *int64, reply func(transaction.Producer, error)) any {
		return &actors.TransactionRequest{Request: &transaction.EndRequest{
			ID:              transactionalID,
			Producer:        p,
			Commit:          isCommit,
			RaiseEpoch:      true,
			SpareProducerID: spareID,
			Reply:           reply,
		}}
	})
}
