package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// target is a multiraftd cluster, with the process that copies one topic into it.
type target struct {
	*harness.Cluster
	source *sourceBroker
	topic  *topic
	copier *localcluster.Process
}

// withTarget calls f with a new cluster.
func (b *benchmark) withTarget(ctx context.Context, copied *topic, f func(*target) error) error {
	syscall.Sync() // Earlier writes must not slow down this cluster's fsyncs.
	cluster, err := harness.Start(ctx, harness.Config{Name: copied.name, BinDir: b.binDir})
	if err != nil {
		return err
	}

	t := &target{Cluster: cluster, source: b.source, topic: copied}
	err = f(t)
	if err != nil {
		err = fmt.Errorf("%w; the end of the copier's log:\n%s", err, localcluster.ReadLogTail(t.copierLogFile()))
	}
	return errors.Join(err, t.killCopier(), cluster.Close())
}

func (t *target) copierLogFile() string {
	return filepath.Join(filepath.Dir(t.DataDirs[0]), "copier.log")
}

func (t *target) killCopier() error {
	if t.copier == nil {
		return nil
	}

	_, err := t.copier.Kill()
	if errors.Is(err, os.ErrProcessDone) {
		return nil // mrctl restore exits by itself.
	}
	return err
}

func (t *target) runMrctl(ctx context.Context, args ...string) error {
	out, err := t.Nodes.MrctlCommand(ctx, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("mrctl %v: %w: %s", args, err, out)
	}
	return nil
}

func (t *target) mirrorCommand(ctx context.Context) *exec.Cmd {
	return t.Nodes.MrctlCommand(ctx, "mirror", "run", "--source", t.source.propertiesFile, "--topic", t.topic.name)
}

// startMirror starts mrctl mirror run, and waits until it has caught up.
func (t *target) startMirror(ctx context.Context) error {
	_, err := t.copyWith(ctx, t.mirrorCommand(ctx))
	return err
}

// sample is the number of records that the target had at one time.
type sample struct {
	at      time.Time
	records int64
}

// copyWith starts a copier, and samples its progress until the target has exactly as many records
// as the source. The copier keeps running.
func (t *target) copyWith(ctx context.Context, cmd *exec.Cmd) (samples []sample, err error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()

	client, err := t.Connect(kgo.MetadataMinAge(20*time.Millisecond), kgo.RequestRetries(0))
	if err != nil {
		return nil, err
	}
	defer client.Close()

	t.copier, err = localcluster.StartProcess(cmd, t.copierLogFile())
	if err != nil {
		return nil, err
	}

	interval := 20*time.Millisecond + time.Duration(t.topic.partitions)*time.Millisecond/2
	for {
		wasRunning := t.copier.Running()
		records, err := countRecords(ctx, client, t.topic.name) // fails until the topic has leaders
		if err == nil {
			samples = append(samples, sample{time.Now(), records})
		}
		if err == nil && records == t.topic.records {
			return samples, nil
		}

		if !wasRunning || records > t.topic.records || harness.Sleep(ctx, interval) != nil {
			return nil, errors.Join(fmt.Errorf("the copy has %d records, want %d", records, t.topic.records), err)
		}
	}
}

func countRecords(ctx context.Context, client *kgo.Client, topic string) (records int64, err error) {
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, topic)
	ends.Each(func(end kadm.ListedOffset) { records += max(0, end.Offset) })
	return records, cmp.Or(err, ends.Error())
}
