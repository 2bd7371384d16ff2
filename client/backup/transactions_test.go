package backup

import (
	"bufio"
	"bytes"
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// TestSegmentRejectsTransactionMarker checks that a segment file with a transaction marker is
// rejected. Only a modified backup can contain one, and a restore must not append it as a record.
func TestSegmentRejectsTransactionMarker(t *testing.T) {
	marker := recordbatch.NewMarker(1, 0, true, 0)
	d := segmentDecoder{
		segmentInput:   bufio.NewReader(bytes.NewReader(marker)),
		bytesRemaining: int64(len(marker)),
		endOffset:      1,
	}

	if _, _, err := d.nextBatch(); !errors.Is(err, ErrDamaged) {
		t.Errorf("nextBatch() on a transaction marker = %v, want ErrDamaged", err)
	}
}
