package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/position"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

const (
	pageReadTimeout          = 5 * time.Second        // timeout for all reads of one page
	remoteOffsetQueryTimeout = 500 * time.Millisecond // timeout for asking other nodes for end offsets
	leaderPollInterval       = 20 * time.Millisecond
	recordsPerTailPollMax    = 100 // most records that one poll of the live tail page returns
)

var errNoReplicaStatus = errors.New("no replica of the partition has reported its offsets")

// topicReader reads pages of records from the partitions of one topic.
type topicReader struct {
	console *Console
	topic   *metav1.Topic
	decoder *recordDecoder
	// allowsLaggingReplica is set for the live tail, whose next poll gets the records that a local
	// replica does not have yet.
	allowsLaggingReplica bool
}

// refreshOffsets asks the leaders for the partitions' offsets. The cached offsets can be several
// seconds old, and a local replica can lack records that have been acknowledged. It keeps the
// offsets of a local replica whose leader is down, so that the page does not wait for that node.
func (t topicReader) refreshOffsets(ctx context.Context, partitions []partitionStatus) {
	req := &multiraftv1.DescribeRequest{
		Topic:        &multiraftv1.DescribeRequest_TopicId{TopicId: t.topic.GetTopicId()},
		Linearizable: true,
	}
	queried := map[uint32]*partitionStatus{}

	for i := range partitions {
		p := &partitions[i]
		usesLocalOffsets := p.hasLocalReplica && (t.allowsLaggingReplica || p.isLeaderDown())
		if !usesLocalOffsets && p.hasLiveMajority() {
			req.Partitions = append(req.Partitions, p.PartitionNumber)
			queried[p.PartitionNumber] = p
		}
	}

	if len(queried) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, remoteOffsetQueryTimeout)
	defer cancel()

	resp, err := t.console.logClient.Describe(ctx, req)
	for status.Code(err) == codes.Unavailable && async.Sleep(ctx, leaderPollInterval) {
		resp, err = t.console.logClient.Describe(ctx, req) // a new leader may not have reached this node yet
	}
	if err != nil {
		return // the partitions keep their cached offsets, and the page says that they are not confirmed
	}

	for _, info := range resp.GetPartitions() {
		if p := queried[info.GetPartition()]; p != nil {
			p.Start = info.GetLogStart()
			p.End = info.GetHighWatermark()
			p.HasStatus, p.isConfirmed = true, true
			p.lastStableOffsetLag = info.GetHighWatermark() - info.CommittedEnd()
		}
	}
}

// clampToLastStableOffset refreshes the partitions' offsets, and returns a copy in which each
// partition ends at its last stable offset. Records beyond that offset cannot be read until an open
// transaction ends. Ending there keeps the link to the next page from skipping those records.
func (t topicReader) clampToLastStableOffset(ctx context.Context, partitions []partitionStatus) []partitionStatus {
	t.refreshOffsets(ctx, partitions)
	partitions = slices.Clone(partitions)
	for i := range partitions {
		partitions[i].End -= partitions[i].lastStableOffsetLag
	}
	return partitions
}

// newRecordSource returns a source of the partition's records in [low, high).
func (t topicReader) newRecordSource(p *partitionStatus, low, high int64, backward bool) *recordSource {
	// averageBytes is the estimated size of one record. It only sets how much is read at a time, so
	// it does not need to be exact.
	averageBytes := max(1, p.Bytes/max(p.End-p.Start, 1))
	s := &recordSource{
		backward:          backward,
		unreadStartOffset: max(low, p.Start),
		unreadEndOffset:   min(high, p.End),
		boundaryOffset:    low,
		recordsPerReadMax: int(max(1, pageBytesMax/averageBytes)),
	}

	if backward {
		s.boundaryOffset = high
	}
	if !p.HasStatus {
		s.err = errNoReplicaStatus
	}

	s.read = func(ctx context.Context, from, to int64, limit int) (records []displayRecord, err error) {
		ctx, cancel := context.WithTimeout(ctx, readTimeout)
		defer cancel()

		req := p.newReadRequest(t.topic, position.Position{Kind: position.Offset, Value: from})
		req.ToOffset = &to
		req.MaxBytes = uint32(min(2*int64(limit)*averageBytes, readResponseBytesMax))
		_, err = t.console.scanRecords(ctx, req, func(r *storedRecord) bool {
			t.decoder.decode(ctx, r)
			records = append(records, formatRecord(p.PartitionNumber, r))
			return len(records) < limit
		})

		if req.GetToOffset() < to {
			// The server reported a lower end offset than was requested, so lower p.End to match.
			// If the partition is on another node, p.End is a cached value. It may include records
			// of open transactions, which cannot be read yet.
			p.End = min(p.End, req.GetToOffset())
		}

		return records, err
	}
	return s
}

