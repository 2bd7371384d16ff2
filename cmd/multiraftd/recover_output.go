package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/transport"
)

// peerDownCheckTimeout limits the time spent checking that another node is down.
const peerDownCheckTimeout = 2 * time.Second

// disasterRecovery holds the state of one run of "multiraftd recover".
type disasterRecovery struct {
	*recoverOptions
	out io.Writer
	// reportPathByNode maps each other node to the path of its recovery report (a file that
	// describes the node's replicas), as given in --reports.
	reportPathByNode    map[raftcore.NodeID]string
	localRecoveryReport *recovery.Report
	recoveryPlan        *recovery.Plan
	dataDirBackupPath   string // copy of the data directory, made before --apply changes it
}

func nowMillis() int64 { return time.Now().UnixMilli() }

// checkRecoveryPreconditions returns an error if the disaster recovery is unsafe or might be
// unnecessary. The check matters because undoing a recovery discards later writes.
func (r *disasterRecovery) checkRecoveryPreconditions(ctx context.Context) error {
	if slices.Contains(r.recoveryPlan.NonMemberNodes, r.localRecoveryReport.Node) {
		return &node.DataError{
			Reason: fmt.Sprintf("node %d: %v; start a replacement node on an empty data directory",
				r.localRecoveryReport.Node, recovery.ErrNotMember),
		}
	}

	if len(r.recoveryPlan.NodesWithoutReport) > 0 {
		return usageErrorf("cannot apply the recovery without a report from %s: "+
			"pass each node's report in --reports, or list the node in --lost if its disk is permanently lost",
			formatNodes(r.recoveryPlan.NodesWithoutReport))
	}

	if len(r.recoveryPlan.GroupRecoveries) == 0 {
		return &node.DataError{Reason: recovery.ErrRecoveryNotNeeded.Error()}
	}
	return r.checkPeersDown(ctx)
}

// checkPeersDown returns an error if another node of the cluster is still running. A node that has
// already applied the same disaster recovery is allowed to run.
func (r *disasterRecovery) checkPeersDown(ctx context.Context) error {
	var wait sync.WaitGroup
	found := make([]error, len(r.recoveryPlan.SurvivingNodes)+len(r.recoveryPlan.DeclaredLostNodes))
	for i, n := range append(
		r.recoveryPlan.SurvivingNodes[:len(r.recoveryPlan.SurvivingNodes):len(r.recoveryPlan.SurvivingNodes)],
		r.recoveryPlan.DeclaredLostNodes...) {
		if n.ID != r.localRecoveryReport.Node {
			wait.Go(func() { found[i] = r.checkPeerDown(ctx, n) })
		}
	}

	wait.Wait()
	return errors.Join(found...)
}

func (r *disasterRecovery) checkPeerDown(ctx context.Context, n recovery.Node) error {
	ctx, cancel := context.WithTimeout(ctx, peerDownCheckTimeout)
	defer cancel()

	conn, err := new(net.Dialer).DialContext(ctx, "tcp", n.PeerAddr)
	if err != nil {
		return nil // unreachable, so the node is down as required
	}

	_ = conn.Close() // the connection was only a reachability check
	if answer, err := transport.Probe(ctx, n.PeerAddr, nil); err == nil &&
		(answer.GetRecovery() == uint64(r.recoveryPlan.RecoveryNumber) ||
			answer.GetClusterId() != r.recoveryPlan.ClusterID) {
		return nil
	}

	return &node.DataError{
		Reason: fmt.Sprintf("cannot apply the recovery: node %d is still running at %s. "+
			"If that node's disk is intact, you may not need a recovery: just start this node normally. "+
			"To recover anyway, first stop the running node", n.ID, n.PeerAddr),
	}
}

// survivingPeerAddrs returns the peer addresses of the other surviving nodes in --bootstrap format.
func (r *disasterRecovery) survivingPeerAddrs() string {
	peers := map[raftcore.NodeID]string{}
	for _, n := range r.recoveryPlan.SurvivingNodes {
		if n.ID != r.localRecoveryReport.Node {
			peers[n.ID] = n.PeerAddr
		}
	}
	return node.FormatBootstrap(peers)
}

