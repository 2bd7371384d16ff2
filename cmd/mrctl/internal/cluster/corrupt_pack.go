package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const lostKeysWarning = `A key whose latest value is in the pack disappears, or returns to an older value. A key
whose tombstone is in the pack can come back.`

func newDropCorruptPackCommand(o *cli.Options) *cobra.Command {
	var offsets string
	cmd := &cobra.Command{
		Use:   "drop-corrupt-pack TOPIC PARTITION [--confirm FIRST-LAST]",
		Short: "Delete compacted records that no replica can read",
		Long: `Delete one corrupt pack of a compacted partition, so that consumers and compaction can
continue past it. A pack holds about 1 MiB of compacted records.

Without --confirm, the command reads the partition up to its first corrupt pack, prints
the offsets that would be lost, and changes nothing. Pass those offsets to --confirm to
delete the records permanently.

` + lostKeysWarning + `

The command fails if the pack is readable, or if another replica may have an intact copy.`,
		Example: cli.FormatExamples(
			"mrctl partition drop-corrupt-pack prices 0",
			"mrctl partition drop-corrupt-pack prices 0 --confirm 1020-2039",
		),
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := parsePartition(args[1])
			if err != nil {
				return err
			}

			req := &multiraftv1.DropCorruptPackRequest{Topic: args[0], Partition: p}
			req.DryRun = !cmd.Flags().Changed("confirm")
			if req.DryRun {
				req.FirstOffset, req.LastOffset, err = findCorruptPack(cmd.Context(), o, args[0], p)
			} else {
				req.FirstOffset, req.LastOffset, err = parseOffsetRange(offsets)
			}

			if err != nil {
				return err
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				pack, err := c.DropCorruptPack(ctx, req)
				if err != nil {
					return err
				}
				return printPackDrop(o, cmd, req, pack)
			})
		},
	}

	cmd.Flags().StringVar(&offsets, "confirm", "",
		"permanently delete the pack with these `offsets`, given as FIRST-LAST")
	return cmd
}

func parseOffsetRange(text string) (first, last int64, err error) {
	firstText, lastText, _ := strings.Cut(text, "-")
	first, firstErr := strconv.ParseInt(firstText, 10, 64)
	last, lastErr := strconv.ParseInt(lastText, 10, 64)
	if firstErr != nil || lastErr != nil || last < first {
		return 0, 0, cli.UsageError(fmt.Errorf("--confirm must be an offset range such as 1020-2039, not %q", text))
	}
	return first, last, nil
}

// findCorruptPack returns the offsets of a partition's first corrupt pack. --timeout applies to each
// step, because the search may read the whole partition.
func findCorruptPack(ctx context.Context, o *cli.Options, topic string, p uint32) (first, last int64, err error) {
	c, err := o.OpenClient(ctx)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	for from := int64(0); ; {
		stepCtx, cancel := context.WithTimeout(ctx, o.Timeout)
		resp, err := c.FindCorruptPack(stepCtx, topic, p, from)
		cancel()

		switch {
		case err != nil:
			return 0, 0, err
		case resp.GetPack() != nil:
			return resp.GetPack().GetFirstOffset(), resp.GetPack().GetLastOffset(), nil
		case resp.GetNextOffset() <= from:
			return 0, 0, fmt.Errorf("nothing to drop: the leader of partition %s/%d has no corrupt pack", topic, p)
		}

		from = resp.GetNextOffset()
	}
}

type packDropResult struct {
	Topic       string `json:"topic"`
	Partition   uint32 `json:"partition"`
	FirstOffset int64  `json:"first_offset"`
	LastOffset  int64  `json:"last_offset"`
	Dropped     bool   `json:"dropped"`
	// The remaining fields are omitted if the pack was dropped earlier.
	Bytes             int64 `json:"bytes,omitempty"`
	FirstAppendTimeMs int64 `json:"first_append_time_ms,omitempty"`
	LastAppendTimeMs  int64 `json:"last_append_time_ms,omitempty"`
	HasTombstones     bool  `json:"has_tombstones,omitempty"`
}

func printPackDrop(
	o *cli.Options, cmd *cobra.Command, req *multiraftv1.DropCorruptPackRequest, pack *multiraftv1.CorruptPack,
) error {
	r := packDropResult{
		Topic:             req.GetTopic(),
		Partition:         req.GetPartition(),
		FirstOffset:       req.GetFirstOffset(),
		LastOffset:        req.GetLastOffset(),
		Dropped:           pack == nil || !req.GetDryRun(),
		Bytes:             pack.GetBytes(),
		FirstAppendTimeMs: pack.GetFirstAppendTimeMs(),
		LastAppendTimeMs:  pack.GetLastAppendTimeMs(),
		HasTombstones:     pack.GetHasTombstones(),
	}

	if err := o.PrintJSONOrText(cmd.OutOrStdout(), r, r.writeText); err != nil {
		return err
	}

	fmt.Fprintln(cmd.ErrOrStderr(), lostKeysWarning)
	if !r.Dropped {
		fmt.Fprintf(cmd.ErrOrStderr(), "Nothing was changed. To delete these records permanently, run: %s\n",
			usertext.Command("mrctl partition drop-corrupt-pack %s %s --confirm %s", r.Topic, r.Partition, r.offsets()))
	}
	return nil
}

func (r *packDropResult) offsets() string { return fmt.Sprintf("%d-%d", r.FirstOffset, r.LastOffset) }

func (r *packDropResult) writeText(w io.Writer) {
	fmt.Fprintf(w, "TOPIC\t%s\nPARTITION\t%d\nOFFSETS\t%s\n", r.Topic, r.Partition, r.offsets())
	if r.Bytes == 0 {
		fmt.Fprintln(w, "STATUS\tALREADY GONE")
		return
	}

	format := func(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }
	fmt.Fprintf(w, "APPENDED\t%s to %s\n", format(r.FirstAppendTimeMs), format(r.LastAppendTimeMs))
	fmt.Fprintf(w, "BYTES\t%d\nHAS TOMBSTONES\t%t\n", r.Bytes, r.HasTombstones)

	status := "CORRUPT"
	if r.Dropped {
		status = "DROPPED"
	}
	fmt.Fprintf(w, "STATUS\t%s\n", status)
}
