package mirror

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	mirrorTool      = "mrctl mirror"
	mirrorMakerTool = "MirrorMaker 2"
	restoreTool     = "mrctl restore"
)

// mirrorMakerConfig is tuned for throughput. Its arguments are the addresses of both clusters, and
// the topic.
const mirrorMakerConfig = `
clusters = kafka, multiraftd
kafka.bootstrap.servers = %s
multiraftd.bootstrap.servers = %s
kafka->multiraftd.enabled = true
topics = %s
replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy
replication.factor = 3
tasks.max = 2
offset-syncs.topic.location = target
offset.lag.max = 10000
emit.heartbeats.enabled = false
emit.checkpoints.enabled = false
sync.topic.acls.enabled = false
kafka.consumer.receive.buffer.bytes = -1
multiraftd.producer.send.buffer.bytes = -1
multiraftd.producer.batch.size = 262144
multiraftd.plugin.discovery = service_load
`

// catchUpRates holds the rates of one copy, in MB/s.
type catchUpRates struct{ whole, secondHalf float64 }

func (b *benchmark) runCatchUp(ctx context.Context) error {
	backlog, err := b.source.createTopic(ctx, "backlog", fewPartitions, b.backlogMB*recordsPerMB)
	if err != nil {
		return err
	}

	// The copy for the backup also warms up the source.
	err = b.withTarget(ctx, backlog, func(t *target) error {
		if err := t.startMirror(ctx); err != nil {
			return err
		}
		return t.runMrctl(ctx, "backup", b.backupDir())
	})
	if err != nil {
		return err
	}

	tools := []string{mirrorTool, mirrorMakerTool, restoreTool}
	series, err := harness.RunRounds(ctx, b.rounds, tools, func(arm int) (rates *catchUpRates, err error) {
		err = b.withTarget(ctx, backlog, func(t *target) (err error) {
			rates, err = b.measureCatchUp(ctx, t, tools[arm])
			return err
		})
		return rates, err
	})

	b.reportCatchUp(series, err == nil)
	return err
}

func (b *benchmark) backupDir() string { return filepath.Join(b.dir, "backup") }

func (b *benchmark) copyCommand(ctx context.Context, t *target, tool string) (*exec.Cmd, error) {
	switch tool {
	case mirrorTool:
		return t.mirrorCommand(ctx), nil
	case restoreTool:
		return t.Nodes.MrctlCommand(ctx, "restore", b.backupDir()), nil
	}

	file := filepath.Join(b.dir, "mirrormaker.properties")
	config := fmt.Appendf(nil, mirrorMakerConfig, b.source.addr, strings.Join(t.Brokers, ","), t.topic.name)
	cmd := exec.CommandContext(ctx, "java", "-Xms256M", "-Xmx2G", "-XX:+UseG1GC",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", filepath.Join(b.binDir, "kafka", "mirror4.3", "*"),
		"org.apache.kafka.connect.mirror.MirrorMaker", file, "--clusters", "multiraftd")
	return cmd, os.WriteFile(file, config, 0o600)
}

func (b *benchmark) measureCatchUp(ctx context.Context, t *target, tool string) (*catchUpRates, error) {
	cmd, err := b.copyCommand(ctx, t, tool)
	if err != nil {
		return nil, err
	}

	samples, err := t.copyWith(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return ratesOf(samples)
}

// ratesOf returns the rates of a completed copy. They exclude the time before the first record.
func ratesOf(samples []sample) (*catchUpRates, error) {
	last := samples[len(samples)-1]
	firstWith := func(records int64) sample {
		return samples[slices.IndexFunc(samples, func(s sample) bool { return s.records >= records })]
	}
	rateSince := func(s sample) float64 {
		return float64(last.records-s.records) / recordsPerMB / last.at.Sub(s.at).Seconds()
	}

	middle := firstWith(last.records / 2)
	if middle.records == last.records {
		return nil, errors.New("the copy was too short to measure; raise -backlog-mb")
	}
	return &catchUpRates{rateSince(firstWith(1)), rateSince(middle)}, nil
}

// reportCatchUp compares the first series with the others.
func (b *benchmark) reportCatchUp(series []harness.Series[catchUpRates], isComplete bool) {
	whole := func(r *catchUpRates) float64 { return r.whole }
	secondHalf := func(r *catchUpRates) float64 { return r.secondHalf }
	for _, s := range series {
		b.results.Add("Catch-up of "+s.Label()+", MB/s", s.FormatMedian(whole))
	}

	for _, other := range series[1:] {
		name := "Catch-up rate over that of " + other.Name
		b.results.Add(name+", second half only", series[0].FormatRatioTo(other, secondHalf))
		if isComplete {
			b.goals.AddRatioGoal(name, "at least 1", harness.Values(series[0].Rounds, whole),
				harness.Values(other.Rounds, whole), func(ratio float64) bool { return ratio >= 1 })
		}
	}
}
