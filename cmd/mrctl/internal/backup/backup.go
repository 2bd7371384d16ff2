package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
)

// backupOptions holds the flags of "mrctl backup".
type backupOptions struct {
	*cli.Options
	clientBackupOptions     backup.Options
	s3                      s3Flags
	intervalFlag            string
	restorePointsToKeepFlag string
}

const backupHelp = `Back up topics with their records and settings, the committed offsets of consumer
groups, queues, and users with their ACLs. The destination is a directory, an
S3-compatible object store or Azure Blob Storage. The cluster stays online during the
backup.

With --keep N, each backup copies only the new records and adds a restore point, which
is a time that you can restore to. mrctl keeps the last N restore points. With --every
1h, mrctl runs a backup every hour until you stop the command. Failed backups are
retried.

--incremental adds only the new records to an earlier backup of the same cluster. Unless
you pass --incremental, --keep or --every, the destination must be new or empty.

Records that arrive in a partition after mrctl starts copying that partition are not
included. If a backup fails or is interrupted, any earlier backup stays intact.

If a file of the earlier backup is missing, mrctl copies its records again. If the
cluster no longer has them, mrctl stores the new records and then fails.

If a transaction stays open for longer than --timeout, mrctl copies its partitions up to
that transaction, stores the committed offsets and the queues' delivery state of an
earlier run, and prints a warning.`

// NewCommand returns the "mrctl backup" command.
func NewCommand(o *cli.Options) *cobra.Command {
	b := &backupOptions{Options: o}
	cmd := &cobra.Command{
		Use:   "backup " + locationUsagePlaceholder + " [--every 1h] [--keep 48] [--topic NAME]... [--incremental]",
		Short: "Back up topics, committed offsets, users and ACLs to a directory or S3",
		Long:  backupHelp,
		Example: cli.FormatExamples(
			"mrctl backup /var/backups/multiraftd",
			"mrctl backup /var/backups/multiraftd --incremental",
			"mrctl backup s3://backups/prod --every 1h --keep 48",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return b.run(cmd, args[0]) },
	}

	f := cmd.Flags()
	f.StringVar(&b.intervalFlag, "every", "",
		"run a backup at this `interval`, such as 1h, until stopped; without --keep, all restore points are kept")
	f.StringVar(&b.restorePointsToKeepFlag, "keep", "",
		"keep the last `N` backups as restore points; \"all\" keeps every backup")
	f.StringArrayVar(&b.clientBackupOptions.Topics, "topic", nil,
		"back up only this `topic`; can be repeated (default: all topics)")
	f.BoolVar(&b.clientBackupOptions.Incremental, "incremental", false,
		"add new records to the existing backup at the destination, if there is one")
	f.BoolVar(&b.clientBackupOptions.NoConsumers, "no-consumers", false,
		"do not back up queues or the committed offsets of consumer groups")
	f.BoolVar(&b.clientBackupOptions.NoSchemas, "no-schemas", false, "do not back up the schema registry")
	f.BoolVar(&b.clientBackupOptions.NoUsers, "no-users", false,
		"do not back up users, ACLs and quotas, except the deny ACLs of topics")
	f.BoolVar(&b.clientBackupOptions.StaleMetadata, "stale-metadata", false,
		"back up even if the metadata leader does not respond; the newest topics, partitions and queues can be missing")
	b.s3.bind(cmd.PersistentFlags())
	cmd.AddCommand(newVerifyCommand(o, &b.s3), newShowCommand(o, &b.s3), newTrialRestoreCommand(o, &b.s3))
	return cmd
}

func (b *backupOptions) run(cmd *cobra.Command, location string) error {
	var err error
	b.clientBackupOptions.Keep, err = parseRestorePointsToKeep(b.restorePointsToKeepFlag)
	if err != nil {
		return cli.UsageError(fmt.Errorf("invalid --keep %q: %w", b.restorePointsToKeepFlag, err))
	}

	place, err := b.s3.openLocation(location, b.Timeout)
	if err != nil {
		return err
	}

	if !cmd.Flags().Changed("every") {
		res, err := b.runBackup(cmd.Context(), cmd, place)
		if res == nil {
			return err
		}
		return errors.Join(err, printBackupResult(b.Options, cmd, location, res))
	}

	every, err := flagvalue.ParseInterval(b.intervalFlag)
	if err != nil {
		return cli.UsageError(fmt.Errorf("invalid --every %q: %w", b.intervalFlag, err))
	}
	if b.clientBackupOptions.Keep == 0 {
		b.clientBackupOptions.Keep = backup.KeepAll
	}
	if err := b.Validate(); err != nil {
		return err
	}

	return (&backupScheduler{
		backupOptions: b,
		cmd:           cmd,
		interval:      every,
		location:      location,
		destination:   place,
		now:           time.Now,
		waitUntil:     waitUntil,
	}).run(cmd.Context())
}

