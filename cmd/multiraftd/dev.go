package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/node/tracing"
	"github.com/multiraftd/multiraftd/raftcore"
)

func devCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster in one process, for development",
		Long: "Run a local cluster in one process, for development. The nodes listen on 127.0.0.1. By default,\n" +
			"node 1 serves Kafka clients on port 9092, mrctl and Go clients on port 7071, and the web console\n" +
			"and the schema registry on port 7091. Each additional node adds 1 to these port numbers.\n\n" +
			"The command also takes the settings of multiraftd start, as flags, as environment variables or\n" +
			"in a --config file. Their addresses are those of node 1. It warns about settings that it does\n" +
			"not use. A listener on all interfaces advertises 127.0.0.1 by default, and --memory is the total\n" +
			"for all nodes. All nodes use the same TLS certificate, so a certificate that is bound to one node\n" +
			"ID needs --nodes 1.\n\n" +
			"Records are fsynced as in production. Without --data-dir, the data goes to a temporary directory\n" +
			"that is deleted when the cluster stops. Ctrl-C stops the cluster, and so does closing the terminal.\n\n" +
			"A --data-dir is never deleted. You can reuse it, even with other ports, and a copy of it runs as a\n" +
			"separate cluster. The nodes keep no reserve file, so on a full disk they may be unable to restart\n" +
			"until you free some space.",
		Args: cobra.NoArgs,
		Example: `  # Run three nodes with temporary data.
  multiraftd dev

  # Run one node and keep its data between runs.
  multiraftd dev --nodes 1 --data-dir dev-data

  # For a test: create topics, use free ports, and print the addresses when the node is ready.
  multiraftd dev --nodes 1 --apply topics.yaml --base-port 0 --json`,
		RunE: runDev,
	}

	defineDevFlags(cmd.Flags())
	return cmd
}

func runDev(cmd *cobra.Command, _ []string) (err error) {
	begin := time.Now()
	configureSIGPIPEAndPanics()
	ctx, cancel := cancelOnHangup(cmd.Context())
	defer cancel()

	stderr := cmd.ErrOrStderr()
	options, err := loadDevOptions(cmd.Flags())
	for _, warning := range options.warnings {
		fmt.Fprintln(stderr, "multiraftd: warning:", warning)
	}
	if err != nil {
		return err
	}

	base, err := options.firstNodeConfig(stderr)
	if err != nil {
		return addLikelyMistakes(err, cmd.Flags())
	}
	if err := options.settings.checkNewMistakes(base); err != nil {
		return err
	}

	if options.hasTempDataDir() {
		base.DataDir, err = os.MkdirTemp("", "multiraftd-dev-")
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(base.DataDir)) }()
	}

	stored, err := readDevDataDir(base.DataDir)
	if err != nil {
		return err
	}

	count, err := options.nodeCount(stored, base.DataDir)
	if err != nil {
		return err
	}

	var isReady atomic.Bool
	logger := slog.New(&peerWarningFilter{base.Logger.Handler(), ctx, &isReady})
	base.Logger = logger
	base.LogLinesLost = droppedLinesCounter(stderr)
	base.MemoryBytes = applyMemoryLimit(base.MemoryBytes, memlimit.FromCgroup, logger) / int64(count)
	raiseTimerSlack(logger)
	tracing.LogErrors(logger)

	var ports devPorts
	defer func() { err = errors.Join(err, ports.release()) }()
	options.avoidBusyKafkaPorts(&base, count, stderr)
	configs, err := devNodeConfigs(base, count, stored, &ports)
	if err != nil {
		return err
	}

	onReady, err := isolateFromEarlierPorts(base.DataDir, stored, configs)
	if err != nil {
		return err
	}

	startCtx := ctx
	if options.applyFile != "" {
		startCtx, err = applyFileAtStartup(ctx, configs, options.applyFile, stderr)
		if err != nil {
			return err
		}
	}

	nodes, err := node.StartAll(startCtx, configs)
	isReady.Store(true)
	onReady()
	if portable.IsAddrInUse(err) && stored.bootstrap != nil && !stored.isFormed {
		err = fmt.Errorf("%w. The first start in %s was interrupted, and can continue only with the peer addresses "+
			"%s. Free those ports, or use another --data-dir",
			err, base.DataDir, node.FormatBootstrap(stored.bootstrap))
	} else if portable.IsAddrInUse(err) {
		err = fmt.Errorf("%w; is another cluster running? Use free ports with --base-port 0, "+
			"or other ports with --base-port %d (or make run BASE_PORT=%[2]d)",
			err, cmp.Or(options.basePort, devBasePort)+100)
	}
	if err != nil {
		return ignoreCanceled(ctx, err)
	}

	summary := newDevSummary(nodes, base.DataDir)
	summary.printWelcome(stderr, options, configs[0], time.Since(begin))
	if options.printsJSON {
		err = summary.printJSON(cmd.OutOrStdout())
	}
	if err == nil {
		err = waitForNodeFailure(ctx, nodes)
	}
	return errors.Join(err, stopDevNodes(nodes, logger))
}

// stopDevNodes shuts the nodes down. It first stops nodes one at a time, transferring their
// leaderships, until only a bare majority is left. It then closes the remaining nodes concurrently.
func stopDevNodes(nodes []*node.Node, logger *slog.Logger) error {
	var errs []error
	for majority := raftcore.QuorumSize(len(nodes)); len(nodes) > majority; nodes = nodes[1:] {
		if nodes[0].Err() == nil {
			transferLeaderships(nodes[0], logger)
		}
		errs = append(errs, nodes[0].Close())
	}
	return errors.Join(append(errs, node.CloseAll(nodes))...)
}

// peerWarningFilter suppresses the nodes' warnings about each other while all of them start or stop.
// A starting node tries the ports of the last run first.
type peerWarningFilter struct {
	slog.Handler
	ctx     context.Context // done when the cluster stops
	isReady *atomic.Bool
}

func (h *peerWarningFilter) Enabled(ctx context.Context, l slog.Level) bool {
	return h.Handler.Enabled(ctx, l) && (h.ctx.Err() == nil || l > slog.LevelWarn)
}

func (h *peerWarningFilter) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "cannot connect to peer" && !h.isReady.Load() && !h.Handler.Enabled(ctx, slog.LevelInfo) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

func (h *peerWarningFilter) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &peerWarningFilter{h.Handler.WithAttrs(attrs), h.ctx, h.isReady}
}

// waitForNodeFailure blocks until a node fails and returns its error. It returns nil if ctx is done
// first.
func waitForNodeFailure(ctx context.Context, nodes []*node.Node) error {
	failed := make(chan error, len(nodes))
	for _, n := range nodes {
		go func() {
			select {
			case <-n.Done():
				failed <- n.Err()
			case <-ctx.Done():
			}
		}()
	}

	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return nil
	}
}
