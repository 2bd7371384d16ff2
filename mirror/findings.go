package mirror

import (
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
)

// Finding is a problem or a note in the result of Check, CopyACLs or Back. Its texts can contain
// any characters that the source has sent.
type Finding struct {
	Subject string `json:"subject"`
	Message string `json:"message"`
	Fix     string `json:"fix"`
}

// Findings separates the problems, which block a migration, from the notes.
type Findings struct {
	Problems []Finding `json:"problems"`
	Notes    []Finding `json:"notes"`
}

func newFindings() Findings { return Findings{Problems: []Finding{}, Notes: []Finding{}} }

func (f *Findings) addProblem(subject, message, fix string) {
	f.Problems = append(f.Problems, Finding{subject, message, fix})
}

func (f *Findings) addNote(subject, message, fix string) {
	f.Notes = append(f.Notes, Finding{subject, message, fix})
}

// addError adds a problem with the copier's advice for err, unless it repeats the last problem.
func (f *Findings) addError(subject string, err error) {
	problem := Finding{subject, err.Error(), "fix the cause, and run the command again"}
	if d := clusters.Diagnose(err); d.NeedsOperator {
		problem.Fix = d.Advice.For(strings.TrimPrefix(subject, "topic "))
	}
	if len(f.Problems) == 0 || f.Problems[len(f.Problems)-1] != problem {
		f.Problems = append(f.Problems, problem)
	}
}

// addRisks adds the risks that need an operator as problems, and those without an obstacle as notes.
func (f *Findings) addRisks(risks safety.Risks) {
	for _, r := range risks.Between(safety.Blocker, safety.Failure) {
		f.addProblem(r.What, r.Why, r.Try)
	}
	for _, r := range risks.Between(safety.Note, safety.Note) {
		f.addNote(r.What, r.Why, r.Try)
	}
}

func (f *Findings) merge(other Findings) {
	f.Problems = append(f.Problems, other.Problems...)
	f.Notes = append(f.Notes, other.Notes...)
}

func asNotes(review Findings) (notes safety.Risks) {
	for _, f := range slices.Concat(review.Problems, review.Notes) {
		notes = append(notes, safety.Risk{Severity: safety.Note, What: f.Subject, Why: f.Message, Try: f.Fix})
	}
	return notes
}
