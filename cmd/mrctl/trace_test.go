package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/records"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/trace"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func TestTraceFetchesAppendSpansFromNodes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := nodes.Start(t, 1).Nodes[1]
		ctl := func(stdin string, args ...string) runResult {
			var out, errs bytes.Buffer
			code := run(t.Context(), append([]string{"--addr", n.ClientAddr()}, args...),
				strings.NewReader(stdin), &out, &errs, nodes.DialOption(t))
			return runResult{code, out.String(), errs.String()}
		}

		if r := ctl("", "topic", "create", "t", "--partitions", "1", "--replicas", "1"); r.exitCode != cli.ExitOK {
			t.Fatalf("topic create = %+v, want ExitOK", r)
		}
		if r := ctl("v\n", "append", "t"); strings.Contains(r.stderr, "trace") {
			t.Errorf("append without --trace = %+v, want no trace ID", r)
		}

		r := ctl("v\n", "append", "t", "--trace")
		id := regexp.MustCompile(`(?m)^trace ([0-9a-f]{32})$`).FindStringSubmatch(r.stderr)
		if r.exitCode != cli.ExitOK || id == nil || r.stdout != "" {
			t.Fatalf("append --trace = %+v, want ExitOK, a trace ID in stderr and empty stdout", r)
		}

		r = ctl("", "trace", strings.ToUpper(id[1]))
		for _, name := range []string{
			"append receive", "mailbox wait", "log write", "fsync", "commit", "quorum=1", "node 1",
		} {
			if !strings.Contains(r.stdout, name) {
				t.Errorf("mrctl trace output lacks %q:\n%s", name, r.stdout)
			}
		}

		var tree trace.SpanTree
		r = ctl("", "trace", id[1], "-o", "json")
		if json.Unmarshal([]byte(r.stdout), &tree) != nil || tree.ID != id[1] || len(tree.Spans) < 9 {
			t.Errorf("trace -o json = %+v, want the requested trace with at least 9 spans", r)
		}

		for _, c := range []struct {
			id   string
			code int
		}{{strings.Repeat("1", 32), cli.ExitFailed}, {"abc", cli.ExitUsage}, {strings.Repeat("0", 32), cli.ExitUsage}} {
			if r := ctl("", "trace", c.id); r.exitCode != c.code || r.stdout != "" || r.stderr == "" {
				t.Errorf("trace %s = %+v, want exit code %d and output on stderr only", c.id, r, c.code)
			}
		}
	})
}

func TestAppendLimitsTracedBatches(t *testing.T) {
	c := startCluster(t, 1)
	c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "1")
	r := c.run(strings.NewReader(strings.Repeat("x\n", 200)), "append", "t", "--trace", "--batch-bytes", "70")
	if n := strings.Count(r.stderr, "trace "); r.exitCode != cli.ExitOK || n != records.TracedBatchesMax {
		t.Errorf("append --trace printed %d trace IDs, want %d and ExitOK: %+v", n, records.TracedBatchesMax, r)
	}
	if r := c.run(strings.NewReader(""), "append", "t", "--otlp-endpoint", "h:1"); r.exitCode != cli.ExitUsage {
		t.Errorf("append --otlp-endpoint without --trace = %+v, want ExitUsage", r)
	}
	if r := c.run(strings.NewReader(""), "append", "t",
		"--trace", "--otlp-endpoint", "nowhere"); r.exitCode != cli.ExitUsage {
		t.Errorf("append with no port in --otlp-endpoint = %+v, want ExitUsage", r)
	}
}

func TestTraceFromJaegerHasClientSpans(t *testing.T) {
	id := strings.Repeat("ab", 16)
	jaeger := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/base/api/traces/" + id:
			w.Write([]byte(`{"data":[{"spans":[
				{"spanID":"2","operationName":"append receive","references":[{"refType":"CHILD_OF","traceID":"` + id +
				`","spanID":"1"},{"refType":"FOLLOWS_FROM","traceID":"ee","spanID":"7"}],
				 "startTime":1500,"duration":1000,"processID":"p2","tags":[{"key":"multiraft.offset","value":7},{"key":"otel.status_description","value":"broken"}]},
				{"spanID":"1","operationName":"append","references":[],"startTime":1000,"duration":2000,"processID":"p1","tags":[]}],
				"processes":{"p1":{"serviceName":"mrctl","tags":[]},"p2":{"serviceName":"multiraftd","tags":[{"key":"multiraft.node","value":3}]}}}]}`))
		case "/base/api/traces/" + strings.Repeat("1", 32):
			http.NotFound(w, r)
		default:
			http.Error(w, "busy", http.StatusServiceUnavailable)
		}
	}))
	defer jaeger.Close()
	defer http.DefaultClient.CloseIdleConnections()

	c := &cliFixture{t, &clienttest.Cluster{}}
	ask := func(id string) runResult {
		var out, errs bytes.Buffer
		code := run(c.Context(),
			[]string{"--addr", testkit.ReserveAddr(t), "trace", id, "--jaeger", jaeger.URL + "/base"},
			strings.NewReader(""), &out, &errs)
		return runResult{code, out.String(), errs.String()}
	}

	r := ask(id)
	for _, want := range []string{
		"2 spans, mrctl, node 3", "append            mrctl", "└ append receive  node 3",
		"offset=7 see trace ee FAILED: broken",
	} {
		if !strings.Contains(r.stdout, want) {
			t.Errorf("trace --jaeger output lacks %q:\n%s%s", want, r.stdout, r.stderr)
		}
	}

	for _, id := range []string{strings.Repeat("1", 32), strings.Repeat("2", 32)} {
		if r := ask(id); r.exitCode != cli.ExitFailed || r.stdout != "" {
			t.Errorf("trace %s with an HTTP error from Jaeger = %+v, want ExitFailed and empty stdout", id, r)
		}
	}
}
