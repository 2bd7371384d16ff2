package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/internal/recordtext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// readParams holds the parsed parameters of a read request.
type readParams struct {
	topic              *multiraftv1.DescribeResponse
	partitions         []int
	setStartPosition   startPositionSetter
	recordLimit        int  // maximum number of records; 0 means no limit
	includeUncommitted bool // include the records of open and aborted transactions
}

// serveRead serves records, either as JSON lines up to the current end or as an endless event
// stream.
func (h *Handler) serveRead(w http.ResponseWriter, r *http.Request, q url.Values) {
	t, partition, err := h.resolveTopic(r, q)
	if err != nil {
		writeError(w, r, err)
		return
	}

	params := readParams{topic: t, partitions: []int{partition}}
	if partition < 0 {
		params.partitions = params.partitions[:0]
		for i := range t.GetPartitions() {
			params.partitions = append(params.partitions, i)
		}
	}

	params.recordLimit, err = strconv.Atoi(orDefault(q.Get("limit"), "0"))
	if err != nil || params.recordLimit < 0 {
		writeBadRequest(w, "invalid parameter limit=%.100q: use a non-negative number of records", q.Get("limit"))
		return
	}

	follows, err := parseBool(q, "follow")
	if err == nil {
		params.includeUncommitted, err = parseBool(q, "uncommitted")
	}
	if err != nil {
		writeBadRequest(w, "%v", err)
		return
	}

	follows = follows || acceptsEventStream(r)
	start := "start"
	if follows {
		start = "end"
	}

	params.setStartPosition, err = parseStartPosition(orDefault(q.Get("from"), start))
	if err != nil {
		writeBadRequest(w, "invalid parameter from=%.100q: %v", q.Get("from"), err)
		return
	}
	if follows {
		h.serveEventStream(w, r, params, partition < 0)
		return
	}
	h.writeJSONLines(w, r, params)
}

func orDefault(text, def string) string {
	if text == "" {
		return def
	}
	return text
}

// errRecordLimitReached stops a read that has returned the requested number of records.
var errRecordLimitReached = errors.New("enough")

// writeJSONLines writes the records as JSON lines, one partition after another.
func (h *Handler) writeJSONLines(w http.ResponseWriter, r *http.Request, params readParams) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	left, begun := params.recordLimit, false
	for _, p := range params.partitions {
		err := h.readPartition(r.Context(), params, p, false, func(int64) error { return nil },
			func(rec *recordbatch.Record) error {
				begun = true
				if err := recordtext.WriteJSON(w, uint32(p), rec); err != nil {
					return err
				}

				left--
				if left == 0 {
					return errRecordLimitReached
				}
				return nil
			})
		switch {
		case errors.Is(err, errRecordLimitReached):
			return
		case err != nil && !begun:
			writeError(w, r, err)
			return
		case err != nil: // the status was already sent, so abort the connection to signal the error
			// Also send the error as a last JSON line. Marshaling a map of strings cannot fail.
			line, _ := json.Marshal(map[string]string{"error": status.Convert(err).Message()})
			_, _ = w.Write(append(line, '\n'))
			_ = http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		}
	}
}

// readPartition calls onStart with the first offset, and then f for each record. If follow is
// false, it stops at the current end of the partition. Otherwise it runs until ctx is done.
func (h *Handler) readPartition(
	ctx context.Context,
	params readParams,
	partition int,
	follow bool,
	onStart func(int64) error,
	f func(*recordbatch.Record) error,
) error {
	ctx, cancel := context.WithCancel(ctx) // ends the RPC if f stops early
	defer cancel()

	req := &multiraftv1.ReadRequest{
		TopicId:     params.topic.GetTopicId(),
		Partition:   uint32(partition),
		Follow:      follow,
		TakesGaps:   true,
		Uncommitted: params.includeUncommitted,
	}

	params.setStartPosition(req, params.topic.FindPartition(uint32(partition)))
	rpc, err := h.logClient.Read(ctx, req)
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

		if next < 0 { // the first response has no records, only the start offset
			next = resp.GetNextOffset()
			if onStart(next) != nil {
				return ctx.Err()
			}
		}

		for _, b := range resp.GetBatches() {
			next, err = forEachRecord(b, next, f)
			if err != nil {
				return err
			}
		}
	}
}

// forEachRecord calls f for each record of the batch, and returns the next offset to read. It skips
// records with an offset below the requested one (the from parameter), because the first batch of a
// read may begin earlier.
func forEachRecord(batch []byte, from int64, f func(*recordbatch.Record) error) (next int64, err error) {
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
