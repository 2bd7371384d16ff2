package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/position"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Deleting records takes two forms. The first converts the user's input to one offset per
// partition. The second has these offsets in the parameter "offsets" of its URL, so that it deletes
// exactly the records that it has described, even if more have arrived since.

const (
	deletionPlanTimeout      = 10 * time.Second
	deletionRangesShownMax   = 10
	errNothingToDelete       = usageError("nothing was deleted: there are no records before that position")
	deletionBoundaryExamples = `"end" for all records, an offset, a UTC time (2026-01-31 12:00) or a duration ` +
		"(15m keeps the records of the last 15 minutes)"
)

// recordDeletion is a range of offsets to delete, from the log start offset to the offset before.
type recordDeletion struct {
	partition     uint32
	start, before int64
}

func (a topicAdminPages) deleteRecordsForm(r *http.Request, v *visitor) (*formPage, error) {
	t, err := a.console.requestedTopic(r, v)
	if err != nil {
		return nil, err
	}

	f := &formPage{Title: "Delete records", Subject: t.GetName(), CancelURL: pageURL("/topic", "name", t.GetName())}
	offsets := r.FormValue("offsets")
	f.SubmitURL = topicURL(r.URL.Path, t, "offsets", offsets)
	if offsets == "" {
		f.SubmitLabel = "Review deletion"
		f.Text = []string{"Deletes the oldest records of the topic. The next page shows which ones."}
		f.Fields = []formField{
			{Name: "partition", Label: "Partition", Type: "number", Hint: "Leave empty for all partitions."},
			{Name: "before", Label: "Delete before", Required: true, Hint: "Enter " + deletionBoundaryExamples + "."},
		}
		return f, nil
	}

	deletions, err := a.pendingDeletions(v, t, offsets)
	if err != nil {
		return nil, err
	}

	var records int64
	for i, d := range deletions {
		records += d.before - d.start
		if i < deletionRangesShownMax {
			f.Text = append(f.Text, fmt.Sprintf("Partition %d: offsets %s to %s.",
				d.partition, formatNumber(d.start), formatNumber(d.before-1)))
		}
	}

	if more := len(deletions) - deletionRangesShownMax; more > 0 {
		f.Text = append(f.Text, "And "+pluralize(more, "more partition")+".")
	}

	f.ConfirmName = t.GetName()
	f.Summary = fmt.Sprintf("Up to %s in %s will be deleted permanently, even if consumers have not read them.",
		pluralize(records, "record"), pluralize(len(deletions), "partition"))
	return f, nil
}

func (a topicAdminPages) deleteRecords(r *http.Request, v *visitor) (string, error) {
	t, err := a.topicFromForm(r, v)
	if err != nil {
		return "", err
	}

	offsets := r.FormValue("offsets")
	if offsets == "" {
		cursor, err := a.planDeletion(r, v, t)
		return topicURL(r.URL.Path, t, "offsets", cursor), err
	}

	if err := checkConfirmation(r, t.GetName()); err != nil {
		return "", err
	}

	deletions, err := a.pendingDeletions(v, t, offsets)
	if err != nil {
		return "", err
	}

	defer a.console.statsCache.invalidate()
	for i, d := range deletions {
		_, err := a.console.adminClient.DeleteRecords(v.ctx,
			&multiraftv1.DeleteRecordsRequest{TopicId: t.GetTopicId(), Partition: d.partition, BeforeOffset: d.before})
		if err != nil && i > 0 {
			return "", fmt.Errorf("the records of %s were deleted, but the deletion stopped at partition %d: %w",
				pluralize(i, "partition"), d.partition, err)
		}
		if err != nil {
			return "", err
		}
	}

	a.awaitLocalDeletions(v.ctx, t, deletions)
	return pageURL("/topic", "name", t.GetName(), "done", "records-deleted"), nil
}

// awaitLocalDeletions waits briefly for this node's replicas, from which the next page is read.
func (a topicAdminPages) awaitLocalDeletions(ctx context.Context, t *metav1.Topic, deletions []recordDeletion) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	isPending := func(d recordDeletion) bool {
		local, ok := a.console.cfg.Services.GroupSummary(raftcore.GroupID(t.GetPartitions()[d.partition].GetGroupId()))
		return ok && local.Start < d.before
	}
	for slices.ContainsFunc(deletions, isPending) && async.Sleep(ctx, 5*time.Millisecond) {
	}
}

