package httpapi

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// FuzzStartPosition fuzzes the "from" URL parameter and the Last-Event-ID header. Every value that
// is accepted must yield a valid start position.
func FuzzStartPosition(f *testing.F) {
	for _, s := range [][2]string{
		{"start", ""},
		{"-10", "1,2"},
		{"2026-12-24T07:00:00Z", ",5"},
		{"x", "9223372036854775808,1"},
		{"-9223372036854775808", "-1,0"},
	} {
		f.Add(s[0], s[1])
	}

	f.Fuzz(func(t *testing.T, from, id string) {
		first, err := parseStartPosition(from)
		if err != nil {
			return
		}

		places, err := parseLastEventID(id, readParams{partitions: []int{0, 1}, setStartPosition: first})
		if err != nil {
			return
		}

		for _, p := range places {
			req := new(multiraftv1.ReadRequest)
			p(req, &multiraftv1.PartitionInfo{HighWatermark: 7, LogStart: 3})
			if req.GetFrom() == nil || req.GetOffset() < 0 {
				t.Errorf("from=%q with Last-Event-ID %q built request %v, want a start position and no negative offset",
					from, id, req)
			}
		}
	})
}

// FuzzAppendRequest checks that an accepted request yields a valid batch, and that the names of
// unknown parameters are safe in a response header.
func FuzzAppendRequest(f *testing.F) {
	f.Add("key=k&split=lines&header=a:b&header=c:", []byte("a\r\n\nb"))
	f.Add("x%0D%0A=1&follow=True&key=&key=", []byte{})
	safe := regexp.MustCompile(`^[\w%+.~", -]*$`)
	f.Fuzz(func(t *testing.T, query string, body []byte) {
		q, unknown, err := parseQuery(query, []string{"key", "split", "follow", recordHeaderParameter})
		if names := formatUnknownParameters(unknown); !safe.MatchString(names) || len(names) > 2<<10 {
			t.Errorf("formatUnknownParameters() = %q, want at most 2 KiB of header-safe characters", names)
		}

		_, followErr := parseBool(q, "follow")
		headers, headerErr := parseRecordHeaders(q[recordHeaderParameter])
		batch, batchErr := encodeBatch(recordbatch.Record{Key: []byte(q.Get("key")), Headers: headers},
			body, q.Get("split"))
		if errors.Join(err, followErr, headerErr, batchErr) == nil {
			_, err = recordbatch.Validate(batch, recordbatch.Limits{
				RecordBytesMax: batchBytesMax,
				BatchBytesMax:  batchBytesMax,
			})
			testkit.Must(t, err)
		}
	})
}

// FuzzContentEncoding checks that a decompressed body never exceeds its limit.
func FuzzContentEncoding(f *testing.F) {
	const bytesMax = 100
	for _, size := range []int{0, bytesMax, bytesMax + 1} {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, err := w.Write(make([]byte, size))
		testkit.Must(f, errors.Join(err, w.Close()))
		f.Add("identity, GZIP", b.Bytes())
	}

	f.Fuzz(func(t *testing.T, encoding string, compressed []byte) {
		if isGzip, err := parseContentEncoding(encoding); err != nil || !isGzip {
			return
		}
		if body, err := gunzip(t.Context(), compressed, bytesMax); err == nil && (body == nil || len(body) > bytesMax) {
			t.Errorf("gunzip(t.Context(), ) = %#v, want a non-nil body of at most %d bytes", body, bytesMax)
		}
	})
}

// FuzzQueueRequest checks that an accepted receipt is valid in a gRPC request, and that accepted
// parameters are within their limits.
func FuzzQueueRequest(f *testing.F) {
	f.Add("\ufeff\"a-b_c\"\r\n", "20 s", "010")
	f.Add(`{"receipt":"abc"}`, "1200h", "4294967297")
	f.Add("a\xff", "-1s", "1")
	f.Fuzz(func(t *testing.T, body, wait, limit string) {
		receipt, err := parseReceipt(body)
		if err == nil && (receipt == "" || !utf8.ValidString(receipt)) {
			t.Errorf("parseReceipt(%q) = %q, want non-empty UTF-8", body, receipt)
		}

		req, err := parseReceiveRequest(url.Values{"wait": {wait}, "limit": {limit}})
		if err == nil && (req.GetMaxRecords() < 1 || req.GetMaxRecords() > 1000 || req.GetWaitMs() > 300_000) {
			t.Errorf("parseReceiveRequest(%q, %q) = %v, want values within the limits", wait, limit, req)
		}
	})
}

func FuzzJobShortener(f *testing.F) {
	f.Add("\"\\\x01é", uint8(1))
	f.Add("", uint8(0))
	f.Fuzz(func(t *testing.T, text string, shift uint8) {
		value := strings.Repeat("x", keptStringBytes-int(shift)) + strings.Repeat(text, 50)
		job, err := json.Marshal(map[string]any{"key": value, "receipt": "r", "value": []string{value}})
		if err != nil {
			t.Fatal(err)
		}

		body, err := io.ReadAll(&jobShortener{ReadCloser: io.NopCloser(bytes.NewReader(job))})
		receipt, parseErr := parseReceipt(string(body))
		if err != nil || receipt != "r" || len(body) > 13*keptStringBytes {
			t.Errorf("receipt = %q, %v, %v in %d bytes, want r in a short body", receipt, err, parseErr, len(body))
		}
	})
}
