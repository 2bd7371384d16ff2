package output

import (
	"fmt"
	"io"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// HealthReason is a health finding: the problem, its cause and a suggested fix.
type HealthReason struct {
	What string `json:"what"`
	Why  string `json:"why"`
	Try  string `json:"try"`
}

// ConvertHealthReasons converts health findings for printing. The result is never nil, so JSON
// shows [].
func HealthReasons(all []*multiraftv1.HealthReason) []HealthReason {
	reasons := []HealthReason{}
	for _, r := range all {
		reasons = append(reasons, HealthReason{r.GetWhat(), r.GetWhy(), r.GetTry()})
	}
	return reasons
}

// WriteHealthReasons writes health findings as text.
func WriteReasons(w io.Writer, reasons []HealthReason) {
	for _, r := range reasons {
		fmt.Fprintf(w, "\nWhat:\t%s\nWhy:\t%s\nTry:\t%s\n", r.What, r.Why, r.Try)
	}
}
