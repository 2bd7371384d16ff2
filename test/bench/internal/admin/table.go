package admin

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	sizeFactor = 10 // the large size divided by the small size

	// These values of -cases select several suites' cases.
	allCases, goalCases = "all", "goals"

	rpcPrefix = "rpc."
)

// suites ends with the largest fixture, because Kafka need not delete the last one.
var suites = []suite{
	aclSuite, groupSuite, topicSuite, wideSuite, partitionSuite, memberSuite, entitySuite, jobSuite,
	batchSuite, enforcedSuite, placementSuite, mirrorSuite, idleSuite,
}

// suite is a fixture and the cases that share it. It gets new multiraftd clusters.
type suite struct {
	name      string
	unit      string // what the size counts
	smallSize int
	sizeMax   int // if set, limits the large size whatever the scale

	// grow brings the fixture from the size previous, which is 0 at first, to f.size.
	grow func(ctx context.Context, f *fixture, previous int) error

	enforcesACLs bool // the cluster is one node, on which the clients log in as a super user
	needsSource  bool // fixture.source is set
	cases        []benchCase
}

// benchCase is one row of the results.
type benchCase struct {
	// name starts with the Kafka request, or with a prefix such as "rpc.", "mrctl." or "http." and the
	// operation. A variant can follow after a slash.
	name      string
	alsoSends []string // further requests in the timed step
	plan      func(*fixture) operation
	peer      peer
	goal      goal

	isFloor    bool // the case runs only as the peer of other cases
	isFlat     bool // the work is the same at both sizes
	timesWrite bool // the result is the steady producer's slowest write, not the operation's time
}

// peer names the case that another case is compared with. The zero value is the same case on Kafka.
type peer struct {
	caseName string
	isFloor  bool // the case runs on multiraftd
}

func onKafka(caseName string) peer { return peer{caseName: caseName} }
func floor(caseName string) peer   { return peer{caseName: caseName, isFloor: true} }

// goal limits a case's result at the large size. At most one field is set.
type goal struct{ millisMax, peerRatioMax, baselineRatioMax float64 }

// seriesKey identifies the samples of one case on one system.
type seriesKey struct{ caseName, system string }

func (c benchCase) peerKey() seriesKey {
	switch {
	case c.peer.isFloor:
		return seriesKey{c.peer.caseName, harness.Multiraftd}
	case c.peer.caseName != "":
		return seriesKey{c.peer.caseName, harness.Kafka}
	}
	return seriesKey{c.name, harness.Kafka}
}

// requests returns the Kafka requests and RPCs that the case claims to time. A sample fails if its
// timed step does not send them all.
func (c benchCase) requests() []string {
	name, _, _ := strings.Cut(c.name, "/")
	if strings.Contains(name, ".") && !strings.HasPrefix(name, rpcPrefix) {
		return c.alsoSends
	}
	return append([]string{name}, c.alsoSends...)
}

// sizes returns the small and the large size.
func (s suite) sizes(scale float64) [2]int {
	size := max(2, int(math.Round(float64(s.smallSize)*scale)))
	if s.sizeMax > 0 {
		size = min(size, s.sizeMax/sizeFactor)
	}
	return [2]int{size, size * sizeFactor}
}

// selectCases returns the cases that any of the selectors names.
func (s suite) selectCases(selectors []string) (selected []benchCase) {
	for _, c := range s.cases {
		matches := func(selector string) bool {
			return selector == allCases || selector == s.name || selector == goalCases && c.goal != goal{} ||
				selector == c.name || strings.HasPrefix(c.name, selector+"/")
		}
		if !c.isFloor && slices.ContainsFunc(selectors, matches) {
			selected = append(selected, c)
		}
	}
	return selected
}

// casesOn returns the cases that a system must run for the selected cases, peers included.
func (s suite) casesOn(system string, selected []benchCase) (cases []benchCase) {
	for _, c := range slices.Concat(s.cases, commonFloors) {
		needs := func(row benchCase) bool {
			return row.peerKey() == seriesKey{c.name, system} || system != harness.Kafka && row.name == c.name
		}
		if slices.ContainsFunc(selected, needs) {
			cases = append(cases, c)
		}
	}
	return cases
}

func checkSelectors(selectors []string) error {
	for _, selector := range selectors {
		if !slices.ContainsFunc(suites, func(s suite) bool { return s.selectCases([]string{selector}) != nil }) {
			return fmt.Errorf("-cases: %q is neither a suite nor a case; -list prints their names", selector)
		}
	}
	return nil
}
