package main

import (
	"fmt"
	"sync"
)

const ledgerPartitionCount = 8

// transferState is the known status of the transaction that carries one money transfer.
type transferState int

const (
	transferOpen       transferState = iota // the producer has not requested a commit
	transferCommitting                      // a commit was requested, and its result is not known
	transferCommitted
	transferAborted
)

// posting is one record of a money transfer. It changes the balance of one account.
type posting struct {
	partition int32
	offset    int64 // from the Produce response
	account   int
	amount    int64
}

// transfer is one Kafka transaction that moves money between accounts. Each posting is a record
// that changes one account, and the amounts add up to zero.
type transfer struct {
	id int
	// postings holds the transaction's records, each of which changes one account. It is set when
	// the commit is requested.
	postings []posting
	state    transferState
	// resultSource describes the producer result or read that first showed the transfer as
	// committed or aborted.
	resultSource string
}

// ledger checks the transactions scenario, in which each transaction is a money transfer. It
// compares the transaction results that the producers received with what read_committed readers
// see. The first observation that a transfer has committed or aborted fixes its result, and all
// later observations must agree. It is safe for concurrent use.
type ledger struct {
	mu        sync.Mutex
	transfers []*transfer // indexed by transfer ID
	// Transfers whose commit was requested, by partition and record offset.
	transfersByOffset [ledgerPartitionCount]map[int64]*transfer
	readers           []*ledgerReader
}

// ledgerReader is the state of one reader that started at offset 0 of every partition.
type ledgerReader struct {
	ledger      *ledger
	nextOffsets [ledgerPartitionCount]int64 // the next offset of each partition
	balanceSum  int64                       // sum of all account balances, which start at zero
	// unreadPostingCounts has an entry for each transfer that the reader has partly read. The value
	// is the number of postings (records) still to be read.
	unreadPostingCounts map[*transfer]int
	balanceCheckCount   int
}

func formatPosting(t *transfer, p posting) []byte {
	return fmt.Appendf(nil, "%d %d %d", t.id, p.account, p.amount)
}

func (l *ledger) newTransfer() *transfer {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := &transfer{id: len(l.transfers)}
	l.transfers = append(l.transfers, t)
	return t
}

// requestCommit records that the producer is about to commit transfer t, which consists of the
// given postings (records). Call it after all postings are acknowledged, and before EndTxn is sent.
func (l *ledger) requestCommit(t *transfer, postings []posting) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	t.postings = postings
	t.state = transferCommitting
	for _, p := range postings {
		if l.transfersByOffset[p.partition] == nil {
			l.transfersByOffset[p.partition] = map[int64]*transfer{}
		}
		if other := l.transfersByOffset[p.partition][p.offset]; other != nil {
			return fmt.Errorf("lost: transfers %d and %d were both acknowledged at offset %d of partition %d",
				other.id, t.id, p.offset, p.partition)
		}

		l.transfersByOffset[p.partition][p.offset] = t
		for _, r := range l.readers {
			if r.nextOffsets[p.partition] > p.offset {
				t.state = transferAborted
				t.resultSource = "a reader skipped it before its commit was requested"
			}
		}
	}

	return nil
}

// recordResult records whether a transfer was committed or aborted, according to the response that
// its producer received.
func (l *ledger) recordResult(t *transfer, result transferState, evidence string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return t.recordObservedResult(result, evidence)
}

func (t *transfer) recordObservedResult(result transferState, evidence string) error {
	switch t.state {
	case result:
	case transferOpen, transferCommitting:
		t.state = result
		t.resultSource = evidence
	default:
		return fmt.Errorf("transfer %d is both committed and aborted: %s, but %s; its postings are %+v",
			t.id, t.resultSource, evidence, t.postings)
	}
	return nil
}

// countTransfers returns the number of transfers in a state.
func (l *ledger) countTransfers(state transferState) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.transfers {
		if t.state == state {
			n++
		}
	}
	return n
}

func (l *ledger) newReader() *ledgerReader {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &ledgerReader{ledger: l, unreadPostingCounts: map[*transfer]int{}}
	l.readers = append(l.readers, r)
	return r
}

