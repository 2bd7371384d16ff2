package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// checkTopicsInOtherPoints returns an error if a requested topic is missing from the state to restore, but
// another restore point of the whole backup has it. The error gives the time of the last such point.
func (r *restoreRun) checkTopicsInOtherPoints(ctx context.Context, whole *Manifest) error {
	for _, name := range r.options.Topics {
		_, isSelected := r.manifest.topicByName(name)
		_, isStored := whole.topicByName(name)
		if isSelected || !isStored {
			continue
		}

		for i, p := range slices.Backward(whole.Points) {
			if whole.firstPointAfter(p.Ended) != i+1 {
				continue // this time selects a later point that ended in the same second
			}

			point, err := whole.readPoint(ctx, r.backupLocation, i)
			if errors.Is(err, ErrDamaged) {
				r.options.Note(fmt.Sprintf("cannot search the restore point of %s for topic %s: %v",
					p.Ended.Format(time.RFC3339Nano), name, err))
				continue
			}
			if err != nil {
				return err
			}

			if slices.ContainsFunc(point.Topics, func(t Topic) bool { return t.Name == name }) {
				return fmt.Errorf("topic %s is not in the selected restore point; to restore it from the last "+
					"point that has it, pass --until %s", name, p.Ended.UTC().Format(time.RFC3339Nano))
			}
		}
	}
	return nil
}
