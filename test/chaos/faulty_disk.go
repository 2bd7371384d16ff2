package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

const (
	diskFaultLoadRate = 2000 // records per second
	diskFaultInterval = 3 * time.Second
	tornWriteRounds   = 5
	// diskFaultPartitions is kept small, because every partition must be repaired with its own
	// mrctl command after the disk has lost fsynced data.
	diskFaultPartitions = 6
	exitStorageFailure  = 4 // multiraftd's exit code after a failed fsync
)

// faultyDisk controls a FUSE disk, served by bin/powercut, that injects faults on command.
type faultyDisk struct {
	dir         string
	process     *exec.Cmd
	commandPipe io.WriteCloser
	replyReader *bufio.Reader
	stderr      bytes.Buffer
}

// newFaultyDisk starts a FUSE disk that can inject faults, and makes the data directory dir a link
// to that disk.
func newFaultyDisk(ctx context.Context, bin, dir string) (*faultyDisk, error) {
	if os.Geteuid() != 0 {
		return nil, errNotRoot
	}

	subdir := dir + ".disk"
	if err := os.Mkdir(subdir, 0o755); err != nil {
		return nil, err
	}

	d := &faultyDisk{process: exec.CommandContext(ctx, filepath.Join(bin, "powercut"), "disk", subdir)}
	d.process.Stderr = &d.stderr
	in, errIn := d.process.StdinPipe()
	out, errOut := d.process.StdoutPipe()
	if err := errors.Join(errIn, errOut); err != nil {
		return nil, err
	}

	d.commandPipe = in
	d.replyReader = bufio.NewReader(out)
	if err := d.process.Start(); err != nil {
		return nil, err
	}

	at, err := d.readReply()
	if err != nil {
		return nil, err
	}

	d.dir = at
	return d, os.Symlink(at, dir)
}

func (d *faultyDisk) readReply() (string, error) {
	line, err := d.replyReader.ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("the disk has ended: %w: %s", errors.Join(d.process.Wait()), d.stderr.String())
	}
	return strings.TrimSpace(line), nil
}

// sendCommand sends the disk a command and waits for its reply. The commands are "cut" (power
// loss), "tear" (power loss with torn writes), "lie" (ignore fsyncs), "fail" (fail fsyncs) and
// "mend" (end the fault).
func (d *faultyDisk) sendCommand(command string) error {
	if _, err := fmt.Fprintln(d.commandPipe, command); err != nil {
		return fmt.Errorf("telling the disk to %s: %w", command, err)
	}
	_, err := d.readReply()
	return err
}

func (d *faultyDisk) close() error { return errors.Join(d.commandPipe.Close(), d.process.Wait()) }

// faultyDiskCluster is a cluster in which node 3 runs on a faulty disk. A scenario may replace node
// 3 with a new node.
type faultyDiskCluster struct {
	*suggestedFixCluster
	disk *faultyDisk
}

// runDiskFaults runs one of three nodes, under load, on a disk that tears writes, then fails
// fsyncs, and then acknowledges fsyncs without storing the data.
func runDiskFaults(ctx context.Context, st *scenarioEnv) (result string, err error) {
	c, err := st.newCluster(3, 3, "--replace-after", "0")
	if err != nil {
		return "", err
	}

	d, err := newFaultyDisk(context.WithoutCancel(ctx), st.binDir, c.DataDir(3))
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	defer c.close(&err)

	if err := c.start(ctx); err != nil {
		return "", err
	}

	l, err := c.startLoad(ctx, "disks", diskFaultPartitions, "--size", "1024", "--rate", fmt.Sprint(diskFaultLoadRate),
		"--window", "65536")
	if err != nil {
		return "", err
	}

	p := &faultyDiskCluster{&suggestedFixCluster{cluster: c, binDir: st.binDir, nodeToReplace: 3}, d}
	var outcomes []string
	for _, f := range []func(context.Context) (string, error){
		p.injectTornWrites, p.injectFailingFsync, p.injectLostFsyncs,
	} {
		outcome, err := f(ctx)
		if err != nil {
			return "", err
		}
		logProgress("%s", outcome)
		outcomes = append(outcomes, outcome)
	}

	rep, err := l.stopAndVerify()
	if err != nil {
		return "", err
	}

	return fmt.Sprintf("the disk of one node of three at fault, under %d records/s of 1 KiB; "+
		"%d verified, 0 missing, doubled, changed or reordered; %s",
		diskFaultLoadRate, rep.Verify.Acknowledged, strings.Join(outcomes, "; ")), nil
}

// injectTornWrites simulates repeated power failures on the node with the faulty disk. After each
// one, the disk keeps a random half of the sectors that were written but not fsynced.
func (p *faultyDiskCluster) injectTornWrites(ctx context.Context) (string, error) {
	var took []time.Duration
	for range tornWriteRounds {
		back, err := p.cutPowerAndRestart(ctx, "tear")
		if err != nil {
			return "", fmt.Errorf("torn: %w", err)
		}
		took = append(took, back)
	}

	return fmt.Sprintf("%d power cuts that tear what was being written: healthy again after %.1f s",
		tornWriteRounds, medianMillis(took)/1000), nil
}

