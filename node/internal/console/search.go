package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"time"

	"github.com/multiraftd/multiraftd/internal/position"
	"github.com/multiraftd/multiraftd/internal/recordfilter"
)

// A search runs in steps of one request each. The URL of the next step holds the whole state, so
// the node keeps nothing between steps, and a browser without JavaScript can follow it as a link.

// searchStepTime is how long a step goes on reading before it returns its progress.
const searchStepTime = time.Second

// skippedPartitionCursor marks a partition that an earlier step could not read.
const skippedPartitionCursor = math.MaxInt64

const searchedAsBytesWarning = "some records were searched only as bytes: "

// searchProgress is the state of a search after a step. The counts include the earlier steps.
type searchProgress struct {
	searched          recordCounts
	found             int64
	skippedPartitions int64 // partitions that could not be read to their end
	Percent           int64
	NextURL           string // empty after the last step
	DownloadURL       string
	// FilterProblem is the first reason in this step why the filter could not be applied to a record.
	FilterProblem string
	isAborted     bool
}

// searchRecords runs one step of a search, and stores the result in f. Like browsing, it goes from
// the newest record to the oldest, unless the visitor has entered a position to start at.
func (t topicReader) searchRecords(
	r *http.Request, partitions []partitionStatus, at position.Position, f *recordQueryResults,
) (err error) {
	ctx, cancel := context.WithTimeout(r.Context(), pageReadTimeout)
	defer cancel()

	progress, err := parseSearchProgress(r)
	if err != nil {
		return err
	}

	errs := make([]error, len(partitions))
	var cursor offsetCursor
	if link := r.FormValue("resume"); link == "" {
		cursor, errs = t.resolveCursor(ctx, partitions, at)
	} else if cursor, err = parseOffsetCursor(link, len(partitions)); err != nil {
		return err
	}

	newestFirst := at.Kind == position.None
	matcher := newRecordMatcher(r.Context(), t.decoder, f, t.console.filterMemory)
	scans := make([]*partitionScan, len(partitions))
	for i := range partitions {
		scans[i] = t.newPartitionScan(&partitions[i], cursor[i], newestFirst, matcher)
		scans[i].err = cmp.Or(scans[i].err, errs[i])
	}

	f.Records = mergeMatches(ctx, scans, recordsPerPageMax, time.Now().Add(searchStepTime))
	if err := matcher.decodeErr.Load(); err != nil {
		f.Problems = append(f.Problems, searchedAsBytesWarning+(*err).Error())
	}

	// Going backward, only the first step depends on the end offsets.
	if !newestFirst || r.FormValue("resume") == "" {
		f.reportUnconfirmedEnds(partitions)
	}

	progress.found += int64(len(f.Records))
	unfilterableBefore := progress.searched.unfilterable
	var remaining int64
	for i, s := range scans {
		searched, low, high := s.progress()
		progress.searched = progress.searched.plus(searched)
		if errors.Is(s.err, recordfilter.ErrTooSlow) {
			progress.isAborted = true
		} else if s.err != nil && len(s.matches) == 0 {
			// Retrying the partition in a later step would put its matches out of order.
			f.addReadProblem(s.partition, s.err)
			progress.skippedPartitions++
			low, high = skippedPartitionCursor, skippedPartitionCursor
		} else {
			remaining += max(high-low, 0)
		}

		if cursor[i] = low; newestFirst {
			cursor[i] = high
		}
	}

	if progress.searched.unfilterable > unfilterableBefore {
		progress.FilterProblem = *matcher.filterProblem.Load()
	}

	// A record of any step can fit the filter, so each step passes its findings on.
	var filterState string
	if filter := f.parsedFilter; filter != nil {
		filter.AddState(r.FormValue("fits"))
		isComplete := remaining == 0 && progress.skippedPartitions == 0 && !progress.isAborted
		if err := t.checkFilter(r.Context(), filter, isComplete); err != nil {
			f.Problems = append(f.Problems, err.Error())
		}
		filterState = filter.State()
	}

	criteria := []any{"partition", f.Partition, "from", f.From, "find", f.Query, "filter", f.Filter}
	if progress.isAborted {
		f.Problems = append(f.Problems, recordfilter.ErrTooSlow.Error())
	} else {
		progress.DownloadURL = topicURL("/matches", t.topic, criteria...)
	}

	if remaining > 0 && !progress.isAborted {
		searched := float64(progress.searched.records)
		progress.Percent = int64(100 * searched / (searched + float64(remaining)))
		progress.NextURL = topicURL("/topic", t.topic, append(criteria, "resume", cursor,
			"searched", progress.searched.records, "unfilterable", progress.searched.unfilterable,
			"found", progress.found, "skipped", progress.skippedPartitions, "fits", filterState)...)
	}

	f.Search = progress
	f.Caption = progress.caption(newestFirst)
	return nil
}

func parseSearchProgress(r *http.Request) (*searchProgress, error) {
	searched, searchedErr := parseFormInt(r, "searched", 0, 1<<62)
	unfilterable, unfilterableErr := parseFormInt(r, "unfilterable", 0, 1<<62)
	found, foundErr := parseFormInt(r, "found", 0, 1<<62)
	skipped, skippedErr := parseFormInt(r, "skipped", 0, partitionsMax)
	return &searchProgress{searched: recordCounts{searched, unfilterable}, found: found, skippedPartitions: skipped},
		cmp.Or(searchedErr, unfilterableErr, foundErr, skippedErr)
}

func (p *searchProgress) caption(newestFirst bool) string {
	order := "Oldest first"
	if newestFirst {
		order = "Newest first"
	}

	state := "The search is complete"
	if p.NextURL != "" {
		state = fmt.Sprintf("The search is %d %% done", p.Percent)
	} else if p.isAborted {
		state = "The search has ended early"
	} else if p.skippedPartitions > 0 {
		state = "The search has ended"
	}
	if p.skippedPartitions > 0 {
		state += ", but " + pluralize(p.skippedPartitions, "partition") + " could not be searched in full"
	}
	if p.searched.unfilterable > 0 {
		state += ". The filter could not be applied to " + pluralize(p.searched.unfilterable, "record")
	}

	return fmt.Sprintf("%s: %s searched, %s found. %s", order, pluralize(p.searched.records, "record"),
		formatNumber(p.found), state)
}

// newPartitionScan returns a scan of the records on one side of the offset cursor.
func (t topicReader) newPartitionScan(
	p *partitionStatus, cursor int64, backward bool, matcher *recordMatcher,
) *partitionScan {
	s := &partitionScan{partition: p.PartitionNumber, backward: backward, low: max(cursor, p.Start), high: p.End}
	if backward {
		s.low, s.high = p.Start, cursor
	}

	if cursor == skippedPartitionCursor {
		s.low, s.high = cursor, cursor
	} else if !p.HasStatus {
		s.err = errNoReplicaStatus
	}

	s.read = func(ctx context.Context, from, to int64, visit func(*storedRecord, matchResult) bool) error {
		ctx, cancel := context.WithTimeout(ctx, readTimeout)
		defer cancel()

		req := p.newReadRequest(t.topic, position.Position{Kind: position.Offset, Value: from})
		req.ToOffset = &to
		var matchErr error
		_, err := t.console.scanRecords(ctx, req, func(r *storedRecord) bool {
			var result matchResult
			result, matchErr = matcher.match(ctx, p.PartitionNumber, r)
			return matchErr == nil && visit(r, result)
		})
		return cmp.Or(matchErr, err)
	}
	return s
}
