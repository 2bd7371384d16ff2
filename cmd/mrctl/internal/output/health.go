package output

import (
	"fmt"
	"io"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// HealthReason is a health finding: the problem, its cause and a suggested fix.
type HealthReason struct {
	Problem      string `json:"what"`
	Cause        string `json:"why"`
	SuggestedFix string `json:"try"`
}

// ConvertHealthReasons converts health findings for printing. The result is never nil, so JSON
// shows [].
func ConvertHealthReasons(all []*multiraftv1.HealthReason) []HealthReason {
	reasons := []HealthReason{}
	for _, r := range all {
		reasons = append(reasons, HealthReason{r.GetWhat(), r.GetWhy(), r.GetTry()})
	}
	return reasons
}

// WriteHealthReasons writes health findings as text.
func WriteHealthReasons(w io.Writer, reasons []HealthReason) {
	for _, r := range reasons {
		fmt.Fprintf(w, "\nWhat:\t%s\nWhy:\t%s\nTry:\t%s\n", r.Problem, r.Cause, r.SuggestedFix)
	}
}
