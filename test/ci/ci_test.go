package ci

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

const projectRoot = "../.."

// checkout is a git repository with the project's scripts and some trivial jobs.
type checkout struct {
	*testing.T
	dir string
}

func newCheckout(t *testing.T, jobs string) checkout {
	c := checkout{t, t.TempDir()}
	for _, script := range []string{".ci/run", ".ci/release-check"} {
		c.write(script, readFile(t, filepath.Join(projectRoot, script)))
	}

	c.write(".ci/jobs", jobs)
	c.write("test/tools/need", "#!/bin/sh\n")
	c.write(".gitignore", "bin\n")
	c.write("Makefile", `
ok: ; @mkdir -p bin; echo run >>bin/runs
fail: ; @test -e bin/fixed
lack: ; @echo needs tool >"$$NOT_RUN_FILE"; false
part: ; @test -e bin/fixed || echo no control >"$$NOT_RUN_FILE"
write: ; @touch new.md
edit: ; @touch new.go
crash: ; @touch crash.txt; false
whole: ; @test -z "$(SHORT)$(ARGS)"
interrupt: ; @test -e bin/fixed || { kill -TERM $$(cat bin/pid); exec sleep 600; }
`)
	c.want("git init -q && git add . && git -c user.name=a -c user.email=a@example.com commit -qm a", 0)
	return c
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func (c checkout) write(name, text string) {
	c.Helper()
	path := filepath.Join(c.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)); err != nil {
		c.Fatal(err)
	}
}

// want runs a command in a process group of its own, and checks its exit code and lines of its output.
func (c checkout) want(command string, exitCode int, linePatterns ...string) {
	c.Helper()
	cmd := exec.Command("setsid", "bash", "-c", command)
	cmd.Dir = c.dir

	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != exitCode {
		c.Fatalf("%s = %v, want exit code %d:\n%s", command, err, exitCode, out)
	}
	for _, pattern := range linePatterns {
		if !regexp.MustCompile("(?m)^" + pattern).Match(out) {
			c.Errorf("%s printed no line like %q:\n%s", command, pattern, out)
		}
	}
}

func TestRunReportsEachJob(t *testing.T) {
	c := newCheckout(t, "a everyday 1 - ok\nb everyday,release 1 no-such-tool ok\nc release 1 - fail\n")

	c.want(".ci/run", 3, "ci: a: passed", "ci: b: not run: needs no-such-tool")
	c.want(".ci/run b", 3, "ci: b: not run")
	c.want(".ci/run c b a", 1, "ci: c: FAILED", "ci: a: passed")
	c.want(".ci/run a d", 2, "ci: there is no job named d")
	c.want("wc -l <bin/runs", 0, "2$")
}

func TestRunFetchesHistory(t *testing.T) {
	c := newCheckout(t, "a everyday 1 history ok\n")
	c.want("git -c user.name=a -c user.email=a@example.com commit -qm b --allow-empty", 0)

	c.want(`git clone -q --depth 1 "file://$PWD" copy && copy/.ci/run && git -C copy rev-list --count HEAD`, 0,
		"ci: a: passed", "2$")
	c.want("rm -rf copy/.git; copy/.ci/run", 3, "ci: a: not run: needs the git history")
}

func TestReleaseCheckContinuesAfterInterruption(t *testing.T) {
	c := newCheckout(t, "a everyday,release 1 - ok\nb release 1 - interrupt\nc release 1 - ok\nd everyday 1 - fail\n")

	c.want("mkdir bin; echo $$ >bin/pid; exec .ci/release-check", 130, "a +passed", "interrupted")
	c.want("flock -w 60 bin/release-check/lock true", 0) // the job has ended too
	c.want("touch bin/fixed; .ci/release-check", 0, "a +passed", "b +passed", "c +passed")
	c.want("wc -l <bin/runs", 0, "2$")

	// Results of other source code do not count.
	c.want("touch new.go; .ci/release-check a", 1, "a +passed", "b +not run", "c +not run")
}

func TestReleaseCheckPassesOnlyWhatPassed(t *testing.T) {
	c := newCheckout(t, "a everyday,release 1 no-such-tool ok\nb release 1 - lack\nc release 1 - fail\n")

	c.want(".ci/release-check", 1, "a +not run: needs", "b +not run: needs tool", "c +FAILED")
	c.want("touch bin/fixed; .ci/release-check", 1, "c +FAILED")
	c.want(".ci/release-check c", 1, "c +FLAKY")

	c.write(".ci/jobs", "a everyday,release 1 - edit\nb everyday,release 1 - ok\n")
	c.want(".ci/release-check", 1, "a +not run: the source changed", "b +not run$", "new.go")

	c.write(".ci/jobs", "a everyday,release 1 - crash\n")
	c.want(".ci/release-check", 1, "a +FAILED", "crash.txt")

	c.write(".ci/jobs", "a everyday,release 1 - whole\n")
	c.want("SHORT=1 ARGS=-run=Nothing .ci/release-check", 0, "a +passed")

	for _, jobs := range []string{"", "a everyday,release 1 - ok\nb relase 1 - ok\n", "a everyday,release 1 -\n"} {
		c.write(".ci/jobs", jobs)
		c.want(".ci/release-check", 2, "ci: .ci/jobs has")
		c.want(".ci/run", 2, "ci: .ci/jobs has")
	}
}

func TestRunPrintsHowToRepeatFailure(t *testing.T) {
	c := newCheckout(t, "a everyday 1 - ok\nb nightly 1 - fail SEED=@SEED\n")

	c.want(".ci/run --list nightly | paste -s", 0, "b$")
	c.want(".ci/run b", 1, `ci: repeat b at commit [0-9a-f]+ with: make fail SEED=\d{10}$`)
}

// A failure of Apache Kafka fails no everyday run, but the other tiers need every comparison.
func TestJobThatRanInPart(t *testing.T) {
	c := newCheckout(t, "a everyday,release 1 - part\nb nightly 1 - part\n")

	c.want(".ci/run b", 3, "ci: b: not run in part")
	c.want(".ci/run", 0, "ci: a: not run in part: no control; the rest passed")
	c.want(".ci/release-check", 1, "a +not run in part")
	c.want("touch bin/fixed; .ci/release-check", 0, "a +passed")
}

func TestReleaseCheckAfterMarkdownChange(t *testing.T) {
	c := newCheckout(t, "a everyday,release 1 - ok\nb release 1 markdown ok\n")

	c.want(".ci/release-check; wc -l <bin/runs", 0, "2$")
	c.want("echo a >'docs é.md'; .ci/release-check && wc -l <bin/runs", 0, "a +passed", "b +passed", "3$")
	c.want("touch md.go; .ci/release-check && wc -l <bin/runs", 0, "5$")

	// A Markdown file that changes during a job invalidates only a job that reads it.
	c.write(".ci/jobs", "a everyday,release 1 - write\nb release 1 markdown write\n")
	c.want(".ci/release-check", 1, "a +passed", "b +not run$", "new.md")
	c.want("rm new.md; .ci/release-check", 1, "a +passed", "b +not run: the source changed")
}
