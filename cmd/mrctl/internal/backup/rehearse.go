package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/router/settings"
)

const (
	// tempClusterStopTimeout is how long the temporary cluster may take to shut down before it is
	// killed. Killing it is safe because its data is deleted anyway.
	tempClusterStopTimeout = 15 * time.Second
	// stderrTailBytes is how much of the temporary cluster's stderr an error message includes.
	stderrTailBytes = 4 << 10

	// findFreeBasePort looks for a free --base-port for the temporary cluster. It starts at
	// firstBasePort, advances by basePortStep, and gives up after basePortTriesMax tries.
	firstBasePort    = 17070
	basePortStep     = 100
	basePortTriesMax = 50
)

// devClusterPortOffsets lists the ports that "multiraftd dev --nodes 1" listens on, as offsets from
// its --base-port flag. Clients connect to the first port.
var devClusterPortOffsets = []int{1, 11, 21}

// trialRestoreOptions holds the flags of "mrctl backup rehearse", which restores a backup into
// a temporary cluster and compares the result with the backup.
type trialRestoreOptions struct {
	*cli.Options
	s3              *s3Flags
	multiraftdPath  string
	workDir         string
	restoreTimeFlag string
	topics          []string
}

// trialRestoreResult is the output of "mrctl backup rehearse".
type trialRestoreResult struct {
	BackupLocation     string                 `json:"dir"`
	MatchesBackup      bool                   `json:"same"`
	Topics             []restoredTopicSummary `json:"topics"`
	ConsumerGroupCount int                    `json:"consumer_groups"`
	RestoreSeconds     float64                `json:"restore_seconds"`
	CompareSeconds     float64                `json:"compare_seconds"`
}

type restoredTopicSummary struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"`
	Records    int64  `json:"records"`
	Bytes      int64  `json:"bytes"`
}

func newTrialRestoreCommand(o *cli.Options, s3 *s3Flags) *cobra.Command {
	r := &trialRestoreOptions{Options: o, s3: s3}
	cmd := &cobra.Command{
		Use:   "rehearse " + locationUsagePlaceholder + " [--until TIME]",
		Short: "Test a backup by restoring it into a temporary local cluster",
		Long: `Test a backup by restoring it into a temporary one-node cluster on this machine. mrctl
compares all restored records, their times, the end offsets and the committed offsets with
the backup, reports how long the restore took, and then removes the temporary cluster. No
other cluster is contacted.

The multiraftd binary must be in the same directory as mrctl or on the PATH. The
temporary cluster needs as much free disk space as the size of the backup. Its data goes
to the system's temporary directory unless you set --work-dir.`,
		Example: cli.FormatExamples(
			"mrctl backup rehearse /var/backups/multiraftd",
			"mrctl backup rehearse s3://backups/prod --topic orders --work-dir /mnt/scratch",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return r.run(cmd, args[0]) },
	}

	f := cmd.Flags()
	f.StringVar(&r.restoreTimeFlag, "until", "",
		"test a point-in-time restore of the records stored before this `TIME`")
	f.StringArrayVar(&r.topics, "topic", nil,
		"restore only this `topic`; can be repeated (default: all topics in the backup)")
	f.StringVar(&r.multiraftdPath, "multiraftd", "",
		"`path` of the multiraftd binary (default: next to mrctl, or on the PATH)")
	f.StringVar(&r.workDir, "work-dir", "",
		"`directory` for the temporary cluster's data (default: the system's temporary directory)")
	return cmd
}

