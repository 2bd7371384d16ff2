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

	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/recordjson"
)

const (
	followedMax   = 64               // partitions of one request
	aliveInterval = 15 * time.Second // between two signs of life: who has gone is noticed by them
)

// event is a record that has come, or where reading begins, or why no more come.
type event struct {
	partition int // its place among those that are read
	record    *recordbatch.Record
	next      int64 // offset
	err       error
}

// follow sends records as they come, as server-sent events. Each has as its id how far all partitions have been read, with which a client
// that comes again goes on: browsers do so by themselves.
func (h *Handler) follow(w http.ResponseWriter, r *http.Request, want reading) {
	if len(want.partitions) > followedMax {
		bad(w, "topic %s has %d partitions: at most %d are followed at once, so name one (partition=0)", want.topic.GetName(), len(want.partitions), followedMax)
		return
	}
	from, next, err := placesAfter(r.Header.Get("Last-Event-ID"), want)
	if err != nil {
		bad(w, "%v", err)
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	events := make(chan event)
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	for i, p := range want.partitions {
		one := want
		one.from = from[i]
		all.Go(func() { h.tail(ctx, one, i, p, events) })
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	send(ctx, w, want, next, events)
}

// tail passes on the records of one partition.
func (h *Handler) tail(ctx context.Context, want reading, i, partition int, events chan<- event) {
	pass := func(e event) error {
		select {
		case events <- e:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	err := h.each(ctx, want, partition, true, func(next int64) error { return pass(event{partition: i, next: next}) },
		func(r *recordbatch.Record) error { return pass(event{partition: i, record: r, next: r.Offset + 1}) })
	if ctx.Err() == nil {
		_ = pass(event{err: err}) // it fails for who has gone
	}
}

// send writes events until the client has gone, has as many as it wanted, or a partition can't be read on. next holds
// each partition's offset, or -1 while that is not known.
func send(ctx context.Context, w http.ResponseWriter, want reading, next []int64, events <-chan event) {
	alive := time.NewTicker(aliveInterval)
	defer alive.Stop()
	text := []byte(":\n\n") // headers go out at once, so that clients know they are connected
	for sent := 0; ; {
		if _, err := w.Write(text); err != nil || http.NewResponseController(w).Flush() != nil || want.limit > 0 && sent == want.limit {
			return
		}
		text = text[:0]
		select {
		case <-ctx.Done():
			return
		case <-alive.C:
			text = append(text, ":\n\n"...)
		case e := <-events:
			if e.err != nil {
				_, _ = fmt.Fprintf(w, "event: error\ndata: %s\n\n", strings.ReplaceAll(status.Convert(e.err).Message(), "\n", " ")) // as above
				return
			}
			if next[e.partition] = e.next; e.record != nil {
				text = appendEvent(text, next, uint32(want.partitions[e.partition]), e.record)
				sent++
			}
		}
	}
}

func appendEvent(text []byte, next []int64, partition uint32, r *recordbatch.Record) []byte {
	text = append(text, "id: "...)
	for i, n := range next {
		if i > 0 {
			text = append(text, ',')
		}
		if n >= 0 {
			text = strconv.AppendInt(text, n, 10)
		}
	}
	text = append(text, "\ndata: "...)
	b := bytes.NewBuffer(text)
	_ = recordjson.Write(b, partition, r) // into memory, so it never fails
	return append(b.Bytes(), '\n')
}

// placesAfter returns where each partition resumes after the event with the given ID, and the offsets
// that the ID names. A partition that it leaves empty starts where the request asks, with offset -1.
func placesAfter(id string, want reading) (places []place, next []int64, err error) {
	places, next = make([]place, len(want.partitions)), make([]int64, len(want.partitions))
	for i := range places {
		places[i], next[i] = want.from, -1
	}
	if id == "" {
		return places, next, nil
	}
	parts := strings.Split(id, ",")
	if len(parts) != len(places) {
		return nil, nil, fmt.Errorf("the Last-Event-ID is one of %d partitions, and %d are read", len(parts), len(places))
	}
	for i, text := range parts {
		if text == "" {
			continue
		}
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < 0 {
			return nil, nil, fmt.Errorf("the Last-Event-ID has %q in place of an offset", text)
		}
		next[i] = n
		places[i] = func(r *multiraftv1.ReadRequest, _ *multiraftv1.PartitionInfo) {
			r.From = &multiraftv1.ReadRequest_Offset{Offset: n}
		}
	}
	return places, next, nil
}
