package topic

import (
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestDescribeShowsLastStableOffset(t *testing.T) {
	var text strings.Builder
	newDescription(&multiraftv1.DescribeResponse{Partitions: []*multiraftv1.PartitionInfo{
		{Partition: 0, HighWatermark: 9},
		{Partition: 1, HighWatermark: 9, LastStableOffset: new(int64(0))},
		{Partition: 2, HighWatermark: 9, LastStableOffset: new(int64(9))},
	}}).writeText(&text)

	if !strings.HasSuffix(text.String(), "\nPARTITION\tLAST-STABLE-OFFSET\n1\t0\n") {
		t.Errorf("writeText() wrote %q, want a final LAST-STABLE-OFFSET table with only partition 1 at offset 0", &text)
	}
}