// parseRestorePointsToKeep parses --keep, the number of restore points to keep. It returns 0 if the
// flag is not set.
func parseRestorePointsToKeep(s string) (int, error) {
	switch text := strings.ToLower(strings.TrimSpace(s)); text {
	case "":
		return 0, nil
	case "all":
		return backup.KeepAll, nil
	default:
		if n, err := strconv.ParseUint(text, 10, 20); err == nil && n > 0 {
			return int(n), nil
		}
	}
	return 0, errors.New("the number of backups to keep must be a positive integer, such as 48, or \"all\"")
}

// backupSummaryJSON is the JSON summary of a backup. It describes the whole backup, not only the
// data that the latest run added.
type backupSummaryJSON struct {
	Location   string            `json:"dir"`
	ID         string            `json:"backup_id"`
	ClusterID  string            `json:"cluster_id"`
	StartedAt  time.Time         `json:"began"`
	FinishedAt time.Time         `json:"ended"`
	Topics     []backupTopicJSON `json:"topics"`
	// ConsumerGroupCount is the number of consumer groups whose committed offsets are in the
	// backup.
	ConsumerGroupCount int `json:"consumer_groups"`
	QueueCount         int `json:"queues,omitempty"`
	// RestorePointCount is the number of restore points. UserCount is the number of users in the
	// latest restore point.
	RestorePointCount int `json:"points"`
	UserCount         int `json:"users"`
}

type backupTopicJSON struct {
	Name       string `json:"name"`
	ID         uint64 `json:"id"`
	Partitions int    `json:"partitions"`
	Records    int64  `json:"records"`
	Bytes      int64  `json:"bytes"`
}

// newBackupSummaryJSON summarizes a backup whose latest state is m.
func newBackupSummaryJSON(dir string, m *backup.Manifest, points []backup.PointSummary) backupSummaryJSON {
	v := backupSummaryJSON{
		Location:           dir,
		ID:                 m.ID,
		ClusterID:          m.Cluster,
		StartedAt:          m.Began,
		FinishedAt:         m.Ended,
		Topics:             []backupTopicJSON{},
		ConsumerGroupCount: len(m.ConsumerGroups()),
		QueueCount:         len(m.QueueNames()),
		RestorePointCount:  max(len(points), 1),
	}

	if m.Access != nil {
		v.UserCount = len(m.Access.Users)
	}

	for i := range m.Topics {
		t := &m.Topics[i]
		v.Topics = append(v.Topics, backupTopicJSON{t.Name, t.ID, len(t.Partitions), t.Records(), t.Bytes()})
	}
	return v
}

// backupRunJSON is the JSON output of one backup run. It holds the summary of the whole backup and
// the amount of data that this run added.
type backupRunJSON struct {
	backupSummaryJSON
	Topics         []topicIncrementJSON `json:"topics"`
	Warnings       []string             `json:"notes"`
	ElapsedSeconds float64              `json:"seconds,omitempty"`
	Holdback       *backup.Holdback     `json:"held_back,omitempty"`
}

type topicIncrementJSON struct {
	backupTopicJSON
	NewRecords int64 `json:"new_records"`
	NewBytes   int64 `json:"new_bytes"`
}

func newBackupRunJSON(dir string, res *backup.Result) *backupRunJSON {
	v := &backupRunJSON{
		backupSummaryJSON: newBackupSummaryJSON(dir, res.Latest, res.Points),
		Topics:            []topicIncrementJSON{},
		Warnings:          output.EmptyIfNil(res.Notes),
	}

	v.Holdback = res.Holdback
	for _, t := range v.backupSummaryJSON.Topics {
		added := res.Added[t.ID]
		v.Topics = append(v.Topics, topicIncrementJSON{t, added.Records, added.Bytes})
	}
	return v
}

func printBackupResult(o *cli.Options, cmd *cobra.Command, dir string, res *backup.Result) error {
	v := newBackupRunJSON(dir, res)
	for _, n := range res.Notes {
		fmt.Fprintln(cmd.ErrOrStderr(), n)
	}

	if v.ConsumerGroupCount > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "consumer groups in the backup: %d\n", v.ConsumerGroupCount)
	}
	if v.QueueCount > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "queues in the backup: %d\n", v.QueueCount)
	}
	if v.UserCount > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "users in the backup: %d\n", v.UserCount)
	}
	if len(res.Points) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "restore points: %d (the oldest was created at %s)\n",
			v.RestorePointCount, formatRestoreTime(res.Points[0].Ended))
	}

	return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
		fmt.Fprintln(w, "TOPIC\tPARTITIONS\tRECORDS\tBYTES\tNEW-RECORDS\tNEW-BYTES")
		for _, t := range v.Topics {
			fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t%d\n", t.Name, t.Partitions, t.Records, t.Bytes,
				t.NewRecords, t.NewBytes)
		}
	})
}