// printRecoveryPlan prints the result of a dry run: what survives, what would be lost and which
// command to run next.
func (r *disasterRecovery) printRecoveryPlan() {
	fmt.Fprintf(r.out, "Cluster %s, data directory of node %d. This is a dry run: nothing was changed.\n\n",
		r.recoveryPlan.ClusterID, r.localRecoveryReport.Node)
	r.printLosses()
	switch {
	case len(r.recoveryPlan.NodesWithoutReport) > 0:
		r.printHelpForMissingReports()
	case len(r.recoveryPlan.GroupRecoveries) == 0:
		fmt.Fprintf(r.out, "%s.\n", capitalize(recovery.ErrRecoveryNotNeeded.Error()))
	default:
		fmt.Fprintf(r.out, "To recover the cluster from the surviving disks, run on this machine:\n\n    %s\n",
			r.formatApplyCommand(usertext.Word(r.dataDir), r.localRecoveryReport.Node,
				r.recoveryPlan.DeclaredLostNodes))
	}
}

// printLosses prints everything that the recovery loses, resets or aborts.
func (r *disasterRecovery) printLosses() {
	r.printAffectedRaftGroups()
	if r.recoveryPlan.RecoversDeletedTopics() {
		fmt.Fprint(r.out, "Deleted topics keep only one replica until you undelete them.\n\n")
	}

	r.printConsumerOffsetResets()
	r.printAbortedTransactions()
}

func (r *disasterRecovery) printAffectedRaftGroups() {
	if len(r.recoveryPlan.GroupRecoveries) == 0 {
		return
	}

	w := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "GROUP\tWHAT\tNEWEST COPY\tALL IS THERE BELOW\tNEXT OFFSET\tSURELY LOST")
	for i := range r.recoveryPlan.GroupRecoveries {
		g := &r.recoveryPlan.GroupRecoveries[i]
		where := fmt.Sprintf("node %d", g.SoleVoterNode)
		sure := "-"
		end := "-"
		lost := "-"
		if g.RecreateEmpty {
			where = fmt.Sprintf("no replica survives; node %d will create an empty replica", g.SoleVoterNode)
		}
		if g.CorruptReplicaNode != 0 {
			where = fmt.Sprintf("the replica on node %d is corrupt; node %d will create an empty replica",
				g.CorruptReplicaNode, g.SoleVoterNode)
		}
		if g.TopicID != 0 {
			sure = fmt.Sprint(g.IntactEndOffset())
			end = fmt.Sprint(g.EndOffsetAfterRecovery)
		}

		if g.EndOffsetBeforeLoss > g.EndOffsetAfterRecovery {
			lost = fmt.Sprintf("%d to %d", g.EndOffsetAfterRecovery, g.EndOffsetBeforeLoss-1)
		} else if g.RecreateEmpty {
			lost = "all"
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s\n", g.Group, &g.Partition, where, sure, end, lost)
	}

	_ = w.Flush() // fails only if stdout was closed
	gone := append(
		r.recoveryPlan.DeclaredLostNodes[:len(r.recoveryPlan.DeclaredLostNodes):len(r.recoveryPlan.DeclaredLostNodes)],
		r.recoveryPlan.NodesWithoutReport...)
	without := ""
	if len(gone) > 0 {
		without = " without " + formatNodes(gone)
	}

	fmt.Fprintf(r.out, "\nThe table lists the %d Raft groups that --apply recovers%s. %s\n",
		len(r.recoveryPlan.GroupRecoveries), without, describeIntactRaftGroups(r.recoveryPlan))
	fmt.Fprint(r.out, "The NEWEST COPY column shows the most recent surviving replica, "+
		"and NEXT OFFSET is that replica's log end offset.\n"+
		"Records below the offset in the \"ALL IS THERE BELOW\" column are intact. "+
		"Acknowledged records at or above that offset may be lost or aborted.\n"+
		"The SURELY LOST column lists the offsets that are known to be lost. "+
		"A \"-\" in that column does not rule out a loss.\n\n")
}

func describeIntactRaftGroups(plan *recovery.Plan) string {
	if nodes := plan.NodesWithLostTail; len(nodes) > 0 {
		return fmt.Sprintf("Recent writes are missing on %s, so every Raft group is recovered.", formatNodes(nodes))
	}

	groups := plan.HealthyGroupCount
	if groups == 0 {
		return "No Raft group has a majority of its replicas left."
	}
	return fmt.Sprintf("%d other Raft groups still have a majority of their replicas and keep their logs.", groups)
}

