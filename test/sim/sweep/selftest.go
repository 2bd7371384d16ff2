package sweep

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/sim/planted"
)

// CheckMutationsDetected checks that the simulator detects each mutation within o.SeedCount seeds,
// and that the same seeds pass without mutations.
func CheckMutationsDetected(o Options, out io.Writer) error {
	bugs, err := planted.Bugs()
	if err != nil {
		return err
	}

	dir, err := os.MkdirTemp("", "mrsim-selftest-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	binary, err := BuildWithMutations(dir, bugs)
	if err != nil {
		return err
	}

	bugs, err = selectMutations(bugs, o.MutationName)
	if err != nil {
		return err
	}

	var needed []uint64
	last := o.FirstSeed
	for _, b := range bugs {
		began := time.Now()
		mutated := o
		mutated.WorkerBinary = binary
		mutated.MutationName = b.Name

		found, seeds, err := detectMutation(mutated)
		if err != nil {
			return fmt.Errorf("%s: %w", b.Name, err)
		}

		if found == nil {
			fmt.Fprintf(out, "%-28s NOT FOUND in %d seeds, %v: %s\n",
				b.Name, seeds, time.Since(began).Round(time.Second), b.Description)
			continue
		}

		last = max(last, found.Seed)
		needed = append(needed, seeds)
		fmt.Fprintf(out, "%-28s %5d seeds %5.1f s  %s\n", b.Name, seeds, time.Since(began).Seconds(), found.Violation)
	}

	return verifyUnmutatedSeedsPass(o, out, binary, len(bugs), needed, last)
}

// detectMutation is like FindFailingSeed, but tries the mutation's likely scenario first. That takes
// a fraction of the time of all scenarios.
func detectMutation(o Options) (found *Result, seeds uint64, err error) {
	if o.scenarioFlag() == "" {
		likely := o
		likely.LikelyScenarioOnly = true
		if found, seeds, err = FindFailingSeed(likely); found != nil || err != nil {
			return found, seeds, err
		}
	}
	return FindFailingSeed(o)
}

// selectMutations returns the mutations in a comma-separated list of names, or all if it is empty.
func selectMutations(all []planted.Bug, names string) (selected []planted.Bug, err error) {
	if names == "" {
		return all, nil
	}

	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(all, func(b planted.Bug) bool { return b.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("test/sim/planted has no mutation named %q", name)
		}
		selected = append(selected, all[i])
	}

	return selected, nil
}

// verifyUnmutatedSeedsPass is the last step of the simulator's self-test, which checks that the
// simulator detects deliberate bugs (mutations). It checks that the seeds up to lastSeed pass when
// no mutation is active, and then prints how many mutations were detected.
func verifyUnmutatedSeedsPass(
	o Options, out io.Writer, binary string, bugCount int, seedsToDetect []uint64, lastSeed uint64,
) error {
	clean := o
	clean.WorkerBinary = binary
	clean.MutationName = ""
	clean.SeedCount = lastSeed - o.FirstSeed + 1

	t := NewResultTotals(o)
	if err := runWorkers(clean, func(r Result) bool {
		t.Add(r)
		return true
	}); err != nil {
		return err
	}

	if err := t.Err(); err != nil {
		return fmt.Errorf("without any bug: %w", err)
	}

	runsAllScenarios := o.scenarioFlag() == ""
	if missing := t.faultsNeverInjected(); len(missing) > 0 && clean.SeedCount >= 100 && runsAllScenarios {
		return fmt.Errorf("faults that never fired in %d seeds: %s", clean.SeedCount, strings.Join(missing, ","))
	}
	if len(seedsToDetect) < bugCount {
		return fmt.Errorf("%d of %d planted bugs found", len(seedsToDetect), bugCount)
	}

	slices.Sort(seedsToDetect)
	fmt.Fprintf(out,
		"%d of %d planted bugs found, median %d seeds, at most %d; the same %d seeds are clean without them\n",
		len(seedsToDetect), bugCount, seedsToDetect[len(seedsToDetect)/2], seedsToDetect[len(seedsToDetect)-1],
		clean.SeedCount)
	return nil
}

// FindFailingSeed runs seeds until one fails. It returns that result, or nil, and the number of
// seeds needed.
func FindFailingSeed(o Options) (found *Result, seeds uint64, err error) {
	err = runWorkers(o, func(r Result) bool {
		if r.Violation == "" {
			return true
		}
		if found == nil || r.Seed < found.Seed {
			found = &r
		}
		return false
	})

	if found == nil {
		return nil, o.SeedCount, err
	}
	return found, found.Seed - o.FirstSeed + 1, err
}

// BuildWithMutations builds mrsim with the given mutations into dir, from the project that contains
// the current directory. It returns the binary's path.
func BuildWithMutations(dir string, bugs []planted.Bug) (string, error) {
	root, err := ProjectRoot()
	if err != nil {
		return "", err
	}

	overlay, err := planted.WriteBuildOverlay(root, dir, bugs)
	if err != nil {
		return "", err
	}

	binary := filepath.Join(dir, "mrsim-planted")
	cmd := exec.Command("go", "build", "-overlay", overlay, "-o", binary, "./test/sim")
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("the planted bugs do not compile: %w\n%s", err, text)
	}
	return binary, nil
}

// ProjectRoot returns the nearest directory with a go.mod, at or above the current one.
func ProjectRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}

	for ; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", errors.New("no go.mod here or above: the planted bugs are changes of the project's source, " +
				"so run this in a checkout")
		}
	}
}
