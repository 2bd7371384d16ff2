package examples

import (
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
	"github.com/multiraftd/multiraftd/test/testkit/manual"
)

// erasureChecks prints the values that consumers still get, and then the files that hold the erased
// address. It stops the nodes first, so that no file disappears during the search.
const erasureChecks = `
{
  mrctl consume customers --filter '.value != null'
  mrctl consume orders
  mrctl consume orders --group billing
} 2> consume.log
kill $dev; wait $dev
grep -rqF bob@example.com backup-2
grep -rlF ada@example.com data backup-* || [ $? = 1 ]
`

// TestErasureStepsRemoveOneCustomer runs the commands of docs/erasure.md. The customer's address must
// be in the files of the nodes and the backup before the steps, and in no file after them.
func TestErasureStepsRemoveOneCustomer(t *testing.T) {
	w := newWorkspace(t)
	base, err := localcluster.FreePorts(portCount)
	testkit.Must(t, err)

	page := manual.Page(readFile(t, "docs/erasure.md"))
	steps := func(heading string, count int) string {
		return strings.Join(page.Blocks(t, heading, "sh", count), "")
	}

	script := strings.Join([]string{
		fmt.Sprintf(`set -e; export PATH=%q:"$PATH" TMPDIR=$PWD`, w.binDir),
		fmt.Sprintf("export MULTIRAFT_ADDR=127.0.0.1:%d,127.0.0.1:%d,127.0.0.1:%d", base+1, base+2, base+3),
		fmt.Sprintf("multiraftd dev --base-port %d --data-dir data 2> dev.log & dev=$!", base),
		"until mrctl cluster health; do sleep 1; done",

		steps("Example data", 1),
		"grep -rqF ada@example.com data; grep -rqF ada@example.com backup-1",

		steps("Finding the records", 1),
		steps("Compacted topics", 2),
		steps("Other topics", 3),
		steps("Files on the nodes", 1),
		steps("Backups", 1),

		"echo " + stepEnd,
		erasureChecks,
	}, "\n")
	printed, remaining, _ := strings.Cut(runScript(t, w.dir, script), stepEnd+"\n")

	if want := page.Blocks(t, "Files on the nodes", "text", 1)[0]; !strings.Contains(printed, want) {
		t.Errorf("the steps printed\n%s\nwant them to print\n%s", printed, want)
	}
	if want := "bob@example.com\ncoffee for bob@example.com\n"; remaining != want {
		t.Errorf("the remaining values, and the files with the erased address, are\n%s\nwant\n%s", remaining, want)
	}
}
