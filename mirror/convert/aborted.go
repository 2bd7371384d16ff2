package convert

import (
	"cmp"
	"slices"
)

// AbortedTransaction is an entry in the list that a read_committed fetch returns.
type AbortedTransaction struct{ ProducerID, FirstOffset int64 }

// commitFilter finds the committed records in one fetch response.
type commitFilter struct {
	upcoming         []AbortedTransaction // sorted by first offset
	abortedProducers map[int64]bool       // producers whose current transaction is aborted
}

func newCommitFilter(aborted []AbortedTransaction) commitFilter {
	return commitFilter{
		upcoming: slices.SortedFunc(slices.Values(aborted), func(a, b AbortedTransaction) int {
			return cmp.Compare(a.FirstOffset, b.FirstOffset)
		}),
		abortedProducers: map[int64]bool{},
	}
}

// hasCommittedRecords must be called for every batch of the response, in order.
func (f *commitFilter) hasCommittedRecords(b *sourceBatch) (bool, error) {
	for len(f.upcoming) > 0 && f.upcoming[0].FirstOffset < b.endOffset {
		f.abortedProducers[f.upcoming[0].ProducerID] = true
		f.upcoming = f.upcoming[1:]
	}

	inAbortedTransaction := f.abortedProducers[b.producerID]
	if !b.hasFlag(controlFlag) {
		return b.recordCount() > 0 && !(inAbortedTransaction && b.hasFlag(transactionalFlag)), nil
	}
	if !inAbortedTransaction {
		return false, nil
	}

	isAbort, err := b.isAbortMarker()
	if isAbort {
		delete(f.abortedProducers, b.producerID)
	}
	return false, err
}
