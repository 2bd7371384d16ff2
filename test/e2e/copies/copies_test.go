package copies

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// findingsShownMax limits the findings of one kind that a failed seed prints.
const findingsShownMax = 4

// seedCount returns the number of seeds to run: COPIES_TEST_SEEDS, or three for each route.
func seedCount(t *testing.T) uint64 {
	text := cmp.Or(os.Getenv("COPIES_TEST_SEEDS"), fmt.Sprint(3*int(copyplan.RouteCount)))
	count, err := strconv.ParseUint(text, 10, 64)
	testkit.Must(t, err)
	return count
}

// coverage counts what the seeds have compared on each route.
type coverage struct {
	mu        sync.Mutex
	seeds     map[uint64]bool
	exercised [copyplan.RouteCount]map[copyplan.Kind]int
	refusals  map[copyplan.Kind]int
}

func newCoverage() *coverage {
	c := &coverage{seeds: map[uint64]bool{}, refusals: map[copyplan.Kind]int{}}
	for route := range c.exercised {
		c.exercised[route] = map[copyplan.Kind]int{}
	}
	return c
}

func (c *coverage) add(seed uint64, route copyplan.Route, result outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.seeds[seed] = true
	for _, kind := range result.exercised {
		c.exercised[route][kind]++
	}
	for _, kind := range result.refusals {
		c.refusals[kind]++
	}
}

// check fails for a cell of the table that promises a copy which no seed has compared. It skips a route
// whose complete seed has not run.
func (c *coverage) check(t *testing.T) {
	for _, row := range copyplan.Table {
		var counts []string
		for route := range copyplan.RouteCount {
			count := c.exercised[route][row.Kind]
			if count == 0 && row.Routes[route] != copyplan.Omitted && c.seeds[completeSeed(route)] {
				t.Errorf("no seed has compared %s on the route %s", row.Kind, routeNames[route])
			}
			if count > 0 {
				counts = append(counts, fmt.Sprint(routeNames[route], " ", count))
			}
		}

		if len(counts) > 0 {
			t.Logf("%s: %d refusals; compared: %s", row.Kind, c.refusals[row.Kind], strings.Join(counts, ", "))
		}
	}
}

func TestCopyIsCompleteOrRefused(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()

	covered := newCoverage()
	t.Cleanup(func() { covered.check(t) })

	for i := range seedCount(t) {
		seed := testkit.Seed() + i
		s := newScenario(seed)

		t.Run(fmt.Sprintf("%s-%d", routeNames[s.route], seed), func(t *testing.T) {
			t.Parallel()
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("scenario: %+v\nrepeat with: make test-copies SEED=%d", *s, seed)
				}
			})

			result := runTrial(t, s, "")
			covered.add(seed, s.route, result)

			shown := map[copyplan.Kind]int{}
			for _, f := range result.findings {
				shown[f.kind]++
				if shown[f.kind] <= findingsShownMax {
					t.Errorf("difference in %s: %s", f.kind, f.text)
				}
			}
		})
	}
}

func TestEveryCopiedKindHasComparison(t *testing.T) {
	for _, row := range copyplan.Table {
		isCopied := slices.ContainsFunc(row.Routes[:], func(x copyplan.Treatment) bool { return x != copyplan.Omitted })
		if isCopied && comparisons[row.Kind] == nil {
			t.Errorf("a route copies %s, but comparisons has no function for it", row.Kind)
		}
	}
}
