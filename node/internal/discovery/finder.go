package discovery

import (
	"context"
	"maps"
)

// Finder holds the new peer addresses that it has found. It is not safe for concurrent use.
//
// A new address never expires by age. The election and the registrations that follow it can take
// any amount of time, and they need the address until they are complete.
type Finder struct {
	recordedAddrs func() map[uint64]string
	probe         func(ctx context.Context, addr string) uint64
	changes       map[uint64]addrChange // by node ID
}

// addrChange holds a node's address in the cluster metadata, and the address at which the node was
// found.
type addrChange struct{ recorded, found string }

// NewFinder returns a Finder. recordedAddrs returns the peer addresses of the other nodes from the
// cluster metadata, by node ID. probe returns the ID of the cluster member that responds at an
// address, or 0 if none does.
func NewFinder(recordedAddrs func() map[uint64]string, probe func(ctx context.Context, addr string) uint64) *Finder {
	return &Finder{recordedAddrs: recordedAddrs, probe: probe, changes: map[uint64]addrChange{}}
}

// PeerAddrs returns the address to dial for each other node. An address that Probe has found
// overrides the recorded one, until the recorded address changes.
func (f *Finder) PeerAddrs() map[uint64]string {
	addrs := maps.Clone(f.recordedAddrs())
	for id, change := range f.changes { // each node is independent, so map order does not matter
		if addrs[id] == change.recorded {
			addrs[id] = change.found
		}
	}
	return addrs
}

// Probe checks whether a node has moved to addr. If one has, Probe stores the address and returns
// the node's ID.
//
// addr may be a load balancer, so a response from it does not prove that a node has moved. The
// address is used only for a known member that does not respond at its current address. The
// transport verifies the node's identity when it connects.
func (f *Finder) Probe(ctx context.Context, addr string) (id uint64, moved bool) {
	id = f.probe(ctx, addr)
	recorded := f.recordedAddrs()[id]
	current, known := f.PeerAddrs()[id]
	if !known || current == addr || f.probe(ctx, current) == id {
		return 0, false
	}
	f.changes[id] = addrChange{recorded: recorded, found: addr}
	return id, true
}

// Prune discards the new addresses that are no longer needed: the node's recorded address has
// changed, the node was removed, or the node responds at its recorded address again.
func (f *Finder) Prune(ctx context.Context) {
	recorded := f.recordedAddrs()
	maps.DeleteFunc(f.changes, func(id uint64, change addrChange) bool {
		return recorded[id] != change.recorded || f.probe(ctx, change.recorded) == id
	})
}
