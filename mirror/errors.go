package mirror

import (
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/mirror/clusters"
)

// obstaclesShownMax limits the obstacles in the text of an UnsafeError.
const obstaclesShownMax = 20

// UnsafeError means that no topic was promoted, because of the listed obstacles.
type UnsafeError struct{ Obstacles safety.Risks }

func (e *UnsafeError) Error() string {
	all := slices.Clone(e.Obstacles)
	slices.SortStableFunc(all, func(a, b safety.Risk) int { return int(b.Severity - a.Severity) })

	var text strings.Builder
	text.WriteString("no topic was promoted:")
	for _, r := range all[:min(len(all), obstaclesShownMax)] {
		fmt.Fprintf(&text, "\n  %s", usertext.Printable(r.What+": "+r.Why))
		if r.Try != "" {
			fmt.Fprintf(&text, "\n    fix: %s", usertext.Printable(r.Try))
		}
	}

	if more := len(all) - obstaclesShownMax; more > 0 {
		fmt.Fprintf(&text, "\n  and %d more, which --dry-run lists", more)
	}
	return text.String()
}

// Unwrap returns the errors that need an operator. The others may be about a request with an unknown
// outcome, which the promotion itself does not have.
func (e *UnsafeError) Unwrap() (errs []error) {
	for _, r := range e.Obstacles {
		if r.Err != nil && r.Severity >= safety.Blocker {
			errs = append(errs, r.Err)
		}
	}
	return errs
}

// withAdvice adds the remedy for an error of Resync, unless that remedy is a resync.
func withAdvice(err error, topic string) error {
	advice := clusters.Diagnose(err).Advice
	if advice == safety.FixCause || strings.Contains(string(advice), "mirror resync") {
		return err
	}

	text, _, _ := strings.Cut(advice.For(topic), ", or leave ") // Resync has only one topic
	return fmt.Errorf("%w; %s", err, text)
}
