package jaeger

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// fixture is a Jaeger server and a three-node cluster that exports traces to it.
type fixture struct {
	t       *testing.T
	ctx     context.Context
	jaeger  *Server
	cluster *localcluster.Cluster
}

func newFixture(t *testing.T, flags ...string) *fixture {
	return newFixtureWithJoiningNodes(t, 0, flags...)
}

func newFixtureWithJoiningNodes(t *testing.T, joiners int, flags ...string) *fixture {
	t.Helper()
	return newFixtureWithNodeFlags(t, joiners, nil, flags...)
}

// newFixtureWithNodeFlags starts Jaeger and a cluster. nodeFlags holds extra flags by node ID, and
// flags apply to all nodes.
func newFixtureWithNodeFlags(t *testing.T, joiners int, nodeFlags map[int][]string, flags ...string) *fixture {
	t.Helper()
	bin := os.Getenv("JAEGER_TEST_BIN")
	if bin == "" {
		t.Skip("run make test-jaeger, which builds Jaeger and passes its path")
	}

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	r := &fixture{t: t, ctx: ctx}
	var err error
	r.jaeger, err = Start(ctx, filepath.Join(bin, "jaeger"), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(r.jaeger.Close)
	r.cluster, err = localcluster.New(localcluster.Config{
		Bin:          bin,
		Dir:          t.TempDir(),
		JoiningNodes: joiners,
		NodeFlags:    nodeFlags,
		Flags:        append([]string{"--otlp-endpoint", r.jaeger.OTLPEndpoint}, flags...),
	})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := r.cluster.Close(); err != nil {
			t.Error(err)
		}
	})

	if err := r.cluster.StartAll(); err != nil {
		t.Fatal(err)
	}
	if err := r.cluster.WaitHealthy(ctx); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *fixture) runMrctl(args ...string) string {
	r.t.Helper()
	out, err := r.cluster.MrctlCommand(r.ctx, args...).CombinedOutput()
	if err != nil {
		r.t.Fatalf("mrctl %v: %v\n%s", args, err, out)
	}
	return string(out)
}

var traceIDPattern = regexp.MustCompile(`(?m)^trace ([0-9a-f]{32})$`)

// appendTracedRecord appends one traced record with mrctl, and returns the trace ID.
func (r *fixture) appendTracedRecord(topic, value string) string {
	r.t.Helper()
	cmd := r.cluster.MrctlCommand(r.ctx, "append", topic, "--partition", "0",
		"--trace", "--otlp-endpoint", r.jaeger.OTLPEndpoint)
	var stderr bytes.Buffer
	cmd.Stdin = strings.NewReader(value + "\n")
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		r.t.Fatalf("mrctl append: %v\n%s", err, &stderr)
	}

	id := traceIDPattern.FindStringSubmatch(stderr.String())
	if id == nil {
		r.t.Fatalf("mrctl append --trace prints no trace id:\n%s", &stderr)
	}
	return id[1]
}

// expectedAppendSpanCounts is the expected number of spans, by name, in the trace of one append to
// a partition with three replicas. The append must go directly to the leader. Fsync spans are
// omitted, because one fsync can serve the writes of several traces.
var expectedAppendSpanCounts = map[string]int{
	"append":          1,
	"append receive":  1,
	"router dispatch": 1,
	"mailbox wait":    3,
	"propose":         1,
	"replicate":       2,
	"send":            2,
	"receive":         2,
	"log write":       3,
	"answer":          2,
	"commit":          1,
	"apply":           1,
	"reply":           1,
}

// spansAllowedToRepeat names the spans that a trace may contain more often than expected. A Raft
// leader resends messages while it searches for the end of a follower's log.
var spansAllowedToRepeat = map[string]bool{"send": true, "receive": true, "mailbox wait": true}

