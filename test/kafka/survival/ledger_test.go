package main

import "testing"

func TestLedgerChecksTransaction(t *testing.T) {
	for _, c := range []struct {
		name     string
		expected expectation
		reads    []int
		want     outcome
	}{
		{"committed", exactlyOnce, []int{0, 1}, outcomeOK},
		{"committed and missing", exactlyOnce, nil, outcomeLoses},
		{"committed twice", exactlyOnce, []int{0, 1, 1}, outcomeRepeats},
		{"aborted", never, nil, outcomeOK},
		{"aborted and visible", never, []int{0, 1}, outcomeExposes},
		{"unknown and missing", atMostOnce, nil, outcomeOK},
		{"unknown and visible", atMostOnce, []int{0, 1}, outcomeOK},
		{"unknown and torn", atMostOnce, []int{0}, outcomeLoses},
		{"unacknowledged record stored twice", never, []int{7, 7}, outcomeRepeats},
	} {
		l := newLedger()
		l.beginTransaction([]int{0, 1})
		l.expect(c.expected, 0, 1)
		for _, number := range c.reads {
			l.reads[number]++
		}

		if got, detail := l.check(); got != c.want {
			t.Errorf("check(%s) = %s %q, want %s", c.name, got, detail, c.want)
		}
	}
}

// The consumer committed the records 0 to 2 before the event. 3, 6 and 9 are in one partition.
func TestLedgerChecksConsumer(t *testing.T) {
	for _, c := range []struct {
		name           string
		reads, deleted []int
		want           outcome
	}{
		{"one partition is ahead", []int{3, 6, 9}, nil, outcomeOK},
		{"gap", []int{3, 9}, nil, outcomeLoses},
		{"deleted gap", []int{9}, []int{3, 6}, outcomeOK},
		{"gap after the deleted records", []int{9}, []int{3}, outcomeLoses},
		{"uncommitted record again", []int{3, 3}, nil, outcomeOK},
		{"committed record again", []int{2}, nil, outcomeRepeats},
	} {
		l := newLedger()
		for _, number := range append(c.reads, 0, 1, 2) {
			l.reads[number]++
		}
		l.markDeleted(c.deleted)
		l.expectConsumed(3)

		if got, detail := l.check(); got != c.want {
			t.Errorf("check(%s) = %s %q, want %s", c.name, got, detail, c.want)
		}
	}
}

// The transactions with the offsets 0 and 6 committed. The cases vary the last one, with offset 12.
func TestLedgerChecksOffset(t *testing.T) {
	const ok, loses, exposes = outcomeOK, outcomeLoses, outcomeExposes
	for _, c := range []struct {
		name            string
		last            expectation
		reads, oldInput int
		want            [4]outcome // for no offset, 0, 6 and 12
	}{
		{"committed", exactlyOnce, 1, 0, [...]outcome{loses, loses, loses, ok}},
		{"aborted", never, 0, 0, [...]outcome{loses, loses, ok, exposes}},
		{"unknown and visible", atMostOnce, 1, 0, [...]outcome{loses, loses, loses, ok}},
		{"unknown and missing", atMostOnce, 0, 0, [...]outcome{loses, loses, ok, exposes}},
		{"unknown and deleted", atMostOnce, 0, 3, [...]outcome{ok, loses, ok, ok}},
		{"committed and deleted", exactlyOnce, 0, 3, [...]outcome{ok, loses, loses, ok}},
		{"committed on the new topic", exactlyOnce, 1, 2, [...]outcome{loses, loses, loses, ok}},
	} {
		l := newLedger()
		l.transactions = [][]int{{0}, {6}, {12}}
		l.expect(exactlyOnce, 0, 6)
		l.expect(c.last, 12)
		l.reads[12] = c.reads
		l.oldInputTransactions = c.oldInput
		l.markDeleted(numberRange(0, 6*c.oldInput))

		for i, offset := range []int{noOffset, 0, 6, 12} {
			if got, detail := l.checkOffset(offset); got != c.want[i] {
				t.Errorf("%s: checkOffset(%d) = %s %q, want %s", c.name, offset, got, detail, c.want[i])
			}
		}
	}
}

// The records 0 and 1 are aborted. Record 1 is acknowledged during the transaction of record 2.
func TestLedgerSeparatesCarriedOverRecord(t *testing.T) {
	for _, c := range []struct {
		name        string
		reads       []int
		wantCarried int
		want        outcome
	}{
		{"committed with the later transaction", []int{1, 2}, 1, outcomeOK},
		{"visible without the later transaction", []int{1}, 0, outcomeExposes},
		{"visible twice", []int{1, 1, 2}, 0, outcomeExposes},
		{"another aborted record is visible", []int{0, 1, 2}, 1, outcomeExposes},
	} {
		l := newLedger()
		l.beginTransaction([]int{0, 1})
		l.noteAcknowledgedInTransaction(0)
		l.beginTransaction([]int{2})
		l.noteAcknowledgedInTransaction(1)
		l.expect(atMostOnce, 2)
		for _, number := range c.reads {
			l.reads[number]++
		}

		carried := l.takeCarriedOver()
		if got, _ := l.check(); got != c.want || len(carried) != c.wantCarried {
			t.Errorf("%s: got %s and carried over %v, want %s and %d", c.name, got, carried, c.want, c.wantCarried)
		}
	}
}
