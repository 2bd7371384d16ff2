//go:build unix

package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// queueShell is a shell session, on real time, in which mrctl connects to the fixture's node.
type queueShell struct {
	*queueFixture
	stdin  io.Writer
	stdout *bufio.Reader
}

func startQueueShell(t *testing.T) *queueShell {
	testkit.Integration(t)
	t.Parallel()
	s := &queueShell{queueFixture: startQueueFixture(t, 1)}

	cmd := exec.Command("sh", "-e")
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"PATH=" + cmd.Dir + ":" + os.Getenv("PATH"), "MULTIRAFT_ADDR=" + s.addr}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	self, err := os.Executable()
	testkit.Must(t, err)
	testkit.Must(t, os.Symlink(self, filepath.Join(cmd.Dir, "mrctl"))) // see TestMain

	r, w, err := os.Pipe()
	testkit.Must(t, err)
	s.stdout = bufio.NewReader(r)
	cmd.Stdout = w
	cmd.Stderr = w
	s.stdin, err = cmd.StdinPipe()
	testkit.Must(t, errors.Join(err, cmd.Start(), w.Close(), r.SetReadDeadline(time.Now().Add(2*time.Minute))))

	t.Cleanup(func() {
		testkit.Must(t, errors.Join(syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL), r.Close()))
		_ = cmd.Wait() // reports the kill
	})
	return s
}

// run runs a script, which must succeed and print all parts, and returns its output.
func (s *queueShell) run(script string, parts ...string) string {
	s.Helper()
	_, err := io.WriteString(s.stdin, script+"\n[ $? = 0 ]; printf '\\004'\n")
	testkit.Must(s, err)

	text, err := s.stdout.ReadString('\004')
	if err != nil || slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(text, p) }) {
		s.Fatalf("%s\nprinted %q, %v; want success and %q", script, text, err, parts)
	}
	return text
}

func idleCounts(dead int) string {
	return fmt.Sprintf(`"total":{"waiting":0,"locked":0,"delayed":0,"dead":%d,`, dead)
}

// TestQueuePageCommandsRun runs the sh blocks of docs/queues.md, with only the HTTP address
// replaced. A text block holds output of the sh block before it.
func TestQueuePageCommandsRun(t *testing.T) {
	s := startQueueShell(t)
	page, err := os.ReadFile("../../docs/queues.md")
	testkit.Must(t, err)

	var printed, all string
	for _, block := range regexp.MustCompile("(?s)```(sh|text)\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		text := strings.ReplaceAll(block[2], "localhost:7091", s.cluster.Nodes[1].HTTPAddr())
		if block[1] == "text" {
			if !strings.Contains(printed, text) {
				t.Errorf("output = %q, want it to contain %q", printed, text)
			}
			continue
		}

		printed = s.run(text)
		all += printed
		if strings.HasSuffix(text, "&\n") {
			s.awaitCounts("mailer", idleCounts(1))
		} else if strings.Contains(text, "/accept") {
			s.awaitCounts("mailer", idleCounts(0))
		}
	}

	for _, want := range []string{"sent to ada@", "sent to bob@", `{"lock_ms":30000}`, "DELETED"} {
		if strings.Count(all, want) != 1 {
			t.Errorf("output = %q, want %q once", all, want)
		}
	}
}

func TestQueueWorkPassesRecordOnStdin(t *testing.T) {
	s := startQueueShell(t)
	const value = "$(echo x) 'a' \x00\xff\r"
	s.append(value + "\n")

	s.run(`mrctl queue create q --topic t --attempts 2 --backoff 0
		mrctl queue work q -- sh -c 'cat; echo "<"; env | grep _JOB_; exit 1' > log &`)
	s.awaitCounts("q", idleCounts(1))
	s.run("kill $!; wait $!; cat log; mrctl queue dead q",
		value+"<", "QUEUE=q", "TOPIC=t", "PARTITION=0", "OFFSET=0", "ATTEMPT=1", "ATTEMPT=2", "exhausted")

	// The worker stops when head has exited.
	s.run("mrctl queue retry q; mrctl queue work q --stdin json -- cat | head -n 1", `{"topic":"t","attempt":1,`)
	s.awaitCounts("q", idleCounts(0))
}

// The command and its child ignore SIGTERM. The FIFO reaches its end only when both are dead.
func TestQueueWorkKillsProcessGroup(t *testing.T) {
	s := startQueueShell(t)
	s.append("job\n")
	s.run(`mrctl queue create q --topic t --attempts 1; mkfifo held
		mrctl queue work q --job-timeout 2s -- sh -c 'trap "" TERM; sleep 200 > held & wait' 2> log &
		cat held`)
	s.awaitCounts("q", idleCounts(1))
	s.run("kill $!; wait $!; cat log", "the job timeout of 2s expired")
}