// allowedParentSpans lists the valid parent spans for each span name.
var allowedParentSpans = map[string][]string{
	"append":          {""},
	"append receive":  {"append"},
	"router dispatch": {"append receive"},
	"propose":         {"append receive"},
	"commit":          {"append receive"},
	"apply":           {"append receive"},
	"reply":           {"append receive"},
	"replicate":       {"append receive"},
	"send":            {"replicate"},
	"receive":         {"replicate"},
	"answer":          {"replicate"},
	"mailbox wait":    {"append receive", "replicate"},
	"log write":       {"append receive", "replicate"},
	"fsync":           {"append receive", "replicate"},
}

func countSpans(spans []Span, name string) (n int) {
	for _, s := range spans {
		if s.Name == name {
			n++
		}
	}
	return n
}

// nodesInTrace returns the IDs of the nodes whose spans have reached Jaeger for this trace.
func nodesInTrace(spans []Span) map[string]bool {
	nodes := map[string]bool{}
	for _, s := range spans {
		nodes[s.NodeID] = true
	}
	return nodes
}

// diffSpanCounts describes the missing and surplus spans of a trace. It returns "" if there are
// none.
func diffSpanCounts(spans []Span, want map[string]int) string {
	var parts []string
	for name, n := range want {
		if got := countSpans(spans, name); got < n || got > n && !spansAllowedToRepeat[name] {
			parts = append(parts, fmt.Sprintf("%d of %q, want %d", got, name, n))
		}
	}
	return strings.Join(parts, ", ")
}

// waitTrace waits until Jaeger has all expected spans of a trace, and returns them.
func (r *fixture) waitTrace(id string, want map[string]int) []Span {
	r.t.Helper()
	var spans []Span
	var err error
	r.waitUntil(func() string {
		spans, err = r.jaeger.TraceSpans(r.ctx, id)
		if err != nil {
			return err.Error()
		}
		return diffSpanCounts(spans, want)
	}, func() string { return "the trace " + id + " is not whole; it has\n" + formatTree(spans) })
	return spans
}

// waitUntil polls until describeMissing returns "". On a timeout, it fails the test with a message
// that includes the results of both functions.
func (r *fixture) waitUntil(describeMissing func() string, details func() string) {
	r.t.Helper()
	testkit.Eventually(r.t, "nothing is missing", func() error {
		if what := describeMissing(); what != "" {
			return fmt.Errorf("%s: %s", what, details())
		}
		return nil
	}, testkit.WaitTimeout(2*time.Minute))
}

// checkAppendTrace checks the structure and the timing of an append's trace.
func (r *fixture) checkAppendTrace(spans []Span) {
	t := r.t
	t.Helper()
	byID := map[string]Span{}
	processes := map[string]bool{}

	for _, s := range spans {
		byID[s.ID] = s
		if s.Service == "multiraftd" {
			processes[s.ProcessName] = true
		}
	}

	if len(processes) != 3 {
		t.Errorf("trace has spans from the node processes %v, want 3 processes", processes)
	}

	for _, s := range spans {
		parent, ok := byID[s.ParentID]
		switch {
		case s.ParentID != "" && !ok:
			t.Errorf("parent %s of span %q is missing from the trace", s.ParentID, s.Name)
		case !slices.Contains(allowedParentSpans[s.Name], parent.Name):
			t.Errorf("span %q has parent %q, want one of %q", s.Name, parent.Name, allowedParentSpans[s.Name])
		case s.StartMicros < parent.StartMicros:
			t.Errorf("span %q starts before its parent %q", s.Name, parent.Name)
		}

		for _, w := range s.Warnings {
			// Jaeger warns about every child span that outlasts its parent. That is normal here,
			// because the slowest replica responds after the reply to the client.
			if !strings.HasPrefix(w, "clock skew adjustment disabled") {
				t.Errorf("span %q has an unexpected Jaeger warning: %s", s.Name, w)
			}
		}

		if s.Tags["error"] == "true" {
			t.Errorf("span %q has an error status: %s", s.Name, s.Tags["otel.status_description"])
		}
		if s.Name == "log write" {
			r.checkFsyncSpanLinks(s)
		}
	}

	one := func(name string) Span {
		return spans[slices.IndexFunc(spans, func(s Span) bool { return s.Name == name })]
	}
	for _, order := range [][]string{
		{"append", "append receive", "router dispatch", "propose", "replicate", "send", "receive"},
		{"propose", "commit", "apply", "reply"},
	} {
		for i, name := range order[1:] {
			if one(name).StartMicros < one(order[i]).StartMicros {
				t.Errorf("span %q starts before %q, want the opposite order", name, order[i])
			}
		}
	}

	quorum := strings.Split(one("commit").Tags["multiraft.quorum"], ",")
	if len(quorum) != 2 || quorum[0] == quorum[1] {
		t.Errorf("multiraft.quorum of the commit span = %v, want 2 different replicas", quorum)
	}
	if t.Failed() {
		t.Logf("the trace has\n%s", formatTree(spans))
	}
}

