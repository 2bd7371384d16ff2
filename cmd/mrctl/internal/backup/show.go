package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
)

func newShowCommand(o *cli.Options, s3 *s3Flags) *cobra.Command {
	var maxAge string
	cmd := &cobra.Command{
		Use:     "show " + locationUsagePlaceholder + " [--max-age 2h]",
		Short:   "Show the contents and restore points of a backup without verifying it",
		Example: cli.FormatExamples("mrctl backup show s3://backups/prod --max-age 2h"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.Validate(); err != nil {
				return err
			}

			var age time.Duration
			var err error
			if cmd.Flags().Changed("max-age") {
				age, err = flagvalue.ParseInterval(maxAge)
				if err != nil {
					return cli.UsageError(fmt.Errorf("invalid --max-age %q: %w", maxAge, err))
				}
			}

			place, err := s3.openLocation(args[0], o.Timeout)
			if err != nil {
				return err
			}

			r, err := backup.Open(cmd.Context(), place)
			if age > 0 {
				err = checkNoFileMissing(cmd.Context(), cmd.ErrOrStderr(), r, err)
			}
			if err != nil {
				return err
			}

			m, err := r.Latest(cmd.Context())
			if err != nil {
				return err
			}

			held, heldErr := r.Holdback(cmd.Context())
			if o.OutputFormat == "json" {
				err = printBackupJSON(cmd.Context(), cmd.OutOrStdout(), r, *m, held)
			} else {
				err = o.PrintJSONOrText(cmd.OutOrStdout(), nil, func(w io.Writer) { printBackupText(w, m, r.Points) })
			}
			if err != nil || heldErr != nil {
				return errors.Join(err, heldErr)
			}

			for _, warning := range held.Warnings() {
				fmt.Fprintln(cmd.ErrOrStderr(), warning)
			}
			return checkBackupAge(cmd.ErrOrStderr(), m.Began, held, age)
		},
	}

	cmd.Flags().StringVar(&maxAge, "max-age", "", "for monitoring: exit with code 10 if a file is missing, or if the "+
		"latest backup, or data that open transactions held back, is older than this `duration`, such as 2h")
	return cmd
}

// problemsShownMax limits the missing files that --max-age lists.
const problemsShownMax = 10

// checkNoFileMissing implements the check of the files for --max-age. r and openErr are the results of
// backup.Open.
func checkNoFileMissing(ctx context.Context, out io.Writer, r *backup.Reader, openErr error) (err error) {
	problems := []error{openErr}
	if openErr == nil {
		problems, err = r.MissingFiles(ctx)
	} else if !errors.Is(openErr, backup.ErrDamaged) {
		return openErr
	}
	if err != nil || len(problems) == 0 {
		return err
	}

	for _, problem := range problems[:min(len(problems), problemsShownMax)] {
		fmt.Fprintln(out, "mrctl:", problem)
	}
	fmt.Fprintf(out, "mrctl: unusable files: %d; the next backup run copies their records again, or fails with "+
		"the cause\n", len(problems))
	return cli.ErrCheckFailed
}

// checkBackupAge implements --max-age, which is 0 if it is not set. Runs succeed while a
// transaction is open, so the start of the latest run alone would hide that data is missing.
func checkBackupAge(out io.Writer, began time.Time, held *backup.Holdback, maxAge time.Duration) error {
	switch {
	case maxAge <= 0:
		return nil
	case time.Since(began) > maxAge:
		fmt.Fprintf(out, "mrctl: the latest backup is older than --max-age: it started %v ago, at %s\n",
			time.Since(began).Round(time.Second), formatUTC(began))
	case held != nil && time.Since(held.CompleteAt) > maxAge:
		fmt.Fprintln(out, "mrctl: no backup run within --max-age is complete, because transactions were open; "+
			"find them with mrctl txn list")
	default:
		return nil
	}

	return cli.ErrCheckFailed
}

func printBackupText(w io.Writer, m *backup.Manifest, points []backup.PointSummary) {
	fmt.Fprintf(w, "CLUSTER\t%s\nBACKUP\t%s\nBEGAN\t%s\nENDED\t%s\nCONSUMER-GROUPS\t%d\n\n",
		m.Cluster, m.ID, m.Began.Format(time.RFC3339), m.Ended.Format(time.RFC3339), len(m.ConsumerGroups()))
	if queues := m.QueueNames(); len(queues) > 0 {
		fmt.Fprintf(w, "QUEUES\t%d\n\n", len(queues))
	}

	if len(points) > 0 {
		fmt.Fprintln(w, "POINT\tTOPICS\tRECORDS")
		for _, p := range points {
			fmt.Fprintf(w, "%s\t%d\t%d\n", formatRestoreTime(p.Ended), p.Topics, p.Records)
		}
		fmt.Fprintln(w)
	}

	fmt.Fprintln(w, "TOPIC\tPARTITION\tSTART-OFFSET\tEND-OFFSET\tBYTES\tREPLICAS\tRETENTION\tRETENTION-BYTES")
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t%d\t%s\t%s\n", t.Name, p.Partition, p.Start, p.End, p.Bytes(),
				t.Replicas, flagvalue.FormatRetentionTime(t.RetentionMillis), flagvalue.FormatSize(t.RetentionBytes))
		}
	}
}

// printBackupJSON prints the latest state and all restore points as one JSON object. It reads and
// prints one restore point at a time, because together they may not fit in memory. It omits SCRAM
// credentials, which would allow offline password guessing.
func printBackupJSON(
	ctx context.Context, out io.Writer, r *backup.Reader, latest backup.Manifest, held *backup.Holdback,
) error {
	latest.Access = latest.Access.WithoutKeys()
	head := struct {
		*backup.Manifest
		ConsumerGroups int              `json:"consumer_groups"`
		Holdback       *backup.Holdback `json:"held_back,omitempty"`
	}{&latest, len(latest.ConsumerGroups()), held}

	if len(r.Points) == 0 {
		return printJSONPart(out, head, "", "")
	}
	if err := printJSONPart(out, head, "}\n", `,"points":[`); err != nil {
		return err
	}

	for i := range r.Points {
		p, err := r.Point(ctx, i)
		if err != nil {
			return err
		}

		separator := ","
		if i == len(r.Points)-1 {
			separator = "]}\n"
		}

		p.Access = p.Access.WithoutKeys()
		if err := printJSONPart(out, p, "\n", separator); err != nil {
			return err
		}
	}
	return nil
}

// printJSONPart prints value as a line of JSON, with oldEnd replaced by newEnd.
func printJSONPart(out io.Writer, value any, oldEnd, newEnd string) error {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		return err
	}

	b.Truncate(b.Len() - len(oldEnd))
	b.WriteString(newEnd)
	_, err := b.WriteTo(out)
	return err
}