// resolveCursor converts a position that the user entered, such as "start" or a time, to an offset
// in each partition. The returned errors are indexed like the partitions. If looking up a time
// fails in a partition, that partition gets an error and its log start offset.
func (t topicReader) resolveCursor(
	ctx context.Context, partitions []partitionStatus, at position.Position,
) (offsetCursor, []error) {
	cursor := make(offsetCursor, len(partitions))
	errs := make([]error, len(partitions))
	if at.Kind == position.None {
		at.Kind = position.End
	}

	async.ForEach(concurrentPartitionReadsMax, len(partitions), func(i int) {
		ctx, cancel := context.WithTimeout(ctx, readTimeout)
		defer cancel()
		p := &partitions[i]
		cursor[i], errs[i] = t.console.resolveOffset(ctx, t.topic.GetTopicId(),
			offsetReset{Partition: p.PartitionNumber, StartOffset: p.Start, EndOffset: p.End}, at)
		if errs[i] != nil {
			cursor[i] = p.Start
		}
	})
	return cursor, errs
}

// readRecordPage reads one page of records into f.
//
// The first page starts at the position that the user entered, and lists records oldest first. If
// the user entered no position, it lists the newest records first. A request for a later page has a
// "before" or "after" parameter with a cursor (one offset per partition). readRecordPage then reads
// the records before or after that cursor.
func (t topicReader) readRecordPage(
	r *http.Request, partitions []partitionStatus, at position.Position, f *recordQueryResults,
) (err error) {
	ctx, cancel := context.WithTimeout(r.Context(), pageReadTimeout)
	defer cancel()

	newestFirst := at.Kind == position.None
	link := cmp.Or(r.FormValue("before"), r.FormValue("after"))
	backward := newestFirst
	errs := make([]error, len(partitions))
	var begin offsetCursor
	f.IsLaterPage = link != ""
	if !f.IsLaterPage {
		begin, errs = t.resolveCursor(ctx, partitions, at)
	} else if begin, err = parseOffsetCursor(link, len(partitions)); err != nil {
		return err
	} else {
		backward = r.FormValue("before") != ""
		at = position.Position{}
	}

	sources := make([]*recordSource, len(partitions))
	for i := range partitions {
		if p := &partitions[i]; backward {
			sources[i] = t.newRecordSource(p, p.Start, begin[i], true)
		} else {
			sources[i] = t.newRecordSource(p, begin[i], p.End, false)
		}
		sources[i].err = cmp.Or(sources[i].err, errs[i])
	}

	f.Records = mergeRecords(ctx, sources, recordsPerPageMax)
	if backward != newestFirst {
		slices.Reverse(f.Records)
	}

	if !backward || !f.IsLaterPage {
		f.reportUnconfirmedEnds(partitions)
	}

	t.linkAdjacentPages(partitions, begin, sources, f)
	f.Caption = pluralize(len(f.Records), "record") + captionSuffix(at)
	switch {
	case len(f.Records) == 0:
		f.Caption = "No records" + captionSuffix(at)
	case newestFirst:
		f.Caption += ", newest first"
	default:
		f.Caption += ", oldest first"
	}

	return nil
}

// linkAdjacentPages sets the links to the older and the newer page. begin is the cursor from which
// the current page was read.
//
// It also adds an error message to f for each partition that could not be read. The links keep such
// a partition at the offset where reading stopped, so that none of its records is skipped.
func (t topicReader) linkAdjacentPages(
	partitions []partitionStatus, begin offsetCursor, sources []*recordSource, f *recordQueryResults,
) {
	older := make(offsetCursor, len(sources))
	newer := make(offsetCursor, len(sources))
	var hasOlder, hasNewer bool
	for i, s := range sources {
		p := &partitions[i]
		if s.err != nil {
			f.addReadProblem(p.PartitionNumber, s.err)
		}

		older[i] = min(begin[i], s.boundaryOffset)
		newer[i] = max(begin[i], s.boundaryOffset)
		if s.backward {
			hasOlder = hasOlder || s.hasMore()
			hasNewer = hasNewer || newer[i] < p.End
		} else {
			hasOlder = hasOlder || older[i] > p.Start
			hasNewer = hasNewer || s.hasMore()
		}
	}

	if hasOlder {
		f.OlderURL = t.pageURL("/topic", f, "before", older) + "#records"
	}
	if hasNewer {
		f.NewerURL = t.pageURL("/topic", f, "after", newer) + "#records"
	}
}