func (r *disasterRecovery) printConsumerOffsetResets() {
	for i := range r.recoveryPlan.ConsumerOffsetResets {
		b := &r.recoveryPlan.ConsumerOffsetResets[i]
		kind := "committed offset"
		if b.PendingTxnProducer != nil {
			kind = "offset in an open transaction"
		}
		fmt.Fprintf(r.out, "Consumer group %s: the %s will be reset from %d to %d in %s.\n",
			usertext.Printable(b.ConsumerGroup), kind, b.Offset, b.NewOffset, &b.Partition)
	}

	if len(r.recoveryPlan.ConsumerOffsetResets) > 0 {
		fmt.Fprintln(r.out)
	}
}

// printHelpForMissingReports prints what the operator should do if --reports lacks the recovery
// report of some nodes. A recovery report is a file that lists the replicas on a node's disk. The
// output has one set of commands for nodes with readable disks, and another for nodes with lost
// disks.
func (r *disasterRecovery) printHelpForMissingReports() {
	fmt.Fprintf(r.out, "There is no report from %s. A report lists the replicas on a node's disk. "+
		"For each of those nodes whose disk is still readable, stop the node, write its report and copy the report "+
		"to this machine. To write the report, run on that node's machine:\n\n",
		formatNodes(r.recoveryPlan.NodesWithoutReport))
	var files []string
	for _, n := range r.recoveryPlan.NodesWithoutReport {
		files = append(files, recoveryReportFileName(n.ID))
		fmt.Fprintf(r.out, "    multiraftd recover --data-dir DIR --report %s\n", recoveryReportFileName(n.ID))
	}

	fmt.Fprintf(r.out, "\nThen run the following command on this machine. In --reports, list only the report files "+
		"that you copied here:\n\n    multiraftd recover --data-dir %s --report %s --reports %s\n",
		usertext.Word(r.dataDir), recoveryReportFileName(r.localRecoveryReport.Node),
		strings.Join(append(r.peerReportFilesFor(r.localRecoveryReport.Node), files...), ","))
	fmt.Fprintf(r.out, "\nIf the nodes without a report have permanently lost their disks, "+
		"never start those nodes again. Run this command on this machine instead:\n\n    %s\n",
		r.formatApplyCommand(usertext.Word(r.dataDir), r.localRecoveryReport.Node,
			append(r.recoveryPlan.DeclaredLostNodes[:len(r.recoveryPlan.DeclaredLostNodes):len(
				r.recoveryPlan.DeclaredLostNodes)], r.recoveryPlan.NodesWithoutReport...)))
}

// printRecoveryResult prints the result of the recovery and the remaining steps.
func (r *disasterRecovery) printRecoveryResult() {
	fmt.Fprintf(r.out, "Recovery %s was applied to node %d. The previous data is saved in %s: delete it once the "+
		"cluster is healthy.\n\n", r.recoveryPlan.RecoveryNumber, r.localRecoveryReport.Node, r.dataDirBackupPath)
	for _, n := range r.recoveryPlan.SurvivingNodes {
		if n.ID != r.localRecoveryReport.Node {
			fmt.Fprintf(r.out, "Apply the recovery on the machine of node %d too, unless you already have. "+
				"The following command must print the same recovery number there (%s):\n\n    %s\n\n", n.ID,
				r.recoveryPlan.RecoveryNumber, r.formatApplyCommand("DIR", n.ID, r.recoveryPlan.DeclaredLostNodes))
		}
	}
	r.printStartCommands()
}

