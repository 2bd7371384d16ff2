package partition

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// ProducerState describes an idempotent or transactional producer of a partition.
type ProducerState struct {
	transaction.Producer
	// LastSequence and LastAppendMillis describe the producer's last record. They are -1 if the
	// producer's session (its deduplication state) has expired.
	LastSequence     int32
	LastAppendMillis int64
	// TransactionStart is the offset of the first record of the open transaction, or -1.
	TransactionStart raftcore.Offset
}

// LoadProducers returns the producers stored in v, ordered by ID. The result includes every
// producer that has records in an open transaction. It also includes up to othersMax other
// producers, those with the highest IDs.
func LoadProducers(v store.View, prefix []byte, othersMax int) ([]ProducerState, error) {
	transactions, err := LoadTransactions(v, prefix)
	if err != nil {
		return nil, err
	}

	byID := map[int64]ProducerState{}
	for _, t := range transactions.AllOpen() {
		if t.FirstOffset == nil {
			continue
		}

		p := transaction.ProducerOf(t.GetCommand().GetProducer())
		byID[p.ID] = ProducerState{
			Producer:         p,
			LastSequence:     -1,
			LastAppendMillis: -1,
			TransactionStart: raftcore.Offset(t.GetFirstOffset()),
		}

		key := appendKey(nil, prefix, producerSessionKeySpace, uint64(p.ID))
		err := loadProducerSessionsInto(v, prefix, key, append(slices.Clone(key), 0), byID, len(byID)+1)
		if err != nil {
			return nil, err
		}
	}

	from := append(slices.Clone(prefix), producerSessionKeySpace)
	to := append(slices.Clone(prefix), producerSessionKeySpace+1)
	if err := loadProducerSessionsInto(v, prefix, from, to, byID, len(byID)+othersMax); err != nil {
		return nil, err
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b ProducerState) int { return cmp.Compare(a.ID, b.ID) }), nil
}

// loadProducerSessionsInto loads the producer sessions stored in the given key range into byID,
// highest producer ID first. It stops when byID has sizeMax entries.
func loadProducerSessionsInto(v store.View, prefix, from, to []byte, byID map[int64]ProducerState, sizeMax int) error {
	var corrupt error
	err := v.Scan(from, to, true, func(key, value []byte) bool {
		var s producerSession
		s, _, corrupt = decodeProducerSession(prefix, key, value)
		if corrupt != nil || len(byID) >= sizeMax {
			return false
		}

		p, hasTransaction := byID[s.producerID]
		if !hasTransaction {
			p = ProducerState{Producer: transaction.Producer{ID: s.producerID, Epoch: s.epoch}, TransactionStart: -1}
		}

		p.LastSequence = recordbatch.NextSequence(s.lastBatch.baseSequence, int(s.lastBatch.recordCount)-1)
		p.LastAppendMillis = s.lastUsedMillis
		byID[s.producerID] = p
		return true
	})
	return errors.Join(err, corrupt)
}
