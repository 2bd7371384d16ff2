package node

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// hostileRow is a row of testdata/hostile.md: what a node does about something that a stranger sends.
type hostileRow struct {
	code, reason   string // of the answer; no code: it is dropped without one
	counter, label string // that goes up; no counter: none is promised
	entry          bool   // it reaches a log, and is refused there by the state machine
}

// hostileCase sends it. at is the node that gets it.
type hostileCase struct {
	rpc, input string
	at         func() raftcore.NodeID
	send       func() error
}

func (c hostileCase) name() string { return c.rpc + ": " + c.input }

var (
	hostileLine = regexp.MustCompile("^\\| `([A-Za-z]+\\.[A-Za-z]+)` \\| (.+) \\| (.+) \\| (.+) \\|$")
	quoted      = regexp.MustCompile("`([^`]+)`")
)

// hostileRows reads the committed table, by RPC and input.
func hostileRows(t *testing.T) map[string]hostileRow {
	t.Helper()
	page, err := os.ReadFile("testdata/hostile.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]hostileRow{}
	for line := range strings.Lines(string(page)) {
		cells := hostileLine.FindStringSubmatch(strings.TrimSpace(line))
		if cells == nil {
			continue
		}
		name := cells[1] + ": " + cells[2]
		if _, twice := rows[name]; twice {
			t.Errorf("testdata/hostile.md has two rows for %s", name)
		}
		answer, counted, _ := strings.Cut(cells[3], "counted as")
		row := hostileRow{entry: cells[4] != "-"}
		row.code, row.reason = twoOf(answer)
		row.counter, row.label = twoOf(counted)
		rows[name] = row
	}
	return rows
}

func twoOf(s string) (first, second string) {
	found := quoted.FindAllStringSubmatch(s, 2)
	if len(found) > 0 {
		first = found[0][1]
	}
	if len(found) > 1 {
		second = found[1][1]
	}
	return first, second
}

// answered says what came of a call: its code as docs have it, and its reason.
func answered(err error) (code, reason string) {
	st := status.Convert(err)
	for _, d := range st.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			reason = info.GetReason()
		}
	}
	return st.Code().String(), reason
}

// run does what the case says, and returns what came of it other than its row says.
func (s *stranger) run(c hostileCase, row hostileRow) error {
	at, counted, term := c.at(), uint64(0), s.term()
	if row.counter != "" {
		counted = s.counter(at, row.counter, row.label)
	}
	goesUp := func() bool { return row.counter == "" || s.counter(at, row.counter, row.label) > counted }
	switch {
	case row.code != "":
		err := c.send()
		code, reason := answered(err)
		if !strings.EqualFold(strings.ReplaceAll(row.code, "_", ""), code) || reason != row.reason {
			return fmt.Errorf("%s %s (%v), want %s %s", code, reason, err, row.code, row.reason)
		}
		testkit.Eventually(s.t, "it is counted, or another term has begun", func() bool { return goesUp() || s.term() != term })
	case row.counter == "":
		return errors.New("the row promises nothing")
	default: // A frame may be lost with its Exchange, which the node that it claims to come from takes back.
		for !goesUp() && s.term() == term {
			s.must(c.send())
			tries := 0
			testkit.Eventually(s.t, "it is counted, or gone", func() bool { tries++; return goesUp() || tries > 100 })
		}
	}
	if !goesUp() {
		return errors.New("it is not counted")
	}
	return nil
}

// runAll runs cases, each between two looks at every hash chain and before an append of somebody who means well.
func (s *stranger) runAll(t *testing.T, cases []hostileCase, rows map[string]hostileRow) (refused, unchanged int) {
	for _, c := range cases {
		row, ok := rows[c.name()]
		if !ok {
			counted := s.refusals(c.at())
			err := c.send()
			code, reason := answered(err)
			t.Errorf("testdata/hostile.md has no row for %s, which was answered %s %s (%v), and counted as %s", c.name(), code, reason, err, s.refusalsSince(c.at(), counted))
			continue
		}
		delete(rows, c.name())
		t.Run(c.name(), func(t *testing.T) {
			outer := s.t
			s.t = t
			defer func() { s.t = outer }()
			before, after := s.runInOneTerm(c, row)
			refused++
			if !row.entry {
				s.wantUnchanged(before, after)
				unchanged++
			}
			s.append()
		})
	}
	return refused, unchanged
}

