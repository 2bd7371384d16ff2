package admin

import (
	"errors"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/reason"
)

// TestRestoreStateStandsAlone checks that restore_state cannot carry a change that needs another permission.
func TestRestoreStateStandsAlone(t *testing.T) {
	for _, req := range []*multiraftv1.AlterTopicRequest{
		{RestoreState: multiraftv1.RestoreState_RESTORE_STATE_FINISHED, RetentionMs: new(int64(1))},
		{RestoreState: 7},
	} {
		_, err := (&TopicAdmin{}).buildAlterCommand(1, req)
		if e, ok := errors.AsType[*reason.Error](err); !ok || e.Reason != reason.InvalidArgument {
			t.Errorf("buildAlterCommand(%v) = %v, want INVALID_ARGUMENT", req, err)
		}
	}
}
