package jsonschema

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

var _ schema.Checkable = (*parsed)(nil)

// RecordNames implements schema.Checkable.
func (p *parsed) RecordNames([]byte) ([]string, error) {
	if p.title == "" {
		return nil, errors.New("the schema has no title, which would be its record name")
	}
	return []string{p.title}, nil
}

// Check implements schema.Checkable.
func (p *parsed) Check(payload []byte, timeMax time.Duration) (err error) {
	v, ok := p.idleValidators.Get().(*validator)
	if !ok {
		if v, err = p.newValidator(); err != nil {
			return err
		}
	}

	v.timeMax = timeMax
	err = v.check(payload)
	p.idleValidators.Put(v)
	return err
}

// checkUsable returns an error if Check would fail because of the schema, and not of the record.
func (p *parsed) checkUsable() error {
	v, err := p.newValidator()
	if err != nil {
		return err
	}

	slices.Sort(v.patterns)
	for _, pattern := range slices.Compact(v.patterns) {
		if _, err := compilePattern(pattern); err != nil {
			return fmt.Errorf("cannot validate records with the pattern %.100q: %s",
				pattern, bounded.Printable(err.Error()))
		}
	}
	return nil
}

// Faults implements schema.Faulty. Parse omits the costly checkUsable for a stored schema.
func (p *parsed) Faults() []string {
	if err := p.checkUsable(); err != nil {
		return append(slices.Clip(p.Tolerated), err.Error())
	}
	return p.Tolerated
}
