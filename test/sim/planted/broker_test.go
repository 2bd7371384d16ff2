package planted

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func writeOverlay(t *testing.T, dir string) (root, overlay string, bugs []Bug) {
	root, err := filepath.Abs("../../..")
	if err == nil {
		bugs, err = readBugs(dir)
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
	if _, _, bugs := writeOverlay(t, "broker"); len(bugs) == 0 {
		t.Error("the broker has no mutations")
	}
}

func TestBrokerTestsFindMutations(t *testing.T) {
	testkit.SkipUnlessLong(t, "builds the broker with all mutations")

	checkTestsFindMutations(t, "broker",
		"./router/internal/admin", "./router/internal/queues", "./router/internal/mirrors")
}

func TestUnitMutationsMatchSource(t *testing.T) {
	if _, _, bugs := writeOverlay(t, "unit"); len(bugs) == 0 {
		t.Error("the directory unit has no mutations")
	}
}

func TestUnitTestsFindMutations(t *testing.T) {
	testkit.SkipUnlessLong(t, "builds several packages with all mutations")

	checkTestsFindMutations(t, "unit", "-run", "Offload|Clone|Token|Majority|Unreadable",
		"./actors", "./raftcore/partition", "./raftcore/share", "./raftcore/tiering")
}

// checkTestsFindMutations checks that go test with the given arguments fails for each mutation in dir.
func checkTestsFindMutations(t *testing.T, dir string, args ...string) {
	root, overlay, bugs := writeOverlay(t, dir)
	args = append([]string{"test", "-short", "-count=1", "-vet=off", "-overlay", overlay}, args...)
	runTests := func(mutation string) ([]byte, error) {
		cmd := exec.Command("go", args...)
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
