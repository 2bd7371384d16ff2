package copies

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// settleTime lets the target's retention run twice after a copy.
const settleTime = 25 * time.Second

// flags holds the kinds of state that a command is told to give up.
type flags map[copyplan.Kind]bool

// finding is a difference that clients can observe.
type finding struct {
	kind copyplan.Kind
	text string
}

// outcome is the result of a trial that has reached the comparisons.
type outcome struct {
	findings []finding
	// exercised holds the kinds that the source had, and that were compared.
	exercised []copyplan.Kind
	refusals  []copyplan.Kind
}

// trial runs one scenario.
type trial struct {
	t *testing.T
	s *scenario

	source *source
	target *cluster

	// want is the source's view, and got is the target's view after the copy.
	want, got *view
	// before and accessBefore describe the target before the copy.
	before       inventory
	accessBefore map[readAttempt]permission
	// laterPartitions holds the source's partitions at the backup run that follows the time of --until.
	laterPartitions map[partitionID]partitionView
	lastBatch       *idempotentBatch

	givenUp   flags
	addsUsers bool
	// switchedOff is given up by the command, but still expected by the comparisons.
	switchedOff copyplan.Kind

	mu sync.Mutex // guards findings, which the command's goroutines add to
	outcome
}

// runTrial copies the scenario's source, and compares the result.
func runTrial(t *testing.T, s *scenario, switchedOff copyplan.Kind) (result outcome) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		tr := &trial{t: t, s: s, givenUp: flags{}, switchedOff: switchedOff}
		tr.source = startSource(startCluster(t, s.source.enforcesACLs), s)

		command := routes[s.route](tr)
		tr.before = tr.target.takeInventory()
		tr.accessBefore = tr.targetObserver().observeAccess()

		for !tr.attempt(command) {
		}

		testkit.AdvanceClock(t, settleTime)
		tr.compareAll()
		result = tr.outcome
	})
	return result
}

func (tr *trial) observeSource() *view {
	o := observer{cluster: tr.source.cluster, topics: tr.s.copiedTopics(), seconds: tr.source.seconds}
	o.localName = func(topic string) string { return topic }
	return o.observe()
}

func (tr *trial) targetObserver() *observer {
	return &observer{
		cluster: tr.target, topics: tr.s.copiedTopics(), localName: tr.s.nameInTarget, seconds: tr.source.seconds,
	}
}

func (tr *trial) report(kind copyplan.Kind, format string, args ...any) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.findings = append(tr.findings, finding{kind, fmt.Sprintf(format, args...)})
}

// attempt runs the command once, and reports whether it has succeeded. After a refusal, it chooses the
// flag for the next attempt.
func (tr *trial) attempt(command func(flags) error) bool {
	passed := maps.Clone(tr.givenUp)
	passed[tr.switchedOff] = true

	err := command(passed)
	if err == nil {
		return true
	}

	obstacle, ok := errors.AsType[*copyplan.Obstacle](err)
	if !ok {
		tr.t.Fatalf("the command failed without an obstacle: %v", err)
	}

	kind := obstacle.Kind
	tr.t.Logf("refused: %v", err)
	switch flag := kind.Row().Flag; {
	case flag == "" || !strings.Contains(err.Error(), flag):
		tr.t.Fatalf("the refusal names no flag for %s", kind)
	case passed[kind] || kind == copyplan.Users && tr.addsUsers:
		tr.t.Fatalf("the command was refused again for %s, in spite of the flag", kind)
	case !tr.mayRefuse(kind):
		tr.t.Fatalf("the command was refused for %s, which the scenario gives no reason for", kind)
	}

	after := tr.target.takeInventory()
	for _, row := range copyplan.Table {
		for _, difference := range differences(tr.before[row.Kind], after[row.Kind]) {
			tr.t.Fatalf("the refused command has changed the target: %s", difference)
		}
	}

	tr.refusals = append(tr.refusals, kind)
	if kind == copyplan.Users && tr.s.addsUsers {
		tr.addsUsers = true
	} else {
		tr.givenUp[kind] = true
	}
	return false
}

// expects reports whether the target must have a kind of state after the copy.
func (tr *trial) expects(kind copyplan.Kind) bool {
	if kind == copyplan.Queues && tr.givenUp[copyplan.Consumers] {
		return false
	}
	return tr.s.treatment(kind) != copyplan.Omitted && !tr.givenUp[kind]
}
