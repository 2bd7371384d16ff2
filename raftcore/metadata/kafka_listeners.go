package metadata

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

var listenerNamePattern = regexp.MustCompile(`^[a-z0-9_-]{1,32}$`)

// IsKafkaListenerName reports whether name is a valid name of a Kafka listener.
func IsKafkaListenerName(name string) bool { return listenerNamePattern.MatchString(name) }

// KafkaListener identifies a Kafka listener across nodes. A client of a listener receives each
// node's address for the same listener.
type KafkaListener struct {
	Name  string // empty if the listener has no name, and before cluster version 10
	index int
	// nodeNames lists all listener names of the node from which this listener was taken.
	nodeNames []string
}

// KafkaListenerAt returns the listener of n's Kafka address with the given index.
func KafkaListenerAt(n *metav1.Node, index int) KafkaListener {
	l := KafkaListener{index: index, nodeNames: n.GetKafkaListenerNames()}
	if index < len(l.nodeNames) {
		l.Name = l.nodeNames[index]
	}
	return l
}

// String returns the listener's name, or else its position, counted from 1.
func (l KafkaListener) String() string { return cmp.Or(l.Name, strconv.Itoa(l.index+1)) }

// indexOn returns the index of n's address for l, or -1. Listeners with different names never match.
func (l KafkaListener) indexOn(n *metav1.Node) int {
	i := l.closestIndexOn(n)
	if i >= 0 && l.Name != "" && cmp.Or(KafkaListenerAt(n, i).Name, l.Name) != l.Name {
		return -1
	}
	return i
}

// closestIndexOn matches listeners by name, and the remaining ones by position. It returns -1 for no match.
func (l KafkaListener) closestIndexOn(n *metav1.Node) int {
	i := l.index
	if named := slices.Index(n.GetKafkaListenerNames(), l.Name); l.Name != "" && named >= 0 {
		i = named
	} else if other := KafkaListenerAt(n, i).Name; other != "" && slices.Contains(l.nodeNames, other) {
		return -1
	}

	if i >= len(n.GetKafkaAddrs()) {
		return -1
	}
	return i
}

// AddrOn returns the address that n advertises for l, or "" if n lacks the listener.
func (l KafkaListener) AddrOn(n *metav1.Node) string {
	if i := l.indexOn(n); i >= 0 {
		return n.GetKafkaAddrs()[i]
	}
	return ""
}

// ClientAddrOn returns the address of n that clients of l receive, or "". Unlike AddrOn, it accepts another
// name, which keeps clients connected during a rename. That listener may also be unrelated, so leader
// placement and health do not count on it.
func (l KafkaListener) ClientAddrOn(n *metav1.Node) string {
	if i := l.closestIndexOn(n); i >= 0 {
		return n.GetKafkaAddrs()[i]
	}

	// If the nodes differ in only one name, that listener may have been both renamed and moved.
	names := n.GetKafkaListenerNames()
	added := namesWithout(names, l.nodeNames)
	if len(added) == 1 && slices.Equal(namesWithout(l.nodeNames, names), []string{l.Name}) {
		return KafkaListenerAt(n, slices.Index(names, added[0])).AddrOn(n)
	}
	return ""
}

func namesWithout(names, excluded []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(excluded, name) })
}

// Addrs returns the addresses of the nodes that have l.
func (l KafkaListener) Addrs(nodes []*metav1.Node) (addrs []string) {
	for _, n := range nodes {
		if addr := l.AddrOn(n); addr != "" {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// RequiresAuthOn reports whether l's own settings on n require a login or a client certificate.
func (l KafkaListener) RequiresAuthOn(n *metav1.Node) bool {
	i, requiresAuth := l.indexOn(n), n.GetKafkaListenerRequiresAuth()
	return i >= 0 && i < len(requiresAuth) && requiresAuth[i]
}

// KafkaListeners returns the listeners that at least one node has.
func KafkaListeners(nodes []*metav1.Node) (all []KafkaListener) {
	for _, n := range nodes {
		for i := range n.GetKafkaAddrs() {
			own := KafkaListenerAt(n, i)
			known := slices.IndexFunc(all, func(l KafkaListener) bool { return l.indexOn(n) == i })
			if known < 0 {
				all = append(all, own)
			} else if all[known].Name == "" {
				all[known] = own
			}
		}
	}
	return all
}

// RequiredKafkaListeners returns the listeners that a leader needs: those that at least half of the
// nodes have, or else the first one. An extra listener on one node must not move all leaders there.
func RequiredKafkaListeners(nodes []*metav1.Node) (required []KafkaListener) {
	all := KafkaListeners(nodes)
	for _, l := range all {
		if 2*len(l.Addrs(nodes)) >= len(nodes) {
			required = append(required, l)
		}
	}

	if len(required) == 0 && len(all) > 0 {
		return all[:1]
	}
	return required
}

// RequiredKafkaListenerNames returns the name of each required listener, or "" where it has none.
func RequiredKafkaListenerNames(nodes []*metav1.Node) (names []string) {
	for _, l := range RequiredKafkaListeners(nodes) {
		names = append(names, l.Name)
	}
	return names
}

// NodesLackingKafkaListener returns the nodes that lack a required listener. They make poor leaders,
// because Kafka clients, unlike gRPC clients, must connect to the leader directly.
func NodesLackingKafkaListener(nodes []*metav1.Node) (ids []raftcore.NodeID) {
	required := RequiredKafkaListeners(nodes)
	for _, n := range nodes {
		if slices.ContainsFunc(required, func(l KafkaListener) bool { return l.AddrOn(n) == "" }) {
			ids = append(ids, raftcore.NodeID(n.GetNodeId()))
		}
	}
	return ids
}