func (r *trialRestoreOptions) run(cmd *cobra.Command, location string) (err error) {
	if err := r.Validate(); err != nil {
		return err
	}

	// Restore with compaction off, so that no record is removed before the restored topics are
	// compared with the backup. The temporary node listens only on loopback, and has no authorization.
	o := backup.RestoreOptions{
		Topics:       r.topics,
		Replicas:     1,
		NoCompaction: true,
		NoProtection: true,
		NoDefaults:   true,
		IsTrial:      true,
		Timeout:      r.Timeout,
		Note:         func(n string) { fmt.Fprintln(cmd.ErrOrStderr(), "temporary cluster:", n) },
	}
	if len(r.topics) == 0 {
		o.Users = backup.UsersAdded // report a change in the meaning of ACLs, instead of failing
	}

	o.Until, err = parseUntilFlag(cmd, r.restoreTimeFlag)
	if err != nil {
		return err
	}

	o.Place, err = r.s3.openLocation(location, r.Timeout)
	if err != nil {
		return err
	}

	// Fail on an unreadable backup before starting a cluster.
	if _, err := backup.Open(cmd.Context(), o.Place); err != nil {
		return err
	}

	if r.multiraftdPath == "" {
		r.multiraftdPath, err = findMultiraftd()
		if err != nil {
			return err
		}
	}

	dir, err := os.MkdirTemp(r.workDir, "mrctl-rehearsal-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	cluster, err := startTempCluster(cmd.Context(), r.multiraftdPath, dir)
	if err != nil {
		return err
	}

	res, err := r.restoreAndCompare(cluster, cmd.ErrOrStderr(), o)
	if err = errors.Join(err, cluster.stop()); err != nil {
		return err
	}

	res.BackupLocation = location
	return r.printResult(cmd, res)
}

// findMultiraftd returns the path of the multiraftd binary. It looks next to mrctl first, because
// that binary is from the same release, and then on the PATH.
func findMultiraftd() (string, error) {
	path, err := cliutil.FindSiblingProgram("multiraftd")
	if err != nil {
		return "", cli.UsageError(fmt.Errorf(
			"cannot start a temporary cluster for the test restore: %w; pass its path with --multiraftd", err))
	}
	return path, nil
}

// acceptLargestBatches raises message.max.bytes in the temporary cluster. A backup does not contain
// the cluster-wide defaults, on which its topics may have relied.
func acceptLargestBatches(ctx context.Context, c *client.Client) error {
	_, err := c.AlterClusterDefaults(ctx, map[string]string{settings.MessageMaxBytes: fmt.Sprint(math.MaxInt32)})
	return err
}

// restoreAndCompare restores the backup into the temporary cluster and verifies the restored
// records. To verify them, it runs backup.Restore a second time. Restore compares the records that
// a topic already holds with the backup.
func (r *trialRestoreOptions) restoreAndCompare(
	cluster *tempCluster, stderr io.Writer, o backup.RestoreOptions,
) (*trialRestoreResult, error) {
	c, err := client.Open(client.Config{Addrs: []string{cluster.addr}, UnreachableTimeout: r.Timeout})
	if err != nil {
		return nil, err
	}

	res := &trialRestoreResult{Topics: []restoredTopicSummary{}}
	once := func() (restored []backup.Restored, took float64, err error) {
		o.Progress = &backup.Progress{}
		done := showProgress(stderr, o.Progress)
		began := time.Now()
		restored, err = backup.Restore(cluster.ctx, c, o)
		done()
		return restored, time.Since(began).Seconds(), err
	}

	// A restored queue can append dead letters, so the queues follow the comparison of the records.
	o.NoQueues = true
	var restored []backup.Restored
	var took float64
	err = acceptLargestBatches(cluster.ctx, c)
	if err == nil {
		restored, took, err = once()
	}
	if err == nil {
		res.RestoreSeconds = took
		// Restore a second time to verify the first restore: Restore compares the records that a
		// topic already holds with the backup. This time, print no warnings and do not restore the
		// users.
		o.Note = nil
		o.NoQueues = false
		o.Users = backup.UsersLeft
		restored, res.CompareSeconds, err = once()
	}

	if err == nil {
		err = res.checkRepeatRestoreWasNoOp(restored)
	}
	return res, errors.Join(err, c.Close())
}

// checkRepeatRestoreWasNoOp checks the result of repeating a restore. The repeated restore must
// have found every record already present, and must not have skipped any consumer group. The method
// also stores the per-topic totals in r.
func (r *trialRestoreResult) checkRepeatRestoreWasNoOp(restored []backup.Restored) error {
	groups := map[string]bool{}
	for _, t := range restored {
		if t.Records > 0 || t.WereThere != t.Topic.Records() {
			return fmt.Errorf("test restore of topic %s is incomplete: %d of %d records were restored",
				t.Topic.Name, t.WereThere, t.Topic.Records())
		}
		if t.WithLaterTimes > 0 {
			return fmt.Errorf("test restore of topic %s gave %d records a later append time than the backup has",
				t.Topic.Name, t.WithLaterTimes)
		}

		r.Topics = append(r.Topics, restoredTopicSummary{
			t.Topic.Name, len(t.Topic.Partitions), t.WereThere, t.Topic.Bytes(),
		})
		for _, g := range t.Groups {
			groups[g.Name] = true
			if g.Left != "" {
				return fmt.Errorf("test restore did not restore the offsets of consumer group %s: %s",
					usertext.Printable(g.Name), g.Left)
			}
		}

		for _, q := range t.Queues {
			if q.Left != "" {
				return fmt.Errorf("test restore did not restore queue %s: %s", usertext.Printable(q.Name), q.Left)
			}
		}
	}

	r.MatchesBackup = true
	r.ConsumerGroupCount = len(groups)
	return nil
}

func (r *trialRestoreOptions) printResult(cmd *cobra.Command, res *trialRestoreResult) error {
	var records, size int64
	for _, t := range res.Topics {
		records = records + t.Records
		size = size + t.Bytes
	}

	fmt.Fprintf(cmd.ErrOrStderr(), "the restored data matches the backup: %d records, %.1f MB, %d consumer groups. "+
		"The restore took %.1f s and the comparison took %.1f s\n",
		records, float64(size)/1e6, res.ConsumerGroupCount, res.RestoreSeconds, res.CompareSeconds)
	return r.PrintJSONOrText(cmd.OutOrStdout(), res, func(w io.Writer) {
		fmt.Fprintln(w, "TOPIC\tPARTITIONS\tRECORDS\tBYTES\tSTATUS")
		for _, t := range res.Topics {
			fmt.Fprintf(w, "%s\t%d\t%d\t%d\tSAME\n", t.Name, t.Partitions, t.Records, t.Bytes)
		}
	})
}

// tempCluster is a temporary one-node cluster, run as a multiraftd child process. "mrctl backup
// rehearse" restores a backup into it as a test.
type tempCluster struct {
	ctx       context.Context // canceled when the process exits
	addr      string
	terminate context.CancelFunc
	exited    chan struct{}
	exitErr   error // the process's exit error; valid once exited is closed
	stderr    bytes.Buffer
}

func startTempCluster(ctx context.Context, binary, dir string) (*tempCluster, error) {
	base, err := findFreeBasePort()
	if err != nil {
		return nil, err
	}

	r := &tempCluster{addr: fmt.Sprintf("127.0.0.1:%d", base+devClusterPortOffsets[0]), exited: make(chan struct{})}
	// Run multiraftd under its own context, so that canceling ctx does not end the process.
	// tempCluster.stop shuts it down cleanly instead.
	running, terminate := context.WithCancel(context.WithoutCancel(ctx))
	r.terminate = terminate

	ctx, cancel := context.WithCancelCause(ctx)
	r.ctx = ctx
	cmd := exec.CommandContext(running, binary, "dev", "--nodes", "1", "--base-port", fmt.Sprint(base),
		"--kafka-port", "0", "--data-dir", dir, "--log-level", "error")
	cmd.Env = cliutil.EnvironWithoutSettings()
	cmd.Stderr = &r.stderr
	if runtime.GOOS != "windows" { // Windows cannot send SIGTERM, so the default applies: a kill
		cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	}
	cmd.WaitDelay = tempClusterStopTimeout

	started := make(chan error)
	go func() {
		// Lock this goroutine to its OS thread, so that the thread lives as long as the child
		// process. On Linux, dieWithParent makes the kernel terminate the child as soon as the
		// thread that started it exits.
		runtime.LockOSThread()
		dieWithParent(cmd)
		err := cmd.Start()
		started <- err
		if err == nil {
			r.exitErr = cmd.Wait()
			cancel(errors.New("the multiraftd process started for the test restore has exited"))
		}
		close(r.exited)
	}()

	if err := <-started; err != nil {
		terminate()
		return nil, fmt.Errorf("%s: %w", binary, err)
	}
	return r, nil
}

// stop shuts the process down. It returns an error if the process had already exited.
func (r *tempCluster) stop() error {
	select {
	case <-r.exited:
		return fmt.Errorf("the temporary cluster for the test restore exited unexpectedly (%v): %s",
			r.exitErr, r.stderrTail())
	default:
	}

	r.terminate()
	<-r.exited
	return nil
}

// stderrTail returns the end of the process's stderr, for use in an error message.
func (r *tempCluster) stderrTail() string {
	stderr := strings.TrimSpace(r.stderr.String())
	if len(stderr) > stderrTailBytes {
		stderr = stderr[len(stderr)-stderrTailBytes:]
	}
	return cmp.Or(stderr, "multiraftd wrote nothing to stderr")
}

// findFreeBasePort returns a base port for which all ports in devClusterPortOffsets are free.
func findFreeBasePort() (int, error) {
	for i := range basePortTriesMax {
		base := firstBasePort + i*basePortStep
		if areDevClusterPortsFree(base) {
			return base, nil
		}
	}
	return 0, fmt.Errorf("cannot start a temporary cluster: no free ports between %d and %d",
		firstBasePort, firstBasePort+basePortTriesMax*basePortStep)
}

func areDevClusterPortsFree(basePort int) bool {
	for _, offset := range devClusterPortOffsets {
		lis, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", basePort+offset))
		if err != nil || lis.Close() != nil {
			return false
		}
	}
	return true
}
