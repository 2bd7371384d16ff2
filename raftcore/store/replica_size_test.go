package store

import "testing"

func TestLogSizeStopsAtScanLimit(t *testing.T) {
	l := createLogForSnapshot(t, NewMem(), 21, 21, 1, sizeScanBytesMax/8)
	if size, err := l.Size(); err != nil || !size.Partial || size.Bytes > 2*sizeScanBytesMax {
		t.Errorf("Size() = %+v, %v, want a partial result near %d bytes", size, err, sizeScanBytesMax)
	}
}

func TestLogSizeCountsReplacedData(t *testing.T) {
	kv := NewMem()
	b := new(Batch)
	createLogForSnapshot(t, kv, 31, 21, 1, 10_000)
	PutReplacementReplica(b, testGroup, 10)
	must(t, kv.Commit(b, true))

	if size, err := openLog(t, kv, 0).Size(); err != nil || size.Bytes < 300_000 {
		t.Errorf("Size() = %+v, %v, want the replaced replica's 30 entries of 10 kB", size, err)
	}
}
