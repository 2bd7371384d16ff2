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
}

func newLedger() ledger {
	return ledger{expected: map[int]expectation{}, reads: map[int]int{}, deleted: map[int]bool{}}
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
