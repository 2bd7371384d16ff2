package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/position"
	"github.com/multiraftd/multiraftd/internal/recordfilter"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

const (
	concurrentReadsMax   = 4 // concurrent requests that read records
	readSlotTimeout      = 2 * time.Second
	recordsPerPageMax    = 25
	pageBytesMax         = 4 << 20         // a page ends once its records total this many bytes
	readResponseBytesMax = 256 << 10       // size limit of one Read response
	readTimeout          = 2 * time.Second // timeout for one read of a partition
	searchTextBytesMax   = 200
	readErrorsShownMax   = 3 // most partition read errors that one page lists
)

// recordQueryResults holds the parameters and results of browsing, searching or tailing a topic.
type recordQueryResults struct {
	Topic     string
	Query     string // the search text
	Filter    string
	From      string
	Partition string // empty for all partitions
	Records   []displayRecord
	Caption   string // describes which records are shown
	Problems  []string
	// OlderURL and NewerURL link to the adjacent pages, if there are any.
	OlderURL, NewerURL string
	IsLaterPage        bool            // the visitor has followed a link to an adjacent page
	Search             *searchProgress // nil unless the visitor searches
	InvalidFilter      *invalidFilter
	// SuggestedFilter is set if the search text looks like a condition on a field.
	SuggestedFilter string

	parsedFilter *recordfilter.Filter // nil without a filter
}

func (f *recordQueryResults) isSearch() bool { return f.Query != "" || f.Filter != "" }

// autoRefreshes reports whether the page shows the newest records, and should refresh itself.
func (f *recordQueryResults) autoRefreshes() bool {
	return f == nil || !f.isSearch() && f.From == "" && !f.IsLaterPage
}

// addReadProblem adds a message to the page about a partition that cannot be read. Only the first
// readErrorsShownMax partitions are listed.
func (f *recordQueryResults) addReadProblem(partition uint32, err error) {
	switch {
	case len(f.Problems) < readErrorsShownMax:
		f.Problems = append(f.Problems, fmt.Sprintf("cannot read partition %d: %s", partition, errorMessage(err)))
	case len(f.Problems) == readErrorsShownMax:
		f.Problems = append(f.Problems, "more partitions cannot be read")
	}
}

func (f *recordQueryResults) reportUnconfirmedEnds(partitions []partitionStatus) {
	if slices.ContainsFunc(partitions, func(p partitionStatus) bool { return !p.isConfirmed }) {
		f.Problems = append(f.Problems,
			"this page may miss the newest records, because a partition's leader has not confirmed its end offset")
	}
}

// browseOrSearchRecords browses or searches the records of a topic. If the visitor may not read the
// topic, browseOrSearchRecords returns nil and the reason.
func (c *Console) browseOrSearchRecords(
	r *http.Request, v *visitor, t *metav1.Topic, partitions []partitionStatus,
) (*recordQueryResults, string) {
	if !v.hasDataAndAdminAccess {
		return nil, errRemoteBrowserDenied.Error()
	}
	if err := c.cfg.Authorizer.May(v.ctx, acl.Read, acl.Resource{Kind: acl.Topic, Name: t.GetName()}); err != nil {
		return nil, errorMessage(err)
	}

	f := newRecordQuery(r, t)
	f.SuggestedFilter = suggestFilter(f.Query)
	place, partitions, err := f.parse(partitions)
	if syntaxErr, ok := errors.AsType[*recordfilter.SyntaxError](err); ok {
		f.InvalidFilter = markInvalidFilter(f.Filter, syntaxErr)
		return f, ""
	}
	if err != nil {
		f.Problems = append(f.Problems, err.Error())
		return f, ""
	}

	done, err := c.acquireReadSlot(v.ctx)
	if err != nil {
		f.Problems = append(f.Problems, err.Error())
		return f, ""
	}
	defer done()

	reader := topicReader{console: c, topic: t, decoder: c.newRecordDecoder(t.GetName())}
	partitions = reader.clampToLastStableOffset(v.ctx, partitions)
	if f.isSearch() {
		err = reader.searchRecords(r, partitions, place, f)
	} else {
		err = reader.readRecordPage(r, partitions, place, f)
	}

	if err != nil {
		f.Problems = append(f.Problems, err.Error())
	}
	return f, ""
}

func newRecordQuery(r *http.Request, t *metav1.Topic) *recordQueryResults {
	return &recordQueryResults{
		Topic:     t.GetName(),
		Query:     r.FormValue("find"),
		Filter:    strings.TrimSpace(r.FormValue("filter")),
		From:      strings.TrimSpace(r.FormValue("from")),
		Partition: r.FormValue("partition"),
	}
}

