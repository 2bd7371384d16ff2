package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"

	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/recordjson"
)

// reading is what a request wants to read.
type reading struct {
	topic      *multiraftv1.DescribeResponse
	partitions []int
	from       place
	limit      int // of records; 0 = none
}

// read answers with records: as lines of JSON up to the end, or as events that go on.
func (h *Handler) read(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	t, partition, err := h.describe(r)
	if err != nil {
		fail(w, r, err)
		return
	}
	want := reading{topic: t, partitions: []int{partition}}
	if partition < 0 {
		want.partitions = want.partitions[:0]
		for i := range t.GetPartitions() {
			want.partitions = append(want.partitions, i)
		}
	}
	if want.limit, err = strconv.Atoi(orDefault(q.Get("limit"), "0")); err != nil || want.limit < 0 {
		bad(w, "invalid parameter limit=%s: use a non-negative number of records", q.Get("limit"))
		return
	}
	follows := q.Get("follow") == "true" || acceptsEvents(r)
	start := "start"
	if follows {
		start = "end"
	}
	if want.from, err = parsePlace(orDefault(q.Get("from"), start)); err != nil {
		bad(w, "invalid parameter from=%s: %v", q.Get("from"), err)
		return
	}
	if follows {
		h.follow(w, r, want)
		return
	}
	h.lines(w, r, want)
}

func orDefault(text, def string) string {
	if text == "" {
		return def
	}
	return text
}

// errEnough ends a reading that has as many records as were wanted.
var errEnough = errors.New("enough")

// lines writes one partition after the other.
func (h *Handler) lines(w http.ResponseWriter, r *http.Request, want reading) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	left, begun := want.limit, false
	for _, p := range want.partitions {
		err := h.each(r.Context(), want, p, false, func(int64) error { return nil }, func(rec *recordbatch.Record) error {
			begun = true
			if err := recordjson.Write(w, uint32(p), rec); err != nil {
				return err
			}
			if left--; left == 0 {
				return errEnough
			}
			return nil
		})
		switch {
		case errors.Is(err, errEnough):
			return
		case err != nil && !begun:
			fail(w, r, err)
			return
		case err != nil: // the status has gone out: the connection ends before the answer does, which clients notice
			line, _ := json.Marshal(map[string]string{"error": status.Convert(err).Message()}) // of text, so it never fails
			_, _ = w.Write(append(line, '\n'))
			_ = http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		}
	}
}

// each calls f for the records of a partition from where they are wanted, to the end of now or for as long as ctx. begin hears at which
// offset that is.
func (h *Handler) each(ctx context.Context, want reading, partition int, follow bool, begin func(int64) error, f func(*recordbatch.Record) error) error {
	ctx, cancel := context.WithCancel(ctx) // where f has enough
	defer cancel()
	req := &multiraftv1.ReadRequest{TopicId: want.topic.GetTopicId(), Partition: uint32(partition), Follow: follow}
	want.from(req, want.topic.GetPartitions()[partition])
	rpc, err := h.log.Read(ctx, req)
	if err != nil {
		return err
	}
	for next := int64(-1); ; {
		resp, err := rpc.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if next < 0 { // the first answer has no records, and says where they begin
			if next = resp.GetNextOffset(); begin(next) != nil {
				return ctx.Err()
			}
		}
		for _, b := range resp.GetBatches() {
			if next, err = eachOf(b, next, f); err != nil {
				return err
			}
		}
	}
}

// eachOf calls f for the records of a batch from an offset on: the first batch may begin before.
func eachOf(batch []byte, from int64, f func(*recordbatch.Record) error) (next int64, err error) {
	records, err := recordbatch.Decode(bytes.Clone(batch))
	if err != nil {
		return from, err
	}
	for i := range records {
		if records[i].Offset < from {
			continue
		}
		if err := f(&records[i]); err != nil {
			return from, err
		}
		from = records[i].Offset + 1
	}
	return from, nil
}