// cutPowerAndRestart kills node 3, sends diskCommand to its disk, and restarts the node. It returns
// the time until the cluster is healthy.
func (p *faultyDiskCluster) cutPowerAndRestart(
	ctx context.Context, diskCommand string,
) (took time.Duration, err error) {
	if err := sleepWithContext(ctx, diskFaultInterval); err != nil {
		return 0, err
	}
	if _, err := p.Kill(3); err != nil {
		return 0, err
	}
	if err := p.disk.sendCommand(diskCommand); err != nil {
		return 0, err
	}

	began := time.Now()
	if err := p.Start(3); err != nil {
		return 0, err
	}

	err = p.waitHealthy(ctx)
	return time.Since(began), err
}

// injectFailingFsync makes every fsync fail. The node must exit with exitStorageFailure, and must
// recover once the disk works again.
func (p *faultyDiskCluster) injectFailingFsync(ctx context.Context) (string, error) {
	if err := errors.Join(sleepWithContext(ctx, diskFaultInterval), p.disk.sendCommand("fail")); err != nil {
		return "", fmt.Errorf("failing: %w", err)
	}

	began := time.Now()
	code, err := p.Wait(ctx, 3)
	ended := time.Since(began)
	if err != nil || code != exitStorageFailure {
		return "", fmt.Errorf("failing: the node ended with %d, %w:\n%s", code, err, p.LogTail(3))
	}
	if err := errors.Join(p.disk.sendCommand("cut"), p.Start(3), p.waitHealthy(ctx)); err != nil {
		return "", fmt.Errorf("after a failure: %w", err)
	}

	return fmt.Sprintf("an fsync that fails: the node ended after %s, and was back when the disk was",
		formatSeconds(ended)), nil
}

// injectLostFsyncs makes the disk acknowledge fsyncs without storing the data, and then cuts the
// power. The node loses Raft entries that it has acknowledged, so leaders must no longer assume
// that it has them. injectLostFsyncs then runs the fixes that `mrctl cluster health` suggests until
// the cluster is healthy.
func (p *faultyDiskCluster) injectLostFsyncs(ctx context.Context) (string, error) {
	if err := errors.Join(p.disk.sendCommand("lie"), sleepWithContext(ctx, diskFaultInterval)); err != nil {
		return "", fmt.Errorf("lying: %w", err)
	}
	if _, err := p.Kill(3); err != nil {
		return "", err
	}

	began := time.Now()
	if err := errors.Join(p.disk.sendCommand("cut"), p.Start(3)); err != nil {
		return "", fmt.Errorf("lying: %w", err)
	}

	typed, err := p.applySuggestedFixes(ctx)
	if err != nil {
		return "", fmt.Errorf("after the disk had lied: %w", err)
	}

	return fmt.Sprintf("a disk that had lied for %v: healthy after %s and %d lines that health printed",
		diskFaultInterval, formatSeconds(time.Since(began)), typed), nil
}

var (
	replicaFailedPattern  = regexp.MustCompile(`^the replica of Raft group \d+ .*on node 3 has failed`)
	metadataFailedPattern = regexp.MustCompile(`^the replica of the metadata Raft group on node 3 has failed`)
)

// applySuggestedFixes runs the commands that `mrctl cluster health` suggests for failed replicas,
// until the cluster is healthy. It returns the number of commands that it ran.
func (p *faultyDiskCluster) applySuggestedFixes(ctx context.Context) (commandCount int, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*healthWaitMax)
	defer cancel()

	done := map[string]bool{}
	err = waitUntil(ctx, "the cluster is healthy", func() (bool, error) {
		// If a journal segment ended while the disk was lying, the node notices the loss when it starts.
		if p.nodeToReplace == 3 && p.PID(3) == 0 {
			if err := p.expectCorruptionExit(ctx, 3); err != nil {
				return false, err
			}
			p.nodeToReplace = 4
			_, err := p.replaceNode(ctx, 3, 4)
			return false, err
		}

		h, err := p.queryHealth(ctx)
		if err != nil {
			return false, nil // Retry, because mrctl may have queried the faulty node.
		}

		for _, r := range h.Reasons {
			if metadataFailedPattern.MatchString(r.What) && p.nodeToReplace == 3 {
				_, err := p.Kill(3)
				return false, errors.Join(err, p.replaceWithNewNode(ctx, r))
			}

			_, replace, ok := strings.Cut(r.Try, "replace it: ")
			if !ok || !replicaFailedPattern.MatchString(r.What) || done[replace] {
				continue
			}

			done[replace] = true
			if err := p.runSuggestedCommand(ctx, p.binDir, replace); err != nil {
				return false, err
			}
		}

		return h.Healthy, nil
	})

	if p.nodeToReplace != 3 {
		commandCount = 2
	}
	return commandCount + len(done), err
}