func TestQueueWorkShutdownKeepsAttempts(t *testing.T) {
	s := startQueueShell(t)
	s.append("job\n")
	s.run(`mrctl queue create q --topic t --attempts 1; mkfifo started proceed log
		mrctl queue work q --shutdown-timeout 0 -- sh -c ': > started; sleep 200' &
		cat started; kill $!; wait $!`, "returning an unfinished job")
	s.want("queue describe q", 0, "TOTAL - 1 0 0 0")

	s.run(`mrctl queue work q -- sh -c ': > started; cat proceed' 2> log &
		{ cat started; kill $!; head -n 1; echo finished > proceed; wait $!; } < log`, "stopping", "finished")
	s.want("queue describe q", 0, "TOTAL - 0 0 0 0")
}

func TestQueueWorkStopsIfCommandCannotStart(t *testing.T) {
	s := startQueueShell(t)
	s.append("0\n127\n")
	s.want("queue create q --topic t --attempts 1", 0)

	for _, script := range []string{`exit 0\n`, `#!/bin/sh\r\n`} {
		s.run("printf '"+script+"' > job; chmod +x job; mrctl queue work q --parallel 2 -- ./job || echo code $?",
			"cannot start", "code 1")
		s.want("queue describe q", 0, "TOTAL - 2 0 0 0")
	}

	// Exit code 127 stops the worker at the second record.
	s.run(`printf '#!/usr/bin/env sh\r\n' > job; mrctl queue work q -- ./job || echo code $?`, "cannot start", "code 1")
	s.want("queue describe q", 0, "TOTAL - 1 0 0 1")
}

// Exit code 127 is an ordinary failure for a worker's first record, and after a success.
func TestQueueWorkSurvivesRecordWithCode127(t *testing.T) {
	s := startQueueShell(t)
	s.append("127\n0\n127\n")
	s.run(`mrctl queue create q --topic t --attempts 2 --backoff 0
		mrctl queue work q -- sh -c 'exit "$(cat)"' &`)
	s.awaitCounts("q", idleCounts(2))
	s.run("kill $!; wait $!")
}

func TestQueueWorkStopsCleanlyOnHangup(t *testing.T) {
	s := startQueueShell(t)
	if signal.Ignored(syscall.SIGHUP) {
		t.Skip("the worker would inherit the ignored SIGHUP")
	}

	s.append("a\nb\n")
	s.run(`mrctl queue create q --topic t
		mrctl queue work q --shutdown-timeout 0 -- sh -c 'kill -HUP $PPID; sleep 20'`, "returning an unfinished job")

	s.run(`nohup mrctl queue work q --shutdown-timeout 0 -- sh -c 'kill -HUP $PPID' &`)
	s.awaitCounts("q", idleCounts(0))
	s.run("kill $!; wait $!")
}

// The FIFO reaches its end only when the command is dead.
func TestQueueWorkCommandDiesWithWorker(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("other systems have no signal for the death of the parent")
	}

	s := startQueueShell(t)
	s.append("job\n")
	s.run(`mrctl queue create q --topic t; mkfifo held
		mrctl queue work q -- sh -c 'exec 3> held; kill -KILL $PPID; exec sleep 200' &
		cat held`)
}

func TestQueueWorkStopsChildrenOfFailedAttempt(t *testing.T) {
	s := startQueueShell(t)
	s.append("job\n")
	s.run(`mrctl queue create q --topic t --attempts 1; mkfifo ready cleaned
		echo 'trap "sleep 0.3; echo clean > cleaned; exit" TERM; sleep 200 & : > ready; wait' > child
		mrctl queue work q -- sh -c 'sh child & cat ready; exit 3' &
		cat cleaned`, "clean")
	s.awaitCounts("q", idleCounts(1))
	s.run("kill $!; wait $!; mrctl queue dead q", "exit status 3")
}

func TestQueueWorkDelays(t *testing.T) {
	s := startQueueShell(t)
	s.run(`mrctl queue create q --topic t --backoff 0 --backoff-max 0
		echo 0 | mrctl produce t --delay 1h; echo 75 | mrctl produce t
		mrctl queue work q --retry-delay 75=1h -- sh -c 'exit "$(cat)"' &`)
	s.awaitCounts("q", `"total":{"waiting":0,"locked":0,"delayed":2,`)
	s.run("kill $!; wait $!")
}
