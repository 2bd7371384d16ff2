package api

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// producerIDs are those that this node may give out. Ranges come from the metadata group; what is left of one
// when the node stops is never given out.
type producerIDs struct {
	turn      chan struct{} // one slot: whoever fills it owns next and end
	next, end int64
}

// InitProducer gives out a producer id: from this node's range, or, when that is used up, from a new one, or
// from the metadata leader's.
func (s *recordService) InitProducer(ctx context.Context, req *multiraftv1.InitProducerRequest) (*multiraftv1.InitProducerResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	ctx, cancel := bounded(ctx)
	defer cancel()
	return atLeader(ctx, s.seam, raftcore.MetadataGroup, lostHarmless,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.InitProducerResponse, error) {
			id, err := s.nextProducer(ctx, h)
			return &multiraftv1.InitProducerResponse{ProducerId: id}, err
		},
		func(ctx context.Context, conn *grpc.ClientConn) (*multiraftv1.InitProducerResponse, error) {
			return multiraftv1.NewLogServiceClient(conn).InitProducer(ctx, req)
		})
}

func (s *recordService) nextProducer(ctx context.Context, h *dispatch.Hosted) (int64, error) {
	p := &s.producers
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	if p.next == p.end {
		o, err := s.command(ctx, h, metadata.AllocatingProducers(producerIDsPerRange, s.core.Version(), s.cfg.Cluster))
		if err != nil {
			return 0, err
		}
		r, ok := o.Value.(*metadata.ProducerRange)
		if !ok {
			return 0, fail(reason.ReplicaFailed, "internal error: the metadata state machine returned %T for AllocateProducers", o.Value)
		}
		p.next, p.end = r.First, r.First+r.Count
	}
	p.next++
	return p.next - 1, nil
}

// AppendOnce stores one item.
func (s *recordService) AppendOnce(ctx context.Context, req *multiraftv1.AppendOnceRequest) (*multiraftv1.AppendOnceResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	ctx, cancel := bounded(ctx)
	defer cancel()
	ctx, span := s.traceOnce(ctx, req.GetItem())
	resp, err := s.appendOnce(ctx, req)
	if span != nil {
		span.Set(receiptAttrs(resp.GetReceipt())...).Fail(err)
		span.End()
	}
	if err != nil {
		s.cfg.Counters.AppendsRefused[fromStatus(err).reason].Add(1)
	}
	return resp, err
}

func (s *recordService) appendOnce(ctx context.Context, req *multiraftv1.AppendOnceRequest) (*multiraftv1.AppendOnceResponse, error) {
	it := req.GetItem()
	if it == nil {
		return nil, badField("item", "missing")
	}
	g, err := groupOf(s.core.Table(), it.GetTopicId(), it.GetPartition())
	if err != nil {
		return nil, err
	}
	return atLeader(ctx, s.seam, g, lostUnknown,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.AppendOnceResponse, error) {
			if err := s.core.RoomFor(h); err != nil {
				return nil, err
			}
			batch, err := s.batchOf(it)
			if err != nil {
				return nil, err
			}
			if err := s.affordNow(ctx, len(batch)); err != nil {
				return nil, err
			}
			s.cfg.Counters.AppendsAdmitted.Add(1)
			res, err := s.propose(ctx, h, batch, firstSentAgo(it))
			if err != nil {
				return nil, err
			}
			receipt, err := receiptOf(h, it.GetPartition(), res)
			if err == nil {
				loadOf(h).journeys.begin(spanOf(ctx), receipt, time.Now())
			}
			return &multiraftv1.AppendOnceResponse{Receipt: receipt}, err
		},
		func(ctx context.Context, conn *grpc.ClientConn) (*multiraftv1.AppendOnceResponse, error) {
			return multiraftv1.NewLogServiceClient(conn).AppendOnce(ctx, req)
		})
}

// groupOf finds the group of a partition.
func groupOf(table *dispatch.Table, topic uint64, partition uint32) (raftcore.GroupID, error) {
	t, ok := table.Meta.Topic(topic)
	return groupIn(table, t, ok, topic, partition)
}

// positionIn is groupOf for who has read a partition, and may say so also when the topic has been deleted since: taken back, it is read from there.
func positionIn(table *dispatch.Table, topic uint64, partition uint32) error {
	t, ok := table.Meta.Known(topic)
	_, err := groupIn(table, t, ok, topic, partition)
	return err
}

func groupIn(table *dispatch.Table, t *metav1.Topic, ok bool, topic uint64, partition uint32) (raftcore.GroupID, error) {
	if !ok {
		return 0, unknownID(table, topic)
	}
	if int64(partition) >= int64(len(t.GetPartitions())) {
		return 0, errUnknownPartition(t, partition)
	}
	return raftcore.GroupID(t.GetPartitions()[partition].GetGroupId()), nil
}

