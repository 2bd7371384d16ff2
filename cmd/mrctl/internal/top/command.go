package top

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	rowsDefault     = 10
	refreshInterval = 2 * time.Second
	clearScreen     = "\x1b[H\x1b[2J"
)

// query is what the flags select.
type query struct {
	by, sort string
	limit    uint32
}

// NewCommand returns the command "mrctl top".
func NewCommand(o *cli.Options) *cobra.Command {
	var q query
	var once bool
	cmd := &cobra.Command{
		Use:   "top [--by client|topic|partition|node] [--sort MEASURE] [--limit N] [--once]",
		Short: "Show the clients, topics, partitions or nodes with the most load",
		Long: `Rank the users and client IDs by their load on all nodes, over the last 5 to 10 seconds.
A user without the describe permission on the cluster sees its own clients.

TIME is the request time as a percentage of one CPU, summed over the nodes. It is what the
quota request_percentage limits on each node. THROTTLE is the longest delay by a quota.

With --by topic, partition or node, the command ranks those by the records that clients produce
and consume. It covers the topics that you may describe.

On a terminal, the tables refresh until you press Ctrl-C.`,
		Example: cli.FormatExamples(
			"mrctl top",
			"mrctl top --sort errors --limit 5",
			"mrctl top --by partition",
			"mrctl top -o json",
		),
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := q.normalize(); err != nil {
				return cli.UsageError(err)
			}

			c, err := o.OpenClient(cmd.Context())
			if err != nil {
				return err
			}

			if once || !o.Interactive || o.OutputFormat == "json" {
				err = printRanking(cmd.Context(), o, c, q, cmd.OutOrStdout())
			} else {
				err = refresh(cmd.Context(), o, c, q, cmd.OutOrStdout())
			}
			return errors.Join(err, c.Close())
		},
	}

	cmd.Flags().StringVar(&q.by, "by", byClient, "the `kind` of rows: client, topic, partition or node")
	cmd.Flags().StringVar(&q.sort, "sort", "", "the `measure` to rank by; for clients: time (default), requests, "+
		"bytes, connections, errors or throttle; otherwise: bytes (default), in, out or records")
	cmd.Flags().Uint32Var(&q.limit, "limit", rowsDefault,
		"maximum `number` of rows in a table; at most 1000 users and clients")
	cmd.Flags().BoolVar(&once, "once", false, "print once, also on a terminal")
	return cmd
}

// normalize checks the query. The node checks the measure for clients.
func (q *query) normalize() error {
	q.by = strings.TrimSuffix(strings.ToLower(strings.TrimSpace(q.by)), "s")
	switch q.by {
	case byClient, "user":
		q.by = byClient
		return nil
	case byTopic, byPartition, byNode:
	default:
		return errors.New("--by must be client, topic, partition or node")
	}

	q.sort, q.limit = cmp.Or(strings.ToLower(q.sort), "bytes"), cmp.Or(q.limit, rowsDefault)
	if trafficMeasures[q.sort] == nil {
		return fmt.Errorf("cannot rank %ss by %.40q: use bytes, in, out or records", q.by, q.sort)
	}
	return nil
}

func printRanking(ctx context.Context, o *cli.Options, c *client.Client, q query, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()

	if q.by != byClient {
		resp, err := c.DescribeTraffic(ctx, &multiraftv1.DescribeTrafficRequest{WithPartitions: q.by == byPartition})
		if err != nil {
			return err
		}
		r := newTrafficRanking(resp, q.by, trafficMeasures[q.sort], int(q.limit))
		return o.PrintJSONOrText(out, r, r.writeText)
	}

	resp, err := c.ListClients(ctx, &multiraftv1.ListClientsRequest{Sort: q.sort, Limit: q.limit})
	if err != nil {
		return err
	}
	r := newRanking(resp)
	return o.PrintJSONOrText(out, r, r.writeText)
}

// refresh prints the ranking until ctx ends.
func refresh(ctx context.Context, o *cli.Options, c *client.Client, q query, out io.Writer) error {
	for {
		var screen bytes.Buffer
		err := printRanking(ctx, o, c, q, &screen)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}

		if _, err := fmt.Fprintf(out, "%s%s", clearScreen, &screen); err != nil {
			return err
		}
		async.Sleep(ctx, refreshInterval)
	}
}
