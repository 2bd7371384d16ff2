package broker

import (
	"cmp"
	"fmt"
	"runtime"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// validator checks record batches against the limits of the node and the topic.
type validator struct {
	cfg  *Config
	core Backend
}

// batchOf checks an item's batch, or encodes its records. A batch that passes can be stored and read by anybody.
// plain is the batch without compression.
func (s *validator) batchOf(it *multiraftv1.AppendItem) (batch, plain []byte, err error) {
	lim := s.limitsOf(it.GetTopicId())
	switch c := it.GetContent().(type) {
	case *multiraftv1.AppendItem_Batch:
		if plain, err = s.checkBatch(c.Batch, lim); err != nil {
			return nil, nil, err
		}
		recordbatch.SetBase(c.Batch, 0, 0) // not the client's to say: partition.Repeated has a use for it
		return c.Batch, plain, nil
	case *multiraftv1.AppendItem_Records:
		if batch, err = encodeRecords(c.Records.GetRecords(), time.Now().UnixMilli()); err == nil {
			_, err = recordbatch.Validate(batch, lim)
		}
		return batch, batch, s.sized(err, lim)
	default:
		return nil, nil, reason.InvalidField("content", "the append request has no data: set the batch or records field")
	}
}

// checkBatch looks at a batch as it came, compressed or not, and returns it unpacked.
func (s *validator) checkBatch(b []byte, lim recordbatch.Limits) ([]byte, error) {
	if info, err := recordbatch.ParseHeader(b); err == nil && info.Compression != 0 {
		return s.checkCompressed(b, lim)
	}
	info, err := recordbatch.Validate(b, lim)
	if err != nil {
		return nil, s.sized(err, lim)
	}
	recordbatch.SetMaxTimestamp(b, info.MaxTimestamp)
	return b, nil
}

// checkCompressed looks into a compressed batch, which then is stored as it came. Its header says how many records there are, and so
// which offsets they get: were that wrong, no reader would get past it. It returns what was unpacked.
func (s *validator) checkCompressed(b []byte, lim recordbatch.Limits) ([]byte, error) {
	if !s.takesCompressed() {
		return nil, reason.Errorf(reason.UpgradeIncomplete, "compressed batches require cluster version %d, but the cluster is at version %d; finish the upgrade with: mrctl cluster finalize", raftcore.FeatureCompression.Version(), s.core.Version())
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

// takesCompressed says whether compressed batches are taken: readers that ask an earlier build would get them as they are.
func (s *validator) takesCompressed() bool { return s.core.Version().Has(raftcore.FeatureCompression) }

// limitsOf are the node's, or a topic's own.
func (s *validator) limitsOf(topic uint64) recordbatch.Limits {
	lim := recordbatch.Limits{RecordBytesMax: s.cfg.RecordBytesMax, BatchBytesMax: s.cfg.BatchBytesMax}
	if t, ok := s.core.Table().Meta.Topic(topic); ok {
		lim.BatchBytesMax = min(lim.BatchBytesMax, cmp.Or(settings.MessageBytesMax(t.GetConfig()), lim.BatchBytesMax))
	}
	return lim
}

// recordBytesMax is the largest record of which a batch can be made that a topic takes, if it has no headers.
func (s *validator) recordBytesMax(topic uint64) uint32 {
	lim := s.limitsOf(topic)
	alone := recordbatch.HeaderBytes + (&recordbatch.Record{}).EncodedBytesMax()
	return uint32(max(1, min(lim.RecordBytesMax, lim.BatchBytesMax-alone)))
}

// sized adds the limits to an error about size.
func (s *validator) sized(err error, lim recordbatch.Limits) error {
	if err == nil {
		return nil
	}
	f := Explain(err, s.core.Table().Meta)
	switch f.Reason {
	case reason.RecordTooLarge:
		f.Message += "; this node accepts records of at most " + bytesOf(lim.RecordBytesMax)
	case reason.BatchTooLarge:
		if lim.BatchBytesMax < s.cfg.BatchBytesMax {
			f.Message += "; the topic's " + settings.MaxMessageBytes + " limits batches to at most " + bytesOf(lim.BatchBytesMax)
		} else {
			f.Message += "; this node accepts batches of at most " + bytesOf(lim.BatchBytesMax)
		}
	}
	return f
}

func encodeRecords(list []*multiraftv1.Record, nowMillis int64) ([]byte, error) {
	if len(list) == 0 {
		return nil, reason.InvalidField("records", "the append request must contain at least one record")
	}
	records := make([]recordbatch.Record, len(list))
	for i, r := range list {
		records[i] = recordbatch.Record{Key: r.GetKey(), Value: r.GetValue(), TimestampMillis: r.GetTimestampMs()}
		if r.Key != nil && records[i].Key == nil {
			records[i].Key = []byte{}
		}
		if r.Value != nil && records[i].Value == nil {
			records[i].Value = []byte{}
		}
		if records[i].TimestampMillis == 0 {
			records[i].TimestampMillis = nowMillis
		}
		for _, h := range r.GetHeaders() {
			records[i].Headers = append(records[i].Headers, recordbatch.Header{Key: h.GetKey(), Value: h.GetValue()})
		}
	}
	return recordbatch.Encode(nil, recordbatch.None, records)
}

func bytesOf(n int) string { return fmt.Sprintf("%d bytes", n) }

// inflating bounds how many batches are unpacked at once, in the whole process: each may take some megabytes, and a processor.
var inflating = make(chan struct{}, runtime.GOMAXPROCS(0))

func inflate(b []byte) ([]byte, error) {
	inflating <- struct{}{}
	defer func() { <-inflating }()
	return recordbatch.Inflate(b)
}
