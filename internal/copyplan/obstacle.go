package copyplan

import (
	"errors"
	"fmt"
)

// ErrRefused matches every Obstacle.
var ErrRefused = errors.New("the copy would be incomplete")

// Selection is the Kind of an obstacle that keeps a command from finding all that it is to copy. It has no
// row in Table and no flag, because the operator can select less instead.
const Selection Kind = "selection"

// Obstacle is a reason why one kind of state cannot be copied.
type Obstacle struct {
	Kind    Kind
	Problem string
	// Remedy says how to remove the obstacle, as an imperative. It may be empty.
	Remedy string
	// Cause is the cluster's error, if it rejected a request.
	Cause error
}

func (o *Obstacle) Error() string {
	if o.Kind == Selection {
		return fmt.Sprintf("%s; %s", o.Problem, o.Remedy)
	}

	giveUp := fmt.Sprintf("pass %s to give up %s", o.Kind.Row().Flag, o.Kind)
	if o.Remedy == "" {
		return fmt.Sprintf("%s; %s", o.Problem, giveUp)
	}
	return fmt.Sprintf("%s; %s, or %s", o.Problem, o.Remedy, giveUp)
}

func (o *Obstacle) Is(target error) bool { return target == ErrRefused }

func (o *Obstacle) Unwrap() error { return o.Cause }
