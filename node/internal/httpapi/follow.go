package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/internal/recordtext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const (
	partitionsPerStreamMax = 64 // partitions that one request may stream
	// keepAliveInterval is the time between two keep-alive comments on the event stream. Writing
	// them detects a disconnected client.
	keepAliveInterval      = 15 * time.Second
	partitionCheckInterval = 2 * time.Second // how often to look for added partitions
)

// partitionReadEvent is a message from a partition's reader goroutine to the response writer. It
// carries the offset at which the read starts, a record, or the error that ends the read.
type partitionReadEvent struct {
	partitionIndex int // index in readParams.partitions
	record         *recordbatch.Record
	nextOffset     int64 // next offset to read
	err            error
}

// sseStream is the state of one response with server-sent events. Each event's ID holds the next
// offset of every partition, so a client that reconnects with that ID misses no record.
type sseStream struct {
	*Handler
	params           readParams
	nextOffsets      []int64 // next offsets, indexed like params.partitions
	events           chan partitionReadEvent
	partitionReaders sync.WaitGroup
}

// serveEventStream sends records to the client as server-sent events while they are appended. If
// allPartitions is true, the stream includes partitions that are added later.
func (h *Handler) serveEventStream(w http.ResponseWriter, r *http.Request, params readParams, allPartitions bool) {
	if err := checkStreamPartitionLimit(params.topic, len(params.partitions)); err != nil {
		writeError(w, r, err)
		return
	}

	from, err := parseLastEventID(r.Header.Get("Last-Event-ID"), params)
	if err != nil {
		writeBadRequest(w, "%v", err)
		return
	}

	s := &sseStream{Handler: h, params: params, events: make(chan partitionReadEvent)}
	ctx, cancel := context.WithCancel(r.Context())
	defer s.partitionReaders.Wait()
	defer cancel()

	if err := s.startPartitionReaders(ctx, params.partitions, from); err != nil {
		writeError(w, r, err)
		return
	}

	setEventStreamHeaders(w)
	s.writeEvents(ctx, w, allPartitions)
}

func checkStreamPartitionLimit(t *multiraftv1.DescribeResponse, partitions int) error {
	if partitions > partitionsPerStreamMax {
		return status.Errorf(codes.InvalidArgument,
			"cannot stream topic %s: the topic has %d partitions, but one request can stream "+
				"at most %d; select a partition, for example with partition=0",
			t.GetName(), partitions, partitionsPerStreamMax)
	}
	return nil
}

// startPartitionReaders starts to read more partitions, and waits until the first offset of each is
// known.
func (s *sseStream) startPartitionReaders(ctx context.Context, partitions []int, from []startPositionSetter) error {
	opened := make(chan partitionReadEvent, len(partitions))
	for i, p := range partitions {
		params := s.params
		index := len(s.nextOffsets)
		params.setStartPosition = from[i]
		s.nextOffsets = append(s.nextOffsets, 0)
		s.partitionReaders.Go(func() { s.tailPartition(ctx, params, index, p, opened) })
	}

	for range partitions {
		e := <-opened
		if e.err != nil {
			return e.err
		}
		s.nextOffsets[e.partitionIndex] = e.nextOffset
	}

	return nil
}

