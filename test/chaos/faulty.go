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
	disksRate   = 2000 // records a second
	disksBefore = 3 * time.Second
	tornTimes   = 5
	// disksPartitions are few: after a lie each has a line to type.
	disksPartitions = 6
	exitStorage     = 4 // multiraftd's, after an fsync that failed
)

// faultyDisk is a disk that can be told to misbehave: bin/powercut serves it.
type faultyDisk struct {
	dir     string
	command *exec.Cmd
	in      io.WriteCloser
	out     *bufio.Reader
	said    bytes.Buffer
}

// newFaultyDisk puts one where a node will keep its data.
func newFaultyDisk(ctx context.Context, bin, dir string) (*faultyDisk, error) {
	if os.Geteuid() != 0 {
		return nil, errNotRoot
	}
	folder := dir + ".disk"
	if err := os.Mkdir(folder, 0o755); err != nil {
		return nil, err
	}
	d := &faultyDisk{command: exec.CommandContext(ctx, filepath.Join(bin, "powercut"), "disk", folder)}
	d.command.Stderr = &d.said
	in, errIn := d.command.StdinPipe()
	out, errOut := d.command.StdoutPipe()
	if err := errors.Join(errIn, errOut); err != nil {
		return nil, err
	}
	d.in, d.out = in, bufio.NewReader(out)
	if err := d.command.Start(); err != nil {
		return nil, err
	}
	at, err := d.answer()
	if err != nil {
		return nil, err
	}
	d.dir = at
	return d, os.Symlink(at, dir)
}

func (d *faultyDisk) answer() (string, error) {
	line, err := d.out.ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("the disk has ended: %w: %s", errors.Join(d.command.Wait()), d.said.String())
	}
	return strings.TrimSpace(line), nil
}

// tell has the disk do something: cut, tear, lie, fail or mend.
func (d *faultyDisk) tell(what string) error {
	if _, err := fmt.Fprintln(d.in, what); err != nil {
		return fmt.Errorf("telling the disk to %s: %w", what, err)
	}
	_, err := d.answer()
	return err
}

func (d *faultyDisk) close() error { return errors.Join(d.in.Close(), d.command.Wait()) }

// patient is a cluster of which one node, which may be replaced, has a faulty disk.
type patient struct {
	*ward
	disk *faultyDisk
}

// disks has one node of three on a disk that tears what it writes, then fails, and then lies, under load.
func disks(ctx context.Context, st *stage) (figures string, err error) {
	c, err := st.newCluster(3, 3, "--replace-after", "0")
	if err != nil {
		return "", err
	}
	d, err := newFaultyDisk(context.WithoutCancel(ctx), st.bin, c.DataDir(3))
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	defer c.close(&err)
	if err := c.start(ctx); err != nil {
		return "", err
	}
	l, err := c.startLoad(ctx, "disks", disksPartitions, "--size", "1024", "--rate", fmt.Sprint(disksRate), "--window", "65536")
	if err != nil {
		return "", err
	}
	p := &patient{&ward{cluster: c, bin: st.bin, third: 3}, d}
	var fates []string
	for _, f := range []func(context.Context) (string, error){p.torn, p.failing, p.lying} {
		fate, err := f(ctx)
		if err != nil {
			return "", err
		}
		progress("%s", fate)
		fates = append(fates, fate)
	}
	rep, err := l.finish()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("the disk of one node of three at fault, under %d records/s of 1 KiB; %d verified, 0 missing, doubled, changed or reordered; %s",
		disksRate, rep.Verify.Acknowledged, strings.Join(fates, "; ")), nil
}

// torn cuts the power of the node: of what it had not fsynced, half of the sectors are there, any of them.
func (p *patient) torn(ctx context.Context) (string, error) {
	var took []time.Duration
	for range tornTimes {
		back, err := p.powerCut(ctx, "tear")
		if err != nil {
			return "", fmt.Errorf("torn: %w", err)
		}
		took = append(took, back)
	}
	return fmt.Sprintf("%d power cuts that tear what was being written: healthy again after %.1f s", tornTimes, median(took)/1000), nil
}

// powerCut kills the node, does something to its disk, and starts it again.
func (p *patient) powerCut(ctx context.Context, what string) (took time.Duration, err error) {
	if err := pause(ctx, disksBefore); err != nil {
		return 0, err
	}
	if _, err := p.Kill(3); err != nil {
		return 0, err
	}
	if err := p.disk.tell(what); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := p.Start(3); err != nil {
		return 0, err
	}
	err = p.healthy(ctx)
	return time.Since(began), err
}

// failing has each fsync fail: the node must end, and say so. With another cable it comes back.
func (p *patient) failing(ctx context.Context) (string, error) {
	if err := errors.Join(pause(ctx, disksBefore), p.disk.tell("fail")); err != nil {
		return "", fmt.Errorf("failing: %w", err)
	}
	began := time.Now()
	code, err := p.Wait(ctx, 3)
	ended := time.Since(began)
	if err != nil || code != exitStorage {
		return "", fmt.Errorf("failing: the node ended with %d, %w:\n%s", code, err, p.Tail(3))
	}
	if err := errors.Join(p.disk.tell("cut"), p.Start(3), p.healthy(ctx)); err != nil {
		return "", fmt.Errorf("after a failure: %w", err)
	}
	return fmt.Sprintf("an fsync that fails: the node ended after %s, and was back when the disk was", seconds(ended)), nil
}

// lying has the disk say that it has stored what it has not, and then cuts the power: the node has lost what it had acknowledged,
// which the others must not take for an agreement. What health says is typed in until it says nothing more.
func (p *patient) lying(ctx context.Context) (string, error) {
	if err := errors.Join(p.disk.tell("lie"), pause(ctx, disksBefore)); err != nil {
		return "", fmt.Errorf("lying: %w", err)
	}
	if _, err := p.Kill(3); err != nil {
		return "", err
	}
	began := time.Now()
	if err := errors.Join(p.disk.tell("cut"), p.Start(3)); err != nil {
		return "", fmt.Errorf("lying: %w", err)
	}
	typed, err := p.cured(ctx)
	if err != nil {
		return "", fmt.Errorf("after the disk had lied: %w", err)
	}
	return fmt.Sprintf("a disk that had lied for %v: healthy after %s and %d lines that health printed", disksBefore, seconds(time.Since(began)), typed), nil
}

var (
	replicaFailed  = regexp.MustCompile(`^the replica of Raft group \d+ .*on node 3 has failed`)
	metadataFailed = regexp.MustCompile(`^the replica of the metadata Raft group on node 3 has failed`)
)

// cured types in what health says of failed replicas, until it is well.
func (p *patient) cured(ctx context.Context) (typed int, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*healthWaitMax)
	defer cancel()
	done := map[string]bool{}
	err = until(ctx, "the cluster is healthy", func() (bool, error) {
		h, err := p.reasons(ctx)
		if err != nil {
			return false, nil // the node that was asked may be the one in trouble
		}
		for _, r := range h.Reasons {
			if metadataFailed.MatchString(r.What) && p.third == 3 {
				_, err := p.Kill(3)
				return false, errors.Join(err, p.rejoin(ctx, r))
			}
			_, replace, ok := strings.Cut(r.Try, "replace it: ")
			if !ok || !replicaFailed.MatchString(r.What) || done[replace] {
				continue
			}
			done[replace] = true
			if err := p.typeIn(ctx, p.bin, replace); err != nil {
				return false, err
			}
		}
		return h.Healthy, nil
	})
	if p.third != 3 {
		typed = 2
	}
	return typed + len(done), err
}
