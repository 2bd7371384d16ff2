// Package history compares the records that a producer got acknowledged with those that a consumer
// read.
package history

import "fmt"

// Record identifies a record. The producer numbers its records from 0.
type Record struct {
	Partition int32
	Offset    int64
	Number    int
}

// Check returns an error unless read has exactly the acknowledged records, each of them once, and
// each partition's records are in the order in which they were sent.
func Check(acked, read []Record) error {
	if missing := Missing(acked, read); len(missing) > 0 {
		return fmt.Errorf("%d acknowledged records were not read, first %+v", len(missing), missing[0])
	}
	if extra := Missing(read, acked); len(extra) > 0 {
		return fmt.Errorf("%d records were read but not acknowledged, first %+v", len(extra), extra[0])
	}

	last := map[int32]Record{}
	for _, record := range read {
		previous, ok := last[record.Partition]
		if ok && (record.Offset <= previous.Offset || record.Number <= previous.Number) {
			return fmt.Errorf("%+v was read after %+v", record, previous)
		}
		last[record.Partition] = record
	}
	return nil
}

// Missing returns the records of want that are not in got.
func Missing(want, got []Record) []Record {
	found := map[Record]bool{}
	for _, record := range got {
		found[record] = true
	}

	var missing []Record
	for _, record := range want {
		if !found[record] {
			missing = append(missing, record)
		}
	}
	return missing
}

// Covers reports whether records has all numbers below n.
func Covers(records []Record, n int) bool {
	found := map[int]bool{}
	for _, record := range records {
		if record.Number >= 0 && record.Number < n {
			found[record.Number] = true
		}
	}
	return len(found) == n
}
