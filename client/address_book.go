package client

import (
	"cmp"
	"slices"
	"sync"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// addressBook tracks the client addresses of the nodes and which of them failed recently.
//
// The seed addresses from Config.Addrs stay in use alongside the addresses that the cluster
// advertises, because the advertised ones may be unreachable behind NAT.
type addressBook struct {
	mu                sync.Mutex
	seedAddrs         []string
	addrByNode        map[uint64]string
	failedAddrs       map[string]addrFailure
	roundRobinCounter int // rotates the address order, to spread calls that any node can serve

	outage clusterOutage
}

// addrFailure records the consecutive failures of an address. The address is tried last until its
// backoff expires.
type addrFailure struct {
	backoffUntil        time.Time
	consecutiveFailures int
	lastError           string
}

func newAddressBook(seeds []string) *addressBook {
	return &addressBook{
		seedAddrs:   slices.Compact(slices.Clone(seeds)),
		addrByNode:  make(map[uint64]string),
		failedAddrs: make(map[string]addrFailure),
	}
}

// setNodeAddrs replaces the known node addresses. An empty list changes nothing.
func (d *addressBook) setNodeAddrs(nodes []*multiraftv1.NodeAddress) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if len(nodes) > 0 {
		clear(d.addrByNode)
	}

	for _, n := range nodes {
		if n.GetClientAddr() != "" {
			d.addrByNode[n.GetNodeId()] = n.GetClientAddr()
		}
	}
}

// setNodeAddr records the address of one node, such as the leader in a NotLeader error.
func (d *addressBook) setNodeAddr(node uint64, addr string) {
	if node == 0 || addr == "" {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.addrByNode[node] = addr
}

// usableNodeAddr returns the client address of node, or "" if the address is unknown or in
// backoff.
func (d *addressBook) usableNodeAddr(node uint64, now time.Time) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.addrByNode[node]
	if now.Before(d.failedAddrs[a].backoffUntil) {
		return ""
	}
	return a
}

// addrsToTry returns all addresses in the order in which to try them. The given node comes first,
// followed by the other healthy addresses in round-robin order. Addresses in backoff come last,
// sorted by the end of their backoff.
func (d *addressBook) addrsToTry(node uint64, now time.Time) []string {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.roundRobinCounter++
	all := d.allAddrs()
	n := d.roundRobinCounter % len(all)
	all = append(all[n:], all[:n]...)

	preferred := d.addrByNode[node]
	slices.SortStableFunc(all, func(a, b string) int {
		return cmp.Or(d.failedAddrs[a].backoffEnd(now).Compare(d.failedAddrs[b].backoffEnd(now)),
			comparePreferredFirst(a, b, preferred))
	})
	return all
}

// allAddrs returns a new slice with the nodes' addresses, sorted by node ID, followed by the
// remaining seed addresses.
func (d *addressBook) allAddrs() []string {
	ids := make([]uint64, 0, len(d.addrByNode))
	for id := range d.addrByNode {
		ids = append(ids, id)
	}

	slices.Sort(ids)
	addrs := make([]string, 0, len(ids)+len(d.seedAddrs))
	for _, id := range ids {
		addrs = append(addrs, d.addrByNode[id])
	}

	for _, s := range d.seedAddrs {
		if !slices.Contains(addrs, s) {
			addrs = append(addrs, s)
		}
	}
	return addrs
}

func comparePreferredFirst(a, b, preferred string) int {
	switch preferred {
	case a:
		return -1
	case b:
		return 1
	}
	return 0
}

// backoffEnd returns when the backoff expires, or the zero time if it has already expired.
func (o addrFailure) backoffEnd(now time.Time) time.Time {
	if now.Before(o.backoffUntil) {
		return o.backoffUntil
	}
	return time.Time{}
}

func (d *addressBook) markFailed(addr string, now time.Time, cause *Error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	o := d.failedAddrs[addr]
	d.failedAddrs[addr] = addrFailure{
		backoffUntil:        now.Add(backoffDelay(o.consecutiveFailures, 0)),
		consecutiveFailures: o.consecutiveFailures + 1,
		lastError:           cause.Message,
	}

	if d.outage.startedAt.IsZero() && !slices.ContainsFunc(d.allAddrs(), d.isHealthy) {
		d.outage.startedAt = now
	}
}

// isHealthy reports whether addr has not failed since its last response.
func (d *addressBook) isHealthy(addr string) bool {
	_, down := d.failedAddrs[addr]
	return !down
}

func (d *addressBook) markHealthy(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.failedAddrs, addr)
	d.outage.startedAt = time.Time{}
}
