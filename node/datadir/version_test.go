package datadir

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestDataDirVersionIsNeverLowered(t *testing.T) {
	dir := t.TempDir()
	for _, step := range [][2]raftcore.Version{
		{raftcore.Version11, raftcore.Version11},
		{raftcore.Version12, raftcore.Version12},
		{raftcore.Version11, raftcore.Version12},
	} {
		testkit.Must(t, RaiseVersion(dir, step[0]))
		if has, err := readVersionFile(dir); err != nil || has != step[1] {
			t.Errorf("readVersionFile() after RaiseVersion(%d) = %d, %v, want %d", step[0], has, err, step[1])
		}
	}
}