func errUnknownPartition(t *metav1.Topic, partition uint32) *failure {
	return fail(reason.UnknownPartition, "topic %s has partitions 0 to %d; partition %d does not exist", t.GetName(), len(t.GetPartitions())-1, partition)
}

// batchOf checks an item's batch, or encodes its records. A batch that passes can be stored and read by anybody.
func (s *recordService) batchOf(it *multiraftv1.AppendItem) ([]byte, error) {
	lim := s.limitsOf(it.GetTopicId())
	switch c := it.GetContent().(type) {
	case *multiraftv1.AppendItem_Batch:
		if _, err := s.checkBatch(c.Batch, lim); err != nil {
			return nil, err
		}
		recordbatch.SetBase(c.Batch, 0, 0) // not the client's to say: partition.Repeated has a use for it
		return c.Batch, nil
	case *multiraftv1.AppendItem_Records:
		batch, err := encodeRecords(c.Records.GetRecords(), time.Now().UnixMilli())
		if err != nil {
			return nil, s.sized(err, lim)
		}
		_, err = recordbatch.Validate(batch, lim)
		return batch, s.sized(err, lim)
	default:
		return nil, badField("content", "the append request has no data: set the batch or records field")
	}
}

// checkBatch looks at a batch as it came, compressed or not, and returns it unpacked.
func (s *recordService) checkBatch(b []byte, lim recordbatch.Limits) ([]byte, error) {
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

// firstSentAgo is actors.Propose's; beyond some weeks it makes no difference.
func firstSentAgo(it *multiraftv1.AppendItem) int64 {
	return int64(min(it.GetFirstSentMsAgo(), math.MaxUint32))
}

// limitsOf are the node's, or a topic's own.
func (s *recordService) limitsOf(topic uint64) recordbatch.Limits {
	lim := recordbatch.Limits{RecordBytesMax: s.cfg.RecordBytesMax, BatchBytesMax: s.cfg.BatchBytesMax}
	if t, ok := s.core.Table().Meta.Topic(topic); ok {
		lim.BatchBytesMax = min(lim.BatchBytesMax, cmp.Or(settings.MessageBytesMax(t.GetConfig()), lim.BatchBytesMax))
	}
	return lim
}

// recordBytesMax is the largest record of which a batch can be made that a topic takes, if it has no headers.
func (s *recordService) recordBytesMax(topic uint64) uint32 {
	lim := s.limitsOf(topic)
	alone := recordbatch.HeaderBytes + (&recordbatch.Record{}).EncodedBytesMax()
	return uint32(max(1, min(lim.RecordBytesMax, lim.BatchBytesMax-alone)))
}

// sized adds the limits to an error about size.
func (s *recordService) sized(err error, lim recordbatch.Limits) error {
	if err == nil {
		return nil
	}
	f := s.explain(err)
	switch f.reason {
	case reason.RecordTooLarge:
		f.message += "; this node accepts records of at most " + bytesOf(lim.RecordBytesMax)
	case reason.BatchTooLarge:
		if lim.BatchBytesMax < s.cfg.BatchBytesMax {
			f.message += "; the topic's " + settings.MaxMessageBytes + " limits batches to at most " + bytesOf(lim.BatchBytesMax)
		} else {
			f.message += "; this node accepts batches of at most " + bytesOf(lim.BatchBytesMax)
		}
	}
	return f
}

func encodeRecords(list []*multiraftv1.Record, nowMillis int64) ([]byte, error) {
	if len(list) == 0 {
		return nil, badField("records", "the append request must contain at least one record")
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

// receiptOf turns the end of a proposal without Err into an acknowledgement, or into the machine's refusal.
func receiptOf(h *dispatch.Hosted, number uint32, res actors.ProposeResult) (*multiraftv1.Receipt, error) {
	res.Outcome = partition.AppendOutcome(res.Outcome)
	if v := res.Outcome.Verdict; v != raftcore.Accepted && v != raftcore.Duplicate {
		return nil, judged(res.Outcome)
	}
	fsynced := res.Fsynced
	if st := h.Board.Load(); st != nil { // a leader that has just lost its place no longer counts; a majority it is
		fsynced = max(fsynced, len(st.Voters)/2+1)
	}
	return &multiraftv1.Receipt{
		Partition: number, FirstOffset: int64(res.Outcome.Offset), Count: res.Outcome.Count,
		Term: res.At.Term, Index: uint64(res.At.Index), FsyncedReplicas: uint32(fsynced),
		Duplicate: res.Outcome.Verdict == raftcore.Duplicate,
	}, nil
}

func bytesOf(n int) string { return fmt.Sprintf("%d bytes", n) }
