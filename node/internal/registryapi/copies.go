package registryapi

import (
	"context"

	"github.com/multiraftd/multiraftd/registry"
)

// Current returns the registry with every acknowledged change, or nil if its topic does not exist. It
// returns the same pointer until the registry changes. The caller needs no permission.
func (s *Service) Current(ctx context.Context) (*registry.State, error) {
	if s.topic.local() == nil {
		return nil, nil
	}

	ctx, cancel := s.beginRequest(ctx, readTimeout)
	defer cancel()

	return read(ctx, s.reader, func(state snapshot) (*registry.State, error) {
		if state.topic == nil {
			return nil, nil
		}
		return state.State, nil
	})
}

// CopySubjects gives a topic's new name the subjects of its old name. The caller must have authorized the
// change of name.
func (s *Service) CopySubjects(ctx context.Context, oldName, newName string) error {
	if s.topic.local() == nil {
		return nil
	}

	ctx, cancel := s.beginRequest(ctx, readTimeout)
	defer cancel()

	selection := registry.Selection{Topics: map[string]string{oldName: newName}}
	for {
		op := &write{decide: func(state snapshot, _ registry.Writer) (any, registry.Change, error) {
			change, err := state.Merge(state.State, selection)
			return nil, change, err
		}}

		err := s.writer.run(ctx, op)
		if err != nil || op.outcome == "" {
			return err
		}
	}
}
