package clienttest

import (
	"cmp"
	"net"

	"google.golang.org/grpc"
)

type node struct {
	id            uint64
	addr          string
	rack          string        // set by SetRack
	server        *grpc.Server  // nil while the node is stopped
	serverStopped chan struct{} // closed when server has closed its listener
	releasePort   func()        // nil if the port is not reserved
}

// openListener listens on the node's address with listen, or on a reserved TCP port if listen is nil.
func (n *node) openListener(listen ListenFunc) (net.Listener, error) {
	if listen != nil {
		return listen(n.addr)
	}

	if n.releasePort == nil {
		// Ignore a failure to reserve the port. Either the address is a host name, which cannot be
		// reserved, or Listen below fails too.
		if addr, free, err := reservePort(n.addr); err == nil {
			n.addr = addr
			n.releasePort = free
		}
	}

	return net.Listen("tcp", n.addr)
}

func (n *node) releaseReservedPort() {
	if n.releasePort != nil {
		n.releasePort()
		n.releasePort = nil
	}
}

// nodeList holds the nodes of a Cluster in the order of their IDs, which start at 1.
type nodeList []*node

func (l nodeList) ids() (ids []uint64) {
	for _, n := range l {
		ids = append(ids, n.id)
	}
	return ids
}

// nextRunning returns the ID of the first running node after the given one, or 0 if none runs.
func (l nodeList) nextRunning(id uint64) uint64 {
	for i := range l {
		if n := l[(int(id)+i)%len(l)]; n.server != nil {
			return n.id
		}
	}
	return 0
}

// replicationFactor returns how many replicas each partition of t should have.
func (l nodeList) replicationFactor(t *topic) int { return cmp.Or(t.replicationFactor, len(l)) }

func (l nodeList) replicaNodeIDs(p *partition) []uint64 {
	if p.replicaNodeIDs != nil {
		return p.replicaNodeIDs
	}
	return l.ids()
}

// setReplicationFactor immediately changes every partition of t to the given number of replicas.
func (l nodeList) setReplicationFactor(t *topic, replicas int) {
	t.replicationFactor = replicas
	for _, p := range t.partitions {
		p.replicaNodeIDs = l.ids()[:min(replicas, len(l))]
	}
}