// parse validates the visitor's input, and returns the position and the partitions that it selects.
func (f *recordQueryResults) parse(all []partitionStatus) (position.Position, []partitionStatus, error) {
	at, err := parsePosition(f.From, time.Now())
	switch at.Kind {
	case position.End:
		at.Kind = position.None
	case position.Time:
		// Round down to whole seconds, because the page shows storage times in whole seconds.
		at.Value = time.UnixMilli(at.Value).Truncate(time.Second).UnixMilli()
	case position.Signed:
		err = usageError("relative offsets such as +100 are not supported when browsing records: " + positionHelp)
	}

	if err == nil && len(f.Query) > searchTextBytesMax {
		err = usageError(fmt.Sprintf("the search text is longer than the limit of %d bytes", searchTextBytesMax))
	}
	if err == nil && f.Filter != "" {
		f.parsedFilter, err = recordfilter.Parse(f.Filter)
	}
	if err != nil {
		return at, nil, err
	}

	partitions, err := selectPartitions(all, f.Partition)
	return at, partitions, err
}

func selectPartitions(partitions []partitionStatus, number string) ([]partitionStatus, error) {
	if number == "" {
		return partitions, nil
	}

	n, err := strconv.Atoi(number)
	if err != nil || n < 0 || n >= len(partitions) {
		return nil, usageError(fmt.Sprintf("partition %.20q does not exist: the topic has partitions 0 to %d",
			number, len(partitions)-1))
	}
	return partitions[n : n+1], nil
}

// newReadRequest returns a request for the partition's records from the given position. By default
// it reads from the start.
func (p *partitionStatus) newReadRequest(t *metav1.Topic, at position.Position) *multiraftv1.ReadRequest {
	req := &multiraftv1.ReadRequest{
		TopicId:   t.GetTopicId(),
		Partition: p.PartitionNumber,
		ToOffset:  &p.End,
		MaxBytes:  readResponseBytesMax,
		LogTimes:  true,
	}

	switch at.Kind {
	case position.Time:
		req.From = &multiraftv1.ReadRequest_TimestampMs{TimestampMs: at.Value}
	case position.Offset:
		req.From = &multiraftv1.ReadRequest_Offset{Offset: min(max(at.Value, p.Start), p.End)}
	default:
		req.From = &multiraftv1.ReadRequest_Offset{Offset: p.Start}
	}

	return req
}

// scanRecords calls f for each record that req selects, until f returns false. It returns the
// offset at which a later scan should continue. It also sets req.ToOffset to the end offset that
// the server reports, which can be lower than the requested one.
func (c *Console) scanRecords(
	ctx context.Context, req *multiraftv1.ReadRequest, f func(*storedRecord) bool,
) (next int64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	req.TakesGaps = true
	requestedEnd := req.GetToOffset()
	rpc, err := c.logClient.Read(ctx, req)
	if err != nil {
		return 0, err
	}

	for begun := false; ; begun = true {
		resp, err := rpc.Recv()
		if errors.Is(err, io.EOF) {
			return requestedEnd, nil
		}
		if err != nil {
			return next, err
		}
		if !begun {
			next = resp.GetNextOffset()
			req.ToOffset = new(resp.GetEndOffset())
		}

		for _, b := range resp.GetBatches() {
			header, err := recordbatch.ParseStoredHeader(b)
			if err != nil {
				return next, err
			}

			records, err := recordbatch.Decode(b)
			if err != nil {
				return next, err
			}

			for i := range records {
				if records[i].Offset < next || records[i].Offset >= req.GetToOffset() {
					continue
				}

				r := &storedRecord{Record: records[i], storedAtMs: records[i].TimestampMillis}

				// ReadRequest.log_times replaces the leader epoch with the storage time in Unix seconds.
				if seconds := uint32(header.LeaderEpoch); seconds > 0 {
					r.storedAtMs = int64(seconds) * 1000
				}

				next = r.Offset + 1
				if !f(r) {
					return next, nil
				}
			}
		}
	}
}

// serveRecordDownload serves a record's whole value as an attachment, so that a browser never
// executes it.
func (c *Console) serveRecordDownload(w http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	t, err := c.requestedTopic(r, v)
	if err != nil {
		return nil, err
	}

	offset, err := parseFormInt(r, "offset", 0, 1<<62)
	if err != nil {
		return nil, err
	}

	partitions, err := selectPartitions(c.partitionStatuses(t), cmp.Or(r.FormValue("partition"), "0"))
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(v.ctx, readTimeout)
	defer cancel()

	to := offset + 1
	var found *storedRecord
	if _, err := c.scanRecords(ctx,
		&multiraftv1.ReadRequest{
			TopicId:   t.GetTopicId(),
			Partition: partitions[0].PartitionNumber,
			From:      &multiraftv1.ReadRequest_Offset{Offset: offset},
			ToOffset:  &to,
		},
		func(r *storedRecord) bool {
			found = r
			return false
		}); err != nil {
		return nil, err
	}

	if found == nil {
		return nil, usageError(fmt.Sprintf("there is no record at offset %d", offset))
	}

	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition",
		fmt.Sprintf("attachment; filename=%s-%d-%d", t.GetName(), partitions[0].PartitionNumber, offset))
	_, _ = w.Write(found.Value) // fails only if the client has disconnected
	return nil, nil
}