// pageURL returns the URL of the page with the records before or after a cursor (one offset per
// partition). side is "before" or "after".
func (t topicReader) pageURL(path string, f *recordQueryResults, side string, cursor offsetCursor) string {
	return pageURL(path, "name", f.Topic, "topic_id", t.topic.GetTopicId(), "partition", f.Partition, "from",
		f.From, side, cursor)
}

// tailPage is the template data of the live tail, a page that shows new records as they arrive. The
// page's JavaScript polls NextURL. Each response has only the records that were appended since the
// previous response.
type tailPage struct {
	*recordQueryResults
	NextURL string
	// SkippedURL is set if more records arrived than fit in one response. It links to the page that
	// shows the omitted records.
	SkippedURL string
}

// serveTail serves one poll of the live tail (a page that shows new records as they arrive). It
// returns the newest records after the cursor in the request. The console uses polling because that
// holds no server resources between requests, and checks the ACLs on every request.
func (c *Console) serveTail(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	t, err := c.requestedTopic(r, v)
	if err != nil {
		return nil, err
	}

	// Check the Read permission explicitly. If the topic has no new records, no Read call is made,
	// so nothing else would deny access.
	if err := c.cfg.Authorizer.May(v.ctx, acl.Read, acl.Resource{Kind: acl.Topic, Name: t.GetName()}); err != nil {
		return nil, err
	}

	awaitRefreshes(r.Context(), c.statsCache.refreshIfStale(c))
	p := tailPage{recordQueryResults: newRecordQuery(r, t)}
	partitions, err := selectPartitions(c.partitionStatuses(t), p.Partition)
	if err != nil {
		return nil, err
	}

	after, err := parseOffsetCursor(cmp.Or(r.FormValue("after"), "0"), len(partitions))
	if err != nil {
		return nil, err
	}

	done, err := c.acquireReadSlot(v.ctx)
	if err != nil {
		return nil, err
	}
	defer done()

	reader := topicReader{console: c, topic: t, decoder: c.newRecordDecoder(t.GetName()), allowsLaggingReplica: true}
	reader.fillLiveTailPage(v.ctx, partitions, after, r.FormValue("after") != "", &p)
	return &pageToRender{
		templateName: "tail",
		title:        "Live tail of " + t.GetName(),
		topicHeader:  newTopicHeader(r, v, t, tailTab),
		templateData: p,
	}, nil
}

// fillLiveTailPage fills the live tail page, which shows records as they arrive. It reads the
// newest records beyond the offsets in the cursor. isPoll is false when the page is first loaded,
// and true for the later requests that poll for new records.
func (t topicReader) fillLiveTailPage(
	ctx context.Context, partitions []partitionStatus, after offsetCursor, isPoll bool, page *tailPage,
) {
	ctx, cancel := context.WithTimeout(ctx, pageReadTimeout)
	defer cancel()

	partitions = t.clampToLastStableOffset(ctx, partitions)
	sources := make([]*recordSource, len(partitions))
	for i := range partitions {
		sources[i] = t.newRecordSource(&partitions[i], after[i], partitions[i].End, true)
	}

	limit := recordsPerPageMax
	if isPoll {
		limit = recordsPerTailPollMax
	}

	page.Records = mergeRecords(ctx, sources, limit)
	// next is the cursor for the next poll. A partition that could not be read keeps its old
	// offset, so the next poll retries it.
	next := slices.Clone(after)

	for i, s := range sources {
		if s.err != nil {
			page.addReadProblem(partitions[i].PartitionNumber, s.err)
			continue
		}
		next[i] = partitions[i].End
		if isPoll && s.hasMore() && page.SkippedURL == "" {
			page.SkippedURL = t.pageURL("/topic", page.recordQueryResults, "after", after) + "#records"
		}
	}

	page.NextURL = t.pageURL("/tail", page.recordQueryResults, "after", next)
}
