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

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/recordjson"
)

const (
	followedMax   = 64               // partitions of one request
	aliveInterval = 15 * time.Second // between two keep-alive comments, which detect a client that has gone
	growInterval  = 2 * time.Second  // between two checks for new partitions
)

// event is a record, the offset at which a partition's read begins, or the error that ends it.
type event struct {
	partition int // index in reading.partitions
	record    *recordbatch.Record
	next      int64 // offset
	err       error
}

// stream is one response with server-sent events. An event's ID holds the next offset of every
// partition, so a client that reconnects with it misses nothing.
type stream struct {
	*Handler
	want   reading
	next   []int64 // by index in want.partitions
	events chan event
	tails  sync.WaitGroup
}

// follow sends records as they arrive.
func (h *Handler) follow(w http.ResponseWriter, r *http.Request, want reading) {
	if err := checkFollowed(want.topic, len(want.partitions)); err != nil {
		fail(w, r, err)
		return
	}
	from, err := placesAfter(r.Header.Get("Last-Event-ID"), want)
	if err != nil {
		bad(w, "%v", err)
		return
	}
	s := &stream{Handler: h, want: want, events: make(chan event)}
	ctx, cancel := context.WithCancel(r.Context())
	defer s.tails.Wait()
	defer cancel()
	if err := s.open(ctx, want.partitions, from); err != nil {
		fail(w, r, err)
		return
	}
	setEventHeaders(w)
	s.send(ctx, w, r.URL.Query().Get("partition") == "")
}

func checkFollowed(t *multiraftv1.DescribeResponse, partitions int) error {
	if partitions > followedMax {
		return status.Errorf(codes.InvalidArgument, "cannot stream topic %s: the topic has %d partitions, but one request can stream "+
			"at most %d; select a partition, for example with partition=0", t.GetName(), partitions, followedMax)
	}
	return nil
}

// open starts to read more partitions, and waits until the first offset of each is known.
func (s *stream) open(ctx context.Context, partitions []int, from []place) error {
	begun := make(chan event, len(partitions))
	for i, p := range partitions {
		want, index := s.want, len(s.next)
		want.from, s.next = from[i], append(s.next, 0)
		s.tails.Go(func() { s.tail(ctx, want, index, p, begun) })
	}
	for range partitions {
		e := <-begun
		if e.err != nil {
			return e.err
		}
		s.next[e.partition] = e.next
	}
	return nil
}

// tail sends exactly one event to begun, and then the partition's records to s.events.
func (s *stream) tail(ctx context.Context, want reading, index, partition int, begun chan<- event) {
	pass := func(e event) error {
		select {
		case s.events <- e:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	started := false
	err := s.each(ctx, want, partition, true, func(next int64) error {
		started = true
		begun <- event{partition: index, next: next}
		return nil
	}, func(r *recordbatch.Record) error { return pass(event{partition: index, record: r, next: r.Offset + 1}) })
	if err == nil {
		err = status.Errorf(codes.Unavailable, "the stream of partition %d ended unexpectedly; reconnect to resume", partition)
	}
	if !started {
		begun <- event{err: err}
	} else if ctx.Err() == nil {
		_ = pass(event{err: err}) // fails only if the client has gone
	}
}

// send writes events until the client has gone or has its limit, or a partition cannot be read. The
// first event has only an ID, so a client that is cut off before the first record can resume too.
func (s *stream) send(ctx context.Context, w http.ResponseWriter, allPartitions bool) {
	alive, grow := time.NewTicker(aliveInterval), time.NewTicker(growInterval)
	defer alive.Stop()
	defer grow.Stop()
	if !allPartitions {
		grow.Stop()
	}
	text := append(s.appendID(nil), '\n')
	var failure error
	for sent := 0; ; {
		if failure != nil {
			text = appendError(text, status.Convert(failure).Message())
		}
		if _, err := w.Write(text); err != nil || http.NewResponseController(w).Flush() != nil || failure != nil || s.want.limit > 0 && sent == s.want.limit {
			return
		}
		text = text[:0]
		select {
		case <-ctx.Done():
			return
		case <-alive.C:
			text = append(text, ":\n\n"...)
		case <-grow.C:
			failure = s.openAdded(ctx)
		case e := <-s.events:
			if failure = e.err; failure == nil {
				s.next[e.partition] = e.next
				text = appendRecord(s.appendID(text), uint32(s.want.partitions[e.partition]), e.record)
				sent++
			}
		}
	}
}

// openAdded starts to read the partitions that were added to the topic, from their start.
func (s *stream) openAdded(ctx context.Context) error {
	t, err := s.log.Describe(ctx, &multiraftv1.DescribeRequest{Topic: &multiraftv1.DescribeRequest_TopicId{TopicId: s.want.topic.GetTopicId()}})
	if code := status.Code(err); code == codes.Unavailable || code == codes.DeadlineExceeded {
		return nil // the next check tries again
	}
	if err != nil || len(t.GetPartitions()) <= len(s.next) {
		return err
	}
	if err := checkFollowed(t, len(t.GetPartitions())); err != nil {
		return err
	}
	var added []int
	var from []place
	for p := len(s.next); p < len(t.GetPartitions()); p++ {
		added, from = append(added, p), append(from, at(multiraftv1.Position_POSITION_START))
	}
	s.want.topic, s.want.partitions = t, append(s.want.partitions, added...)
	return s.open(ctx, added, from)
}

func (s *stream) appendID(text []byte) []byte {
	text = append(text, "id: "...)
	for i, n := range s.next {
		if i > 0 {
			text = append(text, ',')
		}
		text = strconv.AppendInt(text, n, 10)
	}
	return append(text, '\n')
}

func appendRecord(text []byte, partition uint32, r *recordbatch.Record) []byte {
	b := bytes.NewBuffer(append(text, "data: "...))
	_ = recordjson.Write(b, partition, r) // into memory, so it never fails
	return append(b.Bytes(), '\n')
}

func appendError(text []byte, message string) []byte {
	return fmt.Appendf(text, "event: error\ndata: %s\n\n", strings.NewReplacer("\r", " ", "\n", " ").Replace(message))
}

func acceptsEvents(r *http.Request) bool {
	return strings.Contains(r.Header.Get("Accept"), "text/event-stream")
}

func setEventHeaders(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
}

// placesAfter returns where each partition resumes after the event with the given ID. Partitions
// that were added since then are read from their start. IDs of earlier releases may leave a
// partition empty, which then starts where the request asks.
func placesAfter(id string, want reading) ([]place, error) {
	places := make([]place, len(want.partitions))
	parts := strings.Split(id, ",")
	if len(parts) > len(places) {
		return nil, fmt.Errorf("cannot resume the stream: the Last-Event-ID header has offsets for %d partitions, but the URL selects only %d; reconnect with the original URL, or omit the header", len(parts), len(places))
	}
	for i := range places {
		switch {
		case id == "" || i < len(parts) && parts[i] == "":
			places[i] = want.from
		case i >= len(parts):
			places[i] = at(multiraftv1.Position_POSITION_START)
		default:
			n, err := strconv.ParseInt(parts[i], 10, 64)
			if err != nil || n < 0 {
				return nil, fmt.Errorf("the Last-Event-ID header contains the invalid offset %q", parts[i])
			}
			places[i] = func(r *multiraftv1.ReadRequest, _ *multiraftv1.PartitionInfo) {
				r.From = &multiraftv1.ReadRequest_Offset{Offset: n}
			}
		}
	}
	return places, nil
}
