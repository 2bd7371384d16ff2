package topic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/usertext"
)

const blocklistOverflowWarning = "mrctl: no topic is auto-created, because the list of blocked names has overflowed; " +
	"to allow auto-creation again, run: mrctl topic unblock --all"

// AutoCreateBlocklist is the output of "mrctl topic list --blocked": the topic names that Kafka
// clients may not auto-create.
type AutoCreateBlocklist struct {
	Entries []blockedTopicName `json:"blocks"`
	// Overflowed is true if a name had to be blocked while the list of blocked names was full. To
	// be safe, the cluster then auto-creates no topics at all.
	Overflowed bool `json:"overflowed"`
}

type blockedTopicName struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

func listBlockedTopicNames(o *cli.Options, cmd *cobra.Command) error {
	return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		list, err := c.ListAutoCreateBlocks(ctx)
		if err != nil {
			return err
		}

		v := AutoCreateBlocklist{Entries: []blockedTopicName{}, Overflowed: list.GetOverflowed()}
		for _, b := range list.GetBlocks() {
			v.Entries = append(v.Entries, blockedTopicName{b.GetName(), b.GetReason()})
		}

		if v.Overflowed {
			fmt.Fprintln(o.Stderr, blocklistOverflowWarning)
		}

		return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
			fmt.Fprintln(w, "NAME\tREASON")
			for _, b := range v.Entries {
				fmt.Fprintf(w, "%s\t%s\n", b.Name, usertext.Printable(b.Reason))
			}
		})
	})
}

func newUnblockCommand(o *cli.Options) *cobra.Command {
	var u client.Unblock
	cmd := &cobra.Command{
		Use:   "unblock NAME",
		Short: "Let Kafka clients auto-create a blocked topic name again",
		Long: `Let Kafka clients auto-create a blocked topic name again.

If a Kafka client tries to create a topic with settings that the cluster rejects, the
cluster stops auto-creating that name. "mrctl topic list --blocked" lists these names.

After you unblock a name, the topic is auto-created with the default settings, which
delete records after 7 days. To use other settings, create the topic instead. Creating
the topic also ends the block.`,
		Example: cli.FormatExamples(
			"mrctl topic unblock orders",
			"mrctl topic unblock --all",
		),
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (len(args) == 1) == u.All {
				return cli.UsageError(errors.New("topic unblock needs either a topic name or --all"))
			}
			u.Name = strings.Join(args, "")
			return unblockAutoCreate(o, cmd, u)
		},
	}

	cmd.Flags().BoolVar(&u.All, "all", false, "unblock all names, given instead of NAME")
	return cmd
}

func unblockAutoCreate(o *cli.Options, cmd *cobra.Command, u client.Unblock) error {
	return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		resp, err := c.UnblockAutoCreate(ctx, u)
		if err != nil {
			return err
		}

		v := struct {
			Removed    uint32 `json:"removed"`
			Overflowed bool   `json:"overflowed"`
		}{resp.GetRemoved(), resp.GetOverflowed()}
		if v.Overflowed {
			fmt.Fprintln(o.Stderr, blocklistOverflowWarning)
		}

		return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
			switch {
			case u.All:
				fmt.Fprintf(w, "UNBLOCKED\n%d\n", v.Removed)
			case v.Overflowed:
				fmt.Fprintf(w, "TOPIC\tSTATUS\n%s\tSTILL BLOCKED\n", u.Name)
			case v.Removed == 0:
				fmt.Fprintf(w, "TOPIC\tSTATUS\n%s\tNOT BLOCKED\n", u.Name)
			default:
				fmt.Fprintf(w, "TOPIC\tSTATUS\n%s\tUNBLOCKED\n", u.Name)
			}
		})
	})
}
