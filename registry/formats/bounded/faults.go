package bounded

// Strictness decides what happens when a schema fails a check that only new schemas must pass.
type Strictness struct {
	IsStored bool
	Faults   []string // the failures that a stored schema has
}

// Report returns the result of a strict check, or records it and returns nil for a stored schema.
func (s *Strictness) Report(err error) error {
	if err == nil || !s.IsStored {
		return err
	}

	if len(s.Faults) < faultsMax {
		s.Faults = append(s.Faults, err.Error())
	}
	return nil
}

// faultsMax bounds the memory of a parsed schema. Later faults are tolerated, but not compared.
const faultsMax = 1000
