package httpapi_test

import (
	"bufio"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// httpAPIFixture is a node with a two-partition topic, and helpers that send HTTP requests to it.
type httpAPIFixture struct {
	t          *testing.T
	baseURL    string
	client     *client.Client
	httpClient *http.Client
}

func newFixture(t *testing.T) *httpAPIFixture {
	t.Helper()
	ctx := testkit.Context(t)
	cluster := nodes.Start(t, 1)
	n := cluster.Nodes[1]
	c := cluster.Client(client.Config{})
	_, _, err := c.CreateTopic(ctx, "t", 2, 1)
	must(t, err)
	for p := range 2 { // Each append also waits until its partition has a leader.
		_, err := c.AppendOnce(ctx, "t", p, client.Record{Value: fmt.Appendf(nil, "first of %d", p)})
		must(t, err)
	}
	return &httpAPIFixture{t, "http://" + n.HTTPAddr(), c, newHTTPClient(t)}
}

// newHTTPClient returns a client that dials on the test's network.
func newHTTPClient(t *testing.T) *http.Client {
	transport := &http.Transport{DialContext: testkit.NetworkOf(t).DialContext}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sendHTTPRequest returns the status and body of a response. header holds name and value pairs.
func (s *httpAPIFixture) sendHTTPRequest(method, path, body string, header ...string) (int, string) {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.baseURL+path, strings.NewReader(body))
	must(s.t, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
		if header[i] == "Host" {
			req.Host = header[i+1]
		}
	}

	resp, err := s.httpClient.Do(req)
	must(s.t, err)
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body)
	must(s.t, err)
	return resp.StatusCode, strings.TrimSuffix(string(text), "\n")
}

func (s *httpAPIFixture) assertResponse(method, path, body string, code int, part string, header ...string) {
	s.t.Helper()
	if got, text := s.sendHTTPRequest(method, path, body, header...); got != code || !strings.Contains(text, part) {
		s.t.Errorf("%s %s: %d %s, want %d with %q", method, path, got, text, code, part)
	}
}

func TestCurlAppendsAndReads(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		s := newFixture(t)
		s.assertResponse("POST", "/v1/topics/t/records?partition=0", "hello", 200,
			`{"partition":0,"offset":1,"count":1}`)
		s.assertResponse("POST", "/v1/topics/t/records?partition=0&split=lines&key=k", "a\r\nb\n", 200,
			`{"partition":0,"offset":2,"count":2}`)
		s.assertResponse("GET", "/v1/topics", "", 200, `{"name":"t","partitions":2,"replicas":1}`)

		for query, want := range map[string]string{
			"partition=0":                 "first of 0,hello,a,b",
			"":                            "first of 0,hello,a,b,first of 1",
			"partition=0&from=2":          "a,b",
			"partition=0&from=-1":         "b",
			"from=-1":                     "b,first of 1",
			"limit=2":                     "first of 0,hello",
			"from=end":                    "",
			"from=2020-01-01T00:00:00Z":   "first of 0,hello,a,b,first of 1",
			"from=2120-01-01T00:00:00Z":   "",
			"partition=0&from=1&limit=1":  "hello",
			"partition=1&from=start&x=yz": "first of 1",
			"partition=1&partition=1":     "first of 1",
			"partition=1&follow=0&limit=": "first of 1",
		} {
			code, text := s.sendHTTPRequest("GET", "/v1/topics/t/records?"+query, "")
			var got []string
			for line := range strings.Lines(text) {
				var rec struct{ Value string }
				must(t, json.Unmarshal([]byte(line), &rec))
				got = append(got, rec.Value)
			}

			if code != 200 || strings.Join(got, ",") != want {
				t.Errorf("GET records?%s = %d %v, want 200 with values %q", query, code, got, want)
			}
		}
	})
}

