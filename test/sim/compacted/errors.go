package compacted

import "fmt"

// Violation is the error for a broken invariant. Any other error comes from reading a store.
type Violation struct{ Invariant, Details string }

func (v *Violation) Error() string { return v.Invariant + ": " + v.Details }

func violationf(invariant, format string, args ...any) error {
	return &Violation{invariant, fmt.Sprintf(format, args...)}
}
