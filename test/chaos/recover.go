package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	recoverTopic  = "worst"
	recoverWarmup = 8 * time.Second // duration of the load with all nodes up
	// downtimeBeforeDiskLoss controls how far the surviving nodes lag behind. The scenario stops
	// them this long before the other nodes lose their disks, so the survivors miss the writes of
	// that period.
	downtimeBeforeDiskLoss = 3 * time.Second
	// How many partitions must be fully replicated again after the recovery.
	rereplicatedPartitionsMin = 100
	exitDataDirRefused        = 3 // multiraftd's exit code when it refuses a data directory
)

// newRecoveryScenario returns a disaster recovery scenario. A majority of the nodes lose their
// disks under load. The scenario rebuilds the cluster from the survivors with `multiraftd recover`.
// It then restarts the lost nodes on their old disks, and the cluster must reject them.
func newRecoveryScenario(nodes, lost int) func(context.Context, *scenarioEnv) (string, error) {
	return func(ctx context.Context, st *scenarioEnv) (result string, err error) {
		d, err := newDiskLossCluster(st, nodes, lost)
		if err != nil {
			return "", err
		}
		defer d.close(&err)

		if err := d.loseDisks(ctx); err != nil {
			return "", err
		}
		if err := d.runDisasterRecovery(ctx); err != nil {
			return "", err
		}

		kept, err := d.checkLostRecords(ctx)
		if err != nil {
			return "", err
		}

		refused, err := d.checkLostNodesRejected(ctx)
		if err != nil {
			return "", err
		}

		grown, err := d.replaceLostNodes(ctx)
		if err != nil {
			return "", err
		}

		return fmt.Sprintf("%d of %d disks lost under load with %d partitions: "+
			"the report took %s, and every partition took appends again %s after the first line was typed, "+
			"and a consumer that had been there all the time had them after %s; %s; %s; %s",
			lost, nodes, st.raftGroupCount, formatSeconds(d.timeToRecoveryReport), formatSeconds(d.timeToFirstAppends),
			formatSeconds(d.timeToConsumerResume), kept, refused, grown), nil
	}
}

// diskLossCluster is a cluster in which the nodes with the lowest IDs lose their disks.
type diskLossCluster struct {
	*cluster
	brokers              []string // Kafka addresses, in node order
	lostNodes, survivors []int
	partitions           int
	load                 *recoveryWorkload
	timeToRecoveryReport time.Duration // time until `multiraftd recover` had written its report
	// time until the recovered cluster accepted appends on all partitions.
	timeToFirstAppends   time.Duration
	timeToConsumerResume time.Duration // time until the consumer had resumed on all partitions
	// reportRows holds each partition's row in the report of `multiraftd recover`.
	reportRows map[int]recoveryReportRow
	keptEnds   []int64 // by partition: where the records that survived the recovery end
}

// newDiskLossCluster returns an unstarted cluster with one spare node for each node that will be
// lost.
func newDiskLossCluster(st *scenarioEnv, nodes, lost int) (*diskLossCluster, error) {
	port, err := localcluster.FreePorts(nodes + lost)
	if err != nil {
		return nil, err
	}

	d := &diskLossCluster{partitions: st.raftGroupCount}
	flags := map[int][]string{}
	for id := 1; id <= nodes+lost; id++ {
		d.brokers = append(d.brokers, fmt.Sprintf("127.0.0.1:%d", port+id-1))
		flags[id] = []string{"--kafka-addr", d.brokers[id-1]}
		if id <= lost {
			d.lostNodes = append(d.lostNodes, id)
		} else if id <= nodes {
			d.survivors = append(d.survivors, id)
		}
	}

	l, err := localcluster.New(localcluster.Config{
		Bin:          st.binDir,
		Dir:          st.dir,
		Nodes:        nodes,
		JoiningNodes: lost,
		NodeFlags:    flags,
	})

	d.cluster = &cluster{l, st.dir}
	return d, err
}

// loseDisks starts the cluster and the load, and then removes the data directories of d.lostNodes.
// The surviving nodes are killed first, so they miss the latest writes. That is the worst case for
// a recovery.
func (d *diskLossCluster) loseDisks(ctx context.Context) (err error) {
	if err := d.start(ctx); err != nil {
		return err
	}
	if _, err := d.runMrctl(ctx, "topic", "create", recoverTopic, "--partitions", fmt.Sprint(d.partitions),
		"--replicas", "3", "--timeout", createTimeout); err != nil {
		return err
	}

	d.load, err = newRecoveryWorkload(d.brokers[:len(d.lostNodes)+len(d.survivors)], d.partitions)
	if err != nil {
		return err
	}

	d.load.start(ctx)
	if err := sleepWithContext(ctx, recoverWarmup); err != nil {
		return err
	}

	for _, id := range d.survivors {
		if _, err := d.Kill(id); err != nil {
			return err
		}
	}

	logProgress("nodes %v have stopped; the others keep running", d.survivors)
	if err := sleepWithContext(ctx, downtimeBeforeDiskLoss); err != nil {
		return err
	}

	for _, id := range d.lostNodes {
		if _, err := d.Kill(id); err != nil {
			return err
		}
		if err := os.Rename(d.DataDir(id), d.DataDir(id)+".lost"); err != nil {
			return err
		}
	}

	d.load.stop()
	logProgress("the disks of nodes %v are gone; %d records had been acknowledged",
		d.lostNodes, d.load.ackedRecords.Load())
	return d.load.err()
}

