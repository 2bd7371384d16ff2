package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/units"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

type verifyReport struct {
	Topic       string   `json:"topic"`
	Objects     int      `json:"objects"`
	IntactBytes int64    `json:"intact_bytes"`
	Lost        []object `json:"lost"`
	Unlisted    []object `json:"unlisted"`

	lastProgress time.Time
}

type object struct {
	Partition   uint32 `json:"partition"`
	Name        string `json:"name"`
	FirstOffset int64  `json:"first_offset"`
	EndOffset   int64  `json:"end_offset"`
	Problem     string `json:"problem,omitempty"`
}

func newObject(partition uint32, o *multiraftv1.RemoteObject) object {
	return object{partition, o.GetName(), o.GetFirstOffset(), o.GetEndOffset(), o.GetProblem()}
}

func newVerifyCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "verify TOPIC",
		Short: "Read and check every object of a tiered topic",
		Long: `Make the partition leaders read every object of a topic, and compare it with its
checksums. They read the objects and index files as mrctl restore --from-remote does.
This downloads all of the topic's remote records. --timeout applies to each step. The
exit code is 10 if a file is missing or corrupt, or the bucket holds two histories.

After a disaster recovery, the command also lists the earlier objects that the topic no
longer uses. They can hold records that the recovery lost.`,
		Example: cli.FormatExamples("mrctl remote verify events"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := o.OpenClient(cmd.Context())
			if err != nil {
				return err
			}

			r := &verifyReport{Topic: args[0], Lost: []object{}, Unlisted: []object{}, lastProgress: time.Now()}
			if err := errors.Join(r.verifyTopic(cmd.Context(), o, c), c.Close()); err != nil {
				return err
			}
			if err := o.PrintJSONOrText(cmd.OutOrStdout(), r, r.writeText); err != nil || len(r.Lost) == 0 {
				return err
			}
			return cli.ErrCheckFailed
		},
	}
}

func (r *verifyReport) verifyTopic(ctx context.Context, o *cli.Options, c *client.Client) error {
	describeCtx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()

	desc, err := c.Describe(describeCtx, r.Topic, false)
	if err != nil {
		return err
	}

	for _, p := range desc.GetPartitions() {
		for from, isDone := int64(0), false; !isDone; isDone = from == 0 {
			if from, err = r.verifyNext(ctx, o, c, p.GetPartition(), from); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *verifyReport) verifyNext(
	ctx context.Context, o *cli.Options, c *client.Client, partition uint32, from int64,
) (next int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()

	resp, err := c.VerifyRemoteObjects(ctx, r.Topic, partition, from)
	if errors.Is(err, client.OutcomeUnknown) { // the call changes nothing
		return 0, fmt.Errorf("the check of partition %d timed out at offset %d; "+
			"for the cause, run mrctl cluster health", partition, from)
	}
	if err != nil {
		return 0, err
	}

	r.IntactBytes += resp.GetIntactBytes()
	if resp.GetObject() != nil {
		r.Objects++
	}
	if resp.GetObject().GetProblem() != "" {
		r.Lost = append(r.Lost, newObject(partition, resp.GetObject()))
	}
	for _, unlisted := range resp.GetUnlisted() {
		r.Unlisted = append(r.Unlisted, newObject(partition, unlisted))
	}

	if time.Since(r.lastProgress) > cli.ProgressInterval {
		r.lastProgress = time.Now()
		fmt.Fprintf(o.Stderr, "mrctl: verifying partition %d; %s are intact so far\n",
			partition, units.FormatRoundedSize(float64(r.IntactBytes)))
	}
	return resp.GetNextOffset(), nil
}

func (r *verifyReport) writeText(w io.Writer) {
	fmt.Fprintf(w, "TOPIC\t%s\nOBJECTS\t%d\nINTACT\t%s\nLOST-OBJECTS\t%d\n",
		r.Topic, r.Objects, units.FormatRoundedSize(float64(r.IntactBytes)), len(r.Lost))

	if len(r.Lost) > 0 {
		fmt.Fprintln(w, "\nPARTITION\tOFFSETS\tPROBLEM")
		for _, o := range r.Lost {
			fmt.Fprintf(w, "%d\t%d-%d\t%s\n", o.Partition, o.FirstOffset, o.EndOffset-1, o.Problem)
		}
		fmt.Fprintln(w, "\nFor the remedy for a lost object or a clone, run mrctl cluster health.\n"+
			"Delete any other corrupt file: the cluster writes it again within an hour, if it needs it.")
	}

	if len(r.Unlisted) > 0 {
		fmt.Fprintln(w, "\nPARTITION\tOFFSETS\tUNUSED-SINCE-RECOVERY")
		for _, o := range r.Unlisted {
			fmt.Fprintf(w, "%d\t%d-%d\t%s\n", o.Partition, o.FirstOffset, o.EndOffset-1, o.Name)
		}
	}
}
