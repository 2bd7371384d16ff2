package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/position"
	"github.com/multiraftd/multiraftd/internal/usertext"
)

const restoreHelp = `Restore a backup into the cluster. mrctl creates the topics with their partitions and
settings, and appends each record exactly once, with its original key, value, headers,
timestamp and offset. A compacted topic keeps the gaps between its offsets, and is
compacted again once it is restored.

mrctl also restores what belongs to the records: schemas, deny ACLs, committed offsets
and queues. Without --topic, it adds users, ACLs, quotas and cluster-wide defaults. If
something cannot be restored, mrctl fails before it creates a topic, and names the flag
that gives it up.

Queues get their unfinished and dead records back. Jobs that were finished after the
backup are delivered again.

--until TIME does a point-in-time restore: mrctl restores only the data that the cluster
stored before TIME. Topics that were deleted after TIME are also restored. Write TIME as
2026-12-24T10:00:00Z, or in local time as "2026-12-24 10:00". If TIME is before the
oldest record in the backup, the restore fails and prints the earliest usable time.

mrctl verifies the whole backup before it changes anything. The topics to restore must
not exist in the cluster yet. The exception is an interrupted restore of the same
backup, which you resume by rerunning the command. mrctl then compares the restored
records with the backup and appends the missing records.

--from-remote rebuilds tiered topics from the bucket of a lost cluster instead of from a
backup. Give the location of that cluster's --remote-storage. mrctl only reads the
bucket, and prints where each partition ends. ACLs, defaults and committed offsets come
back too, and queues deliver every record again. Later records, passwords and quotas are
not in the bucket, and need a backup.`

// NewRestoreCommand returns the "mrctl restore" command.
func NewRestoreCommand(o *cli.Options) *cobra.Command {
	r := backup.RestoreOptions{}
	var s3 s3Flags
	var until, users string
	var fromRemote, rewind bool
	cmd := &cobra.Command{
		Use: "restore " + locationUsagePlaceholder +
			" [--until TIME] [--topic NAME]... [--as NEWNAME] [--replicas N]",
		Short: "Restore topics, committed offsets, users and ACLs from a backup",
		Long:  restoreHelp,
		Example: cli.FormatExamples(
			"mrctl restore /var/backups/multiraftd",
			"mrctl restore s3://backups/prod --until '2026-12-24 10:42'",
			"mrctl restore s3://backups/prod --topic orders --as orders.old --replication-factor 1",
			"mrctl restore --from-remote s3://logs/prod",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			f := cmd.Flags()
			switch {
			case f.Changed("as") && len(r.Topics) != 1:
				return cli.UsageError(errors.New("--as requires exactly one --topic"))
			case f.Changed("as") && r.As == "":
				return cli.UsageError(errors.New("--as must not be empty"))
			case f.Changed("rewind-consumers") && !f.Changed("until"):
				return cli.UsageError(errors.New("--rewind-consumers requires --until"))
			case fromRemote && f.Changed("until"):
				return cli.UsageError(errors.New("--until needs a backup, not --from-remote"))
			case f.Changed("replicas") && r.Replicas == 0:
				return cli.UsageError(errors.New("--replicas must be at least 1"))
			}

			r.NoRewind = !rewind
			var err error
			r.Users, err = parseUserRestorePolicy(users)
			if err != nil {
				return err
			}

			r.Until, err = parseUntilFlag(cmd, until)
			if err != nil {
				return err
			}

			r.Place, err = s3.openLocation(args[0], o.Timeout)
			if err != nil {
				return err
			}

			c, err := o.OpenClient(cmd.Context())
			if err != nil {
				return err
			}

			var progress backup.Progress
			began := time.Now()
			done := showProgress(cmd.ErrOrStderr(), &progress)
			r.Timeout = o.Timeout
			r.Progress = &progress
			r.Note = func(n string) { fmt.Fprintln(cmd.ErrOrStderr(), n) }

			var restored []backup.Restored
			if fromRemote {
				remote := backup.RemoteOptions{RestoreOptions: r}
				restored, err = backup.RestoreFromRemote(cmd.Context(), c, remote)
			} else {
				restored, err = backup.Restore(cmd.Context(), c, r)
			}
			done()
			if err = errors.Join(err, c.Close()); err != nil {
				printIncompleteRestore(cmd.ErrOrStderr(), restored)
				return err
			}

			printThroughput(cmd.ErrOrStderr(), "restored", progress.State(), began)
			if fromRemote {
				return printRebuiltPartitions(o, cmd, restored)
			}
			return printRestoredTopics(o, cmd, restored)
		},
	}

	f := cmd.Flags()
	s3.bind(f)
	f.BoolVar(&fromRemote, "from-remote", false, "the location is a cluster's tiered storage, and not a backup")
	f.BoolVar(&r.SkipDamaged, "skip-damaged", false,
		"leave out and list the records that are missing or corrupt, and restore all others")
	f.StringVar(&until, "until", "", "restore only the data stored before this `TIME`")
	f.BoolVar(&rewind, "rewind-consumers", true,
		"with --until, take the committed offsets from the last backup before that time; "+
			"false takes them from the next backup, so applications can skip input")
	f.StringVar(&users, "users", "", "`policy` for users, ACLs and quotas: \"add\" restores the missing ones, and "+
		"\"none\" only the deny ACLs of the topics. The default is \"none\" with --topic or --from-remote, and "+
		"otherwise \"add\" on a cluster with no allow ACLs and at most one user")
	f.StringArrayVar(&r.Topics, "topic", nil,
		"restore only this `topic`; can be repeated (default: all topics in the backup)")
	f.StringVar(&r.As, "as", "", "restore the topic selected by --topic under this `name`")
	cli.BindReplicasFlag(cmd, &r.Replicas, "number of replicas of each partition (default: as in the backup)")
	f.BoolVar(&r.NoSettings, "no-settings", false,
		"do not restore Kafka topic settings; use this if the cluster rejects them")
	f.BoolVar(&r.NoCompaction, "no-compaction", false,
		"leave compaction off for the topics that were compacted when they were backed up")
	f.BoolVar(&r.NoSchemas, "no-schemas", false,
		"do not restore the schemas of the records, which may then be decoded with other schemas")
	f.BoolVar(&r.NoConsumers, "no-consumers", false,
		"do not restore queues or the committed offsets of consumer groups")
	f.BoolVar(&r.NoQueues, "no-queues", false, "do not restore queues")
	f.BoolVar(&r.NoProtection, "no-protection", false,
		"restore protected records without their deny ACLs, and even if anyone can read them in this cluster")
	f.BoolVar(&r.NoRecordTimes, "no-record-times", false,
		"store the records with the current time; retention and searches by time then count from the restore")
	f.BoolVar(&r.NoDefaults, "no-defaults", false, "do not restore the cluster-wide defaults")
	f.BoolVar(&r.Renumber, "renumber", false, "renumber records so that every partition starts at offset 0; "+
		"use this if the target cluster's version is too old to keep the original offsets")
	return cmd
}

