package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/partitioner"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry/decoding"
)

// appendResponse is the JSON response to an append.
type appendResponse struct {
	Partition uint32 `json:"partition"`
	Offset    int64  `json:"offset"` // offset of the first record
	Count     uint32 `json:"count"`
}

// serveAppend stores the request body as one record or, with split=lines, as one record per line.
func (h *Handler) serveAppend(w http.ResponseWriter, r *http.Request, q url.Values) {
	body, ok := readDecodedBody(w, r)
	if !ok {
		return
	}

	headers, err := parseRecordHeaders(q[recordHeaderParameter])
	if err != nil {
		writeBadRequest(w, "%v", err)
		return
	}

	var key []byte
	if q.Has("key") {
		key = []byte(q.Get("key"))
	}

	batch, err := encodeBatch(recordbatch.Record{Key: key, Headers: headers, TimestampMillis: time.Now().UnixMilli()},
		body, q.Get("split"))
	if err != nil {
		writeBadRequest(w, "%v", err)
		return
	}

	t, partition, err := h.resolveTopic(r, q)
	if err != nil {
		writeError(w, r, err)
		return
	}
	if partition < 0 {
		partition = choosePartition(key, int(t.GetPartitionCount()))
	}

	expectedOffset, err := expectedOffsetOf(q, t)
	if err != nil {
		writeError(w, r, err)
		return
	}

	if err := h.checkSchemaIDs(r.Context(), q.Get("input"), t.GetName(), key, body, headers); err != nil {
		writeBadRequest(w, "%v", err)
		return
	}

	item := &multiraftv1.AppendItem{
		TopicId:        t.GetTopicId(),
		Partition:      uint32(partition),
		Traceparent:    r.Header.Get("Traceparent"),
		Content:        &multiraftv1.AppendItem_Batch{Batch: batch},
		ExpectedOffset: expectedOffset,
	}

	resp, err := h.logClient.AppendOnce(r.Context(), &multiraftv1.AppendOnceRequest{Item: item})
	if err != nil {
		writeError(w, r, err)
		return
	}

	got := resp.GetReceipt()
	writeJSON(w, appendResponse{got.GetPartition(), got.GetFirstOffset(), got.GetCount()})
}

// checkSchemaIDs rejects a value or key that lacks a schema ID although it has a subject. input is the
// parameter that turns the check off.
func (h *Handler) checkSchemaIDs(
	ctx context.Context, input, topic string, key, value []byte, headers []recordbatch.Header,
) error {
	if input != "" && input != "bytes" {
		return fmt.Errorf("invalid parameter input=%.100q: use input=bytes, or omit it", input)
	}
	if input == "bytes" || h.Registry == nil {
		return nil
	}

	for _, part := range decoding.PlainParts(topic, key, value, headers) {
		if h.Registry.HasSubject(ctx, topic+"-"+part) {
			return fmt.Errorf("%s; nothing was stored. Encode it first, use mrctl produce --encode, or add "+
				"input=bytes to store it without a schema", decoding.PlainTextWarning(topic, part))
		}
	}
	return nil
}

// checkSplittable rejects a file whose lines do not end at its newline bytes.
func checkSplittable(body []byte) error {
	hasUTF16Mark := bytes.HasPrefix(body, []byte("\xff\xfe")) || bytes.HasPrefix(body, []byte("\xfe\xff"))
	switch {
	case hasUTF16Mark && bytes.IndexByte(body, 0) >= 0:
		return errors.New("split=lines cannot split UTF-16 text; convert the body first, " +
			"for example with iconv -f UTF-16 -t UTF-8")
	case bytes.HasPrefix(body, []byte("\x1f\x8b\x08")):
		return errors.New("split=lines cannot split gzip data; send the header Content-Encoding: gzip")
	}
	return nil
}

// encodeBatch returns a record batch with the values in body: one record, or one per line if split
// is "lines". Every record repeats the key, headers and timestamp of template, so a small body can
// expand to a huge batch. encodeBatch therefore fails as soon as the batch exceeds batchBytesMax.
func encodeBatch(template recordbatch.Record, body []byte, split string) ([]byte, error) {
	var batch recordbatch.Builder
	switch split {
	case "":
		template.Value = body
		batch.Add(&template)
	case "lines":
		if err := checkSplittable(body); err != nil {
			return nil, err
		}

		body = bytes.TrimPrefix(body, []byte("\ufeff"))
		body = bytes.TrimSuffix(body, []byte("\n"))
		if len(body) == 0 {
			return nil, errors.New("the request body is empty, but split=lines requires at least one line")
		}

		for line := range bytes.SplitSeq(body, []byte("\n")) {
			template.Value = bytes.TrimSuffix(line, []byte("\r"))
			batch.Add(&template)
			if batch.Len() > batchBytesMax {
				break
			}
		}
	default:
		return nil, fmt.Errorf(
			"invalid parameter split=%.100q: use split=lines, or omit split to store the body as one record", split)
	}

	if batch.Len() > batchBytesMax {
		return nil, errors.New("the records exceed the batch size limit of 8 MiB, counting each record's key, " +
			"headers and about 10 bytes of overhead; send fewer or smaller records per request")
	}
	return batch.Batch(recordbatch.None)
}

// choosePartition returns the partition for a key, or a random partition if key is nil.
func choosePartition(key []byte, n int) int {
	if key == nil {
		return rand.IntN(n)
	}
	return partitioner.Of(key, n)
}
