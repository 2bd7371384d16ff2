package queues

import (
	"cmp"
	"context"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/flow"
)

// receiveLocally serves Receive from the partitions that this node leads.
func (s *Service) receiveLocally(
	ctx context.Context, group *metadata.ShareGroup, req *multiraftv1.ReceiveRequest, wait time.Duration,
) (*multiraftv1.ReceiveResponse, error) {
	f := fetcher{service: s, isForReceive: true, prefersNew: req.GetPreferNew(), FetchRequest: FetchRequest{
		Group:      group.GetName(),
		Partitions: hostedPartitions(s.deps.Backend.Table(), group),
		Wait:       wait,
	}}
	if req.GetPeek() {
		f.run(ctx)
		return &multiraftv1.ReceiveResponse{Available: f.hasAvailable}, nil
	}

	// The quota's delay comes first, so that it does not use up the time of the locks.
	quotas := s.deps.Config.Quotas
	delay, err := quotas.Take(ctx, access.Reads, 0, readQuotaWaitMax)
	if err == nil && delay > 0 {
		err = s.deps.CallTracker.Sleep(ctx, delay)
	}
	if err != nil {
		return nil, err
	}

	slot := readSlot{slots: s.readSlots}
	defer slot.release()

	f.ReserveMemory = slot.acquire
	f.ReleaseMemory = slot.release
	f.Owner = s.NewOwner()
	f.RecordsMax = max(1, int(req.GetMaxRecords()))
	f.BytesMax = quotas.AtOnce(ctx, access.Reads, receiveBytesMax)
	f.run(ctx)
	quotas.Count(ctx, access.Reads, f.bytes)

	resp, err := s.buildResponse(f.results)
	if err = cmp.Or(err, ctx.Err()); err != nil {
		for _, r := range f.results {
			s.ReleaseAll(f.Group, f.Owner, []Partition{r.Partition}, false)
		}
		return nil, err
	}
	return resp, nil
}

// newReadSlots limits the Receive calls that read and decode records at one time, so that the
// largest batches fit into bytesMax. Reserving that much in the response buffer for every small
// record would make the appends and reads of the same host fail.
func newReadSlots(bytesMax int) *semaphore.Weighted {
	bytesMax = cmp.Or(bytesMax, flow.ResponseBufferBytesMax)
	return semaphore.NewWeighted(int64(max(2, bytesMax/recordbatch.InflatedBytesMax)))
}

// readSlot is one call's use of Service.readSlots.
type readSlot struct {
	slots  *semaphore.Weighted
	isHeld bool
}

// acquire fails only if ctx ends.
func (s *readSlot) acquire(ctx context.Context) (err error) {
	if !s.isHeld {
		err = s.slots.Acquire(ctx, 1)
		s.isHeld = err == nil
	}
	return err
}

func (s *readSlot) release() {
	if s.isHeld {
		s.slots.Release(1)
		s.isHeld = false
	}
}

// buildResponse reports a partition's fetch error only if no other partition has records. A batch
// that cannot be decoded fails the whole response.
func (s *Service) buildResponse(results []Fetched) (*multiraftv1.ReceiveResponse, error) {
	resp := new(multiraftv1.ReceiveResponse)
	var failure error
	for i := range results {
		if results[i].Err != nil {
			failure = results[i].Err
			continue
		}
		if err := s.addRecords(resp, &results[i]); err != nil {
			return nil, err
		}
	}

	if len(resp.GetRecords()) == 0 {
		return resp, failure
	}
	return resp, nil
}

func (s *Service) addRecords(resp *multiraftv1.ReceiveResponse, f *Fetched) error {
	records, err := decodeAll(f.Batches)
	if err != nil {
		return err
	}

	resp.LockMs = uint32(f.target.subscription.Settings.LockMillis)
	key := f.target.group.ReceiptKey(f.TopicID)
	acquired := f.Acquired
	for _, r := range records {
		receipt := share.Receipt{
			TopicID:   f.TopicID,
			Partition: uint32(f.Number),
			Offset:    raftcore.Offset(r.Offset),
			Ticket:    f.ticket,
			Recovery:  s.deps.Config.DisasterRecoveryNumber,
		}
		if receipt.Offset >= acquired[0].End {
			acquired = acquired[1:]
		}

		record := &multiraftv1.Record{Key: r.Key, Value: r.Value, TimestampMs: r.TimestampMillis}
		for _, h := range r.Headers {
			record.Headers = append(record.Headers, &multiraftv1.Header{
				Key:   strings.ToValidUTF8(h.Key, "\uFFFD"),
				Value: h.Value,
			})
		}

		resp.Records = append(resp.Records, &multiraftv1.QueueRecord{
			Topic:     f.target.topic.GetName(),
			Partition: uint32(f.Number),
			Offset:    r.Offset,
			Record:    record,
			Attempt:   uint32(acquired[0].Attempt),
			Receipt:   receipt.Sign(key),
		})
	}
	return nil
}
