package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

const (
	// rehearsalStop is how long the cluster of a rehearsal may take to stop before it is killed: its data go anyway.
	rehearsalStop = 15 * time.Second
	// saidBytesMax is how much of what the cluster has said is repeated when something went wrong.
	saidBytesMax = 4 << 10

	// Base ports that are tried.
	basePortFirst  = 17070
	basePortStep   = 100
	basePortsTried = 50
)

// rehearsalPorts are what `multiraftd dev --nodes 1` listens on, from its --base-port on. The first is for clients.
var rehearsalPorts = []int{1, 11, 21}

// rehearsal restores a backup into a cluster of its own, and compares.
type rehearsal struct {
	*cli.Options
	at     *placeFlags
	binary string
	dir    string
	until  string
	topics []string
}

// rehearsed says how it went.
type rehearsed struct {
	Dir            string           `json:"dir"`
	Same           bool             `json:"same"`
	Topics         []rehearsedTopic `json:"topics"`
	ConsumerGroups int              `json:"consumer_groups"`
	RestoreSeconds float64          `json:"restore_seconds"`
	CompareSeconds float64          `json:"compare_seconds"`
}

type rehearsedTopic struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"`
	Records    int64  `json:"records"`
	Bytes      int64  `json:"bytes"`
}

func newBackupRehearse(o *cli.Options, at *placeFlags) *cobra.Command {
	r := &rehearsal{Options: o, at: at}
	cmd := &cobra.Command{
		Use:   "rehearse " + whereBackupsAre + " [--until TIME]",
		Short: "Test a backup by restoring it into a temporary local cluster",
		Long: `Test a backup by restoring it into a temporary one-node cluster on this machine. mrctl
compares all restored records and committed offsets with the backup, reports how long
the restore took, and then removes the temporary cluster. No other cluster is contacted.

The multiraftd binary must be in the same directory as mrctl or on the PATH. The
temporary cluster needs as much free disk space as the size of the backup. Its data goes
to the system's temporary directory unless you set --work-dir.`,
		Example: cli.Examples(
			"mrctl backup rehearse /var/backups/multiraftd",
			"mrctl backup rehearse s3://backups/prod --topic orders --work-dir /mnt/scratch",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return r.run(cmd, args[0]) },
	}
	f := cmd.Flags()
	f.StringVar(&r.until, "until", "", "test a point-in-time restore of the records stored before this `TIME`")
	f.StringArrayVar(&r.topics, "topic", nil, "restore only this `topic`; can be repeated (default: all topics in the backup)")
	f.StringVar(&r.binary, "multiraftd", "", "`path` of the multiraftd binary (default: next to mrctl, or on the PATH)")
	f.StringVar(&r.dir, "work-dir", "", "`directory` for the temporary cluster's data (default: the system's temporary directory)")
	return cmd
}

