package console

import (
	"context"
	"fmt"
	"net/http"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// resetTimeout bounds the lookup of the target offsets in all partitions.
const resetTimeout = 10 * time.Second

// resetPage is the template data of the page that previews an offset reset. Confirming the reset
// commits exactly the offsets shown.
type resetPage struct {
	Group, Topic, To string
	TopicID          uint64
	Members          int
	Moves            []offsetReset
	Skipped, Again   int64 // records that the reset would skip, and would redeliver
}

type offsetReset struct {
	Partition  uint32
	Was        *int64 // the committed offset; nil if the consumer group has none
	Now        int64
	Start, End int64
}

// Old returns the committed offset before the reset. The caller must check that there is one.
func (m offsetReset) Old() int64 { return *m.Was }

// Moved returns the difference between the new and the committed offset.
func (m offsetReset) Moved() int64 {
	if m.Was == nil {
		return 0
	}
	return m.Now - *m.Was
}

func (c *Console) serveResetPreview(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageView, error) {
	p := resetPage{Group: r.FormValue("group"), Topic: r.FormValue("topic"), To: r.FormValue("to")}
	to, err := parseOffsetSpec(p.To, time.Now())
	if err != nil {
		return nil, err
	}
	if to.kind == atNewest {
		return nil, usageError("cannot reset the consumer group's offsets without a target: " + offsetSpecHelp +
			", or shift the offsets by a number of records (+100, -100)")
	}
	ctx, cancel := context.WithTimeout(v.ctx, resetTimeout)
	defer cancel()
	group, err := c.consumerClient.DescribeConsumerGroup(ctx, &multiraftv1.DescribeConsumerGroupRequest{Group: p.Group})
	if err != nil {
		return nil, err
	}
	p.Members = len(group.GetMembers())
	topic, err := c.logClient.Describe(ctx, &multiraftv1.DescribeRequest{Topic: &multiraftv1.DescribeRequest_Name{Name: p.Topic}, Linearizable: true})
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
		m := offsetReset{Partition: info.GetPartition(), Was: was[info.GetPartition()], Start: info.GetLogStart(), End: info.GetHighWatermark()}
		if m.Now, err = c.resolveOffset(ctx, p.TopicID, m, to); err != nil {
			return nil, err
		}
		p.Skipped, p.Again = p.Skipped+max(m.Moved(), 0), p.Again+max(-m.Moved(), 0)
		p.Moves = append(p.Moves, m)
	}
	return &pageView{templateName: "reset", title: "Reset offsets of " + p.Group, data: p}, nil
}

// resolveOffset converts a position to an offset. A position without a record resolves to the next
// stored offset, or to the end of the partition.
func (c *Console) resolveOffset(ctx context.Context, topic uint64, m offsetReset, to offsetSpec) (int64, error) {
	switch to.kind {
	case atStart:
		return m.Start, nil
	case atEnd:
		return m.End, nil
	case atOffset:
		return min(max(to.value, m.Start), m.End), nil
	case atRelativeOffset:
		if m.Was == nil {
			return m.Start, nil
		}
		return min(max(*m.Was+to.value, m.Start), m.End), nil
	}
	found := m.End
	if m.Start == m.End {
		return found, nil
	}
	_, err := c.scanRecords(ctx, &multiraftv1.ReadRequest{TopicId: topic, Partition: m.Partition, ToOffset: &m.End, MaxBytes: 1, From: &multiraftv1.ReadRequest_TimestampMs{TimestampMs: to.value}},
		func(r *recordbatch.Record) bool { found = r.Offset; return false })
	return found, err
}

// serveResetCommit commits the offsets that serveResetPreview has previewed.
func (c *Console) serveResetCommit(w http.ResponseWriter, r *http.Request, v *visitor) (*pageView, error) {
	id, err := formInt(r, "topic_id", 1, 1<<62)
	if err != nil {
		return nil, err
	}
	req := &multiraftv1.CommitOffsetsRequest{Group: r.FormValue("group")}
	for _, to := range r.PostForm["to"] {
		o := &multiraftv1.OffsetToCommit{TopicId: uint64(id)}
		if _, err := fmt.Sscanf(to, "%d:%d", &o.Partition, &o.Offset); err != nil {
			return nil, usageError(fmt.Sprintf("cannot reset the consumer group's offsets: the target %.40q must have the form PARTITION:OFFSET", to))
		}
		req.Offsets = append(req.Offsets, o)
	}
	if _, err := c.consumerClient.CommitOffsets(v.ctx, req); err != nil {
		return nil, err
	}
	c.consumerLags.invalidate()
	http.Redirect(w, r, groupLink(req.GetGroup(), "done"), http.StatusSeeOther)
	return nil, nil
}
