package clients

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	nodeMemoryMiB      = 512
	concurrentRequests = 50
)

// fill repeats item between prefix and suffix, up to size. Each # in item becomes a counter.
func fill(prefix, item, suffix string, size int) string {
	var text strings.Builder
	text.WriteString(prefix)
	for i := 0; text.Len()+len(item)+len(suffix)+20 < size; i++ {
		text.WriteString(strings.ReplaceAll(item, "#", strconv.Itoa(i)))
	}
	return text.String() + suffix
}

func toJSON(t *testing.T, value any) string {
	data, err := json.Marshal(value)
	testkit.Must(t, err)
	return string(data)
}

func gzipped(t *testing.T, text string) string {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err := io.WriteString(w, text)
	testkit.Must(t, err)
	testkit.Must(t, w.Close())
	return compressed.String()
}

func largeJSONSchema(name string) string {
	property := `"p#":{"enum":[` + fill("", "#,", "-1", 450) + `]},` // four schemas must fit the limit on objects
	return fill(`{"title":"`+name+`","properties":{`, property, `"z":{}}}`, 1<<20-100)
}

type largeRequest struct {
	route, body string
	header      http.Header
}

// largeRequests returns bodies of the largest size for each route, in shapes that expand when they are
// decoded. A # in a body stands for the number of the request.
func (c *cluster) largeRequests(t *testing.T) (all []largeRequest) {
	var references []reference
	for _, name := range []string{"a", "b", "c"} {
		c.register(t, name, schema{Type: "JSON", Text: largeJSONSchema(name)})
		references = append(references, reference{name, name, 1})
	}

	avro := fill(`{"type":"record","name":"R","doc":"#","fields":[`, `{"name":"f#","type":["null","int"]},`,
		`{"name":"z","type":"int"}]}`, 1<<20)
	protobuf := fill(`syntax = "proto3"; package p#;`,
		"message M# { map<int32, M#> a = 1; map<int32, M#> b = 2;"+strings.Repeat(" ", 500)+"}", "", 1<<20)
	large := map[string]schema{
		"json":     {Type: "JSON", Text: largeJSONSchema("#"), References: references},
		"avro":     {Type: "AVRO", Text: avro},
		"protobuf": {Type: "PROTOBUF", Text: protobuf},
	}
	for _, subject := range slices.Sorted(maps.Keys(large)) {
		first := large[subject]
		first.Text = strings.Replace(first.Text, "#", "", 1)
		c.register(t, subject, first)
		all = append(all, largeRequest{route: "POST /registry/compatibility/subjects/" + subject + "/versions/latest",
			body: toJSON(t, large[subject])})
	}

	for _, route := range []string{"POST /registry/subjects/json/versions", "POST /registry/subjects/json"} {
		for _, body := range []string{
			toJSON(t, large["json"]),
			fill(`{"schema":"1","references":[`, "{},", "{}]}", 4<<20),
			fill(`{"schema":"1","metadata":[`, `{"a":1},`, "{}]}", 4<<20),
			fill(`{"schema":"\"int\"","metadata":{"x":[`, `{"a":1},`, "{}]}}", 64<<10),
		} {
			all = append(all, largeRequest{route: route, body: body})
		}
	}

	for _, size := range []int{16 << 10, 4 << 20} {
		body := fill(`{"defaultMetadata":[`, `{"a":1},`, "{}]}", size)
		all = append(all, largeRequest{route: "PUT /registry/config/a", body: body},
			largeRequest{route: "PUT /registry/mode/a", body: body})
	}

	const records = "POST /v1/topics/t/records"
	lines := fill("", strings.Repeat("x", 1000)+"\n", "", 8_000_000)
	form := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	manyHeaders := http.Header{}
	for i := range 80_000 {
		manyHeaders.Set(fmt.Sprint("H", i), "a")
	}

	return append(all,
		largeRequest{route: records, body: lines},
		largeRequest{route: records + "?split=lines", body: lines},
		largeRequest{route: records + "?split=lines", body: fill("", "\n", "", 8<<20)},
		largeRequest{records + "?split=lines", gzipped(t, lines), http.Header{"Content-Encoding": {"gzip"}}},
		largeRequest{records, lines, manyHeaders},
		largeRequest{route: "POST /v1/queues/q/accept", body: fill(`{"a":[`, "{},", "{}]}", 8<<20)},
		largeRequest{route: "POST /v1/queues/q/receive", body: lines},
		largeRequest{"POST /append", fill("name=t&value=", "x", "", 1<<20), form},
		largeRequest{"POST /append", fill("name=t&key=[", "{},", "{}]", 1<<20), form},
		largeRequest{"POST /append", fill(`name=t&value={"v":[`, "{},", "{}]}", 512<<10), form},
		largeRequest{"POST /create", fill("", "a#=&", "", 1<<20), form},
		largeRequest{"POST /add-acl", fill("resource=", "<", "", 1<<20), form})
}

func TestNodeServesWithLargestBodies(t *testing.T) {
	c := startCluster(t, false, "--memory", fmt.Sprint(nodeMemoryMiB, "MiB"))
	c.mrctl(t, "topic", "create", "t", "--partitions", "1")
	c.register(t, "t-value", schema{Type: "PROTOBUF",
		Text: `syntax = "proto3"; import "google/protobuf/struct.proto"; message M { google.protobuf.Value v = 1; }`})
	c.register(t, "t-key", schema{Type: "JSON", Text: `{"items":{"type":"object"}}`})

	for _, r := range c.largeRequests(t) {
		statuses := c.sendConcurrently(t, r)
		peak := c.peakMiB(t)
		t.Logf("%s %.40q: statuses %v, peak %d MiB", r.route, r.body, statuses, peak)
		if peak > nodeMemoryMiB {
			t.Fatalf("the node has used %d MiB, and would have been killed at %d", peak, nodeMemoryMiB)
		}
	}

	testkit.Must(t, c.WaitHealthy(testkit.Context(t)))
	c.register(t, "last", schema{Type: "JSON", Text: largeJSONSchema("last")})
}

// sendConcurrently counts the statuses. A node that rejects an upload may close the connection, which
// counts as status 0.
func (c *cluster) sendConcurrently(t *testing.T, r largeRequest) map[int]int {
	method, path, _ := strings.Cut(r.route, " ")
	var mu sync.Mutex
	var requests sync.WaitGroup
	statuses := map[int]int{}
	for i := range concurrentRequests {
		body := r.body
		if r.header == nil {
			body = strings.Replace(body, "#", strconv.Itoa(i), 1)
		}

		request, err := http.NewRequestWithContext(t.Context(), method, "http://"+c.HTTPAddr(1)+path,
			strings.NewReader(body))
		testkit.Must(t, err)
		maps.Copy(request.Header, r.header)

		requests.Go(func() {
			status := 0
			if response, err := c.transport.RoundTrip(request); err == nil {
				status = response.StatusCode
				_ = response.Body.Close() // only the status matters
			}

			mu.Lock()
			defer mu.Unlock()
			statuses[status]++
		})
	}

	requests.Wait()
	return statuses
}

var peakPattern = regexp.MustCompile(`VmHWM:\s*(\d+) kB`)

func (c *cluster) peakMiB(t *testing.T) int {
	match := peakPattern.FindStringSubmatch(readFile(t, fmt.Sprintf("/proc/%d/status", c.PID(1))))
	if match == nil {
		t.Fatal("the node has stopped")
	}

	kiB, err := strconv.Atoi(match[1])
	testkit.Must(t, err)
	return kiB >> 10
}
