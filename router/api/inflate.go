package api

import (
	"errors"
	"runtime"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/reason"
)

// inflating bounds how many batches are unpacked at once, in the whole process: each may take some megabytes, and a processor.
var inflating = make(chan struct{}, runtime.GOMAXPROCS(0))

func inflate(b []byte) ([]byte, error) {
	inflating <- struct{}{}
	defer func() { <-inflating }()
	return recordbatch.Inflate(b)
}

// takesCompressed says whether compressed batches are taken: readers that ask an earlier build would get them as they are.
func (s *seam) takesCompressed() bool { return s.core.Version().Has(raftcore.FeatureCompression) }

// checkCompressed looks into a compressed batch, which then is stored as it came. Its header says how many records there are, and so
// which offsets they get: were that wrong, no reader would get past it. It returns what was unpacked.
func (s *recordService) checkCompressed(b []byte, lim recordbatch.Limits) ([]byte, error) {
	if !s.takesCompressed() {
		return nil, fail(reason.UpgradeIncomplete, "compressed batches require cluster version %d, but the cluster is at version %d; finish the upgrade with: mrctl cluster finalize", raftcore.FeatureCompression.Version(), s.core.Version())
	}
	if len(b) > lim.BatchBytesMax {
		return nil, s.sized(recordbatch.ErrBatchTooLarge, lim)
	}
	plain, err := inflate(b)
	var info recordbatch.Info
	if err == nil {
		info, err = recordbatch.Validate(plain, recordbatch.Limits{RecordBytesMax: s.cfg.RecordBytesMax, BatchBytesMax: recordbatch.InflatedBytesMax})
	}
	if err != nil {
		return nil, s.sized(err, lim)
	}
	recordbatch.SetMaxTimestamp(b, info.MaxTimestamp)
	return plain, nil
}

// inflate unpacks the compressed batches of a chunk, for readers that have not said that they can. What there is no room for then is read again.
func (r *reading) inflate(c *partition.Chunk, room int64) error {
	for i, b := range c.Batches {
		info, err := recordbatch.ParseHeader(b)
		if err != nil {
			return errors.Join(partition.ErrCorrupt, err)
		}
		if info.Compression != 0 {
			if b, err = inflate(b); err != nil {
				return errors.Join(partition.ErrCorrupt, err)
			}
		}
		if room -= int64(len(b)); room < 0 && i > 0 {
			c.Batches, c.Next = c.Batches[:i], raftcore.Offset(info.BaseOffset)
			return nil
		}
		c.Batches[i] = b
	}
	return nil
}