// runDisasterRecovery runs `multiraftd recover` and the commands that it prints, and waits until
// producers and consumers work again.
func (d *diskLossCluster) runDisasterRecovery(ctx context.Context) error {
	began := time.Now()
	first := d.survivors[0]
	out, err := d.runRecoverCommand(ctx, first, "multiraftd recover --data-dir DIR --report "+recoveryReportFile(first))
	if err != nil {
		return err
	}

	d.timeToRecoveryReport = time.Since(began)
	logProgress("the report is there after %s", formatSeconds(d.timeToRecoveryReport))
	if len(d.survivors) > 1 {
		out, err = d.collectRecoveryReports(ctx, out)
		if err != nil {
			return err
		}
	}

	d.reportRows, err = parseRecoveryReport(out)
	if err != nil {
		return err
	}
	if err := d.applyRecovery(ctx, out); err != nil {
		return err
	}

	for _, id := range d.survivors {
		if err := d.Start(id); err != nil {
			return err
		}
	}

	if err := d.load.appendPostRecoveryRecords(ctx, d.brokers[first-1]); err != nil {
		return fmt.Errorf("%w\n%s", err, d.LogTail(first))
	}

	d.timeToFirstAppends = time.Since(began)
	logProgress("all partitions take appends again after %s", formatSeconds(d.timeToFirstAppends))
	waiting, cancel := context.WithTimeout(ctx, healthWaitMax)
	defer cancel()

	if err := d.load.waitConsumerResumed(waiting); err != nil {
		return fmt.Errorf("%w: not in %v", err, d.load.partitionsNotResumed())
	}

	d.timeToConsumerResume = time.Since(began)
	logProgress("the consumer that was there before has gone on everywhere after %s",
		formatSeconds(d.timeToConsumerResume))
	return nil
}

// collectRecoveryReports runs `multiraftd recover` on each surviving node except the first, so that
// the node writes its report. It then runs the command on the first survivor to combine all
// reports, and returns that command's output.
func (d *diskLossCluster) collectRecoveryReports(ctx context.Context, out string) (string, error) {
	for _, id := range d.survivors[1:] {
		line, err := findCommand(out, "--report "+recoveryReportFile(id))
		if err != nil {
			return "", err
		}
		if _, err := d.runRecoverCommand(ctx, id, line); err != nil {
			return "", err
		}
	}

	line, err := findCommand(out, "--reports")
	if err != nil {
		return "", err
	}
	return d.runRecoverCommand(ctx, d.survivors[0], d.omitMissingReportFiles(line))
}

// omitMissingReportFiles removes the files that do not exist from the --reports list of a command.
func (d *diskLossCluster) omitMissingReportFiles(line string) string {
	words := strings.Fields(line)
	i := slices.Index(words, "--reports") + 1
	words[i] = strings.Join(slices.DeleteFunc(strings.Split(words[i], ","), func(file string) bool {
		_, err := os.Stat(filepath.Join(d.dir, file))
		return err != nil
	}), ",")
	return strings.Join(words, " ")
}

func (d *diskLossCluster) applyRecovery(ctx context.Context, out string) error {
	line, err := findCommand(out, "--apply")
	if err != nil {
		return err
	}

	for i, id := range d.survivors {
		if i > 0 {
			line, err = findCommand(out, "--apply")
			if err != nil {
				return err
			}
		}

		out, err = d.runRecoverCommand(ctx, id, line)
		if err != nil {
			return err
		}
	}

	return nil
}

func recoveryReportFile(id int) string { return fmt.Sprintf("node-%d.json", id) }

// findCommand returns the last multiraftd command line in output that contains substring.
func findCommand(output, substring string) (line string, err error) {
	for l := range strings.Lines(output) {
		if strings.HasPrefix(l, "    multiraftd ") && strings.Contains(l+" ", substring) {
			line = strings.TrimSpace(l)
		}
	}

	if line == "" {
		return "", fmt.Errorf("no line with %q was printed:\n%s", substring, output)
	}
	return line, nil
}

// runRecoverCommand runs a command line that `multiraftd recover` printed. It replaces the
// placeholder DIR with the data directory of node id.
func (d *diskLossCluster) runRecoverCommand(ctx context.Context, id int, line string) (string, error) {
	logProgress("on the machine of node %d: %s", id, line)
	words := strings.Fields(line)
	for i, w := range words {
		if w == "DIR" {
			words[i] = d.DataDir(id)
		}
	}

	cmd := d.Command(ctx, words[0], words[1:]...)
	binary, err := filepath.Abs(cmd.Path)
	if err != nil {
		return "", err
	}

	cmd.Path = binary
	cmd.Dir = d.dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", line, err, out)
	}
	return string(out), nil
}

