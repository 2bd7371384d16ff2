package console

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/internal/position"
	"github.com/multiraftd/multiraftd/internal/recordfilter"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/registry/decoding"
)

const (
	// Downloads take no read slot, because a slow client would keep it from the pages.
	concurrentDownloadsMax = 2
	// A download reads until it has this many bytes to send, or for searchStepTime.
	downloadBufferBytesMax = 1 << 20
	downloadReadTimeout    = 30 * time.Second
)

var errTooManyDownloads = fmt.Errorf("the web console is already serving %d downloads of matches; try again later",
	concurrentDownloadsMax)

// matchDownload sends the matches of a search as JSON lines, one partition after another. It
// alternates between reading and sending, so that no read waits for the client, and every read
// checks the login and the ACLs again.
type matchDownload struct {
	topicReader
	matcher      *recordMatcher
	w            http.ResponseWriter
	request      *http.Request
	unsent       bytes.Buffer
	sendAt       time.Time
	hasBegun     bool // the response has begun, so an error can no longer be a page
	unfilterable int64
}

func (c *Console) serveMatchDownload(w http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	t, err := c.requestedTopic(r, v)
	if err != nil {
		return nil, err
	}
	if err := c.cfg.Authorizer.May(v.ctx, acl.Read, acl.Resource{Kind: acl.Topic, Name: t.GetName()}); err != nil {
		return nil, err
	}

	query := newRecordQuery(r, t)
	at, partitions, err := query.parse(c.partitionStatuses(t))
	if err != nil {
		return nil, usageError(err.Error())
	}

	select {
	case c.downloadSemaphore <- struct{}{}:
		defer func() { <-c.downloadSemaphore }()
	default:
		return nil, errTooManyDownloads
	}

	decoder := c.newRecordDecoder(t.GetName())
	d := &matchDownload{
		topicReader: topicReader{console: c, topic: t, decoder: decoder},
		matcher:     newRecordMatcher(v.ctx, decoder, query, c.filterMemory),
		w:           w,
		request:     r,
		sendAt:      time.Now().Add(searchStepTime),
	}

	err = d.sendAll(v.ctx, partitions, at)
	if err != nil && d.hasBegun {
		d.abort(err)
	}
	return nil, err
}

func (d *matchDownload) sendAll(ctx context.Context, partitions []partitionStatus, at position.Position) error {
	partitions = d.clampToLastStableOffset(ctx, partitions)
	if at.Kind == position.None {
		at.Kind = position.Start
	}

	starts, errs := d.resolveCursor(ctx, partitions, at)
	for i, p := range partitions {
		if !p.isConfirmed {
			errs[i] = status.Error(codes.Unavailable, "its leader has not confirmed the end offset")
		}
		if errs[i] != nil {
			return newPartitionReadError(p.PartitionNumber, errs[i])
		}
	}

	for i := range partitions {
		if err := d.sendPartition(ctx, &partitions[i], starts[i]); err != nil {
			return err
		}
	}

	if err := d.checkFilter(ctx, d.matcher.filter, true); err != nil {
		return usageError(err.Error())
	}
	if err := d.addWarnings(); err != nil {
		return err
	}
	return d.send()
}

func (d *matchDownload) sendPartition(ctx context.Context, p *partitionStatus, next int64) (err error) {
	for next < p.End {
		if _, err := d.console.authenticate(d.request); err != nil {
			return err
		}
		if next, err = d.readMatches(ctx, p, next); err != nil {
			return newPartitionReadError(p.PartitionNumber, err)
		}

		if d.shouldSend() {
			if err := d.send(); err != nil {
				return err
			}
		}
	}
	return nil
}

func newPartitionReadError(partition uint32, err error) error {
	if errors.Is(err, recordfilter.ErrTooSlow) {
		return err
	}
	return status.Errorf(status.Code(err), "cannot read partition %d: %s", partition, errorMessage(err))
}

