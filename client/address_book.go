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
	mu       sync.Mutex
	seeds    []string
	nodes    map[uint64]string
	down     map[string]addrFailure
	rotation int // rotates the address order, to spread calls that any node can serve

	outage clusterOutage
}

// addrFailure records the consecutive failures of an address. The address is tried last until its
// backoff expires.
type addrFailure struct {
	backoffUntil time.Time
	failures     int
	message      string
}

func newAddressBook(seeds []string) *addressBook {
	return &addressBook{seeds: slices.Compact(slices.Clone(seeds)), nodes: make(map[uint64]string), down: make(map[string]addrFailure)}
}

// setNodes replaces the known node addresses. An empty list changes nothing.
func (d *addressBook) setNodes(nodes []*multiraftv1.NodeAddress) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(nodes) > 0 {
		clear(d.nodes)
	}
	for _, n := range nodes {
		if n.GetClientAddr() != "" {
			d.nodes[n.GetNodeId()] = n.GetClientAddr()
		}
	}
}

// setAddr records the address of one node, such as the leader in a NotLeader error.
func (d *addressBook) setAddr(node uint64, addr string) {
	if node == 0 || addr == "" {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.nodes[node] = addr
}

// addr returns the client address of node, or "" if the address is unknown or in backoff.
func (d *addressBook) addr(node uint64, now time.Time) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.nodes[node]
	if now.Before(d.down[a].backoffUntil) {
		return ""
	}
	return a
}

// order returns all addresses in the order in which to try them: the given node, the other healthy
// addresses in rotation, and then the addresses in backoff, earliest expiry first.
func (d *addressBook) order(node uint64, now time.Time) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rotation++
	all := d.all()
	n := d.rotation % len(all)
	all = append(all[n:], all[:n]...)
	preferred := d.nodes[node]
	slices.SortStableFunc(all, func(a, b string) int {
		return cmp.Or(d.down[a].backoffEnd(now).Compare(d.down[b].backoffEnd(now)), comparePreferred(a, b, preferred))
	})
	return all
}

// all returns a new slice with the nodes' addresses, sorted by node ID, followed by the remaining
// seed addresses.
func (d *addressBook) all() []string {
	ids := make([]uint64, 0, len(d.nodes))
	for id := range d.nodes {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	addrs := make([]string, 0, len(ids)+len(d.seeds))
	for _, id := range ids {
		addrs = append(addrs, d.nodes[id])
	}
	for _, s := range d.seeds {
		if !slices.Contains(addrs, s) {
			addrs = append(addrs, s)
		}
	}
	return addrs
}

func comparePreferred(a, b, preferred string) int {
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
	o := d.down[addr]
	d.down[addr] = addrFailure{backoffUntil: now.Add(backoffDelay(o.failures, 0)), failures: o.failures + 1, message: cause.Message}
	if d.outage.since.IsZero() && !slices.ContainsFunc(d.all(), d.healthy) {
		d.outage.since = now
	}
}

// healthy reports whether addr has not failed since its last response.
func (d *addressBook) healthy(addr string) bool {
	_, down := d.down[addr]
	return !down
}

func (d *addressBook) markHealthy(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.down, addr)
	d.outage.since = time.Time{}
}
