package mirror

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// reportDelayMax is the time within which `mrctl cluster health` must name a failure.
const reportDelayMax = 90 * time.Second

// TestHealthNamesFailures causes each failure in a topic of its own, and checks that the health
// report names the topic and the cause in time.
func TestHealthNamesFailures(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t), smallMemoryFlag)
	topics := createHealthTopics(t, f.source)
	f.startCopier(t, "--topic", "intact|replaced|shortened|old-format|recreated|deleted",
		"--topic", "lagging|oversized|promoted|conflicting")
	killSecondCopier := f.startCopier(t, "--topic", "expired|unattended")
	for _, topic := range topics {
		f.waitForCopy(t, topic)
	}
	f.promote(t, "promoted", "--quiet", "1s")
	testkit.Must(t, f.cluster.WaitHealthy(testkit.Context(t)))

	h := &healthWatcher{fixture: f}
	h.changeSourceLogs(t)
	h.changeSourceTopics(t)

	h.expect("topic unattended is not being copied", "no copier has sent a report")
	killSecondCopier()

	h.expect("topic expired has missed records", "offsets 4 to 5")
	f.source.produce(t, "expired", keyed("missed", "missed", "kept")...)
	f.source.deleteRecords(t, "expired", 6)
	f.startCopier(t, "--topic", "expired")

	if report := h.wait(t); strings.Contains(report, "intact") {
		t.Errorf("the report names the intact topic:\n%s", report)
	}
	checkCopiesAfterFailures(t, f)

	f.broker.jvm.Kill(t)
	f.broker.servers.ClusterID = "YW5vdGhlci1jbHVzdGVyIQ"
	f.broker.startEmpty(t)
	h.expect("topic intact is not being copied", "another cluster ID")
	h.wait(t)
}

// createHealthTopics returns topics that have two batches of two records.
func createHealthTopics(t *testing.T, source *kafkaClient) []string {
	settings := map[string]harness.Settings{
		"lagging":   {"cleanup.policy": "compact", "delete.retention.ms": "20000"},
		"oversized": {"max.message.bytes": "20000000"},
	}
	topics := []string{
		"intact", "replaced", "shortened", "recreated", "deleted", "lagging", "oversized", "promoted", "expired",
		"unattended",
	}

	for _, topic := range topics {
		source.CreateTopic(t, topic, 1, settings[topic])
		source.produce(t, topic, keyed("a", "b")...)
		source.produce(t, topic, keyed("c", "d")...)
	}
	source.CreateTopic(t, "old-format", 1, nil)
	return topics
}

// checkCopiesAfterFailures checks that stopped topics keep their records, and that others continue.
func checkCopiesAfterFailures(t *testing.T, f *fixture) {
	for _, topic := range []string{"replaced", "shortened", "recreated", "deleted", "oversized", "promoted"} {
		checkEqual(t, "values of "+topic, valuesOf(f.target.read(t, topic)), []string{"a", "b", "c", "d"})
	}

	for _, topic := range []string{"intact", "expired", "old-format"} {
		f.source.produce(t, topic, keyed("after the failures")...)
		f.waitForCopy(t, topic)
		f.checkIdentical(t, topic)
	}
}

// healthWatcher causes failures, and measures the time until they are reported.
type healthWatcher struct {
	*fixture
	pending []expectedProblem
}

type expectedProblem struct {
	pattern *regexp.Regexp
	since   time.Time
}

func (h *healthWatcher) expect(what, why string) {
	pattern := regexp.MustCompile(what + `.*\nWhy:.*` + why + `.*`)
	h.pending = append(h.pending, expectedProblem{pattern, time.Now()})
}

// changeSourceLogs edits the broker's files while it is down. The copier keeps running.
func (h *healthWatcher) changeSourceLogs(t *testing.T) {
	h.broker.jvm.Kill(t)
	truncateAfterFirstBatch(t, h.broker.firstSegment("replaced"))
	truncateAfterFirstBatch(t, h.broker.firstSegment("shortened"))
	writeOldFormat(t, h.broker.firstSegment("old-format"))
	h.broker.start(t)

	h.expect("topic shortened is not being copied", "log is shorter than the copy")
	h.expect("topic replaced has diverged", "offset 2")
	h.source.produce(t, "replaced", keyed("x", "y", "z")...)
}

func (h *healthWatcher) changeSourceTopics(t *testing.T) {
	h.expect("topic deleted is not being copied", "source topic was deleted, or")
	h.source.deleteTopic(t, "deleted")

	h.expect("topic recreated is not being copied", "deleted and created again")
	h.source.deleteTopic(t, "recreated")
	h.source.CreateTopic(t, "recreated", 1, nil)
	h.source.produce(t, "recreated", keyed("a", "b", "c", "d", "e")...)

	h.expect("source topic conflicting is not mirrored", "already has a topic of that name")
	h.target.CreateTopic(t, "conflicting", 1, nil)
	h.source.CreateTopic(t, "conflicting", 1, nil)

	h.expect("topic lagging may keep keys", "delete.retention.ms")
	h.source.beginTransaction(t, "lagging", keyed("never committed")...)

	h.expect("topic oversized is not being copied", `.*\nTry:.*--memory`)
	h.source.produce(t, "oversized", kgo.SliceRecord(make([]byte, 10<<20)))
	h.source.produce(t, "oversized", keyed("after the oversized record")...)

	h.expect("topic promoted was written at the source", "after the cut")
	h.source.produce(t, "promoted", keyed("late")...)
}

// wait returns the last health report, once each expected problem has appeared or is overdue.
func (h *healthWatcher) wait(t *testing.T) (report string) {
	polls := time.Tick(pollInterval)
	for len(h.pending) > 0 {
		<-polls
		var err error
		report, err = h.tryMrctl(t, "cluster", "health")

		h.pending = slices.DeleteFunc(h.pending, func(p expectedProblem) bool {
			delay := time.Since(p.since)
			switch {
			case delay > reportDelayMax:
				t.Errorf("no problem matched %q within %v:\n%s", p.pattern, reportDelayMax, report)
			case err != nil && p.pattern.MatchString(report):
				t.Logf("after %v: %s", delay.Round(time.Second), p.pattern.FindString(report))
			default:
				return false
			}
			return true
		})
	}
	return report
}