// runInOneTerm runs a case, and returns how the cluster stood before and after it. What a case says of the leader is wrong
// once another node leads, as after a write for which a busy disk took longer than an election: then it is run again.
func (s *stranger) runInOneTerm(c hostileCase, row hostileRow) (before, after state) {
	for {
		before = s.led()
		err := s.run(c, row)
		after = s.settled()
		if err == nil {
			return before, after
		}
		if after[hostileGroup].Term == before[hostileGroup].Term {
			s.t.Fatal(err)
		}
		s.t.Logf("again, since another term has begun: %v", err)
	}
}

// refusals are a node's counters of what was refused.
func (l *live) refusals(id raftcore.NodeID) map[string]uint64 {
	all := map[string]uint64{}
	for _, s := range l.Nodes[id].counterSources() {
		s.Each(func(name, _, value, _ string, count uint64) {
			if strings.HasSuffix(name, "_refused_total") {
				all[fmt.Sprintf("`%s` `%s`", name, value)] = count
			}
		})
	}
	return all
}

func (l *live) refusalsSince(id raftcore.NodeID, before map[string]uint64) (up []string) {
	for name, count := range l.refusals(id) {
		if count > before[name] {
			up = append(up, name)
		}
	}
	slices.Sort(up)
	return up
}

// services are those that a node serves to anybody.
var services = []struct {
	name string
	desc grpc.ServiceDesc
	peer bool
}{
	{"RaftService", raftv1.RaftService_ServiceDesc, true},
	{"LogService", multiraftv1.LogService_ServiceDesc, false},
	{"AdminService", multiraftv1.AdminService_ServiceDesc, false},
	{"ConsumerService", multiraftv1.ConsumerService_ServiceDesc, false},
	{"AccessService", multiraftv1.AccessService_ServiceDesc, false},
}

func TestEveryRPCHasItsRowsInTheCommittedTable(t *testing.T) {
	rows := hostileRows(t)
	for _, s := range services {
		var methods []string
		for _, m := range s.desc.Methods {
			methods = append(methods, m.MethodName)
		}
		for _, m := range s.desc.Streams {
			methods = append(methods, m.StreamName)
		}
		for _, m := range methods {
			for _, input := range []string{notAMessage, tooLong, inflated} {
				if _, ok := rows[fmt.Sprintf("%s.%s: %s", s.name, m, input)]; !ok {
					t.Errorf("testdata/hostile.md has no row for %s.%s: %s", s.name, m, input)
				}
			}
		}
	}
}

func TestWhatStrangersSendIsAnsweredAsTheCommittedTableSaysAndChangesNothing(t *testing.T) {
	testkit.Long(t, "hundreds of invalid requests, each between two appends")
	rows := hostileRows(t)
	total := len(rows)
	l := startLive(t)
	s := newStranger(l)
	refused, unchanged := s.runAll(t, s.cases(), rows)
	// The rest needs a node that is down: while it is up, only its own incarnation may speak for it.
	s.otherGoes()
	more, moreUnchanged := s.runAll(t, s.casesWithoutOther(), rows)
	l.Start(s.other)
	for name := range rows {
		t.Errorf("nothing tests the row %q of testdata/hostile.md", name)
	}
	l.wantAll()
	for id := range l.Nodes {
		if n := l.counter(id, "router_replicas_failed_total", "") + l.counter(id, "raft_quarantines_total", ""); n != 0 {
			t.Errorf("node %d: %d replicas have failed", id, n)
		}
	}
	t.Logf("%d rows, %d answered as they say, the hash chains unchanged after %d", total, refused+more, unchanged+moreUnchanged)
}
