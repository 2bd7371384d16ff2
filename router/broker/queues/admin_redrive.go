package queues

import (
	"cmp"
	"context"
	"maps"

	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

// redriveSettings are those of a redrive queue. An attempt fails only if a node stops during a call.
var redriveSettings = map[string]string{"share.auto.offset.reset": "earliest", "share.delivery.count.limit": "1000"}

// RedriveDeadLetters appends some dead letters of a queue to their original topics.
//
// A second queue on the dead-letter topic stores the progress. Concurrent calls therefore share the
// letters, and backups include the progress. Unlike a committed offset, it never expires.
func (s *Admin) RedriveDeadLetters(
	ctx context.Context, req *multiraftv1.RedriveDeadLettersRequest,
) (*multiraftv1.RedriveDeadLettersResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	ctx, call := s.deps.Routes.StartAuditedCall(ctx, req)
	resp, err := s.redrive(ctx, req)
	err = request.ClientError(s.deps.Backend, err)
	call.LogIfSucceeded(resp, err)
	call.End(err)

	// These concern an inner call, and the client can simply repeat its own.
	switch reason.FromError(err) {
	case reason.NotLeader, reason.OutcomeUnknown, reason.ReplicaFailed, reason.Overloaded:
		return nil, reason.Errorf(reason.NoLeader, "cannot redrive now: %v", err)
	}
	return resp, err
}

func (s *Admin) redrive(
	ctx context.Context, req *multiraftv1.RedriveDeadLettersRequest,
) (*multiraftv1.RedriveDeadLettersResponse, error) {
	g, err := s.checkRedrive(ctx, req)
	if err != nil {
		return nil, err
	}

	name := queuecontrol.TrackingQueue(g.GetName(), g.Config.DeadLetterTopic)
	if err := s.prepareRedriveQueue(asThisNode(ctx), name, g.Config.DeadLetterTopic); err != nil {
		return nil, err
	}

	waiting, err := s.countLetters(ctx, name, req.GetRetryFailed())
	if err != nil {
		return nil, err
	}

	resp := new(multiraftv1.RedriveDeadLettersResponse)
	var inPlace int64
	if req.GetRetryFailed() {
		described, err := s.describe(ctx, g.GetName())
		if err != nil {
			return nil, err
		}
		for _, p := range described.GetPartitions() {
			inPlace += p.GetDead()
		}
	}

	if waiting > 0 {
		resp, err = s.queues.redrive(ctx, asThisNode(ctx), g, &multiraftv1.RedriveDeadLettersRequest{
			MaxRecords: cmp.Or(req.GetMaxRecords(), queuecontrol.RedriveRecordsMax), Force: req.GetForce(),
		})
		if err != nil {
			return nil, err
		}
	}

	resp.Remaining = max(0, waiting-queuecontrol.CountExamined(resp))
	resp.InPlace, resp.TrackingQueue = inPlace, name
	return resp, nil
}

func (s *Admin) checkRedrive(
	ctx context.Context, req *multiraftv1.RedriveDeadLettersRequest,
) (*metadata.ShareGroup, error) {
	table := s.deps.Backend.Table()
	g, ok := table.Meta.ShareGroup(req.GetGroup())
	switch {
	case !ok:
		return nil, request.UnknownQueue(table, req.GetGroup())
	case req.GetMaxRecords() > queuecontrol.RedriveRecordsMax:
		return nil, reason.InvalidField("max_records", "must be at most %d", queuecontrol.RedriveRecordsMax)
	case metadata.ValidateShareGroupName(queuecontrol.TrackingQueue(g.GetName(), g.Config.DeadLetterTopic)) != nil:
		return nil, reason.InvalidField("group", "the names of the queue and its dead-letter topic can have at "+
			"most %d bytes together", metadata.ShareGroupNameBytesMax-len(queuecontrol.TrackingQueue("", "")))
	case g.Config.DeadLetterTopic == "":
		return nil, reason.InvalidField("group", "the queue has no dead-letter topic; for its dead records, run %s",
			usertext.Command("mrctl queue retry %s", g.GetName()))
	}

	for _, t := range table.Meta.SubscribedTopics(g) {
		if err := s.authorizeSourceTopic(ctx, acl.Write, t.GetName(), "redrive"); err != nil {
			return nil, err
		}
	}

	topic := acl.Resource{Kind: acl.Topic, Name: g.Config.DeadLetterTopic}
	return g, s.deps.Config.Authorizer.May(ctx, acl.Read, topic)
}

// prepareRedriveQueue makes a queue read only the given topic, with redriveSettings.
func (s *Admin) prepareRedriveQueue(ctx context.Context, name, topic string) error {
	req := &multiraftv1.AlterQueueRequest{
		Group: name, Create: true, AddTopics: []string{topic}, Settings: redriveSettings,
	}

	meta := s.meta()
	if g, ok := meta.ShareGroup(name); ok {
		topics := meta.SubscribedTopics(g)
		for _, t := range topics {
			if t.GetName() != topic {
				req.RemoveTopics = append(req.RemoveTopics, t.GetName())
			}
		}
		for setting := range g.GetSettings() { // the order does not matter
			if redriveSettings[setting] == "" {
				req.RemoveSettings = append(req.RemoveSettings, setting)
			}
		}

		if len(topics) == 1 && len(req.GetRemoveTopics()) == 0 && !g.IsConsumersOnly(topics[0].GetTopicId()) &&
			maps.Equal(g.GetSettings(), redriveSettings) {
			return nil
		}
	}

	_, err := s.AlterQueue(ctx, req)
	return err
}

// countLetters returns the number of offsets that a redrive has yet to examine.
func (s *Admin) countLetters(ctx context.Context, name string, retriesFailed bool) (count int64, err error) {
	resp, err := s.describe(ctx, name)
	for _, p := range resp.GetPartitions() {
		if p.GetError() != "" {
			return 0, reason.Errorf(reason.NoLeader, "partition %d of the dead-letter topic is unavailable: %s",
				p.GetPartition(), p.GetError())
		}
		count += p.GetWaiting() + p.GetLocked() + p.GetDelayed()

		if retriesFailed && p.GetDead() > 0 {
			retry := &multiraftv1.RetryDeadRecordsRequest{Group: name, TopicId: p.GetTopicId(),
				Partition: p.GetPartition()}
			if _, err := s.queues.RetryDeadRecords(asThisNode(ctx), retry); err != nil {
				return 0, err
			}
			count += p.GetDead()
		}
	}
	return count, err
}
