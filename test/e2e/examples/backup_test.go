package examples

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
	"github.com/multiraftd/multiraftd/test/testkit/manual"
)

// TestBackupStepsRestoreOneTopic runs the commands of docs/backup.md against a development cluster.
// The consumer group must then resume at its offset, and not receive the record that was undone.
func TestBackupStepsRestoreOneTopic(t *testing.T) {
	w := newWorkspace(t)
	base, err := localcluster.FreePorts(portCount)
	testkit.Must(t, err)

	page := manual.Page(readFile(t, "docs/backup.md"))
	restore := page.Blocks(t, "Restoring one topic", "sh", 4)
	script := strings.Join([]string{
		fmt.Sprintf("set -e; export PATH=%q:$PATH TMPDIR=$PWD", w.binDir),
		movePorts(t, "export MULTIRAFT_ADDR=127.0.0.1:7071,127.0.0.1:7072,127.0.0.1:7073", base),
		fmt.Sprintf("multiraftd dev --base-port %d 2> dev.log &", base),
		"dev=$!; until mrctl cluster health; do sleep 1; done",
		strings.Join(page.Blocks(t, "Walk-through", "sh", 2), ""),
		strings.Join(restore[:3], ""),
		strings.TrimSpace(restore[3]) + " > resumed",
		"kill $dev; wait $dev || true",
	}, "\n")

	out := runScript(t, w.dir, script)
	if !strings.Contains(out, "SAME") || strings.Contains(out, "mistake") {
		t.Errorf("the commands printed the following, want SAME and not the wrong record:\n%s", out)
	}

	resumed, err := os.ReadFile(filepath.Join(w.dir, "resumed"))
	testkit.Must(t, err)
	records := strings.Fields(string(resumed))
	distinct := slices.Compact(slices.Sorted(slices.Values(records)))
	if len(records) != 16 || len(distinct) != 16 || slices.Contains(records, "mistake") {
		t.Errorf("after the restore, the group received %q, want the 16 records that it had not read", records)
	}
}