func TestInvalidRequestsGetHelpfulErrors(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		s := newFixture(t)
		s.assertResponse("GET", "/v1/topics/none/records", "", 404, "none")
		s.assertResponse("POST", "/v1/topics/t/records?partition=2", "x", 400, "partitions 0 to 1")
		s.assertResponse("POST", "/v1/topics/t/records?split=words", "x", 400, "use split=lines")
		s.assertResponse("POST", "/v1/topics/t/records?split=lines", "", 400, "at least one line")
		s.assertResponse("GET", "/v1/topics/t/records?from=yesterday", "", 400,
			`the starting point must be "start", "end", an offset`)
		s.assertResponse("GET", "/v1/topics/t/records?limit=many", "", 400, "use a non-negative number")
		s.assertResponse("GET", "/v1/topics/t/records?follow=true", "", 400, "Last-Event-ID", "Last-Event-ID", "1,2,3")
		s.assertResponse("POST", "/v1/topics/t/records", strings.Repeat("x", 8<<20+1), 413, "8 MiB")
		s.assertResponse("POST", "/v1/topics/t/records", strings.Repeat("x", 5<<20), 400, "record")

		for _, query := range []string{
			"key=%zz", "key=a;b", "x=%", "key=a&key=b", "partition=0&partition=1", "split=lines&split=",
			"partition=%0A", "header=a", "header=:b", "header=%FF:b", strings.Repeat("header=a:b&", 101),
		} {
			code, text := s.sendHTTPRequest("POST", "/v1/topics/t/records?"+query, "x")
			if code != 400 || strings.Contains(text, "\n") {
				t.Errorf("POST records?%s = %d %q, want 400 with a one-line error", query, code, text)
			}
		}

		for _, path := range []string{
			"?%", "/t/records?from=%zz", "/t/records?limit=1&limit=2", "/t/records?follow=maybe",
		} {
			s.assertResponse("GET", "/v1/topics"+path, "", 400, "")
		}

		// The request must be rejected for exceeding the batch size limit. Each of its million lines
		// would become a record with the 100 kB key, 100 GB in total.
		s.assertResponse("POST", "/v1/topics/t/records?split=lines&key="+strings.Repeat("k", 100_000),
			strings.Repeat("\n", 1<<20), 400, "batch size limit")

		valid := gzipped(t, "x")
		for _, body := range []string{
			"", "plain text, not gzip",
			valid[:len(valid)-1], valid + "trailing bytes", valid[:len(valid)-8] + "checksum",
		} {
			s.assertResponse("POST", "/v1/topics/t/records", body, 400, "invalid gzip data", "Content-Encoding", "gzip")
		}

		s.assertResponse("POST", "/v1/topics/t/records", strings.Repeat(gzipped(t, strings.Repeat("x", 1<<20)), 1000),
			413, "8 MiB", "Content-Encoding", "gzip")
		for _, encoding := range []string{"br", "deflate", "gzip, gzip", "gzip, zstd"} {
			s.assertResponse("POST", "/v1/topics/t/records", valid, 415, "unsupported Content-Encoding",
				"Content-Encoding", encoding)
		}

		if _, text := s.sendHTTPRequest("GET", "/v1/topics/t/records?from=1", ""); text != "" {
			t.Errorf("a rejected request stored %.100s", text)
		}
		s.assertResponse("PUT", "/v1/topics/t/records", "", 405, "")
	})
}

// A request from localhost must still be rejected if a browser sent it on behalf of another web
// site.
func TestCrossSiteRequestsAreRejected(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		s := newFixture(t)
		s.assertResponse("POST", "/v1/topics/t/records", "x", 403, "cross-origin", "Origin",
			"https://elsewhere.example", "Sec-Fetch-Site", "cross-site")
		s.assertResponse("GET", "/v1/topics", "", 403, "use localhost", "Host", "elsewhere.example")
		s.assertResponse("GET", "/v1/topics", "", 200, "t", "Host", "localhost:7090")
	})
}

// readServerSentEvents opens an event stream that resumes after lastEventID. Once the stream is
// open, it calls afterOpen. It returns the IDs and data of the next count events.
func (s *httpAPIFixture) readServerSentEvents(
	count int, lastEventID string, afterOpen func(),
) (ids []string, data string) {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.baseURL+"/v1/topics/t/records", nil)
	must(s.t, err)
	req.Header.Set("Accept", "text/event-stream")
	req.Header.Set("Last-Event-ID", lastEventID)

	resp, err := s.httpClient.Do(req)
	must(s.t, err)
	defer resp.Body.Close()

	afterOpen()
	for lines := bufio.NewScanner(resp.Body); len(ids) < count && lines.Scan(); {
		if text, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
			lastEventID = text
		} else if strings.HasPrefix(lines.Text(), "data: ") {
			ids = append(ids, lastEventID)
			data = data + lines.Text()
		}
	}

	return ids, data
}

func TestEventStreamResumesFromLastEventID(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		s := newFixture(t)
		add := func(values ...string) func() {
			return func() {
				for _, v := range values {
					s.assertResponse("POST", "/v1/topics/t/records?partition=1", v, 200, "offset")
				}
			}
		}

		ids, _ := s.readServerSentEvents(1, "1,1", add("seen"))
		add("missed")()
		next, data := s.readServerSentEvents(2, ids[0], add("new"))
		if ids[0] != "1,2" || next[1] != "1,4" || !strings.Contains(data, "missed") || strings.Contains(data, "seen") {
			t.Errorf(
				`event IDs = %v, after resuming %v with data %s, want 1,2, then up to 1,4 with "missed" but not "seen"`,
				ids, next, data)
		}
	})
}

