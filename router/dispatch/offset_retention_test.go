package dispatch

import (
	"math"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestStaleMetadataExpiresNoOffsets(t *testing.T) {
	if got := offsetRetentionMillis(&Table{Meta: metadata.EmptyState()}); got != math.MaxInt64 {
		t.Errorf("offsetRetentionMillis() without a metadata replica = %d, want no limit", got)
	}
}
