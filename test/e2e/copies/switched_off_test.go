package copies

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// canSwitchOff reports whether the route's command has a flag that omits a kind of state. For the other
// cells of the table, test/sim/planted/copies has mutations.
func canSwitchOff(route copyplan.Route, kind copyplan.Kind) bool {
	switch {
	case kind.Row().Flag == "" || kind.Row().Routes[route] == copyplan.Omitted || route == copyplan.Undelete:
		return false
	case route == copyplan.Mirror:
		return slices.Contains(mirrorFlags, kind)
	}
	return kind != copyplan.Records // --skip-damaged omits no intact record
}

// Each case passes a flag to the command, but not to the comparisons. Without TEST_LONG=1, only the full
// restore and the mirror run.
func TestComparisonsFindOmittedState(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()

	for route := range copyplan.RouteCount {
		isSelected := testkit.QuickOrLong(route == copyplan.FullRestore || route == copyplan.Mirror, true)
		for _, row := range copyplan.Table {
			if !isSelected || !canSwitchOff(route, row.Kind) {
				continue
			}

			t.Run(fmt.Sprint(routeNames[route], strings.TrimPrefix(row.Flag, "-")), func(t *testing.T) {
				t.Parallel()

				s := newScenario(completeSeed(route))
				if row.Kind == copyplan.Protection {
					s.target.enforcesACLs = false
				}

				result := runTrial(t, s, row.Kind)
				if !slices.ContainsFunc(result.findings, func(f finding) bool { return f.kind == row.Kind }) {
					t.Errorf("the findings with %s = %v, want a difference in %s", row.Flag, result.findings, row.Kind)
				}
			})
		}
	}
}
