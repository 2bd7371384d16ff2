package kubernetes

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// clientPort is the container port on which the chart's nodes serve gRPC clients.
const clientPort = "7070"

// scaleTarget is the size that a StatefulSet of the chart will have after a change.
type scaleTarget struct {
	setName string
	pods    int
}

// ordinalOf returns the number of the pod that advertises peerAddr, or 0 if the address does not
// belong to the StatefulSet.
func (s scaleTarget) ordinalOf(peerAddr string) int {
	podName, domain, _ := strings.Cut(peerAddr, ".")
	suffix, hasPrefix := strings.CutPrefix(podName, s.setName+"-")
	ordinal, err := strconv.Atoi(suffix)
	if !hasPrefix || err != nil || !strings.HasPrefix(domain, s.setName+"-peers") {
		return 0
	}
	return ordinal
}

// drainPoller is the part of client.Client that findUndrainedNodes uses.
type drainPoller interface {
	DrainNode(ctx context.Context, node uint64, cancel bool) (*multiraftv1.DrainNodeResponse, error)
}

// findUndrainedNodes returns one problem for each node that the change would stop although it is not
// drained.
func (s scaleTarget) findUndrainedNodes(
	ctx context.Context, c drainPoller, nodes []*multiraftv1.NodeInfo,
) (problems []string) {
	for _, n := range nodes {
		ordinal := s.ordinalOf(n.GetPeerAddr())
		if ordinal <= s.pods {
			continue
		}

		reason := drainProblem(ctx, c, n)
		if reason == "" {
			continue
		}

		remedy := fmt.Sprintf("run mrctl node drain %d first", n.GetNodeId())
		if !n.GetAlive() {
			remedy = fmt.Sprintf("start the pod and run mrctl node drain %d, or, if its volume is lost, "+
				"run mrctl node remove %[1]d --force", n.GetNodeId())
		}
		problems = append(problems, fmt.Sprintf("nodes: %d would remove pod %s-%d, but its node %d %s; %s",
			s.pods, s.setName, ordinal, n.GetNodeId(), reason, remedy))
	}
	return problems
}

// drainProblem returns the reason why a node does not count as drained, or "" if it does.
func drainProblem(ctx context.Context, c drainPoller, n *multiraftv1.NodeInfo) string {
	// A node that is empty but not draining can receive a replica at any time.
	if !n.GetDraining() {
		return "is not drained"
	}

	// For a node that is already draining, DrainNode only returns the progress.
	progress, err := c.DrainNode(ctx, n.GetNodeId(), false)
	switch {
	case err != nil:
		return fmt.Sprintf("may not be drained (%v)", err)
	case !progress.GetDone():
		return "is still draining"
	}
	return ""
}

// dialFunc has the signature of [net.Dialer.DialContext].
type dialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// probedPodsMax is the number of departing pods that checkWithoutCluster tries to reach. It cannot
// know how many there are.
const probedPodsMax = 32

// checkWithoutCluster returns a problem for each running pod that the change would stop. It is the
// fallback for a cluster that does not respond, so that an upgrade can still repair such a cluster.
func (s scaleTarget) checkWithoutCluster(ctx context.Context, dial dialFunc) []string {
	problems := make([]string, probedPodsMax)
	var probes sync.WaitGroup
	for i := range problems {
		probes.Go(func() {
			name := fmt.Sprintf("%s-%d", s.setName, s.pods+1+i)
			conn, err := dial(ctx, "tcp", net.JoinHostPort(name+"."+s.setName+"-peers", clientPort))
			if err != nil {
				return // The pod does not exist or does not run, so the change does not stop it.
			}

			_ = conn.Close() // The connection was only a reachability check.
			problems[i] = fmt.Sprintf("nodes: %d would remove the running pod %s, and the cluster cannot confirm "+
				"that its node is drained; keep the number of nodes until the cluster is available", s.pods, name)
		})
	}

	probes.Wait()
	return slices.DeleteFunc(problems, func(p string) bool { return p == "" })
}