// read checks a record that the reader has received against the ledger, and advances the reader's
// position in the partition. value is nil for a transaction marker.
func (r *ledgerReader) read(partition int32, offset int64, value []byte) error {
	r.ledger.mu.Lock()
	defer r.ledger.mu.Unlock()

	position := &r.nextOffsets[partition]
	byOffset := r.ledger.transfersByOffset[partition]
	if offset < *position {
		return fmt.Errorf("duplicated: offset %d of partition %d was returned after offset %d",
			offset, partition, *position-1)
	}

	for ; *position <= offset; *position++ {
		if t := byOffset[*position]; t != nil && (*position < offset || value == nil) {
			err := t.recordObservedResult(transferAborted,
				fmt.Sprintf("a reader skipped offset %d of partition %d", *position, partition))
			if err != nil {
				return fmt.Errorf("lost or torn: %w", err)
			}
		}
	}

	if value == nil {
		return nil
	}

	var id int
	got := posting{partition: partition, offset: offset}
	_, err := fmt.Sscan(string(value), &id, &got.account, &got.amount)
	if err != nil || id < 0 || id >= len(r.ledger.transfers) {
		return fmt.Errorf("offset %d of partition %d has the record %q, which no producer wrote",
			offset, partition, value)
	}
	return r.apply(r.ledger.transfers[id], got)
}

func (r *ledgerReader) apply(t *transfer, got posting) error {
	if t.postings == nil {
		return fmt.Errorf("uncommitted: %+v of transfer %d is visible, but its commit was not requested", got, t.id)
	}
	if r.ledger.transfersByOffset[got.partition][got.offset] != t {
		return fmt.Errorf("duplicated: %+v of transfer %d is not among its acknowledged postings %+v",
			got, t.id, t.postings)
	}

	err := t.recordObservedResult(transferCommitted,
		fmt.Sprintf("a reader saw offset %d of partition %d", got.offset, got.partition))
	if err != nil {
		return fmt.Errorf("aborted or torn: %w", err)
	}

	r.balanceSum += got.amount
	if r.unreadPostingCounts[t] == 0 {
		r.unreadPostingCounts[t] = len(t.postings)
	}

	r.unreadPostingCounts[t]--
	if r.unreadPostingCounts[t] == 0 {
		delete(r.unreadPostingCounts, t)
	}
	return nil
}

// checkBalancesSumToZero checks that the account balances and the money in transit add up to zero.
// Partitions are read independently, so a reader may have read only some postings (records) of a
// transfer. An unread posting counts as in transit until the reader passes its offset.
func (r *ledgerReader) checkBalancesSumToZero() error {
	r.ledger.mu.Lock()
	defer r.ledger.mu.Unlock()

	var inTransit int64
	for t := range r.unreadPostingCounts { // The order does not matter for a sum.
		for _, p := range t.postings {
			if p.offset >= r.nextOffsets[p.partition] {
				inTransit += p.amount
			}
		}
	}

	r.balanceCheckCount++
	if r.balanceSum+inTransit != 0 {
		return fmt.Errorf("wrong sum: the balances add up to %d, and %d is in transit, at offsets %v",
			r.balanceSum, inTransit, r.nextOffsets)
	}
	return nil
}

// hasReached reports whether the reader has read each partition up to the given end offset.
func (r *ledgerReader) hasReached(ends [ledgerPartitionCount]int64) bool {
	r.ledger.mu.Lock()
	defer r.ledger.mu.Unlock()
	for p, end := range ends {
		if r.nextOffsets[p] < end {
			return false
		}
	}
	return true
}

// checkComplete checks that every reader has seen every committed transfer in full. The readers
// must have reached the end of all partitions.
func (l *ledger) checkComplete() error {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, t := range l.transfers {
		for _, p := range t.postings {
			for _, r := range l.readers {
				if p.offset >= r.nextOffsets[p.partition] {
					return fmt.Errorf("lost: %+v of transfer %d was acknowledged, but its partition ends at offset %d",
						p, t.id, r.nextOffsets[p.partition])
				}
			}
		}
	}

	return nil
}
