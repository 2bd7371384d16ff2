package examples

import (
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// TestReplayStepsPrintTheirOutput runs the commands of docs/replay.md in one shell, against a
// development cluster. Commands for which the page shows no output must print nothing.
func TestReplayStepsPrintTheirOutput(t *testing.T) {
	w := newWorkspace(t)
	base, err := localcluster.FreePorts(portCount)
	testkit.Must(t, err)

	page := readFile(t, "docs/replay.md")
	steps := stepPattern.FindAllStringSubmatch(page, -1)
	if got, want := len(steps), strings.Count(page, "```sh"); got != want || got == 0 {
		t.Fatalf("found %d steps, want the page's %d blocks of commands", got, want)
	}

	script := []string{
		fmt.Sprintf(`set -e; export PATH=%q:"$PATH" TMPDIR=$PWD`, w.binDir),
		fmt.Sprintf("export MULTIRAFT_ADDR=127.0.0.1:%d,127.0.0.1:%d,127.0.0.1:%d", base+1, base+2, base+3),
		fmt.Sprintf("multiraftd dev --base-port %d > dev.log 2>&1 & dev=$!", base),
		"until mrctl cluster health > health.log 2>&1; do sleep 1; done",
	}
	for _, step := range steps {
		script = append(script, step[1]+"echo "+stepEnd)
	}
	script = append(script, "kill $dev; wait")

	outputs := strings.Split(runScript(t, w.dir, strings.Join(script, "\n")), stepEnd+"\n")
	for i, step := range steps {
		if !matchOutput(outputs[i], step[2]) {
			t.Errorf("the commands\n%s\nprinted\n%s\nwant\n%s", step[1], outputs[i], step[2])
		}
	}
}