// printStartCommands prints the commands that start this node and the replacements of the lost
// nodes.
func (r *disasterRecovery) printStartCommands() {
	var self recovery.Node
	var join string
	for _, n := range r.recoveryPlan.SurvivingNodes {
		if n.ID == r.localRecoveryReport.Node {
			self = n
		}
		if n.ID == r.recoveryPlan.SoleMetadataVoter {
			join = n.PeerAddr
		}
	}

	settings := decodeStartSettings(datadir.StartSettings(r.dataDir))
	if settings == nil {
		settings = &startSettings{Values: map[string]string{"client-addr": self.ClientAddr, "peer-addr": self.PeerAddr}}
		fmt.Fprint(r.out, "The data directory has no record of the node's settings, so the start commands below are "+
			"incomplete. Add the node's usual Kafka, TLS, HTTP and other flags, or its --config file.\n\n")
	}

	dataDir := r.dataDir
	if abs, err := filepath.Abs(dataDir); err == nil {
		// If Abs fails, dataDir stays relative, which still works in the current directory.
		dataDir = abs
	}

	fmt.Fprint(r.out, "Start this node as usual, with systemctl, or as the node's user with this command:\n\n")
	r.printStartCommand(settings.restartCommand(dataDir))
	if len(r.recoveryPlan.DeclaredLostNodes) == 0 {
		// No replacements are needed: the lost nodes had already been removed from the cluster.
		return
	}

	fmt.Fprint(r.out, "Once the surviving nodes are running, the cluster accepts writes again. "+
		"The cluster copies replicas to replacement nodes automatically. "+
		"For each lost node, start a replacement on an empty data directory. Fill in the uppercase placeholders:\n\n")
	r.printStartCommand(settings.replacementNodeCommand(join))
	if settings.Values["client-tls-cert"] != "" || settings.Values["peer-tls-cert"] != "" {
		fmt.Fprint(r.out, "A replacement gets a new node ID, so it cannot use the certificate of a lost node. "+
			"To issue a certificate without a node ID, run: mrctl cert node DIR any HOST\n\n")
		if settings.Values["user"] == "" {
			fmt.Fprint(r.out, "If authorization is enabled, a replacement also needs the --user and --password-file "+
				"of a user with the cluster-action permission.\n\n")
		}
	}

	fmt.Fprintf(r.out, "Never start %s again on the old disks: those disks are no longer part of the cluster.\n",
		formatNodes(r.recoveryPlan.DeclaredLostNodes))
}

func (r *disasterRecovery) printStartCommand(command string, envVars []string) {
	fmt.Fprintf(r.out, "    %s\n\n", command)
	if len(envVars) > 0 {
		fmt.Fprintf(r.out, "Secrets are not printed. Before you run that command, export these variables with the "+
			"node's usual values: %s\n\n", strings.Join(envVars, ", "))
	}
}

// formatApplyCommand returns the "multiraftd recover --apply" command to run on the given node.
func (r *disasterRecovery) formatApplyCommand(
	dataDir string, runOnNode raftcore.NodeID, lostNodes []recovery.Node,
) string {
	words := []string{"multiraftd", "recover", "--data-dir", dataDir}
	if files := r.peerReportFilesFor(runOnNode); len(files) > 0 {
		words = append(words, "--reports", strings.Join(files, ","))
	}

	if len(lostNodes) > 0 {
		ids := make([]string, len(lostNodes))
		for i, n := range lostNodes {
			ids[i] = fmt.Sprint(n.ID)
		}
		words = append(words, "--lost", strings.Join(ids, ","))
	}

	return strings.Join(append(words, "--apply"), " ")
}

// peerReportFilesFor returns the value for --reports in a "multiraftd recover" command that runs on
// the node runOnNode. That value lists the recovery report files of all other surviving nodes. For
// the local node, the result has the paths that the operator gave. For any other node, it has
// default names such as node-2.json.
func (r *disasterRecovery) peerReportFilesFor(runOnNode raftcore.NodeID) (files []string) {
	for _, n := range r.recoveryPlan.SurvivingNodes {
		if n.ID == runOnNode {
			continue
		}
		file := r.reportPathByNode[n.ID]
		if file == "" || runOnNode != r.localRecoveryReport.Node {
			file = recoveryReportFileName(n.ID)
		}

		// One file can hold the reports of several nodes.
		if word := usertext.Word(file); !slices.Contains(files, word) {
			files = append(files, word)
		}
	}
	return files
}

func recoveryReportFileName(n raftcore.NodeID) string { return fmt.Sprintf("node-%d.json", n) }

// formatNodes formats a non-empty list of nodes, such as "node 2" or "nodes 2 and 3".
func formatNodes(nodes []recovery.Node) string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = fmt.Sprint(n.ID)
	}
	if len(names) == 1 {
		return "node " + names[0]
	}
	return "nodes " + strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}

func capitalize(s string) string { return strings.ToUpper(s[:1]) + s[1:] }