// checkFsyncSpanLinks checks that the span of a log write and the span of its fsync link to each
// other. One fsync can serve several writes, so its span may be in another trace.
func (r *fixture) checkFsyncSpanLinks(write Span) {
	r.t.Helper()
	if len(write.Links) != 1 {
		r.t.Errorf("log write span links to %v, want one fsync span", write.Links)
		return
	}

	to := write.Links[0]
	r.waitUntil(func() string {
		spans, err := r.jaeger.TraceSpans(r.ctx, to.TraceID)
		if err != nil {
			return err.Error()
		}

		i := slices.IndexFunc(spans, func(s Span) bool { return s.ID == to.SpanID })
		if i < 0 {
			return "no span " + to.SpanID
		}

		f := spans[i]
		if f.Name != "fsync" || f.ProcessName != write.ProcessName ||
			!slices.Contains(f.Links, Link{write.TraceID, write.ID}) {
			r.t.Errorf("log write span of %s links to span %q of %s with links %v, want an fsync span of the same "+
				"process that links back", write.ProcessName, f.Name, f.ProcessName, f.Links)
		}
		return ""
	}, func() string { return "the fsync of a write is not there" })
}

// orphanSpanNames returns the names of the spans whose parent is missing.
func orphanSpanNames(spans []Span) (names []string) {
	for _, s := range spans {
		if s.ParentID != "" && !slices.ContainsFunc(spans, func(p Span) bool { return p.ID == s.ParentID }) {
			names = append(names, s.Name)
		}
	}
	return names
}

// formatTree formats a trace as an indented tree.
func formatTree(spans []Span) string {
	var b strings.Builder
	known := map[string]bool{}
	for _, s := range spans {
		known[s.ID] = true
	}

	var below func(parent string, depth int)
	line := func(s Span, depth int) {
		name := strings.Repeat("  ", depth) + s.Name
		fmt.Fprintf(&b, "%-28s %-8s node %-2s +%6d us %7d us",
			name, s.Service[:min(8, len(s.Service))], s.NodeID, s.StartMicros-spans[0].StartMicros, s.DurationMicros)
		for _, key := range []string{
			"multiraft.index", "multiraft.appends_merged", "multiraft.to_node", "multiraft.quorum",
			"multiraft.fsync.writes", "multiraft.pre_vote", "multiraft.result", "otel.status_description",
		} {
			if v := s.Tags[key]; v != "" {
				fmt.Fprintf(&b, " %s=%s", strings.TrimPrefix(key, "multiraft."), v)
			}
		}
		b.WriteByte('\n')
	}

	below = func(parent string, depth int) {
		for _, s := range spans {
			if s.ParentID == parent && s.ParentID != s.ID && depth < 16 {
				line(s, depth)
				below(s.ID, depth+1)
			}
		}
	}

	below("", 0)
	for _, s := range spans {
		if s.ParentID != "" && !known[s.ParentID] {
			line(s, 0)
			below(s.ID, 1)
		}
	}

	return b.String()
}

