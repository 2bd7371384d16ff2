package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/units"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	concurrentStatusCallsMax = 16
	// nodeStatusTimeout keeps a node that is down from using up the command's time.
	nodeStatusTimeout = 3 * time.Second
)

func newSealingCommand(o *cli.Options) *cobra.Command {
	var pause, resume bool
	cmd := &cobra.Command{
		Use:   "sealing [--pause | --resume]",
		Short: "Show, pause or resume the sorting of old records into sealed files",
		Long: `Show how far each node has sorted its old records into sealed files, from which a
partition is read at the speed of the disk.

A pause applies to all nodes, and lasts until --resume. Retention still frees disk space.`,
		Example: cli.FormatExamples("mrctl cluster sealing", "mrctl cluster sealing --pause"),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if pause && resume {
				return cli.UsageError(errors.New("--pause cannot be used with --resume"))
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if pause || resume {
					return setSealing(ctx, o, c, cmd.OutOrStdout(), pause)
				}

				report, err := loadSealingReport(ctx, c)
				if err != nil {
					return err
				}
				return o.PrintJSONOrText(cmd.OutOrStdout(), report, report.writeText)
			})
		},
	}

	cmd.Flags().BoolVar(&pause, "pause", false, "stop sealing on all nodes")
	cmd.Flags().BoolVar(&resume, "resume", false, "continue sealing")
	return cmd
}

func setSealing(ctx context.Context, o *cli.Options, c *client.Client, out io.Writer, paused bool) error {
	if err := c.SetSealingPaused(ctx, paused); err != nil {
		return err
	}

	result := struct {
		Paused bool `json:"paused"`
	}{paused}
	return o.PrintJSONOrText(out, result, func(w io.Writer) {
		if paused {
			fmt.Fprintln(w, "Sealing is paused. To continue, run mrctl cluster sealing --resume")
			return
		}
		fmt.Fprintln(w, "Sealing is resumed.")
	})
}

type sealingReport struct {
	Nodes []nodeSealing `json:"nodes"`
}

type nodeSealing struct {
	NodeID           uint64 `json:"node_id"`
	State            string `json:"state"`
	Files            uint64 `json:"files"`
	SealedBytes      uint64 `json:"sealed_bytes"`
	BacklogBytes     uint64 `json:"backlog_bytes"`
	UnconvertedBytes uint64 `json:"unconverted_bytes"`
	Detail           string `json:"detail,omitempty"`
}

func loadSealingReport(ctx context.Context, c *client.Client) (*sealingReport, error) {
	cluster, err := c.ClusterStatus(ctx)
	if err != nil {
		return nil, err
	}

	nodes := cluster.GetNodes()
	report := &sealingReport{Nodes: make([]nodeSealing, len(nodes))}
	return report, async.Try(ctx, concurrentStatusCallsMax, len(nodes), func(ctx context.Context, i int) error {
		ctx, cancel := context.WithTimeout(ctx, nodeStatusTimeout)
		defer cancel()

		id := nodes[i].GetNodeId()
		status, err := c.NodeStatus(ctx, id, uint64(raftcore.MetadataGroup))
		if errors.Is(err, client.NotAllowed) {
			return err
		}

		report.Nodes[i] = newNodeSealing(id, status.GetSealing(), err)
		return nil
	})
}

func newNodeSealing(id uint64, s *multiraftv1.SealingStatus, err error) nodeSealing {
	n := nodeSealing{
		NodeID: id, State: "current", Files: s.GetFiles(), SealedBytes: s.GetSealedBytes(),
		BacklogBytes: s.GetBacklogBytes(), UnconvertedBytes: s.GetUnconvertedBytes(),
	}

	switch {
	case err != nil:
		n.State, n.Detail = "unknown", err.Error()
	case s == nil:
		n.State, n.Detail = "off", "sealing starts after mrctl cluster finalize"
	case s.GetError() != "":
		n.State, n.Detail = "failing", s.GetError()
	case s.GetPaused():
		n.State = "paused"
	case s.GetConverting():
		n.State, n.Detail = "converting", "up to "+formatBytes(n.UnconvertedBytes)+" remain"
	case n.BacklogBytes > 0:
		n.State = "sealing"
	}
	return n
}

func formatBytes(bytes uint64) string { return units.FormatRoundedSize(float64(bytes)) }

func (r *sealingReport) writeText(w io.Writer) {
	fmt.Fprintln(w, "NODE\tSTATE\tSEALED\tFILES\tBACKLOG\tDETAIL")
	for _, n := range r.Nodes {
		fmt.Fprintf(w, "%d\t%s\t%s\t%d\t%s\t%s\n",
			n.NodeID, n.State, formatBytes(n.SealedBytes), n.Files, formatBytes(n.BacklogBytes), n.Detail)
	}
}
