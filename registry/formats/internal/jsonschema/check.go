package jsonschema

import (
	"errors"
	"time"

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