func (r *rehearsal) run(cmd *cobra.Command, where string) (err error) {
	if err := r.Validate(); err != nil {
		return err
	}
	o := backup.RestoreOptions{Topics: r.topics, Replicas: 1, Timeout: r.Timeout, Note: func(n string) { fmt.Fprintln(cmd.ErrOrStderr(), n) }}
	if o.Until, err = parseUntil(cmd, r.until); err != nil {
		return err
	}
	if o.Place, err = r.at.open(where); err != nil {
		return err
	}
	if _, err := backup.LoadFrom(cmd.Context(), o.Place); err != nil { // before anything is started
		return err
	}
	if r.binary == "" {
		if r.binary, err = findMultiraftd(); err != nil {
			return err
		}
	}
	dir, err := os.MkdirTemp(r.dir, "mrctl-rehearsal-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	cluster, err := startRehearsal(cmd.Context(), r.binary, dir)
	if err != nil {
		return err
	}
	res, err := r.restore(cluster, cmd.ErrOrStderr(), o)
	if err = errors.Join(err, cluster.stop()); err != nil {
		return err
	}
	res.Dir = where
	return r.report(cmd, res)
}

// findMultiraftd looks beside this program, whose release it is of, and then on the PATH.
func findMultiraftd() (string, error) {
	name := "multiraftd"
	if runtime.GOOS == "windows" {
		name += ".exe"
	}
	if self, err := os.Executable(); err == nil {
		if beside := filepath.Join(filepath.Dir(self), name); exists(beside) {
			return beside, nil
		}
	}
	path, err := exec.LookPath(name)
	if err != nil {
		return "", cli.Usage(errors.New("cannot start a temporary cluster for the test restore: multiraftd is not next to mrctl or on the PATH; pass its path with --multiraftd"))
	}
	return path, nil
}

// restore does it twice: what is there already, a restore compares with the backup, record by record.
func (r *rehearsal) restore(cluster *rehearsalCluster, stderr io.Writer, o backup.RestoreOptions) (*rehearsed, error) {
	c, err := client.Open(client.Config{Addrs: []string{cluster.addr}, UnreachableTimeout: r.Timeout})
	if err != nil {
		return nil, err
	}
	res := &rehearsed{Topics: []rehearsedTopic{}}
	once := func() (restored []backup.Restored, took float64, err error) {
		o.Progress = &backup.Progress{}
		done := showProgress(stderr, o.Progress)
		began := time.Now()
		restored, err = backup.Restore(cluster.ctx, c, o)
		done()
		return restored, time.Since(began).Seconds(), err
	}
	restored, took, err := once()
	if err == nil {
		res.RestoreSeconds = took
		o.Note, o.Users = nil, backup.UsersLeft // they have been told, and made
		restored, res.CompareSeconds, err = once()
	}
	if err == nil {
		err = res.compare(restored)
	}
	return res, errors.Join(err, c.Close())
}

// compare wants the second restore to have found everything.
func (r *rehearsed) compare(restored []backup.Restored) error {
	groups := map[string]bool{}
	for _, t := range restored {
		if t.Records > 0 || t.WereThere != t.Topic.Records() {
			return fmt.Errorf("test restore of topic %s is incomplete: %d of %d records were restored", t.Topic.Name, t.WereThere, t.Topic.Records())
		}
		r.Topics = append(r.Topics, rehearsedTopic{t.Topic.Name, len(t.Topic.Partitions), t.WereThere, t.Topic.Bytes()})
		for _, g := range t.Groups {
			if groups[g.Name] = true; g.Left != "" {
				return fmt.Errorf("test restore did not restore the offsets of consumer group %s: %s", g.Name, g.Left)
			}
		}
	}
	r.Same, r.ConsumerGroups = true, len(groups)
	return nil
}

func (r *rehearsal) report(cmd *cobra.Command, res *rehearsed) error {
	var records, size int64
	for _, t := range res.Topics {
		records, size = records+t.Records, size+t.Bytes
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "the restored data matches the backup: %d records, %.1f MB, %d consumer groups. The restore took %.1f s and the comparison took %.1f s\n",
		records, float64(size)/1e6, res.ConsumerGroups, res.RestoreSeconds, res.CompareSeconds)
	return r.Print(cmd.OutOrStdout(), res, func(w io.Writer) {
		fmt.Fprintln(w, "TOPIC\tPARTITIONS\tRECORDS\tBYTES\tSTATUS")
		for _, t := range res.Topics {
			fmt.Fprintf(w, "%s\t%d\t%d\t%d\tSAME\n", t.Name, t.Partitions, t.Records, t.Bytes)
		}
	})
}

// rehearsalCluster is a process with one node.
type rehearsalCluster struct {
	ctx   context.Context // it ends with the process
	addr  string
	end   context.CancelFunc
	ended chan struct{}
	err   error // once it has ended
	said  bytes.Buffer
}

func startRehearsal(ctx context.Context, binary, dir string) (*rehearsalCluster, error) {
	base, err := freeBasePort()
	if err != nil {
		return nil, err
	}
	r := &rehearsalCluster{addr: fmt.Sprintf("127.0.0.1:%d", base+rehearsalPorts[0]), ended: make(chan struct{})}
	running, end := context.WithCancel(context.WithoutCancel(ctx)) // it is to stop in order, whatever has happened
	r.end = end
	ctx, lost := context.WithCancelCause(ctx)
	r.ctx = ctx
	cmd := exec.CommandContext(running, binary, "dev", "--nodes", "1", "--base-port", fmt.Sprint(base), "--kafka-port", "0", "--data-dir", dir, "--log-level", "error")
	cmd.Stderr = &r.said
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = rehearsalStop
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // what dieWithParent asks for is about the thread that has started it
		dieWithParent(cmd)
		err := cmd.Start()
		started <- err
		if err == nil {
			r.err = cmd.Wait()
			lost(errors.New("the multiraftd process started for the test restore has exited"))
		}
		close(r.ended)
	}()
	if err := <-started; err != nil {
		end()
		return nil, fmt.Errorf("%s: %w", binary, err)
	}
	return r, nil
}

// stop ends the process, and says what was wrong if it had ended by itself.
func (r *rehearsalCluster) stop() error {
	select {
	case <-r.ended:
		return fmt.Errorf("the temporary cluster for the test restore exited unexpectedly (%v): %s", r.err, r.lastWords())
	default:
	}
	r.end()
	<-r.ended
	return nil
}

// lastWords are what the cluster has said, for who has to find out what went wrong.
func (r *rehearsalCluster) lastWords() string {
	said := strings.TrimSpace(r.said.String())
	if len(said) > saidBytesMax {
		said = said[len(said)-saidBytesMax:]
	}
	return cmp.Or(said, "multiraftd wrote nothing to stderr")
}

// freeBasePort finds ports that nobody listens on.
func freeBasePort() (int, error) {
	for i := range basePortsTried {
		base := basePortFirst + i*basePortStep
		if free(base) {
			return base, nil
		}
	}
	return 0, fmt.Errorf("cannot start a temporary cluster: no free ports between %d and %d", basePortFirst, basePortFirst+basePortsTried*basePortStep)
}

func free(base int) bool {
	for _, offset := range rehearsalPorts {
		lis, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", base+offset))
		if err != nil || lis.Close() != nil {
			return false
		}
	}
	return true
}