// recoveryReportRow is one partition's row in the report of `multiraftd recover`. The report
// guarantees that all records before the offset guaranteedEndOffset survive.
type recoveryReportRow struct{ guaranteedEndOffset, endOffset int64 }

var reportRowPattern = regexp.MustCompile(
	`topic ` + recoverTopic + ` partition (\d+) .*? (\d+) +(\d+) +(?:-|all|\d+ to \d+)\s*$`)

func parseRecoveryReport(out string) (map[int]recoveryReportRow, error) {
	reported := map[int]recoveryReportRow{}
	for l := range strings.Lines(out) {
		m := reportRowPattern.FindStringSubmatch(l)
		if m == nil {
			continue
		}

		var p int
		var c recoveryReportRow
		if _, err := fmt.Sscan(strings.Join(m[1:], " "), &p, &c.guaranteedEndOffset, &c.endOffset); err != nil {
			return nil, err
		}
		reported[p] = c
	}

	if len(reported) == 0 {
		return nil, fmt.Errorf("the report names no partition:\n%s", out)
	}
	return reported, nil
}

// checkLostRecords counts the acknowledged records that the recovery lost. It fails if a record is
// lost that the report of `multiraftd recover` guaranteed to keep, or if a partition that is not in
// the report has lost a record.
func (d *diskLossCluster) checkLostRecords(ctx context.Context) (string, error) {
	keptEnds, err := d.load.readSurvivingEndOffsets(ctx, d.brokers[d.survivors[0]-1])
	if err != nil {
		return "", err
	}

	d.keptEnds = keptEnds
	var gone, partitions int64
	for p, kept := range keptEnds {
		acked := d.load.endOffsets[p].Load()
		reported, cut := d.reportRows[p]
		switch {
		case cut && kept < min(reported.guaranteedEndOffset, acked):
			return "", fmt.Errorf(
				"partition %d: the report guaranteed all records below offset %d, but the log ends at %d",
				p, reported.guaranteedEndOffset, kept)
		case !cut && kept < acked:
			return "", fmt.Errorf("partition %d was left alone, and has lost records from offset %d to %d",
				p, kept, acked)
		case kept < acked:
			gone = gone + acked - kept
			partitions = partitions + 1
		}
	}

	return fmt.Sprintf("of %d acknowledged records %d are gone, in %d partitions, all of them behind the offsets "+
		"that the report had named for %d partitions",
		d.load.ackedRecords.Load(), gone, partitions, len(d.reportRows)), nil
}

// checkLostNodesRejected restarts all lost nodes at the same time on their old disks, and checks
// that the recovered cluster rejects them.
func (d *diskLossCluster) checkLostNodesRejected(ctx context.Context) (string, error) {
	began := time.Now()
	for _, id := range d.lostNodes {
		if err := errors.Join(os.Rename(d.DataDir(id)+".lost", d.DataDir(id)), d.Start(id)); err != nil {
			return "", err
		}
	}

	for _, id := range d.lostNodes {
		code, err := d.Wait(ctx, id)
		if err != nil {
			return "", err
		}
		if log := d.LogTail(id); code != exitDataDirRefused || !strings.Contains(log, "must not be started again") {
			return "", fmt.Errorf("node %d came back on its old disk and ended with %d:\n%s", id, code, log)
		}
	}

	took := time.Since(began)
	logProgress("the old disks are refused after %s", formatSeconds(took))
	keptEnds, err := d.load.readSurvivingEndOffsets(ctx, d.brokers[d.survivors[0]-1])
	if err != nil {
		return "", err
	}
	if !slices.Equal(keptEnds, d.keptEnds) {
		return "", fmt.Errorf("the old disks changed the end offsets from %v to %v", d.keptEnds, keptEnds)
	}

	return fmt.Sprintf(
		"the %d old disks, started again together, ended with exit %d after %s, and all %d partitions are as "+
			"they were", len(d.lostNodes), exitDataDirRefused, formatSeconds(took), len(keptEnds)), nil
}

// replaceLostNodes joins new nodes, and waits until some of the recovered partitions have three
// replicas again. Waiting for all partitions would take minutes.
func (d *diskLossCluster) replaceLostNodes(ctx context.Context) (string, error) {
	began := time.Now()
	for i := range d.lostNodes {
		if err := d.joinNode(ctx, len(d.lostNodes)+len(d.survivors)+i+1, d.survivors[0]); err != nil {
			return "", err
		}
	}

	some := min(rereplicatedPartitionsMin, len(d.reportRows))
	err := waitUntil(ctx, fmt.Sprintf("%d partitions have three copies again", some), func() (bool, error) {
		parts, err := d.describeTopic(ctx, recoverTopic)
		whole := 0
		for _, p := range parts {
			if _, cut := d.reportRows[p.Partition]; cut && len(p.Replicas) == 3 && len(p.Learners) == 0 {
				whole++
			}
		}
		return whole >= some, err
	})

	return fmt.Sprintf("with %d new nodes %d of these had 3 copies again after %s",
		len(d.lostNodes), some, formatSeconds(time.Since(began))), err
}

// newKafkaClient returns a client with a single seed broker.
func newKafkaClient(broker string, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(broker)}, opts...)...)
}