// An event stream must include new partitions, whether they are added while it is open or before it
// resumes.
func TestEventStreamIncludesNewPartitions(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		s := newFixture(t)
		ids, data := s.readServerSentEvents(1, "1,1", func() {
			_, _, err := s.client.AddPartitions(t.Context(), "t", 3)
			must(t, err)
			_, err = s.client.AppendOnce(t.Context(), "t", 2, client.Record{Value: []byte("added")})
			must(t, err)
		})

		again, resumed := s.readServerSentEvents(1, "1,1", func() {})
		if !slices.Equal(ids, []string{"1,1,1"}) || !slices.Equal(again, ids) || !strings.Contains(data, "added") ||
			resumed != data {
			t.Errorf(`open stream = %v %s, resumed stream = %v %s, want ID 1,1,1 and record "added" in both`,
				ids, data, again, resumed)
		}
		s.assertResponse("GET", "/v1/topics/t/records?follow=true", "", 400, "offset", "Last-Event-ID", "99,1,1")
	})
}

func TestAppendRejectsIncompleteBody(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		s := newFixture(t)
		for _, rest := range []string{
			"Content-Length: 10\r\n\r\nhalf",
			"Transfer-Encoding: chunked\r\n\r\nzz\r\nbad\r\n",
		} {
			conn, err := testkit.NetworkOf(t).Dial(t.Context(), strings.TrimPrefix(s.baseURL, "http://"))
			must(t, err)
			_, err = io.WriteString(conn, "POST /v1/topics/t/records HTTP/1.1\r\nHost: localhost\r\n"+rest)
			must(t, errors.Join(err, conn.(interface{ CloseWrite() error }).CloseWrite()))

			status, err := bufio.NewReader(conn).ReadString('\n')
			must(t, errors.Join(err, conn.Close()))
			if !strings.Contains(status, " 400 ") {
				t.Errorf("POST with the incomplete body %q = %q, want status 400", rest, status)
			}
		}
	})
}

func gzipped(t *testing.T, text string) string {
	t.Helper()
	var b strings.Builder
	w := gzip.NewWriter(&b)
	_, err := io.WriteString(w, text)
	must(t, errors.Join(err, w.Close()))
	return b.String()
}

func TestAppendDecodesBodyAndHeaders(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		s := newFixture(t)
		for _, c := range []struct{ query, encoding, body, want string }{
			{"", "gzip", gzipped(t, "a"), `"key":null,"value":"a"}`},
			{"key=", "X-GZIP", gzipped(t, ""), `"key":"","value":""}`},
			{"split=lines", "identity, gzip", gzipped(t, "a\nb") + gzipped(t, "c\n"), `"value":"bc"}`},
			{"split=lines", "", "\ufeffa\r\n", `"value":"a"}`},
			{"", "", "\ufeffa", "\"value\":\"\ufeffa\"}"},
			{"split=lines", "UTF-8", "a\n\n", `"value":""}`},
			{"split=lines&header=a:b:c&header=a:&header=n:%FF", "", "x\ny",
				`"value":"y","headers":[{"key":"a","value":"b:c"},{"key":"a","value":""},{"key":"n","value_base64":"/w=="}]}`},
		} {
			s.assertResponse("POST", "/v1/topics/t/records?partition=0&"+c.query, c.body, 200, "offset",
				"Content-Encoding", c.encoding)
			s.assertResponse("GET", "/v1/topics/t/records?partition=0&from=-1", "", 200, c.want)
		}

		s.assertResponse("POST", "/v1/topics/t/records?split=lines", "\xff\xfea\x00\n\x00", 400, "UTF-16")
		s.assertResponse("POST", "/v1/topics/t/records?split=lines", gzipped(t, "a"), 400, "Content-Encoding: gzip")
		s.assertResponse("GET", "/v1/topics/t/records?follow=True&from=start&limit=1", "", 200, "data: ")
	})
}

// A POST with split=lines and very many lines must succeed on every node. That includes a follower,
// which forwards the records to the leader.
func TestAppendManyLinesOnEveryNode(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx := testkit.Context(t)
		cluster := nodes.Start(t, 2)
		c := cluster.Client(client.Config{})
		_, _, err := c.CreateTopic(ctx, "t", 1, 2)
		must(t, err)

		for _, id := range cluster.IDs() {
			s := &httpAPIFixture{t, "http://" + cluster.Nodes[id].HTTPAddr(), c, newHTTPClient(t)}
			testkit.Eventually(t, "the node accepts appends", func() bool {
				code, _ := s.sendHTTPRequest("POST", "/v1/topics/t/records", "x")
				return code == 200
			})
			s.assertResponse("POST", "/v1/topics/t/records?split=lines", strings.Repeat("y\n", 200_000), 200,
				`"count":200000`)
		}
	})
}
