package backup

import (
	"bufio"
	"bytes"
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// A restore must not turn a marker in a modified backup into a record.
func TestSegmentRejectsTransactionMarker(t *testing.T) {
	marker := recordbatch.NewMarker(1, 0, true, 0)
	d := segmentDecoder{segmentInput: bufio.NewReader(bytes.NewReader(marker)), bytesRemaining: int64(len(marker)), endOffset: 1}
	if _, _, err := d.nextBatch(); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want ErrDamaged", err)
	}
}