func (d *matchDownload) shouldSend() bool {
	return d.unsent.Len() >= downloadBufferBytesMax || time.Now().After(d.sendAt)
}

// readMatches buffers matches until it is time to send them, and returns the offset to continue at.
func (d *matchDownload) readMatches(ctx context.Context, p *partitionStatus, from int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, downloadReadTimeout)
	defer cancel()

	req := p.newReadRequest(d.topic, position.Position{Kind: position.Offset, Value: from})
	var recordErr error
	next, err := d.console.scanRecords(ctx, req, func(r *storedRecord) bool {
		recordErr = d.addIfMatch(ctx, p.PartitionNumber, r)
		return recordErr == nil && !d.shouldSend()
	})

	if err = cmp.Or(recordErr, err); err == nil && req.GetToOffset() < p.End {
		err = status.Errorf(codes.Unavailable, "the replica ends at offset %d, not %d", req.GetToOffset(), p.End)
	}
	return next, err
}

func (d *matchDownload) addIfMatch(ctx context.Context, partition uint32, r *storedRecord) error {
	result, err := d.matcher.match(ctx, partition, r)
	if err != nil {
		return err
	}

	// Going on without the registry would omit matches that the search has shown.
	decodeErr := errors.Join(r.decodedKey.err, r.decodedValue.err)
	if _, ok := errors.AsType[decoding.TemporaryError](decodeErr); ok {
		return decodeErr
	}

	d.unfilterable += countOf(result).unfilterable
	if result != isMatch {
		return nil
	}

	values := d.matcher.decodeValues(ctx, r, allFields{d.matcher.filter}, true, true)
	decodeErr = errors.Join(values.decodedKey.err, values.decodedValue.err)
	if _, ok := errors.AsType[decoding.TemporaryError](decodeErr); ok {
		return decodeErr
	}
	return filterInput(partition, &values).WriteJSON(&d.unsent)
}

// allFields is the schema.Reader of a download. It names the same union branches as the filter, if
// there is one.
type allFields struct{ filter *recordfilter.Filter }

func (allFields) MayRead(string) bool { return true }

func (a allFields) NamesAfter(name string) []string {
	if a.filter == nil {
		return nil
	}
	return a.filter.NamesAfter(name)
}

// addWarnings reports the records that could not be tested, as the page of a search does.
func (d *matchDownload) addWarnings() error {
	var warnings []string
	if d.unfilterable > 0 {
		warnings = append(warnings, fmt.Sprintf("the filter could not be applied to %s; first error: %s",
			pluralize(d.unfilterable, "record"), *d.matcher.filterProblem.Load()))
	}
	if err := d.matcher.decodeErr.Load(); err != nil {
		warnings = append(warnings, searchedAsBytesWarning+(*err).Error())
	}

	if warnings == nil {
		return nil
	}
	return json.NewEncoder(&d.unsent).Encode(map[string]string{"warning": strings.Join(warnings, "; ")})
}

func (d *matchDownload) send() error {
	if !d.hasBegun {
		d.w.Header().Set("Content-Type", "application/x-ndjson")
		d.w.Header().Set("Content-Disposition", "attachment; filename="+d.topic.GetName()+".jsonl")
		d.hasBegun = true
	}

	if _, err := d.unsent.WriteTo(d.w); err != nil {
		return err
	}

	d.sendAt = time.Now().Add(searchStepTime)
	return http.NewResponseController(d.w).Flush()
}

// abort breaks off the response, which makes a browser mark the download as failed. A proxy can hide
// that, so the last line has the error too.
func (d *matchDownload) abort(cause error) {
	line := map[string]string{"error": "the download is incomplete: " + errorMessage(cause)}
	if json.NewEncoder(&d.unsent).Encode(line) == nil {
		_ = d.send() // fails only if the client has disconnected
	}
	panic(http.ErrAbortHandler)
}
