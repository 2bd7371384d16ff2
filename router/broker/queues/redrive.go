package queues

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	redriveWaitMillis          = 1000
	redriveAcknowledgementsMax = 64 // concurrent ones
	redriveRetryDelay          = 50 * time.Millisecond

	acceptLetter = multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_ACCEPT
)

// redrive receives dead letters of g from its redrive queue, and appends them to their topics. The
// caller must check the ACLs. The appends have the identity in ctx, and the other calls that in asNode.
func (s *Service) redrive(
	ctx, asNode context.Context, g *metadata.ShareGroup, req *multiraftv1.RedriveDeadLettersRequest,
) (*multiraftv1.RedriveDeadLettersResponse, error) {
	// A client that leaves must not cause locked or repeated letters.
	ctx, cancel := request.WithDefaultTimeout(context.WithoutCancel(ctx))
	defer cancel()
	asNode = context.WithoutCancel(asNode)

	r := redrive{service: s, group: g, meta: s.deps.Backend.Table().Meta, copies: map[Partition][]recordbatch.Record{}}
	received, err := s.Receive(asNode, &multiraftv1.ReceiveRequest{
		Group: r.queueName(), MaxRecords: req.GetMaxRecords(), WaitMs: redriveWaitMillis,
	})
	if err != nil {
		return nil, err
	}

	for _, letter := range received.GetRecords() {
		r.add(letter)
	}

	if !req.GetForce() {
		err = r.checkNoOtherQueue()
	}
	if err == nil {
		err = r.appendCopies(ctx)
	}

	r.acknowledge(asNode)
	if err != nil && r.counts.GetRedriven()+r.counts.GetMayRepeat() == 0 {
		return nil, err // otherwise, the next call meets the error again
	}
	return &r.counts, nil
}

// redrive is the state of one call of Service.redrive.
type redrive struct {
	service *Service
	group   *metadata.ShareGroup
	meta    *metadata.State

	acks   []*multiraftv1.AcknowledgeRequest  // one per letter
	copies map[Partition][]recordbatch.Record // the Offset of each is an index into acks
	counts multiraftv1.RedriveDeadLettersResponse
}

func (r *redrive) queueName() string {
	return queuecontrol.TrackingQueue(r.group.GetName(), r.group.Config.DeadLetterTopic)
}

func (r *redrive) add(letter *multiraftv1.QueueRecord) {
	ack := &multiraftv1.AcknowledgeRequest{
		Group:   r.queueName(),
		Receipt: letter.GetReceipt(),
		Action:  multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RETURN,
	}
	record, origin := splitDeadLetter(letter.GetRecord())
	record.Offset = int64(len(r.acks))
	r.acks = append(r.acks, ack)

	if origin["group"] != r.group.GetName() {
		ack.Action = acceptLetter
		r.counts.Skipped++
		return
	}

	p, err := r.findPartition(origin)
	if err == nil && record.Key == nil && record.Value == nil && len(record.Headers) == 0 {
		err = errors.New("the dead letter is empty, so it probably lacks the contents of its record")
	}
	if err != nil {
		r.report(record.Offset, err)
		return
	}
	r.copies[p] = append(r.copies[p], record)
}

// splitDeadLetter returns the original record, and the headers of newDeadLetter without their prefix.
func splitDeadLetter(letter *multiraftv1.Record) (r recordbatch.Record, origin map[string]string) {
	// The record can have such headers of its own, if it was a dead letter before.
	headers := letter.GetHeaders()
	origin = map[string]string{}
	for i, h := range slices.Backward(headers) {
		name, isAdded := strings.CutPrefix(h.GetKey(), deadLetterHeaderPrefix)
		if !isAdded || origin["topic"] != "" {
			break
		}

		origin[name] = string(h.GetValue())
		headers = headers[:i]
	}

	r = recordbatch.Record{Key: letter.GetKey(), Value: letter.GetValue(), TimestampMillis: time.Now().UnixMilli()}
	for _, h := range headers {
		r.Headers = append(r.Headers, recordbatch.Header{Key: h.GetKey(), Value: h.GetValue()})
	}
	return r, origin
}

func (r *redrive) findPartition(origin map[string]string) (Partition, error) {
	topic, _ := r.meta.TopicByName(origin["topic"])
	number, err := strconv.ParseUint(origin["partition"], 10, 31)

	switch {
	case !r.group.Reads(topic.GetTopicId()):
		return Partition{}, fmt.Errorf("the queue does not read topic %.100q", origin["topic"])
	case topic.GetConfig().GetCompacting():
		return Partition{}, errors.New("the topic is compacted, so the copy could replace a newer record")
	case err != nil:
		return Partition{}, errors.New("the dead letter has no valid partition")
	}
	return Partition{topic.GetTopicId(), int32(int(number) % len(topic.GetPartitions()))}, nil
}

func (r *redrive) report(index int64, refusal error) {
	ack := r.acks[index]
	if refusal != nil {
		ack.Action, ack.Reason = multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_REJECT, refusal.Error()
		r.counts.Failed++
		return
	}

	ack.Action = acceptLetter
	r.counts.Redriven++
}

func (r *redrive) topicOf(p Partition) *metav1.Topic {
	topic, _ := r.meta.Topic(p.TopicID)
	return topic
}

func (r *redrive) checkNoOtherQueue() error {
	for p := range r.copies { // the order does not matter
		isOtherReader := func(g *metadata.ShareGroup) bool {
			return g.Reads(p.TopicID) && g.GetName() != r.group.GetName() &&
				!queuecontrol.IsTrackingQueue(g.GetName())
		}
		if slices.ContainsFunc(r.meta.ShareGroups(), isOtherReader) {
			return reason.InvalidField("force", "must be set, because another queue also reads topic %s, and would "+
				"run the jobs again", r.topicOf(p).GetName())
		}
	}
	return nil
}

func (r *redrive) appendCopies(ctx context.Context) error {
	for p, records := range r.copies { // the order does not matter
		err := r.service.appendEach(ctx, r.topicOf(p), uint32(p.Number), records, r.report)
		if err == nil {
			continue
		}

		err = request.ClientError(r.service.deps.Backend, err)
		if why := reason.FromError(err); why == reason.OutcomeUnknown || why == reason.ReplicaFailed {
			r.counts.MayRepeat += int64(len(records))
		}
		return err
	}
	return nil
}

// acknowledge stores the progress. If that fails, the letter is delivered again.
func (r *redrive) acknowledge(ctx context.Context) {
	ctx, cancel := request.WithDefaultTimeout(ctx)
	defer cancel()

	var calls errgroup.Group
	var unsaved atomic.Int64
	calls.SetLimit(redriveAcknowledgementsMax)
	for _, ack := range r.acks {
		calls.Go(func() error {
			if r.acknowledgeWithRetries(ctx, ack) != nil && ack.GetAction() == acceptLetter {
				unsaved.Add(1)
			}
			return nil
		})
	}

	_ = calls.Wait() // no call returns an error
	r.counts.MayRepeat += unsaved.Load()
}

// acknowledgeWithRetries outlasts a planned change of leader, also while this node is stopping.
func (r *redrive) acknowledgeWithRetries(ctx context.Context, ack *multiraftv1.AcknowledgeRequest) error {
	for {
		_, err := r.service.acknowledge(ctx, ack)
		switch reason.FromError(err) {
		case reason.Stopping, reason.NoLeader, reason.NotLeader, reason.Overloaded, reason.OutcomeUnknown:
			if r.service.deps.CallTracker.DrainEndedCtx.Err() == nil && async.Sleep(ctx, redriveRetryDelay) {
				continue
			}
		}
		return err
	}
}