func newVerifyCommand(o *cli.Options, s3 *s3Flags) *cobra.Command {
	return &cobra.Command{
		Use:   "verify " + locationUsagePlaceholder,
		Short: "Check every file of a backup for corruption; exit with code 1 on any problem",
		Long: `Check every file of a backup for corruption, and exit with code 1 on any problem. This
command does not contact a cluster.`,
		Example: cli.FormatExamples("mrctl backup verify /var/backups/multiraftd"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.Validate(); err != nil {
				return err
			}

			place, err := s3.openLocation(args[0], o.Timeout)
			if err != nil {
				return err
			}

			var progress backup.Progress
			done := showProgress(cmd.ErrOrStderr(), &progress)
			summary, problems, err := verifyBackup(cmd.Context(), args[0], place, &progress)
			done()
			if err != nil {
				return err
			}

			v := struct {
				OK       bool     `json:"ok"`
				Problems []string `json:"problems"`
				backupSummaryJSON
			}{len(problems) == 0, []string{}, summary}

			for _, p := range problems {
				v.Problems = append(v.Problems, p.Error())
			}

			err = o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
				if v.OK {
					fmt.Fprintln(w, "TOPIC\tPARTITIONS\tRECORDS\tBYTES\tSTATUS")
					for _, t := range v.Topics {
						fmt.Fprintf(w, "%s\t%d\t%d\t%d\tOK\n", t.Name, t.Partitions, t.Records, t.Bytes)
					}
				}

				for _, p := range v.Problems {
					fmt.Fprintln(w, p)
				}
			})
			if err == nil && !v.OK {
				err = fmt.Errorf("verification of %s failed: %w (problems: %d)",
					args[0], backup.ErrDamaged, len(problems))
			}
			return err
		},
	}
}

// verifyBackup returns the summary of a backup and its defects. The summary has no topics if the
// latest restore point is one of the defects.
func verifyBackup(
	ctx context.Context, location string, place backup.Place, progress *backup.Progress,
) (summary backupSummaryJSON, problems []error, err error) {
	r, err := backup.Open(ctx, place)
	if err != nil {
		return summary, nil, err
	}

	problems, err = r.Verify(ctx, progress)
	if err != nil {
		return summary, nil, err
	}

	latest, err := r.Latest(ctx)
	if errors.Is(err, backup.ErrDamaged) && len(problems) > 0 {
		latest = &backup.Manifest{ID: r.ID, Cluster: r.Cluster, Began: r.Began, Ended: r.Ended}
	} else if err != nil {
		return summary, nil, err
	}
	return newBackupSummaryJSON(location, latest, r.Points), problems, nil
}

// showProgress prints a progress line once a second until the returned function is called.
func showProgress(out io.Writer, p *backup.Progress) (stop func()) {
	var last backup.State
	at := time.Now()
	return cli.RunPeriodically(cli.ProgressInterval, func() {
		s := p.State()
		now := time.Now()
		if s.Phase != last.Phase {
			last = backup.State{Phase: s.Phase}
		}

		if s.Phase != "" {
			fmt.Fprintf(out, "%s: %d of %d partitions, %d records, %s, %.1f MB/s\n",
				s.Phase, s.Partitions, s.PartitionsAll, s.Records,
				formatByteProgress(s), float64(s.Bytes-last.Bytes)/1e6/now.Sub(at).Seconds())
		}
		last, at = s, now
	})
}

func formatByteProgress(s backup.State) string {
	if s.BytesTotal > 0 {
		return fmt.Sprintf("%.1f of %.1f MB", float64(s.Bytes)/1e6, float64(s.BytesTotal)/1e6)
	}
	return fmt.Sprintf("%.1f MB", float64(s.Bytes)/1e6)
}

// printThroughput prints the totals and the throughput of a finished backup or restore.
func printThroughput(out io.Writer, verb string, s backup.State, startedAt time.Time) {
	took := time.Since(startedAt)
	fmt.Fprintf(out, "%s %d records, %.1f MB, in %v: %.1f MB/s\n",
		verb, s.Records, float64(s.Bytes)/1e6, took.Round(time.Millisecond), float64(s.Bytes)/1e6/took.Seconds())
}
