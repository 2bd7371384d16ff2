package kafka_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// malformedInputDocPath is the document that lists the expected response to each kind of malformed
// input. The tests in this file check the document's table for the Kafka protocol.
const malformedInputDocPath = "../../node/testdata/hostile.md"

// disconnectReasonRecorder is a slog.Handler that collects the reasons why a node closed
// connections.
type disconnectReasonRecorder struct {
	slog.Handler
	mu           sync.Mutex
	reasons      []string
	reasonLogged chan struct{} // signals a new log record; capacity 1
}

func (j *disconnectReasonRecorder) Enabled(context.Context, slog.Level) bool { return true }

func (j *disconnectReasonRecorder) WithAttrs([]slog.Attr) slog.Handler { return j }

func (j *disconnectReasonRecorder) Handle(_ context.Context, r slog.Record) error {
	j.mu.Lock()
	defer j.mu.Unlock()

	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "why" {
			j.reasons = append(j.reasons, a.Value.String())
		}
		return true
	})

	select {
	case j.reasonLogged <- struct{}{}:
	default:
	}
	return nil
}

// awaitNextReason waits for the next disconnect and returns its reason.
func (j *disconnectReasonRecorder) awaitNextReason(ctx context.Context) string {
	for {
		j.mu.Lock()
		if len(j.reasons) > 0 {
			line := j.reasons[0]
			j.reasons = j.reasons[1:]
			j.mu.Unlock()
			return line
		}
		j.mu.Unlock()

		select {
		case <-j.reasonLogged:
		case <-ctx.Done():
			return "nothing"
		}
	}
}

// parseExpectedErrorTable parses the table in malformedInputDocPath. It maps each input to the
// expected error or disconnect reason.
func parseExpectedErrorTable(t *testing.T) map[string]string {
	t.Helper()
	page, err := os.ReadFile(malformedInputDocPath)
	must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Kafka's protocol\n")
	section, _, _ = strings.Cut(section, "\n## ")

	rows := map[string]string{}
	for _, cells := range regexp.MustCompile("(?m)^\\| (.+) \\| (?:closed: )?`(.+)` \\|$").
		FindAllStringSubmatch(section, -1) {
		rows[cells[1]] = cells[2]
	}
	return rows
}

func sizePrefixed(size uint32, rest ...byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, size), rest...)
}

// disconnectingInputs holds inputs that make the node close the connection.
var disconnectingInputs = map[string][]byte{
	"HTTP": []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
	// A TLS ClientHello as OpenSSL pads it. Its bytes 4 and 5 look like the API key of Fetch.
	"TLS on a plaintext address":     {0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3},
	"TLS with another length":        {0x16, 3, 1, 1, 55, 1, 0, 1, 0x33, 3, 3},
	"a size below zero":              sizePrefixed(1<<31, 0, 3, 0, 1, 0, 0, 0, 1),
	"a request above the limit":      sizePrefixed(1<<30, 0, 0, 0, 9, 0, 0, 0, 1),
	"a size that holds nothing":      sizePrefixed(4, 0, 3, 0, 1),
	"an unknown kind of request":     sizePrefixed(10, 0, 200, 0, 0, 0, 0, 0, 1, 255, 255),
	"a version that is not offered":  sizePrefixed(10, 0, 3, 0, 99, 0, 0, 0, 1, 255, 255),
	"an array of a billion topics":   sizePrefixed(14, 0, 3, 0, 1, 0, 0, 0, 1, 255, 255, 59, 154, 202, 0),
	"a client's name without an end": sizePrefixed(10, 0, 3, 0, 1, 0, 0, 0, 1, 127, 255),
	"a Produce of many empty topics": sizePrefixed(30, slices.Concat(
		[]byte{0, 0, 0, 3, 0, 0, 0, 1, 255, 255, 255, 255, 0, 1, 0, 0, 0, 1, 0, 0, 0, 12}, make([]byte, 12))...),
	"a Produce that ends in its topic": sizePrefixed(20, 0, 0, 0, 3, 0, 0, 0, 1, 255, 255, 255, 255, 0, 1,
		0, 0, 0, 1, 0, 0),
}

// batchCorruptions holds functions that each corrupt a batch of one record.
var batchCorruptions = map[string]func(b []byte) []byte{
	"records with a wrong magic": func(b []byte) []byte {
		b[16] = 1
		return b
	},
	"records with a wrong checksum": func(b []byte) []byte {
		b[17]++
		return b
	},
	"records that are none": func([]byte) []byte { return bytes.Repeat([]byte("records "), 20) },
	"a batch with a wrong count": func(b []byte) []byte {
		b[60]++ // increase the record count; the next line increases the last offset delta to match
		b[26]++
		binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
		return b
	},
}

// invalidGroupIDs holds consumer group IDs that the node must reject.
var invalidGroupIDs = map[string]string{
	"a group without a name":        "",
	"a group with a name of 10 KiB": strings.Repeat("g", 10<<10),
}

// Each malformed input must have the result that is documented in the file at
// malformedInputDocPath. It must not affect a well-behaved client on another connection.
func TestMalformedInputHandledAsDocumented(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		disconnects := &disconnectReasonRecorder{Handler: slog.DiscardHandler, reasonLogged: make(chan struct{}, 1)}
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.Logger = slog.New(disconnects) })
		c.createTopic("t", 1)
		cl := c.kafkaClient(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
		must(t, cl.ProduceSync(c.ctx, kgo.StringRecord("before")).FirstErr())

		rows := parseExpectedErrorTable(t)
		check := func(what, got string) {
			want, there := rows[what]
			if !there || !strings.Contains(got, want) {
				t.Errorf("input %q caused the error %q, want %q (documented: %v)", what, got, want, there)
			}
			delete(rows, what)
			must(t, cl.ProduceSync(c.ctx, kgo.StringRecord("after "+what)).FirstErr())
		}

		addr := c.Nodes[1].KafkaAddrs()[0]
		for what, b := range disconnectingInputs { // order does not matter, here or in the loops below
			w := c.dial(addr)
			w.send(b)
			if !w.isClosedByNode() {
				t.Errorf("the connection stayed open after input %q, want it closed", what)
			}
			check(what, disconnects.awaitNextReason(c.ctx))
		}

		for what, corrupt := range batchCorruptions {
			batch, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{
				Value: bytes.Repeat([]byte("x"), 100),
			}})
			must(t, err)
			check(what, kerr.ErrorForCode(c.dial(addr).produce(corrupt(batch))).Error())
		}

		c.awaitCoordinators()
		for what, group := range invalidGroupIDs {
			resp := new(kmsg.JoinGroupResponse)
			must(t,
				resp.ReadFrom(c.dial(addr).roundTrip(1, &kmsg.JoinGroupRequest{
					Group:                group,
					SessionTimeoutMillis: 10_000,
					ProtocolType:         "consumer",
				})[4:]))
			check(what, kerr.ErrorForCode(resp.ErrorCode).Error())
		}

		if len(rows) > 0 {
			t.Errorf("the documented malformed inputs %v have no test case, want one each", rows)
		}
	})
}

// produce sends a batch unmodified and returns the response's error code.
func (w *rawConn) produce(batch []byte) int16 {
	w.t.Helper()
	resp := &kmsg.ProduceResponse{Version: 3}
	must(w.t, resp.ReadFrom(w.roundTrip(1, &kmsg.ProduceRequest{Version: 3, Acks: -1, TimeoutMillis: 10_000,
		Topics: []kmsg.ProduceRequestTopic{{
			Topic:      "t",
			Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}},
		}}})[4:]))
	return resp.Topics[0].Partitions[0].ErrorCode
}