// tailPartition reads one partition until ctx is done. It first sends the start offset, or an
// error, to the opened channel. It then sends each record to s.events.
func (s *sseStream) tailPartition(
	ctx context.Context, params readParams, index, partition int, opened chan<- partitionReadEvent,
) {
	pass := func(e partitionReadEvent) error {
		select {
		case s.events <- e:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	started := false
	err := s.readPartition(ctx, params, partition, true, func(next int64) error {
		started = true
		opened <- partitionReadEvent{partitionIndex: index, nextOffset: next}
		return nil
	}, func(r *recordbatch.Record) error {
		return pass(partitionReadEvent{partitionIndex: index, record: r, nextOffset: r.Offset + 1})
	})
	if err == nil {
		err = status.Errorf(codes.Unavailable, "the stream of partition %d ended unexpectedly; reconnect to resume",
			partition)
	}

	if !started {
		opened <- partitionReadEvent{err: err}
	} else if ctx.Err() == nil {
		_ = pass(partitionReadEvent{err: err}) // fails only if the client has disconnected
	}
}

// writeEvents writes server-sent events until the client disconnects, the record limit is reached,
// or a read fails. The first event has only an ID. That lets a client resume even if it disconnects
// before the first record.
func (s *sseStream) writeEvents(ctx context.Context, w http.ResponseWriter, allPartitions bool) {
	alive := time.NewTicker(keepAliveInterval)
	grow := time.NewTicker(partitionCheckInterval)
	defer alive.Stop()
	defer grow.Stop()

	if !allPartitions {
		grow.Stop()
	}

	text := append(s.appendEventID(nil), '\n')
	var failure error
	for sent := 0; ; {
		if failure != nil {
			text = appendErrorEvent(text, status.Convert(failure).Message())
		}
		if _, err := w.Write(text); err != nil || http.NewResponseController(w).Flush() != nil || failure != nil ||
			s.params.recordLimit > 0 && sent == s.params.recordLimit {
			return
		}

		text = text[:0]
		select {
		case <-ctx.Done():
			return
		case <-alive.C:
			text = append(text, ":\n\n"...)
		case <-grow.C:
			failure = s.startReadingNewPartitions(ctx)
		case e := <-s.events:
			failure = e.err
			if failure == nil {
				s.nextOffsets[e.partitionIndex] = e.nextOffset
				text = appendRecordEvent(s.appendEventID(text), uint32(s.params.partitions[e.partitionIndex]), e.record)
				sent++
			}
		}
	}
}

// startReadingNewPartitions checks whether the topic has gained partitions. It starts to read each
// new partition from its first record.
func (s *sseStream) startReadingNewPartitions(ctx context.Context) error {
	t, err := s.logClient.Describe(ctx, &multiraftv1.DescribeRequest{
		Topic: &multiraftv1.DescribeRequest_TopicId{TopicId: s.params.topic.GetTopicId()},
	})
	if code := status.Code(err); code == codes.Unavailable || code == codes.DeadlineExceeded {
		return nil // transient; the next poll for new partitions retries
	}
	if err != nil || len(t.GetPartitions()) <= len(s.nextOffsets) {
		return err
	}
	if err := checkStreamPartitionLimit(t, len(t.GetPartitions())); err != nil {
		return err
	}

	var added []int
	var from []startPositionSetter
	for p := len(s.nextOffsets); p < len(t.GetPartitions()); p++ {
		added = append(added, p)
		from = append(from, startAtPosition(multiraftv1.Position_POSITION_START))
	}

	s.params.topic = t
	s.params.partitions = append(s.params.partitions, added...)
	return s.startPartitionReaders(ctx, added, from)
}

func (s *sseStream) appendEventID(text []byte) []byte {
	text = append(text, "id: "...)
	for i, n := range s.nextOffsets {
		if i > 0 {
			text = append(text, ',')
		}
		text = strconv.AppendInt(text, n, 10)
	}
	return append(text, '\n')
}

func appendRecordEvent(text []byte, partition uint32, r *recordbatch.Record) []byte {
	b := bytes.NewBuffer(append(text, "data: "...))
	_ = recordtext.WriteJSON(b, partition, r) // writing to a buffer cannot fail
	return append(b.Bytes(), '\n')
}

func appendErrorEvent(text []byte, message string) []byte {
	return fmt.Appendf(text, "event: error\ndata: %s\n\n", strings.NewReplacer("\r", " ", "\n", " ").Replace(message))
}

func acceptsEventStream(r *http.Request) bool {
	return strings.Contains(strings.ToLower(r.Header.Get("Accept")), "text/event-stream")
}

func setEventStreamHeaders(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
}

// parseLastEventID parses the Last-Event-ID header of a reconnecting client. The ID lists one
// offset per partition, such as "40,3,17". parseLastEventID returns where each partition resumes.
//
// A partition that was added after the ID was sent is read from its start.
func parseLastEventID(id string, params readParams) ([]startPositionSetter, error) {
	places := make([]startPositionSetter, len(params.partitions))
	parts := strings.Split(id, ",")
	if len(parts) > len(places) {
		return nil, fmt.Errorf("cannot resume the stream: the Last-Event-ID header has offsets for %d partitions, "+
			"but the URL selects only %d; reconnect with the original URL, or omit the header", len(parts), len(places))
	}

	for i := range places {
		switch {
		case id == "":
			places[i] = params.setStartPosition
		case i >= len(parts):
			places[i] = startAtPosition(multiraftv1.Position_POSITION_START)
		default:
			n, err := strconv.ParseInt(parts[i], 10, 64)
			if err != nil || n < 0 {
				return nil, fmt.Errorf("the Last-Event-ID header contains the invalid offset %.100q", parts[i])
			}
			places[i] = func(r *multiraftv1.ReadRequest, _ *multiraftv1.PartitionInfo) {
				r.From = &multiraftv1.ReadRequest_Offset{Offset: n}
			}
		}
	}

	return places, nil
}