// planDeletion converts the first form to the offset of the first record to keep in each partition.
// A partition that loses no record gets 0.
func (a topicAdminPages) planDeletion(r *http.Request, v *visitor, t *metav1.Topic) (offsetCursor, error) {
	if !metadata.CleanupPolicyOf(t.GetConfig()).Delete {
		return nil, usageError("records cannot be deleted, because the topic's cleanup.policy does not include delete")
	}

	text := normalizeText(r.PostFormValue("before"))
	before, err := parsePosition(text, time.Now())
	if err != nil || before.Kind == position.None || before.Kind == position.Signed {
		return nil, usageError(fmt.Sprintf("invalid position %.40q: enter %s", text, deletionBoundaryExamples))
	}

	var selected []uint32
	if strings.TrimSpace(r.FormValue("partition")) != "" {
		number, err := parseFormInt(r, "partition", 0, int64(len(t.GetPartitions()))-1)
		if err != nil {
			return nil, err
		}
		selected = []uint32{uint32(number)}
	} else if before.Kind == position.Offset && len(t.GetPartitions()) > 1 {
		return nil, usageError("an offset belongs to one partition: enter the partition too")
	}

	ctx, cancel := context.WithTimeout(v.ctx, deletionPlanTimeout)
	defer cancel()

	partitions, err := a.describePartitions(ctx, t, selected)
	if err != nil {
		return nil, err
	}

	var cursor offsetCursor
	for _, p := range partitions {
		bounds := offsetReset{Partition: p.GetPartition(), StartOffset: p.GetLogStart(), EndOffset: p.CommittedEnd()}
		if before.Kind == position.Offset && before.Value > bounds.EndOffset && before.Value <= p.GetHighWatermark() {
			return nil, usageError(fmt.Sprintf("partition %d has an open transaction from offset %d on: "+
				"enter at most that offset, or wait until the transaction has ended",
				bounds.Partition, bounds.EndOffset))
		}
		if before.Kind == position.Offset && before.Value > bounds.EndOffset {
			return nil, usageError(fmt.Sprintf("offset %d is beyond the end of partition %d, which is %d",
				before.Value, bounds.Partition, bounds.EndOffset))
		}

		offset, err := a.console.resolveOffset(ctx, t.GetTopicId(), bounds, before)
		if err != nil {
			return nil, err
		}

		if offset > bounds.StartOffset {
			cursor = append(cursor, make(offsetCursor, max(0, int(bounds.Partition)+1-len(cursor)))...)
			cursor[bounds.Partition] = offset
		}
	}

	if len(cursor) == 0 {
		return nil, errNothingToDelete
	}
	return cursor, nil
}

// pendingDeletions returns the records before the given offsets that still exist.
func (a topicAdminPages) pendingDeletions(v *visitor, t *metav1.Topic, offsets string) ([]recordDeletion, error) {
	cursor, err := parseOffsetCursor(offsets, len(t.GetPartitions()))
	if err != nil {
		return nil, err
	}

	var selected []uint32
	for i, offset := range cursor {
		if offset > 0 {
			selected = append(selected, uint32(i))
		}
	}

	if len(selected) == 0 {
		return nil, errNothingToDelete
	}

	ctx, cancel := context.WithTimeout(v.ctx, deletionPlanTimeout)
	defer cancel()

	partitions, err := a.describePartitions(ctx, t, selected)
	if err != nil {
		return nil, err
	}

	var deletions []recordDeletion
	for _, p := range partitions {
		if before := cursor[p.GetPartition()]; before > p.GetLogStart() {
			deletions = append(deletions, recordDeletion{p.GetPartition(), p.GetLogStart(), before})
		}
	}

	if len(deletions) == 0 {
		return nil, errNothingToDelete
	}
	return deletions, nil
}

// describePartitions returns the current offsets of the selected partitions, or of all if selected
// is empty.
func (a topicAdminPages) describePartitions(
	ctx context.Context, t *metav1.Topic, selected []uint32,
) ([]*multiraftv1.PartitionInfo, error) {
	resp, err := a.console.logClient.Describe(ctx, &multiraftv1.DescribeRequest{
		Topic:        &multiraftv1.DescribeRequest_TopicId{TopicId: t.GetTopicId()},
		Partitions:   selected,
		Linearizable: true,
	})
	return resp.GetPartitions(), err
}
