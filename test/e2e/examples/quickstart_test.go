package examples

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	quickStartTimeout = 3 * time.Minute
	stepEnd           = "=== end of step ==="

	// "multiraftd dev --base-port" moves the ports from defaultBasePort on, and puts the port that
	// precedes the Kafka ports at kafkaPortOffset.
	defaultBasePort  = 7070
	defaultKafkaBase = 9091
	kafkaPortOffset  = 29
	portCount        = 33
)

var (
	// stepPattern matches a block of commands, and the block of output that directly follows it.
	stepPattern = regexp.MustCompile("(?s)```sh\n(.*?)```\n(?:\n```text\n(.*?)```)?")
	portPattern = regexp.MustCompile(`\b(70[789]\d|909\d)\b`)
)

// TestQuickStartPrintsItsOutput runs the commands of docs/quickstart.md in one shell, on free ports.
// Commands for which the page shows no output must print nothing.
func TestQuickStartPrintsItsOutput(t *testing.T) {
	w := newWorkspace(t)
	testkit.Must(t, os.Symlink(w.binDir, filepath.Join(w.dir, "bin")))
	base, err := localcluster.FreePorts(portCount)
	testkit.Must(t, err)

	page := movePorts(t, readFile(t, "docs/quickstart.md"), base)
	steps := stepPattern.FindAllStringSubmatch(page, -1)
	if got, want := len(steps), strings.Count(page, "```sh"); got != want || got == 0 {
		t.Fatalf("found %d steps, want the page's %d blocks of commands", got, want)
	}

	script := fmt.Sprintf("set -e\nexport TMPDIR=$PWD MULTIRAFT_ADDR=127.0.0.1:%d,127.0.0.1:%d,127.0.0.1:%d\n",
		base+1, base+2, base+3)
	local := strings.NewReplacer("make build\n", "", "multiraftd dev", fmt.Sprint("multiraftd dev --base-port ", base))
	for _, step := range steps {
		script += local.Replace(step[1]) + "echo " + stepEnd + "\n"
	}

	outputs := strings.Split(runScript(t, w.dir, script), stepEnd+"\n")
	for i, step := range steps {
		if !matchOutput(outputs[i], step[2]) {
			t.Errorf("the commands\n%s\nprinted\n%s\nwant\n%s", step[1], outputs[i], step[2])
		}
	}
}

func movePorts(t *testing.T, page string, base int) string {
	return portPattern.ReplaceAllStringFunc(page, func(text string) string {
		port, err := strconv.Atoi(text)
		testkit.Must(t, err)
		if port >= defaultKafkaBase {
			return strconv.Itoa(base + kafkaPortOffset + port - defaultKafkaBase)
		}
		return strconv.Itoa(base + port - defaultBasePort)
	})
}

// runScript returns the stdout and stderr of a Bash script, and kills the processes that it leaves.
func runScript(t *testing.T, dir, script string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), quickStartTimeout)
	defer cancel()

	cmd := exec.CommandContext(ctx, "bash", "-c", script)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if cmd.Process != nil {
		if killErr := syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); !errors.Is(killErr, syscall.ESRCH) {
			err = errors.Join(err, killErr)
		}
	}
	if err != nil {
		t.Fatalf("running the commands: %v\n%s", err, out)
	}
	return string(out)
}

// matchOutput reports whether got is the output that a page shows as want. In want, "..." stands
// for any text within a line, and a line of only "..." for any number of lines. The width of
// columns is ignored.
func matchOutput(got, want string) bool {
	var pattern, text strings.Builder
	for line := range strings.Lines(want) {
		line = strings.Join(strings.Fields(line), " ")
		if line == "..." {
			pattern.WriteString(`(?:.*\n)*`)
		} else {
			pattern.WriteString(strings.ReplaceAll(regexp.QuoteMeta(line), `\.\.\.`, `.*`) + `\n`)
		}
	}

	for line := range strings.Lines(got) {
		text.WriteString(strings.Join(strings.Fields(line), " ") + "\n")
	}
	return regexp.MustCompile(`\A` + pattern.String() + `\z`).MatchString(text.String())
}

func TestMatchOutput(t *testing.T) {
	for _, c := range []struct {
		got, want string
		matches   bool
	}{
		{"a   b\n", "a b\n", true},
		{"a 17 b\n", "a ... b\n", true},
		{"x\ny\na\n", "...\na\n...\n", true},
		{"a\n", "", false},
		{"a\nb\n", "a\n", false},
		{"a\nb\n", "a...\n", false},
		{"xa\n", "...\na\n", false},
		{"ab\n", "a.\n", false},
	} {
		if got := matchOutput(c.got, c.want); got != c.matches {
			t.Errorf("matchOutput(%q, %q) = %t, want %t", c.got, c.want, got, c.matches)
		}
	}
}
