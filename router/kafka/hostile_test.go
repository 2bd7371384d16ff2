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
)

// hostilePage has a table of its own about Kafka's protocol.
const hostilePage = "../../node/testdata/hostile.md"

// journal is a node's log, as a test waits for it.
type journal struct {
	slog.Handler
	mu    sync.Mutex
	lines []string
	news  chan struct{} // one slot
}

func (j *journal) Enabled(context.Context, slog.Level) bool { return true }

func (j *journal) WithAttrs([]slog.Attr) slog.Handler { return j }

func (j *journal) Handle(_ context.Context, r slog.Record) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "why" {
			j.lines = append(j.lines, a.Value.String())
		}
		return true
	})
	select {
	case j.news <- struct{}{}:
	default:
	}
	return nil
}

// next waits for why the next connection was closed.
func (j *journal) next(ctx context.Context) string {
	for {
		j.mu.Lock()
		if len(j.lines) > 0 {
			line := j.lines[0]
			j.lines = j.lines[1:]
			j.mu.Unlock()
			return line
		}
		j.mu.Unlock()
		select {
		case <-j.news:
		case <-ctx.Done():
			return "nothing"
		}
	}
}

// hostileRows reads the table: what is sent, and the error that it is answered with, or else why the connection is closed.
func hostileRows(t *testing.T) map[string]string {
	t.Helper()
	page, err := os.ReadFile(hostilePage)
	must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Kafka's protocol\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rows := map[string]string{}
	for _, cells := range regexp.MustCompile("(?m)^\\| (.+) \\| (?:closed: )?`(.+)` \\|$").FindAllStringSubmatch(section, -1) {
		rows[cells[1]] = cells[2]
	}
	return rows
}

func frame(size uint32, rest ...byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, size), rest...)
}

// severed are requests that end their connection.
var severed = map[string][]byte{
	"HTTP":                             []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
	"TLS on a plaintext address":       {0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3}, // as OpenSSL fills it up; the length looks like a Fetch
	"TLS with another length":          {0x16, 3, 1, 1, 55, 1, 0, 1, 0x33, 3, 3},
	"a size below zero":                frame(1<<31, 0, 3, 0, 1, 0, 0, 0, 1),
	"a request above the limit":        frame(1<<30, 0, 0, 0, 9, 0, 0, 0, 1),
	"a size that holds nothing":        frame(4, 0, 3, 0, 1),
	"an unknown kind of request":       frame(10, 0, 200, 0, 0, 0, 0, 0, 1, 255, 255),
	"a version that is not offered":    frame(10, 0, 3, 0, 99, 0, 0, 0, 1, 255, 255),
	"an array of a billion topics":     frame(14, 0, 3, 0, 1, 0, 0, 0, 1, 255, 255, 59, 154, 202, 0),
	"a client's name without an end":   frame(10, 0, 3, 0, 1, 0, 0, 0, 1, 127, 255),
	"a Produce of many empty topics":   frame(30, slices.Concat([]byte{0, 0, 0, 3, 0, 0, 0, 1, 255, 255, 255, 255, 0, 1, 0, 0, 0, 1, 0, 0, 0, 12}, make([]byte, 12))...),
	"a Produce that ends in its topic": frame(20, 0, 0, 0, 3, 0, 0, 0, 1, 255, 255, 255, 255, 0, 1, 0, 0, 0, 1, 0, 0),
}

// spoilt are batches of one record, changed.
var spoilt = map[string]func(b []byte) []byte{
	"records with a wrong magic":    func(b []byte) []byte { b[16] = 1; return b },
	"records with a wrong checksum": func(b []byte) []byte { b[17]++; return b },
	"records that are none":         func([]byte) []byte { return bytes.Repeat([]byte("records "), 20) },
	"a batch with a wrong count": func(b []byte) []byte {
		b[60]++ // of records, and the last one's place among them
		b[26]++
		binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
		return b
	},
}

// groups are names that none may have.
var groups = map[string]string{"a group without a name": "", "a group with a name of 10 KiB": strings.Repeat("g", 10<<10)}

// TestHostileInputIsAnsweredAsThePageSaysAndOthersNoticeNothing: after each a client that means well goes on, on its own connection.
func TestHostileInputIsAnsweredAsThePageSaysAndOthersNoticeNothing(t *testing.T) {
	t.Parallel()
	said := &journal{Handler: slog.DiscardHandler, news: make(chan struct{}, 1)}
	c := start(t, 1, func(cfg *node.Config) { cfg.Logger = slog.New(said) })
	c.topic("t", 1)
	cl := c.kafka(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	must(t, cl.ProduceSync(c.ctx, kgo.StringRecord("before")).FirstErr())
	rows := hostileRows(t)
	hold := func(what, got string) {
		want, there := rows[what]
		if !there || !strings.Contains(got, want) {
			t.Errorf("%s is answered with %q; the page has %q", what, got, want)
		}
		delete(rows, what)
		must(t, cl.ProduceSync(c.ctx, kgo.StringRecord("after "+what)).FirstErr())
	}
	addr := c.Nodes[1].KafkaAddrs()[0]
	for what, b := range severed { // in any order, like what follows
		w := c.dial(addr)
		w.send(b)
		if !w.ends() {
			t.Errorf("%s: the connection goes on", what)
		}
		hold(what, said.next(c.ctx))
	}
	for what, spoil := range spoilt {
		batch, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{Value: bytes.Repeat([]byte("x"), 100)}})
		must(t, err)
		hold(what, kerr.ErrorForCode(c.dial(addr).produce(spoil(batch))).Error())
	}
	c.awaitCoordinators()
	for what, group := range groups {
		resp := new(kmsg.JoinGroupResponse)
		must(t, resp.ReadFrom(c.dial(addr).ask(1, &kmsg.JoinGroupRequest{Group: group, SessionTimeoutMillis: 10_000, ProtocolType: "consumer"})[4:]))
		hold(what, kerr.ErrorForCode(resp.ErrorCode).Error())
	}
	if len(rows) > 0 {
		t.Errorf("nothing tests these rows: %v", rows)
	}
}

// produce sends a batch as it is, and returns the code of the answer.
func (w *wire) produce(batch []byte) int16 {
	w.t.Helper()
	resp := &kmsg.ProduceResponse{Version: 3}
	must(w.t, resp.ReadFrom(w.ask(1, &kmsg.ProduceRequest{Version: 3, Acks: -1, TimeoutMillis: 10_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}})[4:]))
	return resp.Topics[0].Partitions[0].ErrorCode
}