// parseUntilFlag parses --until and prints the resulting time in UTC, so that the user can check
// it.
func parseUntilFlag(cmd *cobra.Command, until string) (time.Time, error) {
	if !cmd.Flags().Changed("until") {
		return time.Time{}, nil
	}

	t, err := position.ParseTime(until, time.Local)
	if err != nil {
		return time.Time{}, cli.UsageError(fmt.Errorf("--until: %w", err))
	}
	if t.After(time.Now()) {
		return time.Time{}, cli.UsageError(fmt.Errorf("--until %s is in the future (%s)", until, formatUTC(t)))
	}

	fmt.Fprintf(cmd.ErrOrStderr(), "restoring the data stored before %s\n", formatRestoreTime(t))
	if t.IsZero() {
		// Avoid the zero time, which in RestoreOptions.Until means "restore everything".
		t = t.Add(time.Nanosecond)
	}
	return t, nil
}

// formatRestoreTime keeps the fraction of a second, which --until needs to select a restore point.
func formatRestoreTime(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

func parseUserRestorePolicy(s string) (backup.UserPolicy, error) {
	switch strings.ToLower(s) {
	case "":
		return backup.UsersIfNone, nil
	case "add":
		return backup.UsersAdded, nil
	case "none":
		return backup.UsersLeft, nil
	}
	return 0, cli.UsageError(fmt.Errorf("--users must be add or none, not %q", s))
}

// printIncompleteRestore lists the topics that an incomplete restore created, and explains how to
// resume or undo it.
func printIncompleteRestore(out io.Writer, restored []backup.Restored) {
	if len(restored) == 0 {
		return
	}

	// Applications may already use a topic that an earlier restore created.
	const incomplete = "the restore is incomplete. To resume it, rerun the command."
	restored = slices.DeleteFunc(slices.Clone(restored), func(r backup.Restored) bool { return r.Existed })
	if len(restored) == 0 {
		fmt.Fprintln(out, incomplete)
		return
	}

	const listedMax = 5
	names := ""
	for i, r := range restored {
		if i == listedMax {
			names += fmt.Sprintf(" and %d more", len(restored)-listedMax)
			break
		}
		names += " " + r.As
		if r.ID == 0 {
			names += " (possibly created)"
		}
	}

	fmt.Fprintf(out, "%s To undo it, run mrctl topic delete on each topic listed here. Topics created:%s\n",
		incomplete, names)
}

func printRestoredTopics(o *cli.Options, cmd *cobra.Command, restored []backup.Restored) error {
	type renumberedView struct {
		Partition uint32 `json:"partition"`
		By        int64  `json:"by"`
	}
	type groupView struct {
		Name string `json:"group"`
		Left string `json:"left_alone,omitempty"` // why the offsets were not restored
	}
	type view struct {
		Topic      string           `json:"topic"`
		As         string           `json:"as"`
		ID         uint64           `json:"id"`
		Partitions int              `json:"partitions"`
		Records    int64            `json:"records"`
		WereThere  int64            `json:"were_there"`
		Renumbered []renumberedView `json:"renumbered"`
		Groups     []groupView      `json:"consumer_groups"`
		Queues     []groupView      `json:"queues,omitempty"`
	}

	views := []view{}
	for _, r := range restored {
		v := view{
			r.Topic.Name, r.As, r.ID, len(r.Topic.Partitions), r.Records, r.WereThere,
			[]renumberedView{}, []groupView{}, nil,
		}

		for _, p := range r.Renumbered {
			v.Renumbered = append(v.Renumbered, renumberedView(p))
			fmt.Fprintf(cmd.ErrOrStderr(),
				"%s/%d was renumbered to start at offset 0: every offset is %d lower than in the backup\n",
				r.As, p.Partition, p.By)
		}

		for _, g := range r.Groups {
			v.Groups = append(v.Groups, groupView(g))
		}
		for _, q := range r.Queues {
			v.Queues = append(v.Queues, groupView(q))
		}
		views = append(views, v)
	}

	printRestoredConsumerGroups(cmd.ErrOrStderr(), restored)
	printRestoredQueues(cmd.ErrOrStderr(), restored)
	return o.PrintJSONOrText(cmd.OutOrStdout(), views, func(w io.Writer) {
		fmt.Fprintln(w, "TOPIC\tRESTORED-AS\tPARTITIONS\tRECORDS\tWERE-THERE")
		for _, v := range views {
			fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\n", v.Topic, v.As, v.Partitions, v.Records, v.WereThere)
		}
	})
}

// printRestoredConsumerGroups prints each consumer group whose offsets were not restored, with the
// reason. It then prints the number of consumer groups whose offsets were restored.
func printRestoredConsumerGroups(out io.Writer, restored []backup.Restored) {
	const listedMax = 10
	skipped := map[string]string{}
	for _, r := range restored {
		for _, g := range r.Groups {
			skipped[g.Name] = cmp.Or(skipped[g.Name], g.Left)
		}
	}

	listed, unlisted := 0, 0
	for _, name := range slices.Sorted(maps.Keys(skipped)) {
		switch {
		case skipped[name] == "":
			continue
		case listed == listedMax:
			unlisted++
			continue
		}

		listed++
		fmt.Fprintf(out, "offsets of consumer group %s were not restored: %s\n",
			usertext.Printable(name), usertext.Printable(skipped[name]))
	}

	if unlisted > 0 {
		fmt.Fprintf(out, "offsets of %d more consumer groups were not restored; use -o json to list them\n", unlisted)
	}
	if n := len(skipped) - listed - unlisted; n > 0 {
		fmt.Fprintf(out, "consumer groups with restored offsets: %d\n", n)
	}
}

func printRestoredQueues(out io.Writer, restored []backup.Restored) {
	names := map[string]bool{}
	for _, r := range restored {
		for _, q := range r.Queues {
			if q.Left == "" {
				names[q.Name] = true
			} else {
				fmt.Fprintf(out, "queue %s was not restored for topic %s: %s\n",
					usertext.Printable(q.Name), r.As, usertext.Printable(q.Left))
			}
		}
	}

	if len(names) > 0 {
		fmt.Fprintf(out, "restored queues: %d\n", len(names))
	}
}
