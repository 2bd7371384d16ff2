package planted

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func writeBrokerOverlay(t *testing.T) (root, overlay string, bugs []Bug) {
	root, err := filepath.Abs("../../..")
	if err == nil {
		bugs, err = readBugs("broker")
	}
	if err == nil {
		overlay, err = WriteBuildOverlay(root, t.TempDir(), bugs)
	}
	if err != nil {
		t.Fatal(err)
	}
	return root, overlay, bugs
}

func TestBrokerMutationsMatchSource(t *testing.T) {
	if _, _, bugs := writeBrokerOverlay(t); len(bugs) == 0 {
		t.Error("the broker has no mutations")
	}
}

func TestBrokerTestsFindMutations(t *testing.T) {
	testkit.SkipUnlessLong(t, "builds the broker with all mutations")

	root, overlay, bugs := writeBrokerOverlay(t)
	runTests := func(mutation string) ([]byte, error) {
		cmd := exec.Command("go", "test", "-short", "-count=1", "-vet=off", "-overlay", overlay,
			"./router/internal/admin", "./router/internal/queues", "./router/internal/mirrors")
		cmd.Dir, cmd.Env = root, append(os.Environ(), "TEST_MUTATION="+mutation)
		return cmd.CombinedOutput()
	}

	if out, err := runTests(""); err != nil {
		t.Fatalf("the tests fail without a mutation: %v\n%s", err, out)
	}
	for _, bug := range bugs {
		if out, err := runTests(bug.Name); err == nil || !bytes.Contains(out, []byte("--- FAIL")) {
			t.Errorf("no test finds mutation %s: %s\n%s", bug.Name, bug.Description, out)
		}
	}
}
