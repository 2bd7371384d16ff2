package datadir

import (
	"errors"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
)

func TestOnlyLostTailCanBeAccepted(t *testing.T) {
	for cause, want := range map[error]bool{store.ErrDamaged: false, disk.ErrLostTail: true} {
		message := OpenError(errors.Join(store.ErrDamaged, cause), "data", 1).Error()
		if got := strings.Contains(message, "multiraftd recover"); got != want {
			t.Errorf("%q offers to give up writes: %t, want %t", message, got, want)
		}
	}
}
