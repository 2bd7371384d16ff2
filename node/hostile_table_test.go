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

// expectedRejection is a row of testdata/hostile.md. It describes how a node must react to one
// invalid input.
type expectedRejection struct {
	code, reason              string // expected gRPC status; an empty code means no response
	counterName, counterLabel string // the metric counter that must increase, if any
	isRejectedAfterCommit     bool   // the input is committed to a Raft log and rejected when applied
}

// invalidInputCase sends one invalid input that is listed in testdata/hostile.md.
type invalidInputCase struct {
	rpc, inputDescription string
	targetNode            func() raftcore.NodeID
	send                  func() error
}

func (c invalidInputCase) name() string { return c.rpc + ": " + c.inputDescription }

var (
	rejectionTableRowPattern = regexp.MustCompile("^\\| `([A-Za-z]+\\.[A-Za-z]+|\\*)` \\| (.+) \\| (.+) \\| (.+) \\|$")
	backtickedTextPattern    = regexp.MustCompile("`([^`]+)`")
)

// loadExpectedRejections parses testdata/hostile.md. The map key is the RPC name and the input's
// description.
func loadExpectedRejections(t *testing.T) map[string]expectedRejection {
	t.Helper()
	page, err := os.ReadFile("testdata/hostile.md")
	if err != nil {
		t.Fatal(err)
	}

	rows := map[string]expectedRejection{}
	for line := range strings.Lines(string(page)) {
		cells := rejectionTableRowPattern.FindStringSubmatch(strings.TrimSpace(line))
		if cells == nil {
			continue
		}

		answer, counted, _ := strings.Cut(cells[3], "counted as")
		row := expectedRejection{isRejectedAfterCommit: cells[4] != "-"}
		row.code, row.reason = firstTwoBacktickedWords(answer)
		row.counterName, row.counterLabel = firstTwoBacktickedWords(counted)

		rpcs := []string{cells[1]}
		if cells[1] == "*" {
			rpcs = allRPCNames()
		}

		for _, rpc := range rpcs {
			name := rpc + ": " + cells[2]
			if _, twice := rows[name]; twice {
				t.Errorf("testdata/hostile.md has two rows for %s", name)
			}
			rows[name] = row
		}
	}

	return rows
}

func firstTwoBacktickedWords(s string) (first, second string) {
	found := backtickedTextPattern.FindAllStringSubmatch(s, 2)
	if len(found) > 0 {
		first = found[0][1]
	}
	if len(found) > 1 {
		second = found[1][1]
	}
	return first, second
}

// codeAndReason returns the gRPC status code name and the ErrorInfo reason of err.
func codeAndReason(err error) (code, reason string) {
	st := status.Convert(err)
	for _, d := range st.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			reason = info.GetReason()
		}
	}
	return st.Code().String(), reason
}

// caseRunner runs invalid input cases against the cluster of a hostileClient.
type caseRunner struct{ *hostileClient }

// partitionTerm returns the Raft term of the test partition, as the follower reports it.
func (s caseRunner) partitionTerm() uint64 {
	return s.replicaStatus(s.follower, s.partitionRaftGroup).Term
}

// awaitOriginalLeader waits until all replicas agree and s.leader leads the partition, as the test
// cases assume. If another node leads, it transfers the leadership back.
func (s caseRunner) awaitOriginalLeader() (now raftGroupStatuses) {
	testkit.Eventually(s.t, "the same node leads again", func() bool {
		now = s.awaitReplicasInSync()
		if now[s.partitionRaftGroup].Leader == s.leader {
			return true
		}
		_, err := s.client.TransferLeader(s.ctx, "t", 0, uint64(s.leader))
		s.t.Logf("node %d led; leadership goes back: %v", now[s.partitionRaftGroup].Leader, err)
		return false
	})
	return now
}

// runCase sends a test case's invalid input. It returns an error if the node does not react as row
// (the expected rejection from testdata/hostile.md) specifies.
func (s caseRunner) runCase(c invalidInputCase, row expectedRejection) error {
	at := c.targetNode()
	counted := uint64(0)
	term := s.partitionTerm()
	if row.counterName != "" {
		counted = s.counterValue(at, row.counterName, row.counterLabel)
	}

	goesUp := func() bool {
		return row.counterName == "" || s.counterValue(at, row.counterName, row.counterLabel) > counted
	}
	switch {
	case row.code != "":
		err := c.send()
		code, reason := codeAndReason(err)
		if !strings.EqualFold(strings.ReplaceAll(row.code, "_", ""), code) || reason != row.reason {
			return fmt.Errorf("got %s %s (%v), want %s %s", code, reason, err, row.code, row.reason)
		}
		testkit.Eventually(s.t, "the rejection is counted or the term changes", func() bool {
			return goesUp() || s.partitionTerm() != term
		})
	case row.counterName == "":
		return errors.New("the row promises nothing")
	default:
		// The node sends no response to this input, so only a counter shows that the node rejected
		// it. The input can be lost if the test poses as a node and the real node reconnects.
		// Resend the input until the counter increases.
		for !goesUp() && s.partitionTerm() == term {
			s.must(c.send())
			tries := 0
			testkit.Eventually(s.t, "the rejection is counted or 100 polls have passed", func() bool {
				tries++
				return goesUp() || tries > 100
			})
		}
	}

	if !goesUp() {
		return errors.New("it is not counted")
	}
	return nil
}

