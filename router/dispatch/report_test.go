package dispatch

import (
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// reporterFixture runs a second statusReporter over the replicas of a Core, to capture its reports.
type reporterFixture struct {
	*coreFixture
	reporter *statusReporter
}

// newReporterFixture returns a reporter that has finished repeating its first reports. It leads
// Raft groups 7, 8 and 9, and the metadata Raft group.
func newReporterFixture(t *testing.T, leadersPerReport int) reporterFixture {
	r := newCoreFixture(t, 7, 8, 9)
	cfg := r.core.cfg
	cfg.Replica.Node = 2 // makes the metadata leader a peer
	cfg.Limits.LedPerReportMax = leadersPerReport

	router := newRouter(cfg)
	router.groupIDs = r.core.Table().groupIDs
	for _, g := range router.groupIDs {
		h, _ := r.core.Table().Replica(g)
		router.replicasByGroup[g] = &ReplicaHandle{Group: g, Status: h.Status}
	}

	f := reporterFixture{r, &router.statusReporter}
	f.countLeaderReports(10*reportsPerElectionTimeout, false)
	return f
}

// countLeaderReports sends the given number of reports, and counts those that list each Raft group.
func (f reporterFixture) countLeaderReports(reports int, messagesMayBeLost bool) map[raftcore.GroupID]int {
	f.sentReports = nil
	for range reports {
		f.reporter.liveness.currentTick += f.reporter.reportIntervalTicks()
		f.reporter.sendReport(nil, messagesMayBeLost)
	}

	if len(f.sentReports) != reports {
		f.t.Fatalf("sendReport() sent %d reports, want %d", len(f.sentReports), reports)
	}

	listed := map[raftcore.GroupID]int{}
	for _, rep := range f.sentReports {
		for _, g := range rep.GetLed() {
			listed[raftcore.GroupID(g.GetGroupId())]++
		}
	}
	return listed
}

// The Controller ignores a leader's report after 3 * (1 + leaders/leadersPerReport) election
// timeouts. An unchanged leader must be reported at least twice in that time, but not much more.
func TestReportRefreshesUnchangedLeaders(t *testing.T) {
	for _, leadersPerReport := range []int{1, 3, 1000} {
		f := newReporterFixture(t, leadersPerReport)
		expiry := 3 * (1 + 4/leadersPerReport) * reportsPerElectionTimeout
		for range 3 {
			if got := f.countLeaderReports(expiry, false)[7]; got < 2 || got > 3 {
				t.Errorf("%d reports of up to %d leaders list an unchanged leader %d times, want 2 or 3",
					expiry, leadersPerReport, got)
			}
		}
	}
}

func TestReportListsChangedLeaderImmediately(t *testing.T) {
	f := newReporterFixture(t, 1000)
	for range reportsPerElectionTimeout {
		f.proposeCommand(&metav1.Command{})
		if got := f.countLeaderReports(1, false); got[raftcore.MetadataGroup] != 1 {
			t.Fatalf("report after a new entry in the metadata Raft group lists %v, want that group", got)
		}
	}
}

// Reads change no status. They are reported with the refreshes, and cause no further reports.
func TestReportCarriesClientBytes(t *testing.T) {
	f := newReporterFixture(t, 1000)
	var reported []uint64
	for range 2 * reportsPerElectionTimeout {
		f.reporter.replicasByGroup[7].ClientBytes.Add(100)
		f.countLeaderReports(1, false)
		for _, g := range f.sentReports[0].GetLed() {
			if g.GetGroupId() == 7 && f.sentReports[0].GetCountsClientBytes() {
				reported = append(reported, g.GetClientBytes())
			}
		}
	}

	if len(reported) != 2 || reported[1]-reported[0] != 100*reportsPerElectionTimeout {
		t.Errorf("client bytes reported in two election timeouts = %v, want two values that differ by 500", reported)
	}
}

func TestReportRepeatsLeadersAfterLoss(t *testing.T) {
	f := newReporterFixture(t, 1000)
	if got := f.countLeaderReports(1, true)[7] + f.countLeaderReports(2, false)[7]; got != 3 {
		t.Errorf("3 reports after a loss list an unchanged leader %d times, want 3", got)
	}
}

func TestReportRepeatsLeadersForNewController(t *testing.T) {
	f := newReporterFixture(t, 1000)
	f.reporter.controllerTerm--
	if got := f.countLeaderReports(3, false)[7]; got != 3 {
		t.Errorf("3 reports in a new metadata term list an unchanged leader %d times, want 3", got)
	}
}

// An upgrade is finalized automatically after the nodes have run the new build for some time. That
// time must not include the two days for which this test's node was stopped.
func TestAutoFinalizeDelayExcludesDowntime(t *testing.T) {
	clock := &coreFixture{wallMillis: 48 * 3600 * 1000, monotonicMillis: 7000}
	r := newRouter(Config{KnownSince: 1, Replica: actors.ReplicaConfig{Clock: clock}, monotonicClock: clock})
	r.statusReporter.nodeStartedAtMillis = 2000
	if got := r.statusReporter.buildNodeReport().GetKnownSeconds(); got != 5 {
		t.Errorf("node report KnownSeconds after 2 days down and 5 s up = %d, want 5", got)
	}
}
