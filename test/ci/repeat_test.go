package ci

import (
	"path/filepath"
	"testing"
)

// fakeGoTest prints the file that is named after the number of its run, and fails if there is one.
const fakeGoTest = `#!/bin/sh
echo >>runs
! cat "output-$(wc -l <runs)" 2>/dev/null
`

func newRepeatCheckout(t *testing.T) checkout {
	c := checkout{t, t.TempDir()}
	c.write("repeat", readFile(t, filepath.Join(projectRoot, "test/tools/repeat")))
	c.write("fake", fakeGoTest)
	return c
}

func TestRepeatListsEveryFailure(t *testing.T) {
	c := newRepeatCheckout(t)
	const flaky = "--- FAIL: TestA (0.1s)\n    --- FAIL: TestA/sub (0.1s)\nFAIL\nFAIL\tm/a\t0.2s\n"
	c.write("output-1", flaky+"ok  \tm/fine\t0.1s\npanic: boom\n\nFAIL\tm/b\t0.1s\nFAIL\n")
	c.write("output-3", "FAIL\tm/c [build failed]\npanic: test timed out after 10m0s\nFAIL\tm/d\t600s\n"+flaky+
		"signal: killed\nFAIL\tm/e\t1s\n")
	c.write("output-4", "make: *** No rule to make target\n")

	c.want("./repeat logs 5 0 ./fake", 1, "run 5 of 5: passed", `3 of 5 runs failed.*
 +1 \(no package named\)
 +2 m/a TestA
 +2 m/a TestA/sub
 +1 m/b \(panic\)
 +1 m/c \(build\)
 +1 m/d \(timeout\)
 +1 m/e \(no test named\)
\z`)
	c.want("cd logs/*; echo *; cmp run-3.log ../../output-3", 0, "run-1.log run-3.log run-4.log$")
}

func TestRepeatEndsItsLoops(t *testing.T) {
	c := newRepeatCheckout(t)

	const hasThreeChildren = `test $(grep -lsx "PPid:.$PPID" /proc/[0-9]*/status | wc -l) = 3`
	// The loops inherit the lock, so it is free only once all of them have ended.
	const awaitLoops = "flock -w 60 lock true"
	c.want("flock lock ./repeat logs 1 2 sh -c '"+hasThreeChildren+"'", 0, "All 1 runs passed")
	c.want(awaitLoops, 0)

	c.want(`flock lock ./repeat logs 1 2 sh -c 'kill -KILL $PPID'`, 137)
	c.want(awaitLoops, 0)
}

func TestRepeatRejectsZeroRuns(t *testing.T) {
	newRepeatCheckout(t).want("./repeat logs 0 0 ./fake", 2, "usage")
}
