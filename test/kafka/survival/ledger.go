package main

import (
	"fmt"
	"maps"
	"slices"
)

// expectation is how often a record may be read.
type expectation int

const (
	atMostOnce  expectation = iota // the producer does not know the outcome
	exactlyOnce                    // acknowledged or committed; or below a consumer's committed offset
	never                          // aborted
	atLeastOnce                    // a consumer may read it again after a rebalance
)

// ledger compares the records that were read with the outcomes that were reported. A record is
// identified by its value, a number.
type ledger struct {
	expected     map[int]expectation
	reads        map[int]int
	transactions [][]int
	deleted      map[int]bool // records that an event removed before they could be read
	// oldInputTransactions is the number of transactions that began before the input topic was
	// deleted. Their consumer offsets may have been deleted with it.
	oldInputTransactions int
	// carriers maps an aborted record that was acknowledged during a later transaction to the first
	// record of that transaction.
	carriers map[int]int
}

func newLedger() ledger {
	return ledger{
		expected: map[int]expectation{},
		reads:    map[int]int{},
		deleted:  map[int]bool{},
		carriers: map[int]int{},
	}
}

func numberRange(first, end int) []int {
	var numbers []int
	for number := first; number < end; number++ {
		numbers = append(numbers, number)
	}
	return numbers
}

func (l *ledger) expect(want expectation, numbers ...int) {
	for _, number := range numbers {
		l.expected[number] = want
	}
}

func (l *ledger) beginTransaction(numbers []int) {
	l.transactions = append(l.transactions, numbers)
	l.expect(never, numbers...)
}

func (l *ledger) noteAcknowledgedInTransaction(number int) {
	if first := l.transactions[len(l.transactions)-1][0]; number < first && l.expected[number] == never {
		l.carriers[number] = first
	}
}

// takeCarriedOver returns the aborted records that the client itself sent in a later transaction which
// committed. It removes their reads, so that they hide no other violation.
func (l *ledger) takeCarriedOver() []int {
	var numbers []int
	for _, number := range slices.Sorted(maps.Keys(l.carriers)) {
		if l.reads[number] == 1 && l.reads[l.carriers[number]] > 0 {
			delete(l.reads, number)
			numbers = append(numbers, number)
		}
	}
	return numbers
}

// expectConsumed sets the expectations for a consumer. In each partition, it must have read all
// records up to its last one. It must not have repeated the numbers below committedEnd.
func (l *ledger) expectConsumed(committedEnd int) {
	for last := range l.reads { // The order does not matter.
		for number := last; number >= 0 && l.expected[number] != atLeastOnce; number -= partitions {
			l.expect(atLeastOnce, number)
		}
	}
	l.expect(exactlyOnce, numberRange(0, committedEnd)...)
}

func (l *ledger) markDeleted(numbers []int) {
	for _, number := range numbers {
		l.deleted[number] = true
	}
}

func (l *ledger) countRead(numbers []int) int {
	count := 0
	for _, number := range numbers {
		count += min(1, l.reads[number])
	}
	return count
}

// check returns the first violation and its description, or outcomeOK.
func (l *ledger) check() (outcome, string) {
	numbers := slices.AppendSeq(slices.Collect(maps.Keys(l.expected)), maps.Keys(l.reads))
	slices.Sort(numbers)

	for _, number := range numbers {
		switch want, reads := l.expected[number], l.reads[number]; {
		case reads > 0 && want == never:
			return outcomeExposes, fmt.Sprintf("aborted record %d was read", number)
		case reads == 0 && (want == exactlyOnce || want == atLeastOnce) && !l.deleted[number]:
			return outcomeLoses, fmt.Sprintf("record %d was not read", number)
		case reads > 1 && (want == exactlyOnce || want == atMostOnce):
			return outcomeRepeats, fmt.Sprintf("record %d was read %d times", number, reads)
		}
	}

	for _, numbers := range l.transactions {
		if count := l.countRead(numbers); count != 0 && count != len(numbers) {
			return outcomeLoses, fmt.Sprintf("only %d records of the transaction %v were read", count, numbers)
		}
	}
	return outcomeOK, ""
}

// noOffset is the committed offset of a consumer group that has none.
const noOffset = -1

// allowedOffsets returns the offsets that the producer's consumer group may have, newest first. A
// transaction commits its first number as the offset. If its outcome is unknown, its records show
// whether it committed, unless they were deleted.
func (l *ledger) allowedOffsets() []int {
	var allowed []int
	for i, numbers := range slices.Backward(l.transactions) {
		offset := numbers[0]
		isCommitted := l.expected[offset] == exactlyOnce || l.reads[offset] > 0

		switch {
		case isCommitted && i < l.oldInputTransactions:
			return append(allowed, offset, noOffset)
		case isCommitted:
			return append(allowed, offset)
		case l.expected[offset] == atMostOnce && l.deleted[offset]:
			allowed = append(allowed, offset)
		}
	}
	return append(allowed, noOffset)
}

// checkOffset compares the consumer group's offset with the last committed transaction.
func (l *ledger) checkOffset(offset int) (outcome, string) {
	allowed := l.allowedOffsets()
	if slices.Contains(allowed, offset) {
		return outcomeOK, ""
	}

	detail := fmt.Sprintf("the consumer offset is %d, want one of %v", offset, allowed)
	if offset > allowed[0] {
		return outcomeExposes, detail
	}
	return outcomeLoses, detail
}
