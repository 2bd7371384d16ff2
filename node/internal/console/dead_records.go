package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

// deadRecordsPage is the template data of the list of a queue's dead records.
type deadRecordsPage struct {
	Queue                 string
	List                  pagedList[deadRecord]
	DeadLettered          int64
	CanRetry              bool // the visitor may retry some of the listed records
	UnavailablePartitions int
}

type deadRecord struct {
	deadRecordID
	Topic         string
	Attempts      uint32
	Cause, Reason string
	Record        *displayRecord // nil if ReadProblem is set
	ReadProblem   string
	CanRetry      bool
	IsSelected    bool // in a refused submission
}

var deadCauseNames = map[multiraftv1.DeadCause]string{
	multiraftv1.DeadCause_DEAD_CAUSE_REJECTED:  "rejected",
	multiraftv1.DeadCause_DEAD_CAUSE_EXHAUSTED: "no attempts left",
}

func (c *Console) serveDeadRecords(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	page := deadRecordsPage{Queue: r.FormValue("name")}
	resp, err := c.queueClient.DescribeQueue(v.ctx, &multiraftv1.DescribeQueueRequest{Group: page.Queue})
	if err != nil {
		return nil, err
	}

	total := 0
	for _, p := range resp.GetPartitions() {
		total += int(p.GetDead())
		page.DeadLettered += p.GetDeadLettered()
		if p.GetError() != "" {
			page.UnavailablePartitions++
		}
	}

	done, err := c.acquireReadSlot(v.ctx)
	if err != nil {
		return nil, err
	}
	defer done()

	ctx, cancel := context.WithTimeout(v.ctx, pageReadTimeout)
	defer cancel()

	page.List = newPagedList[deadRecord](r, total, total)
	skip := int64(page.List.Page-1) * rowsPerPageMax
	if page.List.Rows, err = c.listDeadRecords(ctx, page.Queue, resp.GetPartitions(), skip); err != nil {
		return nil, err
	}

	decoders := map[string]*recordDecoder{}
	isOffered := v.isOffered("/dead-records", page.Queue)
	for i := range page.List.Rows {
		row := &page.List.Rows[i]
		row.CanRetry = isOffered && v.canReadTopic(row.Topic)
		row.IsSelected = slices.Contains(r.PostForm["record"], row.FormValue())
		page.CanRetry = page.CanRetry || row.CanRetry
		if decoders[row.Topic] == nil {
			decoders[row.Topic] = c.newRecordDecoder(row.Topic)
		}
	}

	async.ForEach(concurrentPartitionReadsMax, len(page.List.Rows), func(i int) {
		row := &page.List.Rows[i]
		if v.canReadTopic(row.Topic) {
			c.readDeadRecord(ctx, row, decoders[row.Topic])
		} else {
			// A worker's reason can quote the record.
			row.Reason, row.ReadProblem = "", "the record and the reason need the permission to read the topic"
		}
	})
	return &pageToRender{templateName: "dead_records", title: "Dead records of " + page.Queue, templateData: page}, nil
}

// listDeadRecords returns one page of dead records without their contents, after the first skip ones.
// It requests the ranges only of the partitions on that page.
func (c *Console) listDeadRecords(
	ctx context.Context, queue string, partitions []*multiraftv1.QueuePartition, skip int64,
) (rows []deadRecord, err error) {
	for _, p := range partitions {
		if skip >= p.GetDead() || len(rows) == rowsPerPageMax {
			skip -= p.GetDead()
			continue
		}

		req := &multiraftv1.DescribeQueuePartitionRequest{
			Group: queue, TopicId: p.GetTopicId(), Partition: p.GetPartition(),
			WithRanges: true, DeadOnly: true, PageRanges: share.PageRangesMax,
		}
		for isLast := false; !isLast && len(rows) < rowsPerPageMax; {
			state, err := c.queueClient.DescribeQueuePartition(ctx, req)
			if err != nil {
				return nil, err
			}

			rows, skip = appendDeadRecords(rows, p, state.GetRanges(), skip)
			req.FromOffset, isLast = state.GetNextOffset(), state.GetNextOffset() == 0
		}
	}
	return rows, nil
}

// appendDeadRecords also returns how many records are left to skip.
func appendDeadRecords(
	rows []deadRecord, p *multiraftv1.QueuePartition, ranges []*multiraftv1.QueueRange, skip int64,
) ([]deadRecord, int64) {
	for _, span := range ranges {
		if span.GetCause() == multiraftv1.DeadCause_DEAD_CAUSE_UNSPECIFIED {
			continue
		}

		offset := min(span.GetFirstOffset()+skip, span.GetEndOffset())
		skip -= offset - span.GetFirstOffset()
		for ; offset < span.GetEndOffset() && len(rows) < rowsPerPageMax; offset++ {
			rows = append(rows, deadRecord{
				deadRecordID: deadRecordID{p.GetTopicId(), p.GetPartition(), offset},
				Topic:        p.GetTopic(),
				Attempts:     span.GetAttempts(),
				Cause:        deadCauseNames[span.GetCause()],
				Reason:       span.GetReason(),
			})
		}
	}
	return rows, skip
}

// readDeadRecord sets row.Record or row.ReadProblem.
func (c *Console) readDeadRecord(ctx context.Context, row *deadRecord, decoder *recordDecoder) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()

	_, err := c.scanRecords(ctx, &multiraftv1.ReadRequest{
		TopicId:     row.TopicID,
		Partition:   row.Partition,
		From:        &multiraftv1.ReadRequest_Offset{Offset: row.Offset},
		ToOffset:    new(row.Offset + 1),
		LogTimes:    true,
		Uncommitted: true, // a queue with read_uncommitted also delivers aborted records
	}, func(r *storedRecord) bool {
		decoder.decode(ctx, r)
		row.Record = new(formatRecord(row.Partition, r))
		return false
	})

	if err != nil {
		row.ReadProblem = fmt.Sprint("cannot read the record: ", errorMessage(err))
	} else if row.Record == nil {
		row.ReadProblem = "no record was returned for this offset; compaction may have removed it"
	}
}
