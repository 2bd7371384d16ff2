package clienttest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// isCompactionRequested reports whether req asks for a compacted topic, either with its Compacting
// field or with the cleanup.policy config.
func isCompactionRequested(req *multiraftv1.CreateTopicRequest) bool {
	if req.Compacting != nil {
		return req.GetCompacting()
	}
	return slices.ContainsFunc(req.GetSettings(), func(s *multiraftv1.TopicSetting) bool {
		return s.GetName() == topicsetting.CleanupPolicy && strings.Contains(s.GetValue(), "compact")
	})
}

// Compact compacts a partition: it removes every record whose key appears again in a later record.
// If purgeTombstones is set, it also removes tombstones, but never the partition's last record. The
// fake cluster compacts only when a test calls Compact.
func (c *Cluster) Compact(name string, partition int, purgeTombstones bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	p := c.topics[name].partitions[partition]
	progress := &multiraftv1.CompactionProgress{
		CleanEnd:  p.nextOffset,
		Horizon:   p.nextOffset,
		PurgedEnd: p.compaction.GetPurgedEnd(),
	}

	latestOffsets := map[string]int64{}
	_, err := filterBatches(p.batches, func(r recordbatch.KeyedRecord) bool {
		if r.Key != nil {
			latestOffsets[string(r.Key)] = r.Offset
		}
		return true
	})
	if err != nil {
		return err
	}

	kept, err := filterBatches(p.batches, func(r recordbatch.KeyedRecord) bool {
		if r.IsTombstone && purgeTombstones && r.Offset < p.nextOffset-1 {
			progress.PurgedEnd = max(progress.PurgedEnd, r.Offset+1)
			return false
		}
		return r.Key == nil || r.Offset == latestOffsets[string(r.Key)]
	})
	if err == nil {
		p.batches = kept
		p.compaction = progress
	}
	return err
}

// filterBatches returns the batches with only the records for which the keep function returns true.
func filterBatches(batches [][]byte, keep func(recordbatch.KeyedRecord) bool) (kept [][]byte, err error) {
	for _, b := range batches {
		info, err := recordbatch.ParseStoredHeader(b)
		if err == nil {
			b, err = decompress(b)
		}
		if err == nil {
			b, err = recordbatch.Filter(b, keep)
		}
		if err == nil && b != nil {
			b, err = recordbatch.Compress(b, recordbatch.Codec(info.Compression))
			kept = append(kept, b)
		}
		if err != nil {
			return nil, fmt.Errorf("clienttest: %w", err)
		}
	}
	return kept, nil
}