func TestAppendTraceCoversThreeNodes(t *testing.T) {
	r := newFixture(t)
	r.runMrctl("topic", "create", "orders", "--partitions", "1", "--replicas", "3")
	r.appendTracedRecord("orders", "the first finds followers that have not caught up with the leader's first entry")
	spans := r.waitTrace(r.appendTracedRecord("orders", "hello"), expectedAppendSpanCounts)
	r.checkAppendTrace(spans)
	t.Logf("the append:\n%s", formatTree(spans))

	drawn := r.runMrctl("trace", spans[0].TraceID)
	for _, name := range []string{"append receive", "log write", "fsync", "commit"} {
		if !strings.Contains(drawn, name) {
			t.Errorf("mrctl trace output does not contain span %q:\n%s", name, drawn)
		}
	}

	t.Logf("mrctl trace:\n%s\nmrctl trace --jaeger:\n%s",
		drawn, r.runMrctl("trace", spans[0].TraceID, "--jaeger", r.jaeger.BaseURL))
	out, err := r.cluster.MrctlCommand(r.ctx, "trace", strings.Repeat("1", 32), "--jaeger", r.jaeger.BaseURL).
		CombinedOutput()
	if err == nil || !strings.Contains(string(out), "not found in Jaeger") {
		t.Errorf("mrctl trace with an unknown ID = %v, want a failure with \"not found in Jaeger\":\n%s", err, out)
	}
}

func TestAppendTraceIsCompleteUnderLoad(t *testing.T) {
	r := newFixture(t)
	r.runMrctl("topic", "create", "orders", "--partitions", "1", "--replicas", "3")
	load := r.cluster.Command(r.ctx, "mrbench", "append", "--addr", r.cluster.ClientAddrsFlagValue(),
		"--topic", "orders", "--partitions", "1", "--replicas", "3",
		"--rate", "1000", "--duration", "8s", "--size", "100", "--clients", "4", "--mode", "unary")
	var output bytes.Buffer
	load.Stdout = &output
	load.Stderr = &output
	if err := load.Start(); err != nil {
		t.Fatal(err)
	}

	before := r.highWatermark()
	for i := range 5 {
		r.waitUntil(func() string { // Wait until the load has made progress.
			if now := r.highWatermark(); now < before+200 {
				return fmt.Sprintf("%d appended", now-before)
			}
			return ""
		}, func() string { return "the load makes no progress:\n" + output.String() })

		before = r.highWatermark()
		spans := r.waitTrace(r.appendTracedRecord("orders", fmt.Sprint("among others ", i)), expectedAppendSpanCounts)
		r.checkAppendTrace(spans)
		t.Logf("\n%s", formatTree(spans))
	}

	if err := load.Wait(); err != nil {
		t.Fatalf("mrbench: %v\n%s", err, &output)
	}
	t.Logf("the load:\n%s", &output)
}

func (r *fixture) highWatermark() int { return r.partitionField("high_watermark") }

// partitionField returns a number from the description of the first partition of orders.
func (r *fixture) partitionField(name string) (n int) {
	r.t.Helper()
	description := r.runMrctl("topic", "describe", "orders", "-o", "json")
	m := regexp.MustCompile(`"` + name + `":(\d+)`).FindStringSubmatch(description)
	if m == nil {
		r.t.Fatalf("mrctl topic describe printed no %s", name)
	}
	if _, err := fmt.Sscan(m[1], &n); err != nil {
		r.t.Fatal(err)
	}
	return n
}