// runAllCases runs each test case. After each case it checks that a normal append still works. It
// also checks that no Raft entry was applied, unless the case's input is expected to enter a Raft
// log.
func (s caseRunner) runAllCases(
	t *testing.T, cases []invalidInputCase, rows map[string]expectedRejection,
) (refused, unchanged int) {
	for _, c := range cases {
		row, ok := rows[c.name()]
		if !ok {
			counted := s.rejectionCounters(c.targetNode())
			err := c.send()
			code, reason := codeAndReason(err)
			t.Errorf("testdata/hostile.md has no row for %s, which returned %s %s (%v) and was counted as %s",
				c.name(), code, reason, err, s.increasedRejectionCounters(c.targetNode(), counted))
			continue
		}

		delete(rows, c.name())
		testkit.Step(t, c.name(), func(t *testing.T) {
			outer := s.t
			s.t = t
			defer func() { s.t = outer }()

			before, after := s.runCaseRetryingOnElection(c, row)
			refused++
			if !row.isRejectedAfterCommit {
				s.assertNoEntriesApplied(before, after)
				unchanged++
			}
			s.appendRecord()
		})
	}
	return refused, unchanged
}

// runCaseRetryingOnElection runs a test case, and returns the Raft group statuses before and after
// it. If the case fails and the partition's term has changed, the case is run again. A busy disk
// can cause an election, and the case's messages then assume the wrong leader.
func (s caseRunner) runCaseRetryingOnElection(
	c invalidInputCase, row expectedRejection,
) (before, after raftGroupStatuses) {
	for {
		before = s.awaitOriginalLeader()
		err := s.runCase(c, row)
		after = s.awaitReplicasInSync()
		if err == nil {
			return before, after
		}
		if after[s.partitionRaftGroup].Term == before[s.partitionRaftGroup].Term {
			s.t.Fatalf("the request was not handled as testdata/hostile.md documents: %v", err)
		}
		s.t.Logf("again, since another term has begun: %v", err)
	}
}

// rejectionCounters returns a node's *_refused_total counters.
func (l *inProcessCluster) rejectionCounters(id raftcore.NodeID) map[string]uint64 {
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

func (l *inProcessCluster) increasedRejectionCounters(
	id raftcore.NodeID, before map[string]uint64,
) (increased []string) {
	for name, count := range l.rejectionCounters(id) {
		if count > before[name] {
			increased = append(increased, name)
		}
	}
	slices.Sort(increased)
	return increased
}

// grpcServices lists the gRPC services of a node.
var grpcServices = []struct {
	name string
	desc grpc.ServiceDesc
	peer bool
}{
	{"RaftService", raftv1.RaftService_ServiceDesc, true},
	{"LogService", multiraftv1.LogService_ServiceDesc, false},
	{"TransactionService", multiraftv1.TransactionService_ServiceDesc, false},
	{"AdminService", multiraftv1.AdminService_ServiceDesc, false},
	{"TransactionAdminService", multiraftv1.TransactionAdminService_ServiceDesc, false},
	{"ConsumerService", multiraftv1.ConsumerService_ServiceDesc, false},
	{"AccessService", multiraftv1.AccessService_ServiceDesc, false},
	{"MirrorService", multiraftv1.MirrorService_ServiceDesc, false},
	{"QueueService", multiraftv1.QueueService_ServiceDesc, false},
}

func allRPCNames() (names []string) {
	for _, s := range grpcServices {
		for _, m := range s.desc.Methods {
			names = append(names, s.name+"."+m.MethodName)
		}

		for _, m := range s.desc.Streams {
			names = append(names, s.name+"."+m.StreamName)
		}
	}
	return names
}

func TestEveryRPCHasInvalidInputCases(t *testing.T) {
	rows := loadExpectedRejections(t)
	for _, rpc := range allRPCNames() {
		for _, input := range []string{malformedInputName, oversizedInputName, compressionBombInputName} {
			if _, ok := rows[rpc+": "+input]; !ok {
				t.Errorf("testdata/hostile.md has no row for %s: %s", rpc, input)
			}
		}
	}
}

func TestInvalidRequestsRejectedAsDocumented(t *testing.T) {
	testkit.SkipUnlessLong(t, "hundreds of invalid requests, each between two appends")
	testkit.WithFakeClock(t, func(t *testing.T) {
		rows := loadExpectedRejections(t)
		total := len(rows)
		l := startInProcessCluster(t)
		s := newHostileClient(l)
		refused, unchanged := caseRunner{s}.runAllCases(t, s.allCases(), rows)

		// The remaining cases impersonate a node, which must be stopped first. A running node would
		// reconnect, and its new stream would replace the forged one.
		s.stopSecondFollower()
		more, moreUnchanged := caseRunner{s}.runAllCases(t, s.casesImpersonatingStoppedNode(), rows)
		l.Start(s.secondFollower)
		for name := range rows {
			t.Errorf("nothing tests the row %q of testdata/hostile.md", name)
		}

		l.assertAppendedRecordsStored()
		for id := range l.Nodes {
			n := l.counterValue(id, "router_replicas_failed_total", "") +
				l.counterValue(id, "raft_quarantines_total", "")
			if n != 0 {
				t.Errorf("node %d has %d failed replicas after the invalid requests, want 0", id, n)
			}
		}

		t.Logf("%d rows, %d with the documented response, hash chains unchanged after %d",
			total, refused+more, unchanged+moreUnchanged)
	})
}
