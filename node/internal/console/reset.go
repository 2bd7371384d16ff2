package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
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
	Time                               string // the target as a UTC time, if it is one
	UncommittedPartitions              int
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

// OffsetChange returns the number of offsets that the reset skips, or that it repeats if negative.
// Without a committed offset, all records of the partition count as unread.
func (m offsetReset) OffsetChange() int64 {
	if m.CommittedOffset == nil {
		return m.NewOffset - m.StartOffset
	}
	return m.NewOffset - max(*m.CommittedOffset, m.StartOffset)
}

// newOffsetResetForm returns the form that leads to the preview, or nil if the visitor may reset the
// consumer group in none of its topics.
func newOffsetResetForm(v *visitor, group *multiraftv1.DescribeConsumerGroupResponse) *formPage {
	var topics []string
	for _, p := range group.GetPositions() {
		topics = append(topics, p.GetTopic())
	}

	topics = slices.DeleteFunc(slices.Compact(topics), func(name string) bool { return !v.canReadTopic(name) })
	if len(topics) == 0 || !v.isOffered("/reset", group.GetGroup()) {
		return nil
	}

	return &formPage{
		Title:       "Reset offsets",
		Subject:     group.GetGroup(),
		IsQuery:     true,
		SubmitLabel: "Preview reset",
		SubmitURL:   "/reset",
		CancelURL:   pageURL("/group", "name", group.GetGroup()),
		Text: []string{"Enter “start” (or “earliest”), “end” (or “latest”), an offset, a shift from the committed " +
			"offset (+100, -100), a UTC time, or a duration (15m means 15 minutes ago). A time refers to when the " +
			"records were stored."},
		Fields: []formField{
			{Name: "group", Type: "hidden", Value: group.GetGroup()},
			{Name: "topic", Label: "Topic", Options: topics},
			{Name: "partition", Label: "Partition", Type: "number", Placeholder: "all"},
			{Name: "to", Label: "Reset to", Required: true, Placeholder: "end, 1200, -100, 15m"},
		},
	}
}

// serveOffsetResetPreview shows the preview, or else the form with the error in its input.
func (c *Console) serveOffsetResetPreview(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	group, err := c.describeConsumerGroup(v, r.FormValue("group"))
	if err != nil {
		return nil, err
	}

	// The body of a refused confirmation has another field "to", so read only the URL.
	query := r.Clone(r.Context())
	query.Form = r.URL.Query()
	page, err := c.previewOffsetReset(query, v, group)
	if err == nil {
		return page, nil
	}

	form := newOffsetResetForm(v, group)
	if form == nil {
		return nil, err
	}

	form.keepInput(query)
	return form.toPage(r).withRefusal(err), nil
}

func (c *Console) previewOffsetReset(
	r *http.Request, v *visitor, group *multiraftv1.DescribeConsumerGroupResponse,
) (*pageToRender, error) {
	p := offsetResetPage{
		Group:     group.GetGroup(),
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

	if to.Kind == position.Time {
		p.Time = formatTimestampToSecond(to.Value)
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

		if to.Kind == position.Offset && to.Value > info.GetHighWatermark() {
			return nil, errOffsetBeyondEnd(to.Value, info)
		}
		if m.CommittedOffset == nil {
			p.UncommittedPartitions++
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

// unixMillisMin is a time in 2001. A larger number is more likely a time than an offset.
const unixMillisMin = 1e12

func errOffsetBeyondEnd(offset int64, p *multiraftv1.PartitionInfo) error {
	fix := `select one partition, or enter "end" to skip all records`
	if offset >= unixMillisMin && offset < 10*unixMillisMin {
		fix = "if the number is a Unix time, enter " + formatTimestamp(offset)
	}
	return usageError(fmt.Sprintf("partition %d ends at offset %s, before offset %s: %s",
		p.GetPartition(), formatNumber(p.GetHighWatermark()), formatNumber(offset), fix))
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

// resetOffsets commits the offsets that serveOffsetResetPreview has previewed.
func (c *Console) resetOffsets(r *http.Request, v *visitor) (string, error) {
	id, err := parseFormInt(r, "topic_id", 1, 1<<62)
	if err != nil {
		return "", err
	}

	req := &multiraftv1.CommitOffsetsRequest{
		Group:   r.FormValue("group"),
		ResetId: cmp.Or(r.FormValue("reset_id"), rand.Text()),
	}
	for _, to := range r.PostForm["to"] {
		o := &multiraftv1.OffsetToCommit{TopicId: uint64(id)}
		if _, err := fmt.Sscanf(to, "%d:%d", &o.Partition, &o.Offset); err != nil {
			return "", usageError(fmt.Sprintf(
				"cannot reset the consumer group's offsets: the target %.40q must have the form PARTITION:OFFSET", to))
		}
		req.Offsets = append(req.Offsets, o)
	}

	// A commit would create a deleted consumer group again. A denial is left to the commit, which audits it.
	if v.canSeeConsumerGroup(req.GetGroup()) {
		describe := &multiraftv1.DescribeConsumerGroupRequest{Group: req.GetGroup(), SkipLag: true}
		if _, err := c.consumerClient.DescribeConsumerGroup(v.ctx, describe); err != nil {
			return "", err
		}
	}

	if _, err := c.consumerClient.CommitOffsets(v.ctx, req); err != nil {
		return "", err
	}

	c.consumerLagCache.invalidate()
	return pageURL("/group", "name", req.GetGroup(), "done", "offsets-reset"), nil
}