func TestElectionTraceHasVotesAndCommit(t *testing.T) {
	r := newFixture(t, "--election-timeout", "500ms")
	r.runMrctl("topic", "create", "orders", "--partitions", "1", "--replicas", "3")
	group := fmt.Sprint(r.partitionField("group"))
	r.appendTracedRecord("orders", "before")
	old, term, err := r.cluster.Leader(r.ctx, "orders", 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.cluster.Kill(old); err != nil {
		t.Fatal(err)
	}

	var found []Span
	r.waitUntil(func() string {
		traces, err := r.jaeger.FindTraces(r.ctx, "multiraftd", "election")
		if err != nil {
			return err.Error()
		}

		for _, spans := range traces {
			e := spans[slices.IndexFunc(spans, func(s Span) bool { return s.Name == "election" })]
			if e.Tags["multiraft.result"] != "won" || e.Tags["multiraft.term"] <= fmt.Sprint(term) ||
				e.Tags["multiraft.group"] != group {
				continue
			}

			found = spans
			// Keep polling until the election trace is complete. Some spans are exported only after
			// the new leader has stopped waiting for the killed node.
			if countSpans(spans, "commit") == 1 && countSpans(spans, "apply") == 1 && len(nodesInTrace(spans)) == 2 &&
				orphanSpanNames(spans) == nil {
				return ""
			}
			return fmt.Sprintf("not whole: of nodes %v, orphans %v", nodesInTrace(spans), orphanSpanNames(spans))
		}

		return "no election of a later term"
	}, func() string { return "the leader was killed; there is\n" + formatTree(found) })

	granted := map[string]bool{}
	for _, s := range found {
		if s.Name == "vote" && s.Tags["multiraft.result"] == "granted" {
			granted[s.Tags["multiraft.pre_vote"]] = true
		}
	}

	if nodes := nodesInTrace(found); nodes[fmt.Sprint(old)] || !granted["true"] || !granted["false"] {
		t.Errorf("election trace has nodes %v and granted votes %v (keyed by pre_vote), want both a pre-vote and a "+
			"vote, and no span of the killed node %d", nodes, granted, old)
	}
	t.Logf("the change of leader:\n%s", formatTree(found))
}

func TestReplicaMoveTracesMembershipChanges(t *testing.T) {
	r := newFixtureWithJoiningNodes(t, 1)
	r.runMrctl("topic", "create", "orders", "--partitions", "1", "--replicas", "3")
	group := fmt.Sprint(r.partitionField("group"))
	if err := r.cluster.Start(4); err != nil {
		t.Fatal(err)
	}

	r.waitUntil(func() string {
		if out := r.runMrctl("node", "list", "-o", "json"); !strings.Contains(out, `"id":4`) {
			return "node 4 is no member: " + out
		}
		return ""
	}, func() string { return r.cluster.LogTail(4) })

	leader, _, err := r.cluster.Leader(r.ctx, "orders", 0)
	if err != nil {
		t.Fatal(err)
	}

	to := []string{"4"} // The partition moves to node 4, which replaces a follower.
	for id := 1; id <= 3; id++ {
		if id == leader || len(to) < 2 {
			to = append(to, fmt.Sprint(id))
		}
	}

	for id := 3; len(to) < 3; id-- {
		if !slices.Contains(to, fmt.Sprint(id)) {
			to = append(to, fmt.Sprint(id))
		}
	}

	r.runMrctl("partition", "move", "orders", "0", "--to", strings.Join(to, ","))
	var found []Span
	r.waitUntil(func() string {
		traces, err := r.jaeger.FindTraces(r.ctx, "multiraftd", "move")
		if err != nil {
			return err.Error()
		}

		for _, spans := range traces {
			found = spans
			if spans[0].Tags["multiraft.group"] == group && countSpans(spans, "membership change") >= 3 &&
				nodesInTrace(spans)["4"] && orphanSpanNames(spans) == nil {
				return ""
			}
		}

		return fmt.Sprintf("no whole trace of a move; of the latest: nodes %v, orphans %v",
			nodesInTrace(found), orphanSpanNames(found))
	}, func() string { return "the partition has been moved; there is\n" + formatTree(found) })
	t.Logf("the move:\n%s", formatTree(found))
}
