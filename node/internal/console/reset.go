package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/position"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// offsetResetPreviewTimeout bounds the lookup of a consumer group's new offsets in all partitions.
const offsetResetPreviewTimeout = 10 * time.Second

// offsetResetPage is the template data of the page that previews an offset reset. Confirming the
// reset commits exactly the offsets shown.
type offsetResetPage struct {
	Group, Topic, Target               string
	Partition                          string // empty for all partitions
	TopicID                            uint64
	MemberCount                        int
	ResetID                            string // makes a repeated submission of the form harmless
	Refusal                            string
	IsFuture                           bool
	PartitionResets                    []offsetReset
	RecordsSkipped, RecordsRedelivered int64
}

type offsetReset struct {
	Partition              uint32
	CommittedOffset        *int64 // nil if the consumer group has no committed offset
	NewOffset              int64
	StartOffset, EndOffset int64
}

// OldOffset returns the committed offset before the reset. CommittedOffset must not be nil.
func (m offsetReset) OldOffset() int64 { return *m.CommittedOffset }

// OffsetChange returns the new offset minus the committed offset, or 0 if none is committed.
func (m offsetReset) OffsetChange() int64 {
	if m.CommittedOffset == nil {
		return 0
	}
	return m.NewOffset - *m.CommittedOffset
}

func (c *Console) serveOffsetResetPreview(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	p := offsetResetPage{
		Group:     r.FormValue("group"),
		Topic:     r.FormValue("topic"),
		Target:    r.FormValue("to"),
		Partition: strings.TrimSpace(r.FormValue("partition")),
	}

	to, err := parsePosition(p.Target, time.Now())
	if err != nil {
		return nil, err
	}
	if to.Kind == position.None {
		return nil, usageError("cannot reset the consumer group's offsets without a target: " + positionHelp +
			", or shift the offsets by a number of records (+100, -100)")
	}

	ctx, cancel := context.WithTimeout(v.ctx, offsetResetPreviewTimeout)
	defer cancel()

	group, err := c.consumerClient.DescribeConsumerGroup(ctx, &multiraftv1.DescribeConsumerGroupRequest{Group: p.Group})
	if err != nil {
		return nil, err
	}

	p.IsFuture = to.IsFuture(time.Now())
	p.MemberCount, p.Refusal, p.ResetID = len(group.GetMembers()), group.GetResetRefusal(), rand.Text()
	req := &multiraftv1.DescribeRequest{Topic: &multiraftv1.DescribeRequest_Name{Name: p.Topic}, Linearizable: true}
	if p.Partition != "" {
		number, err := parseFormInt(r, "partition", 0, partitionsMax-1)
		if err != nil {
			return nil, err
		}
		req.Partitions = []uint32{uint32(number)}
	}

	topic, err := c.logClient.Describe(ctx, req)
	if err != nil {
		return nil, err
	}

	p.TopicID = topic.GetTopicId()
	was := map[uint32]*int64{}
	for _, at := range group.GetPositions() {
		if at.GetTopicId() == p.TopicID {
			was[at.GetPartition()] = at.Committed
		}
	}

	for _, info := range topic.GetPartitions() {
		m := offsetReset{
			Partition:       info.GetPartition(),
			CommittedOffset: was[info.GetPartition()],
			StartOffset:     info.GetLogStart(),
			EndOffset:       info.CommittedEnd(),
		}

		m.NewOffset, err = c.resolveOffset(ctx, p.TopicID, m, to)
		if err != nil {
			return nil, err
		}

		change := m.OffsetChange()
		if to.Kind == position.Signed && (0 < to.Value && to.Value < change || change < to.Value && to.Value < 0) {
			change = to.Value // the other offsets hold no records
		}

		p.RecordsSkipped += max(change, 0)
		p.RecordsRedelivered += max(-change, 0)
		p.PartitionResets = append(p.PartitionResets, m)
	}

	return &pageToRender{templateName: "reset", title: "Reset offsets of " + p.Group, templateData: p}, nil
}

// resolveOffset converts the position that the user entered to an offset in one partition.
func (c *Console) resolveOffset(ctx context.Context, topic uint64, m offsetReset, to position.Position) (int64, error) {
	scan := func(from position.Position, to int64, visit func(int64) bool) error {
		req := &multiraftv1.ReadRequest{TopicId: topic, Partition: m.Partition, ToOffset: &to}
		req.From = &multiraftv1.ReadRequest_Offset{Offset: from.Value}
		if from.Kind == position.Time {
			req.From, req.MaxBytes = &multiraftv1.ReadRequest_TimestampMs{TimestampMs: from.Value}, 1
		}

		_, err := c.scanRecords(ctx, req, func(r *storedRecord) bool { return visit(r.Offset) })
		return err
	}

	partition := position.Partition{Start: m.StartOffset, End: m.EndOffset, Scan: scan}
	offset, err := partition.Resolve(to, m.CommittedOffset)
	return partition.Clamp(offset), err
}

// serveOffsetResetCommit commits the offsets that serveOffsetResetPreview has previewed.
func (c *Console) serveOffsetResetCommit(w http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	id, err := parseFormInt(r, "topic_id", 1, 1<<62)
	if err != nil {
		return nil, err
	}

	req := &multiraftv1.CommitOffsetsRequest{
		Group:   r.FormValue("group"),
		ResetId: cmp.Or(r.FormValue("reset_id"), rand.Text()),
	}
	for _, to := range r.PostForm["to"] {
		o := &multiraftv1.OffsetToCommit{TopicId: uint64(id)}
		if _, err := fmt.Sscanf(to, "%d:%d", &o.Partition, &o.Offset); err != nil {
			return nil, usageError(fmt.Sprintf(
				"cannot reset the consumer group's offsets: the target %.40q must have the form PARTITION:OFFSET", to))
		}
		req.Offsets = append(req.Offsets, o)
	}

	if _, err := c.consumerClient.CommitOffsets(v.ctx, req); err != nil {
		return nil, err
	}

	c.consumerLagCache.invalidate()
	http.Redirect(w, r, pageURL("/group", "name", req.GetGroup(), "done", "1"), http.StatusSeeOther)
	return nil, nil
}
